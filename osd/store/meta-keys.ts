/**
 * The keys of `meta/` and `extent/`. Numbers are big-endian, so that keys have their order. No key begins with a zero byte:
 * the store below would have to move it.
 *
 *   "c" | key of the caller            a row of the caller
 *   "g" | u64 first extent             deleted bytes that await compaction: garbage-ledger.ts
 *   "h"                                progress of the one-time audit: garbage-ledger.ts
 *   "l" | u64 number                   what a removed object left behind: leftovers.ts
 *   "m"                                the numbers that were handed out: numbering.ts
 *   "n" | u64 first extent             extents that a transaction named: numbering.ts
 *   "o" | u64 pool | position          an object's head: head-row.ts
 *   "r" | u64 number | key of the row  a row of the omap of the object with this number
 *   "t" | u64 number                   the head of a temporary object
 *
 * and in `extent/`:
 *
 *   u64 number                         an extent
 */
import { concatBytes, utf8 } from "../../cluster/base/bytes.ts";
import { type PoolId, poolId } from "../../cluster/base/ids.ts";
import type { KeyRange } from "../../cluster/kv/store.ts";
import type { Position } from "./object-store.ts";

export type KeyKind = "c" | "g" | "l" | "n" | "o" | "r" | "t";

const NUMBER_SIZE = 8;
const OBJECT_PREFIX_SIZE = 1 + NUMBER_SIZE;

export const NUMBERING_KEY: Uint8Array = utf8("m");
export const AUDIT_KEY: Uint8Array = utf8("h");

export function extentKey(number: number): Uint8Array {
  const key = Buffer.allocUnsafe(NUMBER_SIZE);
  writeNumber(key, number, 0);
  return key;
}

export function numberOfExtent(key: Uint8Array): number {
  return readNumber(key, 0);
}

/** Of the rows that stand under a number, or of those under it that belong to an object's omap. */
export function numberedKey(kind: "g" | "l" | "n" | "r" | "t", number: number): Uint8Array {
  const key = Buffer.allocUnsafe(1 + NUMBER_SIZE);
  key[0] = kind.charCodeAt(0);
  writeNumber(key, number, 1);
  return key;
}

export function numberOfKey(key: Uint8Array): number {
  return readNumber(key, 1);
}

export function omapKey(number: number, key: Uint8Array): Uint8Array {
  const own = Buffer.allocUnsafe(OBJECT_PREFIX_SIZE + key.byteLength);
  own[0] = 0x72; // "r"
  writeNumber(own, number, 1);
  own.set(key, OBJECT_PREFIX_SIZE);
  return own;
}

export function isOmapKey(key: Uint8Array): boolean {
  return key[0] === 0x72;
}

export function keyInOmap(key: Uint8Array): Uint8Array {
  return key.subarray(OBJECT_PREFIX_SIZE);
}

/** The key of the object there; of an empty position, what comes before all objects of the pool. */
export function objectKey(pool: PoolId, position: Position): Uint8Array {
  const key = Buffer.allocUnsafe(OBJECT_PREFIX_SIZE + position.byteLength);
  key[0] = 0x6f; // "o"
  writeNumber(key, pool, 1);
  key.set(position, OBJECT_PREFIX_SIZE);
  return key;
}

export function poolOfKey(key: Uint8Array): PoolId {
  return poolId(readNumber(key, 1));
}

export function positionOfKey(key: Uint8Array): Position {
  return key.subarray(OBJECT_PREFIX_SIZE);
}

export function callerKey(key: Uint8Array): Uint8Array {
  return concatBytes(CALLER, key);
}

export function keyOfCaller(key: Uint8Array): Uint8Array {
  return key.subarray(CALLER.byteLength);
}

/** The range of the caller's keys in the store's. */
export function callerRange({ gte, gt, lt, lte }: KeyRange): KeyRange {
  const all = kindRange("c");
  return {
    ...(gt === undefined ? { gte: gte ? callerKey(gte) : all.gte } : { gt: callerKey(gt) }),
    ...(lte === undefined ? { lt: lt ? callerKey(lt) : all.lt } : { lte: callerKey(lte) }),
  };
}

/** All keys of a kind are from here on, and before the one of the next letter. */
export function kindRange(kind: KeyKind): { readonly gte: Uint8Array; readonly lt: Uint8Array } {
  const letter = kind.charCodeAt(0);
  return { gte: Uint8Array.of(letter), lt: Uint8Array.of(letter + 1) };
}

const CALLER = utf8("c");

function writeNumber(bytes: Buffer, value: number, at: number): void {
  bytes.writeUInt32BE(Math.floor(value / 2 ** 32), at);
  bytes.writeUInt32BE(value % 2 ** 32, at + 4);
}

function readNumber(bytes: Uint8Array, at: number): number {
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return view.readUInt32BE(at) * 2 ** 32 + view.readUInt32BE(at + 4);
}
