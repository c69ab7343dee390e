/**
 * Collects the stripes of expired reservations that were never committed (invariant G26).
 *
 * A reservation only says where to look. Each stripe names its bucket and key, and the shard that
 * owns the key decides whether the stripe is garbage. Sweeping a stale reservation, or sweeping one
 * several times, is therefore safe.
 */

import { indexClass, RESERVATION_EXPIRY_MS } from "../../client/class/bucket-index/index-class.ts";
import type { Segment } from "../../client/class/bucket-index/index-values.ts";
import { decodeUtf8 } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, type TypeOf } from "../../cluster/wire/codec.ts";
import { isServiceError } from "../service-error.ts";
import { deletedObjectName } from "../store/bucket-history.ts";
import type { Buckets } from "../store/buckets.ts";
import {
  callIndex,
  type IndexPool,
  isIndexError,
  listOmapEntries,
  objectExists,
  operateIfMatches,
} from "../store/operation.ts";
import { RESERVATIONS_OBJECT, reservationRecord, reservedStripeId } from "../store/reservations.ts";
import {
  type DataPool,
  readStripeOwner,
  removeStripes,
  type StripeOwner,
} from "../store/stripes.ts";

export const RESERVATION_SWEEP_INTERVAL_MS = 10 * 60_000;
/** An expired reservation is kept and swept for this long, to catch late writes. */
const RETENTION_MS = 3_600_000;
const CONCURRENCY = 8;

export interface ReservationSweepOptions extends IndexPool {
  readonly stripes: DataPool;
  readonly buckets: Buckets;
  /** Receives the error of each reservation that fails. Without it, the first error ends the pass. */
  readonly alerts?: JobAlerts;
  /** Age at which a reservation is swept; RESERVATION_EXPIRY_MS by default. Any value is safe. */
  readonly expiryMs?: number;
}

/** The stripes of one reservation that were written for the same key. */
interface KeyStripes {
  readonly owner: StripeOwner;
  readonly candidates: Pick<Segment, "stripes" | "size">[];
}

export async function sweepReservations(
  options: ReservationSweepOptions,
  signal: AbortSignal,
): Promise<void> {
  const { client, pool, alerts } = options;
  for await (const entry of listOmapEntries(client, { pool, object: RESERVATIONS_OBJECT })) {
    if (signal.aborted) return;
    const sweep = () => sweepIfExpired(options, entry, signal);
    await (alerts?.isolate("GC_FAILED", `reservation ${decodeUtf8(entry.key)}`, sweep) ?? sweep());
  }
}

async function sweepIfExpired(
  options: ReservationSweepOptions,
  { key, value }: OmapEntry,
  signal: AbortSignal,
) {
  const { client, pool, expiryMs = RESERVATION_EXPIRY_MS } = options;
  const address = { pool, object: RESERVATIONS_OBJECT };
  const { reservedAtMs, numbers, pool: dataPool } = decode(reservationRecord, value);
  const { earliestMs } = await callIndex(client, address, indexClass.clusterTime, {});
  const ageMs = earliestMs - reservedAtMs;
  if (ageMs < expiryMs) return;
  const ids = numbers.map((number) => reservedStripeId(decodeUtf8(key), number, dataPool));
  const errors: unknown[] = [];
  // An unfound stripe or a read-only PG must not keep the other stripes from being collected.
  const postpone = (error: unknown): undefined => {
    if (!isClusterError(error, "REMOTE_FAILED") && !isClusterError(error, "PG_READ_ONLY"))
      throw error;
    errors.push(error);
  };
  for (const found of await findStripes(options.stripes, ids, postpone)) {
    // The shard may have reverted, and lack versions that a repair restores (invariant L15).
    if (signal.aborted) return;
    await abandonUnreferenced(options, found, reservedAtMs).catch(postpone);
  }
  if (errors.length > 0) throw errors[0];
  if (ageMs < expiryMs + RETENTION_MS) return;
  // The entry has changed if its gateway has resumed and recorded a failed write.
  await operateIfMatches(client, address, [
    { type: "compareOmapValue", key, value },
    { type: "removeOmapKeys", keys: [key] },
  ]);
}

/** Groups the existing stripes by key, so that the versions of each key are read only once. */
async function findStripes(
  pool: DataPool,
  ids: readonly string[],
  onError: (error: unknown) => undefined,
): Promise<KeyStripes[]> {
  const byKey = new Map<string, KeyStripes>();
  await forEachConcurrently(ids, new Semaphore(CONCURRENCY), async (id) => {
    const stripe = await readStripeOwner(pool, id).catch(onError);
    if (stripe === undefined) return;
    const { owner, size } = stripe;
    const name = `${owner.bucket.id}/${owner.key}`;
    const group = byKey.get(name) ?? { owner, candidates: [] };
    group.candidates.push({ stripes: id, size });
    byKey.set(name, group);
  });
  return [...byKey.values()];
}

async function abandonUnreferenced(
  { client, pool, buckets, stripes }: ReservationSweepOptions,
  { owner: { bucket, key }, candidates }: KeyStripes,
  reservedAtMs: number,
): Promise<void> {
  const index = buckets.getIndex(bucket.id, bucket);
  try {
    let page: TypeOf<typeof indexClass.abandonReserved.output> = { candidates };
    while (page.candidates.length > 0) {
      page = await index.callByKey(indexClass.abandonReserved, key, { reservedAtMs, ...page });
    }
  } catch (error) {
    if (!isIndexError(error, "GONE") || !(await isDeleted(buckets, bucket))) throw error;
    // A shard after a lost one may still retain the stripes (invariant H12).
    if (await objectExists(client, { pool, object: deletedObjectName(bucket) })) throw error;
    // The bucket was empty when it was deleted, and nothing can commit to it again.
    const orphans = candidates.map(({ stripes: id }) => ({ id, count: 1 }));
    await removeStripes(stripes, orphans);
  }
}

/** Throws if the bucket's record has been lost (invariant G18). */
async function isDeleted(buckets: Buckets, bucket: StripeOwner["bucket"]): Promise<boolean> {
  try {
    return (await buckets.get(bucket)).id !== bucket.id;
  } catch (error) {
    if (isServiceError(error, "BUCKET_NOT_FOUND")) return true;
    throw error;
  }
}
