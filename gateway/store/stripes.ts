/**
 * Bytes that are too many for the index: objects of the data pool that are written once, under an id that nobody else has, read by
 * who has the entry, and deleted when nobody can have it any more.
 */
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  type Segment,
  STRIPE_BYTES,
  type Stripes,
} from "../../cluster/client/class/bucket-index/index-rows.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { failed, type Operating, removeObject } from "./operation.ts";

export interface StripePool {
  readonly client: Operating;
  readonly pool: PoolId;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** A piece of a stripe: what one operation reads. */
interface Piece extends ByteRange {
  readonly object: string;
}

interface PartOfStripe {
  readonly id: string;
  readonly index: number;
  readonly offset: number;
}

/** Whoever writes a stripe in parts writes them in their order. */
export async function writeStripe(
  { client, pool }: StripePool,
  { id, index, offset }: PartOfStripe,
  data: readonly Uint8Array[],
): Promise<void> {
  const at = { pool, object: stripeObject(id, index) };
  const length = data.reduce((sum, { byteLength }) => sum + byteLength, 0);
  const step =
    offset === 0
      ? ({ type: "writeFull", length } as const)
      : ({ type: "write", offset, length } as const);
  const result = await client.operate(at, [step], { data });
  if (result.type === "failed") throw failed(result.failure, at);
}

export async function removeStripes(
  { client, pool }: StripePool,
  { id, count }: Stripes,
): Promise<void> {
  for (let index = 0; index < count; index++) {
    await removeObject(client, { pool, object: stripeObject(id, index) });
  }
}

/** The next piece is on its way while the one before is used. */
export async function* readStripes(
  pool: StripePool,
  segments: readonly Segment[],
  range: ByteRange,
): AsyncGenerator<Uint8Array> {
  let coming: Promise<Uint8Array> | undefined;
  try {
    for (const piece of piecesOf(segments, range)) {
      const before = coming;
      coming = readPiece(pool, piece);
      // It is awaited in the next round, unless whoever reads has gone.
      coming.catch(() => {});
      if (before !== undefined) yield await before;
    }
    if (coming !== undefined) yield await coming;
  } finally {
    coming = undefined;
  }
}

export function* piecesOf(
  segments: readonly Segment[],
  { offset, length }: ByteRange,
): Generator<Piece> {
  const end = offset + length;
  let start = 0;
  for (const { stripes, size } of segments) {
    const from = Math.max(offset, start) - start;
    const until = Math.min(end, start + size) - start;
    for (let at = from; at < until; ) {
      const index = Math.floor(at / STRIPE_BYTES);
      const next = Math.min(until, (index + 1) * STRIPE_BYTES);
      yield {
        object: stripeObject(stripes, index),
        offset: at - index * STRIPE_BYTES,
        length: next - at,
      };
      at = next;
    }
    start += size;
    if (start >= end) return;
  }
}

async function readPiece(
  { client, pool }: StripePool,
  { object, offset, length }: Piece,
): Promise<Uint8Array> {
  const at = { pool, object };
  const result = await client.operate(at, [{ type: "read", offset, length }]);
  if (result.type === "failed") throw failed(result.failure, at);
  if (result.data.byteLength === length) return result.data;
  throw new S3Error("InternalError", `${object} has fewer bytes than its object`);
}

function stripeObject(id: string, index: number): string {
  return `${id}.${index}`;
}
