/**
 * Garbage collection, the counterpart of RGW's GC.
 *
 * Deletes the stripes of overwritten and deleted versions and of abandoned uploads, cleans up after
 * interrupted splits, merges empty shards, and removes the shards of deleted buckets.
 *
 * A shard's omap has an intent for each uncommitted upload, and a deferred delete (RGW's GC queue
 * entry) for stripes that are no longer referenced. An expired intent becomes a deferred delete.
 * Stripes are deleted only after their deferred delete has committed, so concurrent collectors are
 * safe (invariants G4 and G6).
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import { originalStripesId } from "../../client/class/bucket-index/index-values.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { Mark } from "../../cluster/message/object-mark.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { isBucketDeleted } from "./bucket-record.ts";
import {
  listMarkedShards,
  type MarkListing,
  refreshMark,
  type ShardRef,
  WHOLE_POOL,
} from "./marks.ts";
import { callIndex, isIndexError, objectExists, removeObject } from "./operation.ts";
import { loadReadLeases } from "./read-tracker.ts";
import { firstShardName, removeDirectory } from "./shard-directory.ts";
import { ignoreMissingShard, readHeader, ShardLocator } from "./shard-locator.ts";
import { mergeIfEmpty } from "./shard-merger.ts";
import { recoverSplit } from "./splitter.ts";
import { type DataPool, tryRemoveStripes } from "./stripes.ts";
import { forgetUsage } from "./usage-ledger.ts";

/** Age at which an intent expires. Active uploads renew theirs sooner (service/object-data.ts). */
const INTENT_EXPIRY_MS = 20 * 60_000;
/** Grace period for reads of a deleted version. Longer reads are recorded by read-tracker.ts. */
const GRACE_PERIOD_MS = 10 * 60_000;
/** Maximum time that a split may block writes before it is aborted. Allows for clock skew. */
const MAX_FROZEN_MS = 2 * 60_000;
const PAGE_SIZE = 500;
/** `abandon` returns up to 2 KiB for each intent, and a write's result is limited to 64 KiB. */
const INTENT_PAGE_SIZE = 25;
const SHARD_CONCURRENCY = 16;
/** Stripe deletions in flight. They queue with client writes, and must keep pace with overwrites. */
const DELETE_CONCURRENCY = 64;

export interface CollectorOptions extends MarkListing {
  readonly client: Pick<ClusterClient, "operate" | "list" | "mayHaveReverted">;
  /** The index pool. */
  readonly pool: PoolId;
  readonly stripes: DataPool;
  readonly clock: Clock;
  /** Age at which an intent is abandoned; 20 minutes by default. Any value is safe (invariant G4). */
  readonly intentExpiryMs?: number;
  /** The setting `gcGracePeriod`; 10 minutes by default. */
  readonly gracePeriodMs?: number;
  /** Receives the error of each shard that fails. Without it, the first error ends the pass. */
  readonly alerts?: JobAlerts;
  /** Called for each deferred delete that has been executed. */
  readonly onDeleted?: (bytes: number) => void;
}

/** Returns the stripes that reads in flight are using, or undefined if that is not known. */
export type FindPinned = () => Promise<ReadonlySet<string> | undefined>;

type DeferredDeletes = TypeOf<typeof indexClass.oldDeletes.output>["deletes"];

/** A deferred delete is kept if it is younger than `ageMs`, or has a pinned stripe. */
interface Retention {
  readonly ageMs: number;
  readonly pinned: ReadonlySet<string>;
}

const NO_RETENTION: Retention = { ageMs: 0, pinned: new Set() };

/** Visits the shards that have work. Returns early if `signal` is aborted or an index PG is lost. */
export async function collectGarbage(
  options: CollectorOptions,
  signal: AbortSignal,
): Promise<void> {
  await collectStripes(options, signal);
  await maintainShards(options, signal);
}

/** Abandons expired intents, and executes the deferred deletes whose grace period has ended. */
export async function collectStripes(
  options: CollectorOptions,
  signal: AbortSignal,
): Promise<void> {
  const { clock, intentExpiryMs = INTENT_EXPIRY_MS } = options;
  const slots = new Semaphore(DELETE_CONCURRENCY);
  // The shard decides by its own clock. A wrong clock here delays a visit by at most twice the age.
  const hasAge = (ageMs: number) => (markMs: number) => Math.abs(clock.wallMs() - markMs) >= ageMs;
  async function* listDue(mark: Mark, ageMs: number) {
    for await (const shard of listMarkedShards(options, mark, hasAge(ageMs))) {
      if (signal.aborted || options.client.mayHaveReverted(options.pool)) return;
      yield shard;
    }
  }
  await visitShards(options, listDue("intents", intentExpiryMs), async (shard) => {
    await abandonIntents(options, shard);
    await refreshMark(options, shard, "intents");
  });
  const { ageMs } = await loadRetention(options);
  await visitShards(options, listDue("deletes", ageMs), async (shard) => {
    for await (const deletes of listDeferredDeletes(options, shard, () => loadRetention(options)))
      await executeDeletes(options, shard, deletes, slots);
    await refreshMark(options, shard, "deletes");
  });
}

