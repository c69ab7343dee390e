/**
 * The sort order of objects within a pool: bit-reversed hash, then name, like Ceph's hobject_t
 * (invariant O1). A PG is selected by the low bits of the hash, so it is a contiguous range of
 * positions, and a PG split divides that range without moving any data.
 *
 *   | u32 bit-reversed hash, big-endian | name in UTF-8 |
 */
import { compareBytes, concatBytes, decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { HASH_COUNT, hashRangeOf, reverseBits } from "../../cluster/map/pool.ts";
import type { ObjectKey, Position } from "./object-store.ts";

const HASH_SIZE = 4;

export function positionOf({ hash, name }: Pick<ObjectKey, "hash" | "name">): Position {
  return concatBytes(hashBytes(reverseBits(hash)), utf8(name));
}

/** Decodes a position. Invalid UTF-8 in a corrupt name becomes U+FFFD. */
export function decodePosition(position: Position): Pick<ObjectKey, "hash" | "name"> {
  const view = Buffer.from(position.buffer, position.byteOffset, position.byteLength);
  return {
    hash: reverseBits(view.readUInt32BE()),
    name: decodeUtf8Lossy(position.subarray(HASH_SIZE)),
  };
}

export interface PositionRange {
  readonly from: Position;
  /** Exclusive. Undefined means the end of the pool. */
  readonly until: Position | undefined;
}

/** Compares the exclusive ends of two key ranges. Undefined is unbounded and sorts last. */
export function compareEnds(left: Uint8Array | undefined, right: Uint8Array | undefined): number {
  if (left === undefined || right === undefined) {
    return Number(left === undefined) - Number(right === undefined);
  }
  return compareBytes(left, right);
}

export function isWithin(position: Position, { from, until }: PositionRange): boolean {
  if (Buffer.compare(position, from) < 0) return false;
  return until === undefined || Buffer.compare(position, until) < 0;
}

/** Like `isWithin`, for many objects. It rejects most by their hash, without encoding a position. */
export function createRangeFilter(range: PositionRange): (hash: number, name: string) => boolean {
  const prefixOf = (position: Position) => Buffer.concat([position], HASH_SIZE).readUInt32BE();
  const first = prefixOf(range.from);
  const last = range.until === undefined ? HASH_COUNT : prefixOf(range.until);
  return (hash, name) => {
    const prefix = reverseBits(hash);
    return prefix >= first && prefix <= last && isWithin(positionOf({ hash, name }), range);
  };
}

/** Returns the range of positions whose hash maps to the PG under Ceph's stable modulo. */
export function positionsOfPg({ seed }: Pick<PgId, "seed">, pgNum: number): PositionRange {
  const { start, end } = hashRangeOf(seed, pgNum);
  return { from: hashBytes(start), until: end === HASH_COUNT ? undefined : hashBytes(end) };
}

function hashBytes(reversed: number): Uint8Array {
  const bytes = Buffer.alloc(HASH_SIZE);
  bytes.writeUInt32BE(reversed);
  return bytes;
}
