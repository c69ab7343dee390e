/**
 * Garbage collection, the counterpart of RGW's GC.
 *
 * Deletes the stripes of overwritten and deleted versions and of abandoned uploads, cleans up after
 * interrupted splits, and removes the shards of deleted buckets.
 *
 * A shard's omap has an intent for each uncommitted upload, and a deferred delete (RGW's GC queue
 * entry) for stripes that are no longer referenced. An expired intent becomes a deferred delete.
 * Stripes are deleted only after their deferred delete has committed, so concurrent collectors are
 * safe (invariants G4 and G6).
 */

import { type IndexErrorCode, indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { firstShardName, ignoreMissingShard, listShards, readHeader } from "./bucket-index.ts";
import { isBucketDeleted } from "./bucket-record.ts";
import type { JobAlerts } from "./job-alerts.ts";
import {
  callIndex,
  isIndexError,
  listObjectNames,
  objectExists,
  type PoolListing,
  removeObject,
} from "./operation.ts";
import { minSafeAgeMs } from "./read-tracker.ts";
import { recoverSplit } from "./splitter.ts";
import { removeStripes, type StripePool } from "./stripes.ts";

/** Age at which an intent expires. Active uploads renew theirs sooner (service/object-data.ts). */
const INTENT_EXPIRY_MS = 20 * 60_000;
/** Grace period for reads of a deleted version. Longer reads are recorded by read-tracker.ts. */
const GRACE_PERIOD_MS = 10 * 60_000;
/** Maximum time that a split may block writes before it is aborted. Allows for clock skew. */
const MAX_FROZEN_MS = 2 * 60_000;
const PAGE_SIZE = 100;
/** `abandon` returns up to 2 KiB for each intent, and a write's result is limited to 64 KiB. */
const INTENT_PAGE_SIZE = 25;
const IMMEDIATE_CONCURRENCY = 16;

export interface CollectorOptions {
  readonly client: Pick<ClusterClient, "operate" | "list" | "mayHaveReverted">;
  /** The index pool. */
  readonly pool: PoolId;
  readonly stripes: StripePool;
  readonly clock: Clock;
  /** Age at which an intent is abandoned; 20 minutes by default. Any value is safe (invariant G4). */
  readonly intentExpiryMs?: number;
  /** Receives the error of each shard that fails. Without it, the first error ends the pass. */
  readonly alerts?: JobAlerts;
  /** Called for each deferred delete that has been executed. */
  readonly onDeleted?: (bytes: number) => void;
}

/** Returns the stripes that reads in flight are using, or undefined if that is not known. */
export type FindPinned = () => Promise<ReadonlySet<string> | undefined>;

type DeferredDeletes = TypeOf<typeof indexClass.oldDeletes.output>["deletes"];

/** Runs one pass over all shards. Returns early if `signal` is aborted or an index PG is lost. */
export async function collectGarbage(
  options: CollectorOptions,
  signal: AbortSignal,
): Promise<void> {
  for await (const { isShard, ...shard } of listIndexObjects(options)) {
    if (signal.aborted || options.client.mayHaveReverted(options.pool)) return;
    await isolateErrors(options, shard, () =>
      (isShard ? collectShard : removeTombstone)(options, shard),
    );
  }
}

/**
 * Executes deferred deletes without waiting for the grace period. Each page of deferred deletes is
 * listed before `findPinned` is called. A read that starts too late for `findPinned` to report it
 * therefore cannot use those stripes, because their versions are already deleted. This does not
 * depend on clocks.
 */
export async function collectUnpinned(
  options: CollectorOptions,
  findPinned: FindPinned,
): Promise<void> {
  const deleteUnpinned = async (shard: ShardRef): Promise<void> => {
    for await (const deletes of listDeferredDeletes(options, shard, async () => 0)) {
      const pinned = await findPinned();
      if (pinned === undefined) return;
      const unpinned = deletes.filter(({ stripes }) => !stripes.some(({ id }) => pinned.has(id)));
      await executeDeletes(options, shard, unpinned, IMMEDIATE_CONCURRENCY);
    }
  };
  for await (const { isShard, ...shard } of listIndexObjects(options)) {
    if (isShard) await isolateErrors(options, shard, () => catchShardError(deleteUnpinned(shard)));
  }
}

export interface IndexUsage {
  /** Object versions and parts of unfinished uploads. */
  storedBytes: number;
  /** Deleted data that awaits collection. */
  garbageBytes: number;
}

/** Sums over all shards. Changes nothing. */
export async function measureUsage(options: CollectorOptions): Promise<IndexUsage> {
  const usage = { storedBytes: 0, garbageBytes: 0 };
  const add = async (shard: ShardRef): Promise<void> => {
    // The target of an unfinished split rejects this listing, so nothing is counted twice.
    for await (const deletes of listDeferredDeletes(options, shard, async () => 0)) {
      for (const { bytes } of deletes) usage.garbageBytes += bytes;
    }
    usage.storedBytes += (await readHeader(options, shard.object)).counts.bytes;
  };
  for await (const { isShard, ...shard } of listIndexObjects(options)) {
    if (isShard) await isolateErrors(options, shard, () => catchShardError(add(shard)));
  }
  return usage;
}

/** Lists the shards, and the tombstones of deleted buckets. */
export async function* listIndexObjects({ client, pool }: PoolListing) {
  for await (const object of listObjectNames({ client, pool })) {
    const [, kind, bucket] = /^(index|gone)\.([^.]+\.[^.]+)/.exec(object) ?? [];
    if (bucket !== undefined) yield { object, bucket, isShard: kind === "index" };
  }
}

function isolateErrors(
  { alerts }: CollectorOptions,
  { object }: ShardRef,
  work: () => Promise<unknown>,
) {
  return alerts?.isolate("GC_FAILED", object, work) ?? work();
}

/** Removes a bucket's tombstone once its first shard, which is removed last, is gone. */
async function removeTombstone({ client, pool }: CollectorOptions, { object, bucket }: ShardRef) {
  if (await objectExists(client, { pool, object: firstShardName(bucket) })) return;
  await removeObject(client, { pool, object });
}

interface ShardRef {
  readonly object: string;
  readonly bucket: string;
}

async function collectShard(options: CollectorOptions, shard: ShardRef): Promise<void> {
  const code = await catchShardError(cleanShard(options, shard));
  if (code === "BUSY") await catchShardError(recoverStalledSplit(options, shard));
}

/** Returns the error code if the shard is gone, splitting or not empty. The next pass retries. */
async function catchShardError(work: Promise<void>): Promise<IndexErrorCode | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (!isIndexError(error, "GONE", "BUSY", "NOT_EMPTY")) throw error;
    return error.code;
  }
}

