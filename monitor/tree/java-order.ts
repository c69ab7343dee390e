/**
 * Reproduces the order in which Apache ZooKeeper lists children and removes ephemeral znodes: the
 * iteration order of a java.util.HashSet. Clients should not rely on it, but it lets tests compare
 * responses with ZooKeeper's directly, and it is the same on every member.
 *
 * A HashSet has a power-of-two number of buckets, doubles when more than three quarters full, and
 * never shrinks. Iteration is by bucket, then by insertion order. Treeified buckets are not
 * reproduced, since real names rarely collide that much.
 */
import { assert } from "../../cluster/base/assert.ts";

/** Capacities are stored as base-2 logarithms. */
export const MIN_CHILDREN_LOG2 = 3;
export const MIN_EPHEMERALS_LOG2 = 4;
const MIN_CONCURRENT_LOG2 = 4;
const MAX_CAPACITY_LOG2 = 28;
/** Bucket and position are packed into one safe integer. */
const POSITION_LIMIT = 2 ** 24;

/** Java's String.hashCode, followed by HashMap's bit spreading. */
export function javaHash(text: string, from = 0): number {
  const hash = textHash(text, from);
  return hash ^ (hash >>> 16);
}

/** The hashCode of ZooKeeper's Id record, followed by HashMap's bit spreading. */
export function javaIdHash({
  scheme,
  id,
}: {
  readonly scheme: string;
  readonly id: string;
}): number {
  const withScheme = (Math.imul(17, 37) + textHash(scheme, 0)) | 0;
  const hash = (Math.imul(withScheme, 37) + textHash(id, 0)) | 0;
  return hash ^ (hash >>> 16);
}

function textHash(text: string, from: number): number {
  let hash = 0;
  for (let index = from; index < text.length; index++) {
    hash = (Math.imul(hash, 31) + text.charCodeAt(index)) | 0;
  }
  return hash;
}

/**
 * The capacity of a set after it grows to `count` elements. An input of 0 means the initial
 * capacity.
 */
export function grownCapacityLog2(log2: number, count: number, minLog2: number): number {
  let grown = Math.max(log2, minLog2);
  while (count > 0.75 * (1 << grown) && grown < MAX_CAPACITY_LOG2) grown += 1;
  return grown;
}

/** The capacity of a ConcurrentHashMap, which doubles at exactly three quarters full. */
export function concurrentCapacityLog2(count: number): number {
  let log2 = MIN_CONCURRENT_LOG2;
  while (count >= 0.75 * 2 ** log2) log2 += 1;
  return log2;
}

/** The capacity of a cloned set, which can be smaller than the original's. */
export function cloneCapacityLog2(count: number): number {
  const minCapacity = Math.floor(count / 0.75 + 1);
  let log2 = 0;
  while (2 ** log2 < minCapacity) log2 += 1;
  return log2;
}

/**
 * Given hashes in insertion order, returns their indexes in the iteration order of a HashSet with
 * the given capacity.
 */
export function iterationOrder(hashes: Int32Array, log2: number): Uint32Array {
  const count = hashes.length;
  assert(log2 <= MAX_CAPACITY_LOG2, "hash set capacity is too large");
  assert(count < POSITION_LIMIT, "too many elements to order");
  // Sort rather than walk the buckets: a table that was once large is mostly empty.
  const keys = new Float64Array(count);
  const mask = 2 ** log2 - 1;
  for (let at = 0; at < count; at++) {
    keys[at] = ((hashes[at] as number) & mask) * POSITION_LIMIT + at;
  }
  keys.sort();
  const order = new Uint32Array(count);
  for (let at = 0; at < count; at++) order[at] = (keys[at] as number) % POSITION_LIMIT;
  return order;
}
