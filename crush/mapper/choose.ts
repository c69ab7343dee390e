/**
 * One choose step: descends from a bucket to items of a given type, retrying on collisions and
 * rejected devices (crush_choose_firstn and crush_choose_indep in Ceph's mapper.c). firstn leaves
 * no holes, and each position depends on the earlier ones. indep retries each position
 * independently and leaves NONE where it fails.
 *
 * The search terminates because retries are bounded and a valid map has no cycles.
 */

import { NONE } from "../map/types.ts";
import { hash2 } from "./hash.ts";

/** The operations on a CRUSH map that the choose steps need. */
export interface Hierarchy {
  /** Returns 0 for a device, the type of a bucket, or NO_ITEM for an unknown ID. */
  typeOf(item: number): number;
  sizeOf(bucket: number): number;
  isUniform(bucket: number): boolean;
  /** Chooses with the bucket's algorithm. `position` selects the choose_args weights. */
  choose(bucket: number, x: number, r: number, position: number): number;
  /** Chooses by permutation, regardless of the bucket's algorithm. */
  permute(bucket: number, x: number, r: number): number;
}

export const NO_ITEM = -1;

/** CRUSH_ITEM_UNDEF: a position that indep has not filled yet. */
const UNDEFINED = 0x7ffffffe;

/** Parameters of one mapping. `set_` steps change them for the steps that follow. */
export interface Search {
  readonly hierarchy: Hierarchy;
  x: number;
  /** Reweight of each device by ID, in 16.16 fixed point: 0 is out and 1.0 is fully in. */
  deviceWeights: ArrayLike<number>;
  localTries: number;
  fallbackTries: number;
  varyR: number;
  stable: number;
}

/** The output list of a choose step (Ceph's `out`), with the item type and retry limit for it. */
export interface Level {
  type: number;
  tries: number;
  out: Int32Array;
  /** Index of position 0 in `out`. */
  start: number;
  /** The positions to fill are [from, end). */
  from: number;
  end: number;
  /** Ceph's `numrep`: the number of replicas that the step asks for. */
  replicas: number;
  /** For chooseleaf, the list of leaf devices (Ceph's `out2`). It has the same `start`. */
  leaf: Level | undefined;
}

/** Reweight of a device that is fully in. */
const FULL_WEIGHT = 0x10000;

function isOut(search: Search, device: number): boolean {
  const { deviceWeights, x } = search;
  if (device >= deviceWeights.length) return true;
  const weight = deviceWeights[device] as number;
  if (weight >= FULL_WEIGHT) return false;
  return weight === 0 || (hash2(x, device) & 0xffff) >= weight;
}

function contains(level: Level, from: number, end: number, item: number): boolean {
  for (let i = level.start + from; i < level.start + end; i++) {
    if (level.out[i] === item) return true;
  }
  return false;
}

/** Returns the number of positions filled. A replica that finds no item is skipped. */
export function chooseFirstn(search: Search, level: Level, root: number): number {
  let position = level.from;
  for (let replica = 0; replica < level.replicas && position < level.end; replica++) {
    if (fillFirstn(search, level, root, replica, position)) position++;
  }
  return position - level.from;
}

/** Fills `position` with an item not chosen before. `firstR` is the r of the first try. */
function fillFirstn(
  search: Search,
  level: Level,
  root: number,
  firstR: number,
  position: number,
): boolean {
  const { hierarchy, x, localTries, fallbackTries } = search;
  let bucket = root;
  let failures = 0;
  let localFailures = 0;
  for (;;) {
    const size = hierarchy.sizeOf(bucket);
    let collides = false;
    if (size > 0) {
      const r = firstR + failures;
      // Unlike hashing, a permutation is guaranteed to reach every item.
      const exhaustive =
        fallbackTries > 0 && localFailures >= size >> 1 && localFailures > fallbackTries;
      const item = exhaustive
        ? hierarchy.permute(bucket, x, r)
        : hierarchy.choose(bucket, x, r, position);
      const type = hierarchy.typeOf(item);
      if (type !== level.type) {
        if (type <= 0) return false;
        bucket = item;
        continue;
      }
      collides = contains(level, 0, position, item);
      if (!collides && acceptFirstn(search, level, item, r, position)) {
        level.out[level.start + position] = item;
        return true;
      }
    }
    failures++;
    localFailures++;
    const retryInBucket =
      (collides && localFailures <= localTries) ||
      (fallbackTries > 0 && localFailures <= size + fallbackTries);
    if (retryInBucket) continue;
    if (failures >= level.tries) return false;
    bucket = root;
    localFailures = 0;
  }
}

