/**
 * Deletes what nobody needs any more: stripes of versions that were replaced or removed, and of uploads whose gateway died. Two of
 * them at once do no harm: what counts is decided by the shards (G4, G6).
 */

import type { Clock } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  type IndexRefusal,
  indexClass,
} from "../../cluster/client/class/bucket-index/index-class.ts";
import type { ClusterClient, ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { firstShard, shardsOf } from "./bucket-index.ts";
import { isGone } from "./gone-bucket.ts";
import type { JobAlerts } from "./job-alerts.ts";
import { callIndex, failed, isRefused, type Operating, removeObject } from "./operation.ts";
import { unreadAfterMs } from "./readers.ts";
import { mendSplit } from "./splitter.ts";
import { removeStripes, type StripePool } from "./stripes.ts";

/** Whoever uploads says so more often (stored-body.ts). */
const INTENT_AGE_MS = 20 * 60_000;
/** For readers that have begun with a version that is gone, and are not slow enough for readers.ts. */
const DELETE_AGE_MS = 10 * 60_000;
/** By clocks that may differ. What is left to do then takes moments. */
const FROZEN_MS_MAX = 2 * 60_000;
const PAGE = 100;
const IMMEDIATE_CONCURRENCY = 16;

export interface CollectorOptions {
  readonly client: Pick<ClusterClient, "operate" | "list">;
  /** Of the index. */
  readonly pool: PoolId;
  readonly stripes: StripePool;
  readonly clock: Clock;
  /** Receives the error of each shard that fails. Without it, the first error ends the pass. */
  readonly alerts?: JobAlerts;
  /** Called for each deferred delete that has been carried out. */
  readonly onDeleted?: (bytes: number) => void;
}

/** Returns the stripes that reads in flight are using, or undefined if that is not known. */
export type FindPinned = () => Promise<ReadonlySet<string> | undefined>;

type DeferredDeletes = TypeOf<typeof indexClass.oldDeletes.output>["deletes"];

/** Until all shards were visited, or the signal is aborted. */
export async function collect(options: CollectorOptions, signal: AbortSignal): Promise<void> {
  for await (const { isShard, ...shard } of indexObjects(options)) {
    if (signal.aborted) return;
    await isolated(options, shard, () => (isShard ? collectShard : forget)(options, shard));
  }
}

/**
 * Carries out deferred deletes without waiting for the grace period. Each page is listed before
 * `findPinned` is called, so a read that begins too late to be reported cannot find any version on
 * that page. No clocks are compared.
 */
export async function collectUnpinned(
  options: CollectorOptions,
  findPinned: FindPinned,
): Promise<void> {
  const deleteUnpinned = async (shard: ShardOf): Promise<void> => {
    for await (const deletes of deferredPages(options, shard, async () => 0)) {
      const pinned = await findPinned();
      if (pinned === undefined) return;
      const unpinned = deletes.filter(({ stripes }) => !stripes.some(({ id }) => pinned.has(id)));
      await carryOutDeletes(options, shard, unpinned, IMMEDIATE_CONCURRENCY);
    }
  };
  for await (const { isShard, ...shard } of indexObjects(options)) {
    if (isShard) await isolated(options, shard, () => refusalOf(deleteUnpinned(shard)));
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
  const { client, pool } = options;
  const usage = { storedBytes: 0, garbageBytes: 0 };
  const add = async (shard: ShardOf): Promise<void> => {
    // A shard that a split is still filling refuses the listing, so its rows are not counted twice.
    for await (const deletes of deferredPages(options, shard, async () => 0)) {
      for (const { bytes } of deletes) usage.garbageBytes += bytes;
    }
    const { header } = await callIndex(
      client,
      { pool, object: shard.object },
      indexClass.header,
      {},
    );
    usage.storedBytes += header.counts.bytes;
  };
  for await (const { isShard, ...shard } of indexObjects(options)) {
    if (isShard) await isolated(options, shard, () => refusalOf(add(shard)));
  }
  return usage;
}

/** Lists the shards, and the markers of deleted buckets. */
async function* indexObjects({ client, pool }: CollectorOptions) {
  let cursor: Awaited<ReturnType<typeof client.list>>["cursor"];
  do {
    const page = await client.list(pool, { limit: PAGE, ...(cursor && { cursor }) });
    for (const { name: object } of page.objects) {
      const [, kind, bucket] = /^(index|gone)\.([^.]+\.[^.]+)/.exec(object) ?? [];
      if (bucket !== undefined) yield { object, bucket, isShard: kind === "index" };
    }
    cursor = page.cursor;
  } while (cursor !== undefined);
}

function isolated({ alerts }: CollectorOptions, { object }: ShardOf, work: () => Promise<unknown>) {
  return alerts?.isolate("GC_FAILED", object, work) ?? work();
}

/** That a bucket is gone nobody has to know any more when its first shard is, which goes last. */
async function forget({ client, pool }: CollectorOptions, { object, bucket }: ShardOf) {
  if (await exists(client, { pool, object: firstShard(bucket) })) return;
  await removeObject(client, { pool, object });
}

interface ShardOf {
  readonly object: string;
  readonly bucket: string;
}

async function collectShard(options: CollectorOptions, shard: ShardOf): Promise<void> {
  const refusal = await refusalOf(tend(options, shard));
  if (refusal === "BUSY") await refusalOf(endSplit(options, shard));
}

/** It went away, is being split, or has something left: there is a next time. */
async function refusalOf(work: Promise<void>): Promise<IndexRefusal | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (!isRefused(error, "GONE", "BUSY", "NOT_EMPTY")) throw error;
    return error.code;
  }
}

