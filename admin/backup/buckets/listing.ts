/**
 * Lists all versions of a bucket as of an earlier time, by undoing the later changes (invariant
 * P24).
 *
 * A *change* is an undo record in the bucket's index: it has the version that a write replaced or
 * removed. The caller must hold the bucket's history, so that all changes since that time exist.
 */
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

/**
 * Each batch reads all changes of its keys. For a key with many versions, several pages are
 * therefore combined into one batch, up to this size.
 */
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
  for (let next: IndexPosition | undefined = from; next !== undefined;) {
    await stamps?.beforeListing(next);
    const hasAllVersions = true;
    const page = await readPage(bucket, next, MAX_PAGE_ITEMS, hasAllVersions);
    const versions = page.items.flatMap((item) => (item.type === "version" ? [item] : []));
    live.push(...versions);
    // `end` is set if the shard has more entries. `to` is the start of the next shard, if any.
    next = page.end ?? page.to;
    stamps?.afterListing(next);
    const isOneKey = page.end !== undefined && versions[0]?.key === versions.at(-1)?.key;
    if (isOneKey && live.length < MAX_BATCH_VERSIONS) continue;
    yield await undoChanges(bucket, atMs, { from, until: next }, live, stamps);
    from = next ?? from;
    live = [];
  }
}

/**
 * Returns the versions that the range had at `atMs`, sorted by item key. The caller must read
 * `live` first: the changes are read afterwards, and so include any concurrent write.
 */
async function undoChanges(
  bucket: Bucket,
  atMs: number,
  range: KeyRange,
  live: readonly Entry[],
  stamps: ShardStamps | undefined,
) {
  // The range can start or end among the versions of one key. Read all changes of such a key.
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
  // The first call for a version ID wins, so add the changes, oldest first, before the live
  // versions. A version above the key's entry in `tops` was written after `atMs`.
  const add = (key: string, version: IndexedVersion): void => {
    const id = `${formatVersionId(version)} ${key}`;
    if (seen.has(id) || version.sequence > (tops.get(key) ?? Infinity)) return;
    seen.add(id);
    found.set(versionKey(key, version.sequence), { key, version, from: starts.get(key) ?? 0 });
  };
  // The time does not filter the changes: it only makes the listing throw unless the history
  // reaches back that far. A shard whose clock is ahead dates the start of the hold after `atMs`,
  // so allow for the skew.
  const changes = listChanges(bucket, wholeKeys, atMs + MAX_CLOCK_SKEW_MS);
  for await (const { key, sequence, change, isPostdated } of changes) {
    const hasLaterChange = tops.has(key);
    // A change that a wrong clock has dated in the future counts as earlier than `atMs`, unless it
    // follows a later change of the current version.
    const isPast = change.atMs <= atMs || isPostdated;
    if (isPast && !hasLaterChange) {
      starts.set(key, sequence + 1);
      continue;
    }
    // 0 means that the key had no version at `atMs`.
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