/** Whether the item is usable. For chooseleaf, this also finds its leaf device. */
function acceptFirstn(
  search: Search,
  level: Level,
  item: number,
  r: number,
  position: number,
): boolean {
  const { leaf } = level;
  if (item < 0) {
    if (leaf === undefined) return true;
    const parentR = search.varyR > 0 ? r >> (search.varyR - 1) : 0;
    return fillFirstn(search, leaf, item, parentR + (search.stable === 0 ? position : 0), position);
  }
  if (leaf !== undefined) leaf.out[leaf.start + position] = item;
  return !isOut(search, item);
}

/** Fills each position with an item, or NONE if tries run out. Returns the number of positions. */
export function chooseIndep(search: Search, level: Level, root: number, parentR: number): number {
  const { out, start, from, end, leaf } = level;
  out.fill(UNDEFINED, start + from, start + end);
  leaf?.out.fill(UNDEFINED, start + from, start + end);
  let unfilledCount = end - from;
  for (let round = 0; unfilledCount > 0 && round < level.tries; round++) {
    for (let position = from; position < end; position++) {
      if (out[start + position] !== UNDEFINED) continue;
      if (fillIndep(search, level, root, position, parentR + position, round)) unfilledCount--;
    }
  }
  for (let i = start + from; i < start + end; i++) {
    if (out[i] === UNDEFINED) out[i] = NONE;
    if (leaf?.out[i] === UNDEFINED) leaf.out[i] = NONE;
  }
  return end - from;
}

/** Makes one try for one position. Returns false if it must be retried in the next round. */
function fillIndep(
  search: Search,
  level: Level,
  root: number,
  position: number,
  firstR: number,
  round: number,
): boolean {
  const { hierarchy } = search;
  const { replicas, leaf } = level;
  const at = level.start + position;
  let bucket = root;
  for (;;) {
    const size = hierarchy.sizeOf(bucket);
    if (size === 0) return false;
    // In a uniform bucket whose size is a multiple of `replicas`, a stride of `replicas` would
    // revisit the same few items.
    const needsWiderStride = hierarchy.isUniform(bucket) && size % replicas === 0;
    const r = firstR + round * (needsWiderStride ? replicas + 1 : replicas);
    const item = hierarchy.choose(bucket, search.x, r, level.from);
    const type = hierarchy.typeOf(item);
    if (type !== level.type) {
      if (type > 0) {
        bucket = item;
        continue;
      }
      level.out[at] = NONE;
      if (leaf !== undefined) leaf.out[at] = NONE;
      return true;
    }
    if (contains(level, level.from, level.end, item)) return false;
    if (leaf !== undefined && !findLeaf(search, level, leaf, item, position, r)) return false;
    if (item >= 0 && isOut(search, item)) return false;
    level.out[at] = item;
    return true;
  }
}

/**
 * Stores the leaf device for `item`. As in Ceph, the leaf stays even if the item is then rejected,
 * so an out device can appear in a mapping.
 */
function findLeaf(
  search: Search,
  level: Level,
  leaf: Level,
  item: number,
  position: number,
  r: number,
): boolean {
  if (item >= 0) {
    leaf.out[leaf.start + position] = item;
    return true;
  }
  leaf.from = position;
  leaf.end = position + 1;
  leaf.replicas = level.replicas;
  chooseIndep(search, leaf, item, r);
  return leaf.out[leaf.start + position] !== NONE;
}
