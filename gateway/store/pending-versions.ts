/** The queue of versions that await replication, which is part of the bucket index (invariant X34). */
import {
  indexClass,
  MAX_OUTCOMES,
  type PendingOutcome,
} from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import {
  addBacklog,
  MAX_DELIVERY_ERROR_SIZE,
  NO_BACKLOG,
} from "../../client/class/bucket-index/index-values.ts";
import { shardSettingsOf } from "./bucket-index.ts";
import type { Bucket } from "./buckets.ts";

export interface PendingQuery {
  readonly from: IndexPosition;
  readonly until?: IndexPosition | undefined;
  readonly limit: number;
}

/**
 * Returns a page of one shard's pending and failed versions, by key and then oldest first. The
 * listing continues at `end ?? to`. After a change of epoch, it first backfills the shard's queue.
 */
export async function listPending(bucket: Bucket, query: PendingQuery) {
  const { index } = bucket;
  const input = { bucket: bucket.id, ...shardSettingsOf(bucket) };
  const at = query.from;
  for (;;) {
    const page = await index.callAt(indexClass.listPending, at, { ...input, ...query });
    if (!page.needsBackfill) return page;
    await index.callAt(indexClass.backfillPending, at, { at, ...input });
  }
}

/**
 * Records the outcomes of sending versions under the settings in `bucket`. If the epoch or the
 * version's revision has changed since, only the receipt is stored.
 */
export async function settlePending(bucket: Bucket, outcomes: readonly PendingOutcome[]) {
  const { index } = bucket;
  const epoch = shardSettingsOf(bucket).replication?.epoch;
  if (epoch === undefined) return;
  const byShard = new Map<string, PendingOutcome[]>();
  for (const outcome of outcomes) {
    const shard = index.shardOf(outcome.key);
    const batch = byShard.get(shard) ?? [];
    // The text can come from a remote server, and is shown in terminals.
    const error = outcome.error?.slice(0, MAX_DELIVERY_ERROR_SIZE).replace(/[^ -~]/g, "?");
    batch.push({ ...outcome, error });
    byShard.set(shard, batch);
  }
  const settleBatch = async (batch: PendingOutcome[]) => {
    while (batch[0] !== undefined) {
      const input = { epoch, outcomes: batch.slice(0, MAX_OUTCOMES) };
      batch.splice(0, (await index.callByKey(indexClass.settlePending, batch[0].key, input)).count);
    }
  };
  await Promise.all([...byShard.values()].map(settleBatch));
}

/**
 * Sums the counters of all shards, which are too low while `isBackfilling` is set. Also completes an
 * interrupted change of epoch, which has left some shards unmarked.
 */
export async function readBacklog(bucket: Bucket) {
  const epoch = shardSettingsOf(bucket).replication?.epoch;
  let [total, isBackfilling, isLagging] = [NO_BACKLOG, false, false];
  for await (const { header } of bucket.index.shards()) {
    if (header.state === "sealed") continue;
    total = addBacklog(total, header.backlog, 1);
    isLagging ||= header.replication?.epoch !== epoch;
    isBackfilling ||= header.backfillFrom !== undefined;
  }
  if (isLagging && bucket.closing === undefined) await bucket.index.configure(bucket);
  return { ...total, isBackfilling: isBackfilling || isLagging };
}
