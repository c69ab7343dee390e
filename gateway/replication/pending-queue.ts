/** Reads and measures a bucket's pending versions, without visiting the shards that have none. */
import type { PendingVersion } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import { NO_BACKLOG, type ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import type { Bucket } from "../store/buckets.ts";
import { ignoreTimeout, refreshMark } from "../store/marks.ts";
import { type IndexPool, isIndexError } from "../store/operation.ts";
import { listPending, readBacklog } from "../store/pending-versions.ts";
import { MAX_LISTED_FAILURES } from "../store/replication-status.ts";
import { readHeader } from "../store/shard-locator.ts";

const PAGE_ITEMS = 500;

export interface MarkedShards {
  /** By bucket ID and shard: a lower bound on the time of the oldest entry, or 0 before a backfill. */
  readonly buckets: ReadonlyMap<string, ReadonlyMap<string, number>>;
  /** False if a PG was unavailable. */
  readonly isComplete: boolean;
}

/** Selects the shards with such entries. A fresh entry is one that has not failed. */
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
      let from: IndexPosition | undefined = hasEntries(header, filter) ? header.from : undefined;
      while (from !== undefined && !signal.aborted) {
        const query = { from, until: header.to, limit: PAGE_ITEMS };
        const page: Awaited<ReturnType<typeof listPending>> | undefined = await listPending(
          bucket,
          query,
        ).catch(ignoreTimeout);
        yield* groupByKey(page?.items ?? []);
        this.#visited.add(object);
        from = page?.end ?? page?.to;
      }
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