async function cleanShard(options: CollectorOptions, shard: ShardRef): Promise<void> {
  await abandonIntents(options, shard);
  await deleteStripes(options, shard);
  if (await isBucketDeleted(options, shard.bucket)) await removeShard(options, shard);
}

/** Recovers a split whose gateway crashed, in case no request touches the moving keys. */
async function recoverStalledSplit(
  options: CollectorOptions,
  { object, bucket }: ShardRef,
): Promise<void> {
  const { client, pool, clock } = options;
  const { state, split } = await readHeader(options, object);
  const isStalled =
    split?.isFrozen && Math.abs(clock.wallMs() - split.phaseStartedAtMs) > MAX_FROZEN_MS;
  if (isStalled) await recoverSplit({ client, pool, bucket }, object);
  if (state === "filling") await recoverSplitTarget(options, { object, bucket });
}

/**
 * Opens or removes the target shard of an interrupted split.
 *
 * A target that is linked from another shard is complete and is opened. Otherwise it is removed,
 * unless a shard still names it as its split target. The source records the target before the
 * target is created, so a target that no shard names can never be linked.
 */
async function recoverSplitTarget(
  { client, pool }: CollectorOptions,
  { object, bucket }: ShardRef,
) {
  // The tombstone of a failed deletion makes a bucket whose record is lost look deleted.
  const first = await readHeader({ client, pool }, firstShardName(bucket)).catch(
    ignoreMissingShard,
  );
  if (first?.state === "open" || !(await isBucketDeleted({ client, pool }, bucket))) {
    // A missing shard throws GONE, so the target is kept: it may hold the only copy of its index
    // entries (invariant G18).
    for await (const other of listShards({ client, pool, bucket })) {
      if (other.object === object) return await recoverSplit({ client, pool, bucket }, object);
      if (other.header.split?.target === object) return;
    }
    // A repair retires the target before it restores the links. This then throws GONE.
    await readHeader({ client, pool }, object);
  }
  await removeObject(client, { pool, object });
}

