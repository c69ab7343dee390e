/**
 * Stripes: the objects in the data pool that hold data too large to store inline in the index
 * (RGW's tail objects). Each is written once, under a unique ID, and deleted only by the garbage
 * collector.
 *
 * The ID of stripes outside the default data pool ends in `@<pool ID>`. Manifests, intents and
 * deferred deletes thus record the pool, and redefining a storage class affects only new objects.
 */

import {
  findStripe,
  poolOfStripes,
  type Segment,
  type Stripes,
  stripeCount,
} from "../../client/class/bucket-index/index-values.ts";
import type { ImmutableRange } from "../../client/fragment-reader.ts";
import type { ByteRange } from "../../client/striping.ts";
import { concatBytes, sizeOf } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { decode, encode, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ServiceError } from "../service-error.ts";
import { MIN_TRANSFER_BYTES, type Ticket } from "../ticket.ts";
import {
  attributesOf,
  type DataClient,
  failureToError,
  isNotFound,
  type OsdClient,
  objectExists,
  operateIfExists,
  operateOrThrow,
  removeObject,
} from "./operation.ts";

export interface DataPool {
  readonly client: OsdClient;
  /** The default data pool. */
  readonly pool: PoolId;
}

export interface StripePool extends DataPool {
  readonly client: DataClient;
  /** Called when a read finds a stripe missing or truncated. May reject with another cause. */
  readonly onDamage?: (problem: string) => Promise<void>;
}

export function stripesIdInPool(id: string, pool: PoolId | undefined): string {
  return pool === undefined ? id : `${id}@${pool}`;
}

function stripeAddress(defaultPool: PoolId, id: string, index: number) {
  return { pool: poolOfStripes(id) ?? defaultPool, object: stripeName(id, index) };
}

/** The part of a stripe that one OSD operation reads. */
export interface StripeRange extends ByteRange {
  /** Undefined for the default data pool. */
  readonly pool: PoolId | undefined;
  readonly object: string;
  /** The plaintext size of the whole stripe. */
  readonly stripeSize: number;
  readonly segment: Segment;
  /** Where the range starts within its segment. */
  readonly segmentOffset: number;
}

/** How the bytes of an object are stored in its stripes. */
export interface StripeFormat {
  toStoredRange(range: StripeRange): ImmutableRange;
  decode(range: StripeRange, stored: readonly Uint8Array[]): Iterable<Uint8Array>;
}

const PLAINTEXT: StripeFormat = {
  toStoredRange: ({ offset, length, stripeSize }) => ({ offset, length, size: stripeSize }),
  decode: (_, stored) => stored,
};

const OWNER_XATTR = "owner";
/** The object for which a stripe with a reserved ID was written (invariant G26). */
export const stripeOwner = versioned(
  1,
  record({ bucket: record({ tenant: str, name: str, id: str }), key: str }),
);
export type StripeOwner = TypeOf<typeof stripeOwner>;

/** Creates the only stripe of an object under an unused ID, atomically with its owner record. */
export async function createOwnedStripe(
  { client, pool }: DataPool,
  { id, owner }: { readonly id: string; readonly owner: StripeOwner },
  data: readonly Uint8Array[],
): Promise<void> {
  const address = stripeAddress(pool, id, 0);
  const attributes = new Map([[OWNER_XATTR, encode(stripeOwner, owner)]]);
  const steps = [
    { type: "writeFull", length: sizeOf(data), isNewName: true },
    { type: "setAttributes", attributes },
  ] as const;
  await operateOrThrow(client, address, steps, { data });
}

/** Returns undefined if the stripe or its pool does not exist. */
export async function readStripeOwner({ client, pool }: DataPool, id: string) {
  const address = stripeAddress(pool, id, 0);
  const steps = [{ type: "stat" }, { type: "getAttributes" }] as const;
  const results = await operateIfExists(client, address, steps).catch((error: unknown) => {
    if (!isClusterError(error, "POOL_MISSING")) throw error;
  });
  const [stat, attributes] = results ?? [];
  if (stat?.type !== "stat") return undefined;
  const stored = attributesOf(attributes).get(OWNER_XATTR);
  if (stored !== undefined) return { owner: decode(stripeOwner, stored), size: stat.size };
  throw new ServiceError("DATA_DAMAGED", `Stripe ${address.object} does not name its owner.`);
}

/** Throws DATA_DAMAGED if a stripe or its pool does not exist. */
export async function requireStripes({ client, pool }: DataPool, segment: Segment): Promise<void> {
  for (let index = 0; index < stripeCount(segment); index++) {
    const address = stripeAddress(pool, segment.stripes, index);
    const exists = await objectExists(client, address).catch((error: unknown) => {
      if (!isClusterError(error, "POOL_MISSING")) throw error;
    });
    if (!exists) throw new ServiceError("DATA_DAMAGED", `Stripe ${address.object} is missing.`);
  }
}

interface StripeOffset {
  readonly id: string;
  readonly index: number;
  readonly offset: number;
}

/**
 * The chunks of one stripe must be written once each, in offset order. In an erasure-coded pool, a
 * stripe has only one chunk.
 */
export async function writeStripe(
  { client, pool }: DataPool,
  { id, index, offset }: StripeOffset,
  data: readonly Uint8Array[],
): Promise<void> {
  const address = stripeAddress(pool, id, index);
  const length = data.reduce((sum, { byteLength }) => sum + byteLength, 0);
  // A later chunk must not create the stripe, or the lost chunks before it would read as zeros.
  const steps =
    offset === 0
      ? ([{ type: "writeFull", length, isNewName: true }] as const)
      : ([{ type: "assertExists" }, { type: "write", offset, length }] as const);
  const result = await client.operate(address, steps, { data });
  if (isNotFound(result)) {
    throw new ServiceError(
      "INTENT_EXPIRED",
      `Stripe ${address.object} was removed during the upload.`,
    );
  }
  if (result.type === "failed") throw failureToError(result.failure, address);
}

