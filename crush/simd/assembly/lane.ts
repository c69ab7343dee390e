/**
 * The kernel maps eight inputs at a time. A lane holds the state of one search and suspends when it
 * needs a bucket choice. All lanes then choose together, using vector instructions.
 */
import { at } from "./map";

export const LANE_COUNT: i32 = 8;

export const STEP_TAKE: i32 = 0;
export const STEP_EMIT: i32 = 1;
export const STEP_FIRSTN: i32 = 2;
export const STEP_INDEP: i32 = 3;
export const STEP_END: i32 = 4;

/** A rule step with its effective settings, as encoded by simd-kernel.ts. */
@unmanaged
export class Step {
  kind: i32;
  /** The item for take, or the type for choose. */
  argument: i32;
  replicas: i32;
  tries: i32;
  /** Leaf tries for chooseleaf, or 0 for choose. */
  leafTries: i32;
  varyR: i32;
  stable: i32;
}

@unmanaged
export class Lane {
  x: i32;
  /** Address of this input's result. */
  result: usize;
  emitted: i32;
  step: Step;

  /** Working set and output lists, of `maxResults` entries each. */
  working: usize;
  out: usize;
  leaves: usize;
  workingCount: i32;
  /** Index of the current bucket in the working set. */
  root: i32;
  /** Number of output entries filled from earlier buckets. Positions are relative to this. */
  start: i32;
  position: i32;
  end: i32;
  /** firstn: the replica being placed. */
  replica: i32;
  /** indep: the current retry round. */
  round: i32;

  /** The bucket to choose from, and the type at which the descent ends. */
  bucket: i32;
  target: i32;
  /** The CRUSH replica number r of an attempt is origin + attempt * stride. */
  origin: i32;
  attempt: i32;
  stride: i32;
  r: i32;

  /** During a chooseleaf descent: the bucket being searched, and the attempt that chose it. */
  parent: i32;
  parentAttempt: i32;
}

export const NONE: i32 = 0x7fffffff;

// @ts-ignore: decorator
@inline
export function put(list: usize, index: i32, value: i32): void {
  store<i32>(list + (<usize>index << 2), value);
}

export function contains(list: usize, from: i32, end: i32, value: i32): bool {
  for (let i = from; i < end; i++) {
    if (at(list, i) == value) return true;
  }
  return false;
}
