/** Lists all versions of a bucket as of an earlier time, by undoing the later changes (invariant P24). */
import {
  type IndexPosition,
  keyContaining,
  positionAfterKey,
  positionOfKey,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
} from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { MAX_CLOCK_SKEW_MS } from "../../../cluster/base/clock.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import { type KeyRange, listChanges, readPage } from "../../../gateway/history/past.ts";
import type { PastVersion } from "../../../gateway/history/restore.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { END_KEY, toByteString, versionKey } from "./format.ts";
import type { ShardStamps } from "./shard-stamps.ts";

/** Each batch of a key's versions reads all changes of that key, so it can span many pages. */
const MAX_BATCH_VERSIONS = 20_000;

type Entry = Omit<PastVersion, "from">;

/** Yields batches of versions with their item keys, in order. */
export async function* listVersionsAt(
  bucket: Bucket,
  atMs: number,
  firstKey: string,
  stamps?: ShardStamps,
) {
  let from = positionOfKey(firstKey);
  let live: Entry[] = [];
  for (let next: IndexPosition | undefined = from; next !== undefined; ) {
    await stamps?.beforeListing(next);
    const page = await readPage(bucket, next, MAX_PAGE_ITEMS, true);
    const versions = page.items.flatMap((item) => (item.type === "version" ? [item] : []));
    live.push(...versions);
    next = page.end ?? page.to;
    stamps?.afterListing(next);
    const isOneKey = page.end !== undefined && versions[0]?.key === versions.at(-1)?.key;
    if (isOneKey && live.length < MAX_BATCH_VERSIONS) continue;
    yield await undoChanges(bucket, atMs, { from, until: next }, live, stamps);
    from = next ?? from;
    live = [];
  }
}

/** The changes are read after the `live` versions, and so include any concurrent write. */
async function undoChanges(
  bucket: Bucket,
  atMs: number,
  range: KeyRange,
  live: readonly Entry[],
  stamps: ShardStamps | undefined,
) {
  const [firstKey, lastKey] = [range.from, range.until].map((at) => at && keyContaining(at));
  const wholeKeys = {
    from: firstKey === undefined ? range.from : positionOfKey(firstKey),
    until: lastKey === undefined ? range.until : positionAfterKey(lastKey),
  };
  /** For each key, the sequence number at which its changes after `atMs` start. */
  const starts = new Map<string, number>();
  /** For each key whose current version has changed, the sequence number that was current at `atMs`. */
  const tops = new Map<string, number>();
  const found = new Map<ByteString, PastVersion>();
  const seen = new Set<string>();
  const add = (key: string, version: IndexedVersion): void => {
    const id = `${formatVersionId(version)} ${key}`;
    if (seen.has(id) || version.sequence > (tops.get(key) ?? Infinity)) return;
    seen.add(id);
    found.set(versionKey(key, version.sequence), { key, version, from: starts.get(key) ?? 0 });
  };
  // A shard whose clock is ahead dates the start of the hold after `atMs`.
  const changes = listChanges(bucket, wholeKeys, atMs + MAX_CLOCK_SKEW_MS);
  for await (const { key, sequence, change, isPostdated } of changes) {
    const hasLaterChange = tops.has(key);
    const isPast = change.atMs <= atMs || isPostdated;
    if (isPast && !hasLaterChange) {
      starts.set(key, sequence + 1);
      continue;
    }
    if (change.wasCurrent && !hasLaterChange) tops.set(key, change.version?.sequence ?? 0);
    if (change.version !== undefined) add(key, change.version);
  }
  const from = toByteString(range.from);
  const until = range.until ? toByteString(range.until) : END_KEY;
  if (tops.size + found.size > 0) stamps?.invalidate(from, until);
  for (const { key, version } of live) add(key, version);
  return [...found]
    .filter(([item]) => item >= from && item < until)
    .sort(([left], [right]) => (left < right ? -1 : 1));
}
