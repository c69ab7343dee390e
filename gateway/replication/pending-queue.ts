/** Reads and measures a bucket's pending versions, without visiting the shards that have none. */
import type { PendingVersion } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterKey,
  positionOfKey,
} from "../../client/class/bucket-index/index-keys.ts";
import { NO_BACKLOG, type ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import type { Bucket } from "../store/buckets.ts";
import { ignoreTimeout, refreshMark } from "../store/marks.ts";
import { type IndexPool, isIndexError } from "../store/operation.ts";
import { listPending, type PendingQuery, readBacklog } from "../store/pending-versions.ts";
import { MAX_LISTED_FAILURES } from "../store/replication-status.ts";
import { readHeader } from "../store/shard-locator.ts";

const PAGE_ITEMS = 500;
/** A lookup reads this many entries per key, to allow for more versions and for keys in between. */
const ITEMS_PER_KEY = 4;

export interface PendingKey {
  readonly key: string;
  /** Oldest first. */
  readonly items: readonly PendingVersion[];
}

export interface MarkedShards {
  /** By bucket ID and shard: a lower bound on the time of the oldest entry, or 0 before a backfill. */
  readonly buckets: ReadonlyMap<string, ReadonlyMap<string, number>>;
  /** False if a PG was unavailable. */
  readonly isComplete: boolean;
}

/** Selects shards by the state of their pending entries. A fresh entry has not failed. */
type ShardFilter = "all" | "fresh" | "failed";

export class PendingQueue {
  readonly #index: IndexPool;
  readonly #listMarked: () => Promise<MarkedShards>;
  /** The shards whose marks may be out of date. */
  readonly #visited = new Set<string>();
  #countedGeneration: number | undefined;

  constructor(index: IndexPool, listMarked: () => Promise<MarkedShards>) {
    this.#index = index;
    this.#listMarked = listMarked;
  }

  /** Yields the entries by key, oldest first. Leaves unavailable shards to a later scan. */
  async *scan(bucket: Bucket, filter: ShardFilter, signal: AbortSignal) {
    const shards = [...((await this.#listMarked()).buckets.get(bucket.id) ?? [])];
    for (const [object] of shards.sort(([, left], [, right]) => left - right)) {
      const header = await readHeader(this.#index, object).catch(ignoreUnavailable);
      if (header === undefined || header.state === "filling") continue;
      if (!header.backlog?.versions) this.#visited.add(object);
      if (hasEntries(header, filter)) yield* this.#read(bucket, object, header, signal);
    }
  }

  /** Like `scan`, for the given keys. Its cost does not depend on the size of the backlog. */
  async *lookUp(bucket: Bucket, keys: readonly string[], signal: AbortSignal) {
    const ranges = keys.map((key) => ({
      key,
      from: positionOfKey(key),
      to: positionAfterKey(key),
    }));
    ranges.sort((left, right) => compareBytes(left.from, right.from));
    for (const found of await readKeys(bucket, ranges)) {
      const object = bucket.index.shardOf(found.key);
      if ("items" in found) yield found;
      else yield* this.#read(bucket, object, found, signal);
      this.#visited.add(object);
    }
  }

  async *#read(
    bucket: Bucket,
    object: string,
    range: Pick<ShardHeader, "from" | "to">,
    signal: AbortSignal,
  ) {
    for (let from: IndexPosition | undefined = range.from; from !== undefined && !signal.aborted;) {
      const query: PendingQuery = { from, until: range.to, limit: PAGE_ITEMS };
      const page = await listPending(bucket, query).catch(ignoreTimeout);
      yield* groupByKey(page?.items ?? []);
      this.#visited.add(object);
      from = page?.end ?? page?.to;
    }
  }

  async refreshMarks({ id: bucket }: Bucket): Promise<void> {
    for (const object of [...this.#visited]) {
      this.#visited.delete(object);
      await refreshMark(this.#index, { object, bucket }, "pending").catch(ignoreUnavailable);
    }
  }

  /** `oldestMs` is 0 if existing versions have yet to be queued. */
  async measure(bucket: Bucket) {
    await this.refreshMarks(bucket);
    const { buckets, isComplete } = await this.#listMarked();
    const marks = [...(buckets.get(bucket.id)?.values() ?? [])];
    // An interrupted change of the settings leaves shards unmarked, which `readBacklog` repairs.
    const isIdle =
      isComplete && marks.length === 0 && this.#countedGeneration === bucket.generation;
    const backlog = isIdle ? { isBackfilling: false, ...NO_BACKLOG } : await readBacklog(bucket);
    this.#countedGeneration = bucket.generation;
    return { oldestMs: marks.reduce((min, each) => Math.min(min, each), Infinity), ...backlog };
  }

  async listFailures(bucket: Bucket, signal: AbortSignal) {
    const failures: { key: string; reason: string }[] = [];
    for await (const { key, items } of this.scan(bucket, "failed", signal)) {
      const reason = items.find(({ error }) => error !== undefined)?.error;
      if (reason !== undefined && failures.push({ key, reason }) === MAX_LISTED_FAILURES) break;
    }
    return failures;
  }
}

interface KeyRange {
  readonly key: string;
  readonly from: IndexPosition;
  readonly to: IndexPosition;
}

/**
 * Reads one page from the first of the sorted keys, and bisects the keys that it does not reach. A
 * key within which a page ends is returned as its range.
 */
async function readKeys(
  bucket: Bucket,
  ranges: readonly KeyRange[],
): Promise<(PendingKey | KeyRange)[]> {
  if (ranges[0] === undefined) return [];
  const limit = Math.min(ITEMS_PER_KEY * ranges.length, PAGE_ITEMS);
  const query = { from: ranges[0].from, until: ranges.at(-1)?.to, limit };
  const page = await listPending(bucket, query).catch(ignoreTimeout);
  if (page === undefined) return [];
  const end = page.end ?? page.to;
  const listed = new Map(groupByKey(page.items).map((group) => [group.key, group]));
  const reached = ranges.filter(({ from }) => !end || compareBytes(from, end) < 0);
  const found = reached.map((range) =>
    end && compareBytes(range.to, end) > 0 ? range : (listed.get(range.key) ?? []),
  );
  const middle = Math.ceil((reached.length + ranges.length) / 2);
  const halves = [ranges.slice(reached.length, middle), ranges.slice(middle)];
  return [...found, ...(await Promise.all(halves.map((half) => readKeys(bucket, half))))].flat();
}

function hasEntries({ backlog = NO_BACKLOG, backfillFrom }: ShardHeader, filter: ShardFilter) {
  if (filter === "failed") return backlog.failed > 0;
  return backfillFrom !== undefined || backlog.versions > (filter === "all" ? 0 : backlog.failed);
}

function groupByKey(page: readonly PendingVersion[]) {
  const groups: { key: string; items: PendingVersion[] }[] = [];
  for (const item of page) {
    const last = groups.at(-1);
    if (last?.key === item.key) last.items.push(item);
    else groups.push({ key: item.key, items: [item] });
  }
  return groups;
}

function ignoreUnavailable(error: unknown): undefined {
  return isIndexError(error, "GONE", "BUSY") ? undefined : ignoreTimeout(error);
}