async function tend(options: CollectorOptions, shard: ShardOf): Promise<void> {
  await abandonIntents(options, shard);
  await deleteStripes(options, shard);
  if (await isGone(options, shard.bucket)) await dismantle(options, shard);
}

/** Whoever was splitting it may be gone, and clients would only notice when they write to what was moving. */
async function endSplit(options: CollectorOptions, { object, bucket }: ShardOf): Promise<void> {
  const { client, pool, clock } = options;
  const { header } = await callIndex(client, { pool, object }, indexClass.header, {});
  const { state, split } = header;
  const isLeft = split?.isFrozen && split.sinceMs + FROZEN_MS_MAX < clock.wallMs();
  if (isLeft) await mendSplit({ client, pool, bucket }, object);
  if (state === "filling") await endFilling(options, { object, bucket });
}

/**
 * A new shard to which another one leads has all that it needs. Else it will never take over, unless that one still names it: it
 * does before the new one is made, so once another split has begun there, or the bucket is gone, nobody comes back to it.
 */
async function endFilling({ client, pool }: CollectorOptions, { object, bucket }: ShardOf) {
  if (await exists(client, { pool, object: firstShard(bucket) })) {
    // If one of them is missing, this ends with GONE, and the new shard may be all that is left.
    for await (const other of shardsOf({ client, pool, bucket })) {
      if (other.object === object) return await mendSplit({ client, pool, bucket }, object);
      if (other.header.split?.target === object) return;
    }
  }
  await removeObject(client, { pool, object });
}

async function abandonIntents(options: CollectorOptions, { object, bucket }: ShardOf) {
  const { client, pool } = options;
  const at = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const asked = { bucket, from, limit: PAGE, ageMs: INTENT_AGE_MS };
    const { intents, end } = await callIndex(client, at, indexClass.oldIntents, asked);
    if (intents.length > 0) await callIndex(client, at, indexClass.abandon, { bucket, intents });
    from = end;
  } while (from !== undefined);
}

async function deleteStripes(options: CollectorOptions, shard: ShardOf): Promise<void> {
  const minAgeMs = async () => Math.max(DELETE_AGE_MS, Math.ceil(await unreadAfterMs(options)));
  for await (const deletes of deferredPages(options, shard, minAgeMs)) {
    await carryOutDeletes(options, shard, deletes, 1);
  }
}

async function* deferredPages(
  { client, pool }: CollectorOptions,
  { object, bucket }: ShardOf,
  minAgeMs: () => Promise<number>,
): AsyncGenerator<DeferredDeletes> {
  const at = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const asked = { bucket, from, limit: PAGE, ageMs: await minAgeMs() };
    const { deletes, end } = await callIndex(client, at, indexClass.oldDeletes, asked);
    if (deletes.length > 0) yield deletes;
    from = end;
  } while (from !== undefined);
}

async function carryOutDeletes(
  { client, pool, stripes: data, onDeleted }: CollectorOptions,
  { object, bucket }: ShardOf,
  deletes: DeferredDeletes,
  concurrency: number,
): Promise<void> {
  const queue = deletes.values();
  const work = async (): Promise<void> => {
    for (const { stripes, bytes } of queue) {
      for (const each of stripes) await removeStripes(data, each);
      onDeleted?.(bytes);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  const at = { pool, object };
  const rows = deletes.map(({ row }) => row);
  if (rows.length > 0) await callIndex(client, at, indexClass.deleted, { bucket, deletes: rows });
}

async function exists(client: Operating, at: ObjectAddress): Promise<boolean> {
  const result = await client.operate(at, [{ type: "assertExists" }]);
  if (result.type === "done") return true;
  if (result.failure.code === "NOT_FOUND") return false;
  throw failed(result.failure, at);
}

/** A shard of a bucket that was deleted goes when nothing in it has to be looked after any more. */
async function dismantle({ client, pool }: CollectorOptions, { object, bucket }: ShardOf) {
  const at = { pool, object };
  for (let isDone = false; !isDone; ) {
    ({ isDone } = await callIndex(client, at, indexClass.abandonUploads, { bucket, limit: 10 }));
  }
  // The last one goes first: from the others it is known what is left.
  const { header } = await callIndex(client, at, indexClass.header, {});
  if (header.next !== undefined && (await exists(client, { pool, object: header.next }))) return;
  await callIndex(client, at, indexClass.discard, { bucket });
}