/** Recovers splits, merges empty shards, and removes what remains of deleted buckets. */
export async function maintainShards(
  options: CollectorOptions,
  signal: AbortSignal,
): Promise<void> {
  const isStopped = () => signal.aborted || options.client.mayHaveReverted(options.pool);
  const tombstones = new Map<string, ShardRef>();
  for await (const { isShard, ...shard } of listMarkedShards(options, "maintenance")) {
    if (isStopped()) return;
    if (isShard) await isolateErrors(options, shard, () => collectShard(options, shard));
    else tombstones.set(shard.bucket, shard);
  }
  if (tombstones.size === 0) return;
  // An unlinked shard can outlast the first shard, and only the tombstone permits its removal.
  // An unavailable PG may hold a shard of any bucket.
  const allPgs = { ...options, share: WHOLE_POOL, onUnavailable: () => tombstones.clear() };
  for await (const { isShard, bucket } of listMarkedShards(allPgs, "maintenance")) {
    if (isShard) tombstones.delete(bucket);
  }
  for (const tombstone of tombstones.values()) {
    if (isStopped()) return;
    await isolateErrors(options, tombstone, () => removeTombstone(options, tombstone));
  }
}

function visitShards(
  options: CollectorOptions,
  shards: AsyncIterable<ShardRef>,
  visit: (shard: ShardRef) => Promise<void>,
): Promise<void> {
  return forEachConcurrently(shards, new Semaphore(SHARD_CONCURRENCY), (shard) =>
    isolateErrors(options, shard, () => catchShardError(visit(shard))),
  );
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
  const slots = new Semaphore(DELETE_CONCURRENCY);
  await visitShards(options, listMarkedShards(options, "deletes"), async (shard) => {
    for await (const deletes of listDeferredDeletes(options, shard)) {
      const pinned = await findPinned();
      if (pinned === undefined) return;
      await executeDeletes(options, shard, omitPinned(deletes, pinned), slots);
    }
    await refreshMark(options, shard, "deletes");
  });
}

/** Returns the size of the deleted data that awaits collection. Changes nothing. */
export async function measureGarbage(options: CollectorOptions): Promise<number> {
  let garbageBytes = 0;
  await visitShards(options, listMarkedShards(options, "deletes"), async (shard) => {
    // The target of an unfinished split rejects this listing, so nothing is counted twice.
    for await (const deletes of listDeferredDeletes(options, shard)) {
      for (const { bytes } of deletes) garbageBytes += bytes;
    }
  });
  return garbageBytes;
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
  await forgetUsage({ client, pool }, bucket);
  await removeDirectory({ client, pool }, bucket);
  await removeObject(client, { pool, object });
}

async function collectShard(options: CollectorOptions, shard: ShardRef): Promise<void> {
  await catchShardError(recoverStalledSplit(options, shard));
  const isDeleted = await isBucketDeleted(options, shard.bucket);
  await catchShardError(isDeleted ? removeShard(options, shard) : mergeShard(options, shard));
}

/** Returns true if the shard was empty and has been removed (invariant G24). */
async function mergeShard(
  { client, pool, clock }: CollectorOptions,
  { object, bucket }: ShardRef,
  { isBucketDeleted = false } = {},
): Promise<boolean> {
  const locator = ShardLocator.withDirectory({ client, pool, clock, bucket });
  const header = await readHeader({ client, pool }, object);
  return await mergeIfEmpty({ client, pool, bucket, locator, isBucketDeleted }, { object, header });
}

/** Ignores a shard that is gone, splitting or not empty. It keeps its mark for the next pass. */
async function catchShardError(work: Promise<unknown>): Promise<void> {
  await work.catch((error: unknown) => {
    if (!isIndexError(error, "GONE", "BUSY", "NOT_EMPTY")) throw error;
  });
}

