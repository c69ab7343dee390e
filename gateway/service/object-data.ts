/**
 * Writes object data, charges it to quotas, and reads it back for copies.
 *
 * A small body is stored inline in the index. A larger one is written as stripes (objects in the
 * data pool). Before that, the gateway adds an intent to the index: a record of the uncommitted
 * upload, with an upper bound on its stripe count. If the gateway crashes, garbage collection finds
 * the stripes through that intent (invariant G4). A body that fits in memory is written as one
 * stripe, usually under a reserved ID, which needs no intent (invariant G26).
 */
import { indexClass, MAX_INLINE_BYTES } from "../../client/class/bucket-index/index-class.ts";
import { omapKey, positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import {
  type ObjectData,
  type Segment,
  STRIPE_BYTES,
  stripeCount,
} from "../../client/class/bucket-index/index-values.ts";
import type { ByteRange } from "../../client/striping.ts";
import { concatBytes, sizeOf, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isServiceError } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import { toServiceError } from "../store/operation.ts";
import type { Quotas, ReserveQuota } from "../store/quotas.ts";
import type { Reservations } from "../store/reservations.ts";
import { APPENDED_STRIPES, type StripeLayout, WholeStripes } from "../store/stripe-layout.ts";
import {
  createOwnedStripe,
  readStripes,
  removeStripes,
  type StripePool,
  stripesIdInPool,
  writeStripe,
} from "../store/stripes.ts";
import { MAX_UNRESERVED_BYTES, MIN_TRANSFER_BYTES, type Ticket } from "../ticket.ts";
import type { User } from "../users/user.ts";
import { type DataKey, encryptedSize } from "./data-key.ts";

/** A slow upload renews its intent at this interval to keep it from expiring. */
export const INTENT_RENEW_MS = 5 * 60_000;
/** Chunks that an upload may be writing while it receives the next one, if memory is plentiful. */
const MAX_WRITES_IN_FLIGHT = 3;
/**
 * An intent covers at most this many times the stripes that have been started. The collector deletes
 * every stripe that an intent covers, so the declared length must not decide their number.
 */
const INTENT_GROWTH = 4;

export interface DataOptions {
  readonly stripes: StripePool;
  readonly reservations: Reservations;
  readonly quotas: Quotas;
  /** Finds the owner of a bucket, whose quota applies. */
  readonly users: { byId(id: string): Pick<User, "id" | "quota"> | undefined };
  readonly clock: Clock;
  readonly log: Log;
  /** Returns an ID that is unique across all gateways. */
  readonly newId: () => string;
  readonly maxRetentionMs?: () => number;
}

/** A request body, or the source of a copy. */
export interface ByteSource {
  /** Returns exactly `size` bytes, fewer at the end of the data, and no chunks after that. */
  next(size: number): Promise<readonly Uint8Array[]>;
}

/** The state of one write, from its quota reservation to its commit. */
export interface PendingWrite {
  readonly options: DataOptions;
  readonly ticket: Ticket;
  readonly bucket: Bucket;
  readonly key: string;
  /** The pool of the storage class. Undefined for the default data pool. */
  readonly pool?: PoolId | undefined;
  readonly reserve: ReserveQuota;
  /** The stripes for which this write has recorded an intent, with their writes in flight. */
  readonly intents: { readonly id: string; readonly writes: readonly Promise<void>[] }[];
  /** The memory that was borrowed for a buffered body. */
  loan?: number;
}

/** Runs a write that adds `objects` objects, charged to the quotas of the bucket and its owner. */
export function withQuota<T>(
  { options, ticket, bucket, key, pool }: Omit<PendingWrite, "reserve" | "intents">,
  objects: number,
  run: (write: PendingWrite) => Promise<T>,
): Promise<T> {
  const getOwner = () => options.users.byId(bucket.owner);
  const done = options.quotas.withBucketReservation(bucket, getOwner, objects, async (reserve) => {
    const write: PendingWrite = { options, ticket, bucket, key, pool, reserve, intents: [] };
    try {
      return await run(write);
    } catch (error) {
      // If the cluster is unavailable, the cleanup would only delay the response.
      if (!isClusterError(error) && !isServiceError(error, "INDEX_BUSY")) {
        await discardStripes(write).catch((cause: unknown) =>
          options.log.warn("failed to delete the stripes of a rejected upload", { error: cause }),
        );
      }
      throw error;
    } finally {
      if (write.loan !== undefined) ticket.release(write.loan);
    }
  });
  return done.catch((error: unknown) => {
    throw toServiceError(error, key);
  });
}

/**
 * Deletes the stripes of a failed write while it still holds its reservation (invariant G10). The
 * index returns only stripes that were never committed (G4), so no read needs a grace period.
 */
async function discardStripes(write: PendingWrite): Promise<void> {
  const { options, key, intents } = write;
  const { id: bucket, index } = write.bucket;
  const position = positionOfKey(key);
  for (const { id, writes } of intents) {
    await Promise.allSettled(writes);
    const input = { bucket, intents: [omapKey("i", position, utf8(id))] };
    const { deletes } = await index.callAt(indexClass.abandon, position, input);
    for (const deferred of deletes) {
      await removeStripes(options.stripes, deferred.stripes);
      await index.callAt(indexClass.deleted, position, { bucket, deletes: [deferred.omapKey] });
    }
  }
}

interface WrittenStripes extends Pick<Segment, "size" | "runs"> {
  readonly id: string;
}

/** A whole body in memory, as plaintext. */
interface BufferedBody {
  readonly type: "buffered";
  readonly chunks: readonly Uint8Array[];
}

/**
 * Reads a whole object. If it fits in one stripe and in memory, it is returned for `commitBuffered`.
 * Otherwise it is stored as stripes, encrypted with `dataKey`. `size` is undefined if it is unknown.
 */
export async function receiveBody(
  write: PendingWrite,
  source: ByteSource,
  size: number | undefined,
  dataKey?: DataKey,
): Promise<BufferedBody | ObjectData> {
  await write.reserve(size ?? 0);
  // Wait for memory before reading, so that a waiting upload buffers nothing.
  if ((size ?? Infinity) > MAX_UNRESERVED_BYTES) await write.ticket.reserve(0, MIN_TRANSFER_BYTES);
  const wanted = size ?? MAX_UNRESERVED_BYTES;
  if (wanted > MIN_TRANSFER_BYTES && wanted <= Math.min(STRIPE_BYTES, write.ticket.spareBytes))
    write.loan = write.ticket.borrow(wanted);
  const maxBytes = wanted <= (write.loan ?? MIN_TRANSFER_BYTES) ? wanted : MAX_UNRESERVED_BYTES;
  const first = await source.next(maxBytes + 1);
  if (sizeOf(first) <= maxBytes) {
    const delay = write.ticket.pace(sizeOf(first));
    if (delay !== undefined) await delay;
    return { type: "buffered", chunks: first };
  }
  return toObjectData(await storeStripes(write, source, { first, size, dataKey }));
}

interface BufferedWrite extends Pick<BufferedBody, "chunks"> {
  /** Encrypts a stripe. Inline data is passed to the commit as plaintext. */
  readonly dataKey: DataKey | undefined;
  readonly isConditional: boolean;
}

type Commit<T> = (data: ObjectData, reservedAtMs?: number) => Promise<T>;

/** Makes one attempt to commit a buffered body, either inline or as a new stripe. */
export function commitBuffered<T>(write: PendingWrite, body: BufferedWrite, commit: Commit<T>) {
  if (sizeOf(body.chunks) > MAX_INLINE_BYTES) return commitStripe(write, body, commit);
  return commit({ type: "inline", bytes: concatBytes(...body.chunks) });
}

async function commitStripe<T>(
  { options, bucket, key, pool, intents }: PendingWrite,
  { chunks, dataKey, isConditional }: BufferedWrite,
  commit: Commit<T>,
): Promise<T> {
  // Conditions fail routinely, and only an intent lets the gateway delete a rejected stripe at once.
  const reserved = isConditional ? undefined : options.reservations.take(bucket.id, pool);
  const id = reserved?.id ?? stripesIdInPool(options.newId(), pool);
  const data = toObjectData({ id, size: sizeOf(chunks) });
  const stored =
    dataKey?.encrypt({ stripes: id, part: 0 }, { offset: 0, isEnd: true }, chunks) ?? chunks;
  if (reserved === undefined) {
    const intent = { stripes: { id, count: 1 }, isRenewal: false };
    await bucket.index.callByKey(indexClass.intend, key, intent);
    intents.push({ id, writes: [] });
    await writeStripe(options.stripes, { id, index: 0, offset: 0 }, stored);
    return await commit(data);
  }
  try {
    await createOwnedStripe(options.stripes, { id, owner: { bucket, key } }, stored);
    const result = await commit(data, reserved.reservedAtMs);
    reserved.settle(true);
    return result;
  } catch (error) {
    reserved.settle(false);
    throw error;
  }
}

function toObjectData({ id, size, runs }: WrittenStripes): ObjectData {
  return { type: "striped", segments: [{ stripes: id, size, part: 0, runs }] };
}

interface StripedBody {
  /** Bytes that `receiveBody` has already read. Undefined for a multipart part. */
  readonly first?: readonly Uint8Array[];
  readonly size: number | undefined;
  readonly dataKey?: DataKey | undefined;
  /** The part number, for a multipart part. */
  readonly part?: number;
}

export async function storeStripes(
  write: PendingWrite,
  source: ByteSource,
  body: StripedBody,
): Promise<WrittenStripes> {
  // `receiveBody` has already reserved the quota of a whole object.
  if (body.first === undefined) await write.reserve(body.size ?? 0);
  await write.ticket.reserve(MIN_TRANSFER_BYTES);
  return await writeStripes(write, source, body).finally(() =>
    write.ticket.release(MIN_TRANSFER_BYTES),
  );
}

async function writeStripes(
  { options, ticket, bucket, key, pool, reserve, intents }: PendingWrite,
  source: ByteSource,
  { first = [], size, dataKey, part = 0 }: StripedBody,
): Promise<WrittenStripes> {
  const { newId, stripes, clock } = options;
  const id = stripesIdInPool(newId(), pool);
  const isErasureCoded = stripes.client.isErasureCoded(pool ?? stripes.pool);
  const layout = isErasureCoded ? new WholeStripes() : APPENDED_STRIPES;
  const countFor = (started: number) => {
    const declaredCount = stripeCount({ size: size ?? Infinity, runs: layout.runs });
    return Math.max(started, Math.min(declaredCount, INTENT_GROWTH * started));
  };
  let count = countFor(1);
  const recordIntent = async (isRenewal: boolean): Promise<void> => {
    await bucket.index.callByKey(indexClass.intend, key, { stripes: { id, count }, isRenewal });
  };
  await recordIntent(false);
  let renewedAtMs = clock.nowMs();
  let storedBytes = 0;
  const writes: Promise<void>[] = [];
  intents.push({ id, writes });
  for (let prefetched = first; ;) {
    const { loan, chunkSize } = await borrowChunk(ticket, layout, writes, { storedBytes, size });
    const data = [...prefetched, ...(await source.next(chunkSize - sizeOf(prefetched)))];
    // Encryption marks the last block, so it must know whether more data follows.
    prefetched = dataKey === undefined ? [] : await source.next(1);
    // Wait for a free write slot, or for all writes at the end of the body.
    const isPlentiful = ticket.spareBytes >= MAX_WRITES_IN_FLIGHT * STRIPE_BYTES;
    const maxInFlight = data.length > 0 && isPlentiful ? MAX_WRITES_IN_FLIGHT - 1 : 0;
    while (writes.length > maxInFlight) await writes.shift();
    if (data.length === 0) {
      ticket.release(loan);
      return { id, size: storedBytes, runs: layout.runs };
    }
    await ticket.pace(sizeOf(data));
    const { index, offset } = layout.place(storedBytes, chunkSize);
    if (index >= count || clock.nowMs() - renewedAtMs > INTENT_RENEW_MS) {
      count = countFor(index + 1);
      await recordIntent(true);
      renewedAtMs = clock.nowMs();
    }
    const position = { offset: storedBytes, isEnd: prefetched.length === 0 };
    const encrypted = dataKey?.encrypt({ stripes: id, part }, position, data);
    storedBytes += sizeOf(data);
    if (size === undefined) await reserve(storedBytes);
    const at = { id, index, offset: encrypted === undefined ? offset : encryptedSize(offset) };
    const write = writeStripe(stripes, at, encrypted ?? data).finally(() => ticket.release(loan));
    // Avoids an unhandled rejection until a later iteration awaits the write.
    write.catch(() => {});
    writes.push(write);
  }
}

/** Chooses the size of the next chunk. It waits only for the upload's own writes, never for a loan. */
async function borrowChunk(
  ticket: Ticket,
  layout: StripeLayout,
  writes: Promise<void>[],
  { storedBytes, size = Infinity }: { storedBytes: number; size: number | undefined },
) {
  const maxBytes = layout.maxChunkBytes(storedBytes);
  const unread = Math.max(1, size - storedBytes);
  const wanted = Math.min(Math.ceil(unread / MIN_TRANSFER_BYTES) * MIN_TRANSFER_BYTES, maxBytes);
  // The cost of a small stripe is permanent, so pipelining is given up first.
  while (layout instanceof WholeStripes && ticket.spareBytes < wanted && writes.length > 0)
    await writes.shift();
  const offered = ticket.borrow(wanted);
  // Without a loan, the chunk uses the reserved memory, which the previous one must leave first.
  while (offered === 0 && writes.length > 0) await writes.shift();
  const available = offered || MIN_TRANSFER_BYTES;
  // If `wanted` is less than `maxBytes`, the body ends within it.
  const chunkSize = available === wanted ? maxBytes : layout.roundDown(available);
  const loan = Math.min(offered, chunkSize);
  ticket.release(offered - loan);
  return { loan, chunkSize };
}

export interface Hasher {
  update(bytes: Uint8Array): unknown;
}

/** Plaintext inline data, or a verified manifest and the key of its stripes. */
export interface UnsealedData {
  readonly data: ObjectData;
  readonly dataKey?: DataKey | undefined;
}

export function readRange(
  pool: StripePool,
  { data, dataKey }: UnsealedData,
  range: ByteRange,
  ticket: Ticket,
): Uint8Array | AsyncGenerator<Uint8Array> {
  return data.type === "inline"
    ? data.bytes.subarray(range.offset, range.offset + range.length)
    : readStripes({ ticket, ...pool }, data.segments, range, dataKey);
}

/** Reads a range of a stored object as the body of a copy, and feeds it to `hashers`. */
export class CopyReader implements ByteSource {
  readonly #chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>;
  readonly #hashers: readonly Hasher[];
  #buffered: Uint8Array[] = [];

  constructor(body: ReturnType<typeof readRange>, hashers: readonly Hasher[]) {
    this.#chunks = body instanceof Uint8Array ? [body].values() : body;
    this.#hashers = hashers;
  }

  async next(size: number): Promise<readonly Uint8Array[]> {
    let available = sizeOf(this.#buffered);
    while (available < size) {
      const { done, value } = await this.#chunks.next();
      if (done) break;
      for (const hasher of this.#hashers) hasher.update(value);
      this.#buffered.push(value);
      available += value.byteLength;
    }
    const bytes = concatBytes(...this.#buffered);
    this.#buffered = bytes.byteLength > size ? [bytes.subarray(size)] : [];
    return bytes.byteLength === 0 ? [] : [bytes.subarray(0, size)];
  }
}
