/**
 * Addresses of the flattened map's columns (see mapper/columns.ts), set by simd-kernel.ts before
 * mapping. `rowCount`, `reciprocal` and `cost` exist only in the kernel.
 */

export const PLAN_SINGLE: i32 = 0;
export const PLAN_EQUAL: i32 = 1;
export const PLAN_WEIGHTED: i32 = 2;
export const PLAN_UNIFORM: i32 = 3;

/** Columns indexed by bucket slot. */
export let type: usize = 0;
export let size: usize = 0;
export let firstView: usize = 0;
export let lastView: usize = 0;
/** Columns indexed by view (a bucket at one choose_args position). */
export let plan: usize = 0;
export let firstRow: usize = 0;
/** Columns indexed by row (one item of a view). */
export let item: usize = 0;
export let hashId: usize = 0;

/** By view: the number of rows, excluding padding. */
export let rowCount: usize = 0;
/** By row, as a float: 1 / weight. */
export let reciprocal: usize = 0;
/** By 16-bit u, as a float: 2^48 - crush_ln(u). */
export let cost: usize = 0;

export let slotCount: i32 = 0;
export let maxDevices: i32 = 0;

/** By device: its reweight in 16.16 fixed point. */
export let deviceWeight: usize = 0;
export let deviceCount: i32 = 0;

/** Pseudo-types for an unknown item and for a choice from an empty bucket. */
export const NO_ITEM: i32 = -1;
export const NO_CHOICE: i32 = -2;

// @ts-ignore: decorator
@inline
export function at(column: usize, index: i32): i32 {
  return load<i32>(column + (<usize>index << 2));
}

export function typeOf(id: i32): i32 {
  if (id >= 0) return id < maxDevices ? 0 : NO_ITEM;
  const slot = -1 - id;
  return slot < slotCount ? at(type, slot) : NO_ITEM;
}
