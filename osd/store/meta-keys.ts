/**
 * Key layout of the metadata database. Numbers are big-endian, so keys sort numerically. No key
 * starts with a zero byte, which the checksummed store would have to escape.
 *
 *   "b" | u8 mark | head key   copy of a mark xattr, for listing: object-mark.ts
 *   "c" | caller's key         PG and OSD metadata (`Transaction.records`)
 *   "g", "h"                   unused; an older store may have such records
 *   "l" | u64 ID               delete list: deferred-deletes.ts
 *   "m"                        allocator state: id-allocator.ts
 *   "n" | u64 first extent     extent range of an applied transaction: id-allocator.ts
 *   "o" | u64 pool | position  object head: head-record.ts
 *   "r" | u64 omap ID | key    omap entry
 *   "t" | u64 ID               head of a temporary object
 */
import {
  concatBytes,
  EMPTY_BYTES,
  prependByte,
  readU53BE,
  transientBytes,
  utf8,
  writeU53BE,
} from "../../cluster/base/bytes.ts";
import { type PoolId, poolId } from "../../cluster/base/ids.ts";
import type { KeyRange, Write } from "../../cluster/kv/store.ts";
import { MARKS, type Mark } from "../../cluster/message/object-mark.ts";
import type { ObjectRange, Position } from "./object-store.ts";

export type KeyKind = "c" | "l" | "n" | "o" | "r" | "t";

const NUMBER_SIZE = 8;
const OBJECT_PREFIX_SIZE = 1 + NUMBER_SIZE;

export const ALLOCATOR_KEY: Uint8Array = utf8("m");

/** Builds a key from a kind and a number. For kind "r", this is the prefix of an omap's entries. */
export function numberedKey(kind: "l" | "n" | "r" | "t", number: number): Uint8Array {
  return buildKey(kind, number, EMPTY_BYTES);
}

function buildKey(kind: KeyKind, number: number, suffix: Uint8Array): Uint8Array {
  const key = transientBytes(OBJECT_PREFIX_SIZE + suffix.byteLength);
  key[0] = kind.charCodeAt(0);
  writeU53BE(key, 1, number);
  key.set(suffix, OBJECT_PREFIX_SIZE);
  return key;
}

export function numberOfKey(key: Uint8Array): number {
  return readU53BE(key, 1);
}

export function omapKey(omapId: number, key: Uint8Array): Uint8Array {
  return buildKey("r", omapId, key);
}

export function isOmapKey(key: Uint8Array): boolean {
  return key[0] === 0x72;
}

export function stripOmapPrefix(key: Uint8Array): Uint8Array {
  return key.subarray(OBJECT_PREFIX_SIZE);
}

/** Builds the key of an object head. An empty position gives the start of the pool. */
export function objectKey(pool: PoolId, position: Position): Uint8Array {
  return buildKey("o", pool, position);
}

export function headRange({ pool, from, until }: Omit<ObjectRange, "limit">) {
  return {
    gte: objectKey(pool, from ?? EMPTY_BYTES),
    lt: until === undefined ? objectKey(poolId(pool + 1), EMPTY_BYTES) : objectKey(pool, until),
  };
}

export function markKey(mark: Mark, headKey: Uint8Array): Uint8Array {
  return concatBytes(Uint8Array.of(0x62, MARKS.indexOf(mark)), headKey); // "b"
}

export function isMarkKey(key: Uint8Array): boolean {
  return key[0] === 0x62;
}

export function stripMarkPrefix(key: Uint8Array): Uint8Array {
  return key.subarray(2);
}

export function isObjectKey(key: Uint8Array): boolean {
  return key[0] === 0x6f;
}

/** Whether a write deletes an object or an omap entry, or adds a delete list. */
export function freesSpace({ type, key }: Write): boolean {
  return type === "delete" ? isObjectKey(key) || isOmapKey(key) : key[0] === 0x6c; // "l"
}

export function poolOfKey(key: Uint8Array): PoolId {
  return poolId(readU53BE(key, 1));
}

export function positionOfKey(key: Uint8Array): Position {
  return key.subarray(OBJECT_PREFIX_SIZE);
}

export function callerKey(key: Uint8Array): Uint8Array {
  return prependByte(CALLER_TAG, key);
}

export function stripCallerPrefix(key: Uint8Array): Uint8Array {
  return key.subarray(1);
}

/** Translates a range of the caller's keys to a range of database keys. */
export function callerRange({ gte, gt, lt, lte }: KeyRange): KeyRange {
  const all = kindRange("c");
  return {
    ...(gt === undefined ? { gte: gte ? callerKey(gte) : all.gte } : { gt: callerKey(gt) }),
    ...(lte === undefined ? { lt: lt ? callerKey(lt) : all.lt } : { lte: callerKey(lte) }),
  };
}

/** Returns the range that contains all keys of one kind. */
export function kindRange(kind: KeyKind): { readonly gte: Uint8Array; readonly lt: Uint8Array } {
  const letter = kind.charCodeAt(0);
  return { gte: Uint8Array.of(letter), lt: Uint8Array.of(letter + 1) };
}

const CALLER_TAG = 0x63; // "c"