/**
 * Each deletion in flight holds one of the `slots`. Returns the IDs that must be deleted again later,
 * because one of their stripes is in a read-only PG.
 */
export async function tryRemoveStripes(
  { client, pool }: DataPool,
  groups: readonly Stripes[],
  slots = new Semaphore(1),
): Promise<ReadonlySet<string>> {
  const postponed = new Set<string>();
  function* listStripes() {
    for (const { id, count } of groups) {
      for (let index = 0; index < count && !postponed.has(id); index++) yield { id, index };
    }
  }
  await forEachConcurrently(listStripes(), slots, ({ id, index }) =>
    removeObject(client, stripeAddress(pool, id, index)).catch((error: unknown) => {
      if (isClusterError(error, "PG_READ_ONLY")) postponed.add(id);
      // The stripes were deleted together with the pool of their storage class.
      else if (!isClusterError(error, "POOL_MISSING")) throw error;
    }),
  );
  return postponed;
}

export async function removeStripes(pool: DataPool, groups: readonly Stripes[]): Promise<void> {
  const [id] = await tryRemoveStripes(pool, groups);
  if (id !== undefined)
    throw new ClusterError("PG_READ_ONLY", `cannot delete the stripes of ${id}`);
}

interface ChunkRead {
  readonly chunks: Promise<Iterable<Uint8Array>>;
  /** The borrowed memory, or 0 if the chunk uses the reserved memory. */
  readonly loan: number;
}

/**
 * Streams a byte range. While the ticket lends memory, it reads up to a stripe at a time, and one
 * chunk ahead. Otherwise it reads one small chunk at a time.
 */
export async function* readStripes(
  pool: StripePool & { readonly ticket: Ticket },
  segments: readonly Segment[],
  range: ByteRange,
  format = PLAINTEXT,
): AsyncGenerator<Uint8Array> {
  if (range.length === 0) return;
  const { ticket } = pool;
  const reads: ChunkRead[] = [];
  async function* drainTo(count: number): AsyncGenerator<Uint8Array> {
    for (let [read] = reads; read !== undefined && reads.length > count; [read] = reads) {
      for (const chunk of await read.chunks) yield chunk;
      reads.shift();
      ticket.release(read.loan);
    }
  }
  const startRead = (stripe: StripeRange, skipped: number): number => {
    const loan = ticket.borrow(stripe.length - skipped);
    const length = loan || Math.min(stripe.length - skipped, MIN_TRANSFER_BYTES);
    const [offset, segmentOffset] = [stripe.offset + skipped, stripe.segmentOffset + skipped];
    const read = () => readStripeRange(pool, { ...stripe, offset, segmentOffset, length }, format);
    // A principal without loans has hundreds of downloads, which would fill the OSDs' queues.
    const chunks = loan === 0 ? ticket.run("read", read) : read();
    // Avoids an unhandled rejection if the consumer stops before this read is awaited.
    chunks.catch(() => {});
    reads.push({ chunks, loan });
    return length;
  };
  await ticket.reserve(MIN_TRANSFER_BYTES);
  try {
    for (const stripe of mapToStripes(segments, range)) {
      for (let skipped = 0; skipped < stripe.length;) {
        skipped += startRead(stripe, skipped);
        yield* drainTo(reads.at(-1)?.loan === 0 ? 0 : 1);
      }
    }
    yield* drainTo(0);
  } finally {
    ticket.release(reads.reduce((sum, { loan }) => sum + loan, MIN_TRANSFER_BYTES));
  }
}

/** Reads a byte range that is small enough to need no memory reservation. */
export async function readSmallRange(
  pool: StripePool,
  segments: readonly Segment[],
  range: ByteRange,
  format = PLAINTEXT,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for (const stripe of mapToStripes(segments, range)) {
    chunks.push(...(await readStripeRange(pool, stripe, format)));
  }
  return concatBytes(...chunks);
}

export function* mapToStripes(
  segments: readonly Segment[],
  { offset, length }: ByteRange,
): Generator<StripeRange> {
  const end = offset + length;
  let start = 0;
  for (const segment of segments) {
    const { stripes, size } = segment;
    const until = Math.min(end, start + size) - start;
    for (let from = Math.max(offset, start) - start; from < until;) {
      const stripe = findStripe(segment, from);
      const next = Math.min(stripe.start + stripe.bytes, until);
      yield {
        pool: poolOfStripes(stripes),
        object: stripeName(stripes, stripe.index),
        stripeSize: Math.min(stripe.bytes, size - stripe.start),
        offset: from - stripe.start,
        length: next - from,
        segment,
        segmentOffset: from,
      };
      from = next;
    }
    start += size;
    if (start >= end) return;
  }
}

async function readStripeRange(
  { client, pool: defaultPool, onDamage }: StripePool,
  range: StripeRange,
  format: StripeFormat,
): Promise<Iterable<Uint8Array>> {
  const { pool = defaultPool, object } = range;
  const stored = format.toStoredRange(range);
  const result = await client.readImmutable({ pool, object }, stored);
  if (result.type === "done") {
    if (sizeOf(result.chunks) === stored.length) return format.decode(range, result.chunks);
  } else if (!isNotFound(result)) throw failureToError(result.failure, { pool, object });
  const problem = `${object} is ${result.type === "done" ? "shorter than expected" : "missing"}`;
  await onDamage?.(`stripe ${problem}`);
  throw new ServiceError("DATA_DAMAGED", `Stripe ${problem}.`);
}

function stripeName(id: string, index: number): string {
  return `${id}.${index}`;
}