/** Recovers a split whose gateway crashed, in case no request touches the moving keys. */
async function recoverStalledSplit(
  options: CollectorOptions,
  { object, bucket }: ShardRef,
): Promise<void> {
  const { client, pool, clock } = options;
  const { state, split, from } = await readHeader(options, object);
  const isStalled =
    split?.isFrozen && Math.abs(clock.wallMs() - split.phaseStartedAtMs) > MAX_FROZEN_MS;
  if (isStalled) await recoverSplit({ client, pool, bucket }, object);
  if (state === "filling") await recoverSplitTarget(options, { object, bucket }, from);
}

/**
 * Opens or removes the target shard of an interrupted split.
 *
 * A target that is linked from another shard is complete and is opened. Otherwise it is removed,
 * unless the owner of its range still names it as its split target. The source records the target
 * before the target is created, so a target that it does not name can never be linked.
 */
async function recoverSplitTarget(
  { client, pool, clock }: CollectorOptions,
  { object, bucket }: ShardRef,
  from: IndexPosition,
) {
  // The tombstone of a failed deletion makes a bucket whose record is lost look deleted.
  const first = await readHeader({ client, pool }, firstShardName(bucket)).catch(
    ignoreMissingShard,
  );
  if (first?.state === "open" || !(await isBucketDeleted({ client, pool }, bucket))) {
    // A missing shard throws GONE, so the target is kept: it may hold the only copy of its index
    // entries (invariant G18).
    const owner = await ShardLocator.withDirectory({ client, pool, clock, bucket }).locate(from);
    if (owner.object === object) return await recoverSplit({ client, pool, bucket }, object);
    if (owner.header.split?.target === object) return;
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

async function loadRetention(options: CollectorOptions): Promise<Retention> {
  const { gracePeriodMs = GRACE_PERIOD_MS } = options;
  const { minSafeAgeMs, pinned } = await loadReadLeases(options);
  return { ageMs: Math.max(gracePeriodMs, minSafeAgeMs), pinned };
}

function omitPinned(deletes: DeferredDeletes, pinned: ReadonlySet<string>): DeferredDeletes {
  return deletes.filter(
    ({ stripes }) => !stripes.some(({ id }) => pinned.has(originalStripesId(id))),
  );
}

async function* listDeferredDeletes(
  { client, pool }: CollectorOptions,
  { object, bucket }: ShardRef,
  getRetention = async () => NO_RETENTION,
): AsyncGenerator<DeferredDeletes> {
  const address = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const { ageMs, pinned } = await getRetention();
    const query = { bucket, from, limit: PAGE_SIZE, ageMs };
    const { deletes, postdated, cursor } = await callIndex(
      client,
      address,
      indexClass.oldDeletes,
      query,
    );
    // Without a minimum age, timestamps do not matter.
    if (ageMs > 0)
      await resetAges(client, address, { bucket, kind: "deletes", entries: postdated });
    if (deletes.length > 0) yield omitPinned(deletes, pinned);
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
  slots: Semaphore,
): Promise<void> {
  // A reverted shard can list stripes that a surviving shard references (invariant L15).
  if (client.mayHaveReverted(pool)) return;
  const postponed = await tryRemoveStripes(
    data,
    deletes.flatMap(({ stripes }) => stripes),
    slots,
  );
  const executed = deletes.filter(({ stripes }) => stripes.every(({ id }) => !postponed.has(id)));
  for (const { bytes } of executed) onDeleted?.(bytes);
  const address = { pool, object };
  // Remove the deferred deletes only after their stripes, so that a crash leaks nothing.
  const omapKeys = executed.map(({ omapKey }) => omapKey);
  if (omapKeys.length > 0)
    await callIndex(client, address, indexClass.deleted, { bucket, deletes: omapKeys });
}

/** Removes a shard of a deleted bucket once it has no uploads, intents, deferred deletes or events. */
async function removeShard(options: CollectorOptions, { object, bucket }: ShardRef) {
  const { client, pool } = options;
  const isSealed = (await readHeader(options, object)).state === "sealed";
  const address = { pool, object };
  for (let isDone = isSealed; !isDone;) {
    ({ isDone } = await callIndex(client, address, indexClass.abandonUploads, {
      bucket,
      limit: 10,
    }));
  }
  const merging = mergeShard(options, { object, bucket }, { isBucketDeleted: true });
  if (await merging.catch(ignoreMissingShard)) return;
  // A shard without a predecessor is removed after its successors, so that they stay reachable.
  const { next } = await readHeader(options, object);
  if (next !== undefined) {
    if (await objectExists(client, { pool, object: next })) return;
    // Another collector has just merged the successor.
    if ((await readHeader(options, object)).next !== next) return;
  }
  await callIndex(client, address, indexClass.discard, { bucket });
}