async function abandonIntents(options: CollectorOptions, { object, bucket }: ShardRef) {
  const { client, pool, intentExpiryMs = INTENT_EXPIRY_MS } = options;
  const address = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const query = { bucket, from, limit: INTENT_PAGE_SIZE, ageMs: intentExpiryMs };
    const { intents, postdated, cursor } = await callIndex(
      client,
      address,
      indexClass.oldIntents,
      query,
    );
    await resetAges(client, address, { bucket, kind: "intents", entries: postdated });
    if (intents.length > 0)
      await callIndex(client, address, indexClass.abandon, { bucket, intents });
    from = cursor;
  } while (from !== undefined);
}

async function deleteStripes(options: CollectorOptions, shard: ShardRef): Promise<void> {
  const minAgeMs = async () => Math.max(GRACE_PERIOD_MS, Math.ceil(await minSafeAgeMs(options)));
  for await (const deletes of listDeferredDeletes(options, shard, minAgeMs)) {
    await executeDeletes(options, shard, deletes, 1);
  }
}

async function* listDeferredDeletes(
  { client, pool }: CollectorOptions,
  { object, bucket }: ShardRef,
  minAgeMs: () => Promise<number>,
): AsyncGenerator<DeferredDeletes> {
  const address = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const query = { bucket, from, limit: PAGE_SIZE, ageMs: await minAgeMs() };
    const { deletes, postdated, cursor } = await callIndex(
      client,
      address,
      indexClass.oldDeletes,
      query,
    );
    // Without a minimum age, timestamps do not matter.
    if (query.ageMs > 0)
      await resetAges(client, address, { bucket, kind: "deletes", entries: postdated });
    if (deletes.length > 0) yield deletes;
    from = cursor;
  } while (from !== undefined);
}

/** The real age of an entry that is dated in the future is unknown, so its wait starts again. */
async function resetAges(
  client: CollectorOptions["client"],
  address: ObjectAddress,
  input: TypeOf<typeof indexClass.resetAges.input>,
): Promise<void> {
  if (input.entries.length > 0) await callIndex(client, address, indexClass.resetAges, input);
}

async function executeDeletes(
  { client, pool, stripes: data, onDeleted }: CollectorOptions,
  { object, bucket }: ShardRef,
  deletes: DeferredDeletes,
  concurrency: number,
): Promise<void> {
  // A reverted shard can list stripes that a surviving shard references (invariant C15).
  if (client.mayHaveReverted(pool)) return;
  const queue = deletes.values();
  const work = async (): Promise<void> => {
    for (const { stripes, bytes } of queue) {
      for (const group of stripes) await removeStripes(data, group);
      onDeleted?.(bytes);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  const address = { pool, object };
  // Remove the deferred deletes only after their stripes, so that a crash leaks nothing.
  const omapKeys = deletes.map(({ omapKey }) => omapKey);
  if (omapKeys.length > 0)
    await callIndex(client, address, indexClass.deleted, { bucket, deletes: omapKeys });
}

/** Removes a shard of a deleted bucket once it has no uploads, intents, deferred deletes or events. */
async function removeShard({ client, pool }: CollectorOptions, { object, bucket }: ShardRef) {
  const address = { pool, object };
  for (let isDone = false; !isDone; ) {
    ({ isDone } = await callIndex(client, address, indexClass.abandonUploads, {
      bucket,
      limit: 10,
    }));
  }
  // Shards are removed from last to first, so that the remaining ones stay reachable.
  const { header } = await callIndex(client, address, indexClass.header, {});
  if (header.next !== undefined && (await objectExists(client, { pool, object: header.next })))
    return;
  await callIndex(client, address, indexClass.discard, { bucket });
}
