/**
 * A CRUSH map flattened into Int32Array columns for fast mapping. choose_args can give a bucket
 * different weights for each replica position; a bucket with the weights of one position is called
 * a view. Each item of a view is one row.
 *
 *   per bucket slot   type, size, firstView, lastView
 *   per view          plan (the algorithm to use, see PLAN), firstRow, endRow
 *   per row           item, hashId, weight (rows are in bucket order)
 *
 * Only straw2 views have rows. Zero-weight items are omitted, unless all weights are zero: straw2
 * then chooses the first item, so it is kept. Rows are hashed in pairs, so an odd count is padded
 * by repeating the last row, which is harmless because the earlier of two equal draws wins.
 *
 * All columns share one buffer, so they can be copied into WebAssembly memory as a block.
 */

import type { ChooseArgs, CrushBucket, CrushMap, Straw2Bucket } from "../map/types.ts";
import { type Straw2Args, straw2Args } from "./bucket.ts";
import { NO_ITEM } from "./choose.ts";
import { LN_STEP } from "./ln-table.ts";

/** The algorithm that a view uses to choose an item. */
export const PLAN = {
  /** The bucket has a single candidate item, so no hashing is needed. */
  single: 0,
  /** straw2 with equal weights and at most MAX_EQUAL_ROWS rows. */
  equal: 1,
  /** straw2 with weights below 32768.0. */
  weighted: 2,
  /** A uniform bucket, which chooses by permutation. */
  uniform: 3,
  /** Any other bucket, which uses the reference implementation in bucket.ts. */
  reference: 4,
} as const;

/** Maximum rows for PLAN.equal, so that a 16-bit rank and a row index fit in 31 bits. */
export const MAX_EQUAL_ROWS = 32768;

interface ColumnsOf<Column> {
  readonly type: Column;
  readonly size: Column;
  readonly firstView: Column;
  readonly lastView: Column;
  readonly plan: Column;
  readonly firstRow: Column;
  readonly endRow: Column;
  readonly item: Column;
  readonly hashId: Column;
  readonly weight: Column;
}

export interface Columns extends ColumnsOf<Int32Array> {
  readonly buffer: ArrayBuffer;
}

type Lists = ColumnsOf<number[]>;

export function flatten(map: CrushMap, chooseArgs?: ChooseArgs): Columns {
  const lists: Lists = {
    type: [],
    size: [],
    firstView: [],
    lastView: [],
    plan: [],
    firstRow: [],
    endRow: [],
    item: [],
    hashId: [],
    weight: [],
  };
  for (const bucket of map.buckets) {
    lists.type.push(bucket?.type ?? NO_ITEM);
    lists.size.push(bucket?.items.length ?? 0);
    lists.firstView.push(lists.plan.length);
    if (bucket !== undefined) addViews(lists, bucket, chooseArgs);
    lists.lastView.push(lists.plan.length - 1);
  }
  return packColumns(lists);
}

function addViews(lists: Lists, bucket: CrushBucket, chooseArgs?: ChooseArgs): void {
  if (bucket.alg !== "straw2" || bucket.hash !== 0 || bucket.items.length === 0) {
    addView(lists, bucket.alg === "uniform" ? PLAN.uniform : PLAN.reference, []);
    return;
  }
  const args = chooseArgs?.get(bucket.id);
  const positions = Math.max(args?.weightSets.length ?? 0, 1);
  for (let position = 0; position < positions; position++) {
    const rows = straw2Rows(bucket, straw2Args(bucket, args, position));
    addView(lists, selectPlan(rows), rows);
  }
}

interface Row {
  readonly item: number;
  readonly hashId: number;
  readonly weight: number;
}

function straw2Rows(bucket: Straw2Bucket, { ids, weights }: Straw2Args): Row[] {
  const rows = bucket.items.map((item, i) => ({
    item,
    hashId: ids[i] as number,
    weight: (weights[i] as number) | 0,
  }));
  const candidates = rows.filter((row) => row.weight !== 0);
  return candidates.length > 0 ? candidates : rows.slice(0, 1);
}

/**
 * With equal weights, straw2 draws have the same order as their logarithms. If the weight is at
 * most LN_STEP, distinct logarithms also give distinct truncated draws, so comparing the
 * logarithms' ranks (LN_RANK) gives the exact result.
 */
function selectPlan(rows: readonly Row[]): number {
  if (rows.length === 1) return PLAN.single;
  if (rows.some((row) => row.weight < 0)) return PLAN.reference;
  const weight = rows[0]?.weight ?? 0;
  const equal = rows.every((row) => row.weight === weight);
  const canCompareRanks = equal && weight <= LN_STEP && rows.length <= MAX_EQUAL_ROWS;
  return canCompareRanks ? PLAN.equal : PLAN.weighted;
}

function addView(lists: Lists, plan: number, rows: readonly Row[]): void {
  lists.plan.push(plan);
  lists.firstRow.push(lists.item.length);
  const last = rows.at(-1);
  const padded = last !== undefined && rows.length % 2 === 1 ? [...rows, last] : rows;
  for (const row of padded) {
    lists.item.push(row.item);
    lists.hashId.push(row.hashId);
    lists.weight.push(row.weight);
  }
  lists.endRow.push(lists.item.length);
}

function packColumns(lists: Lists): Columns {
  const cells = Object.values(lists).reduce((sum, values) => sum + values.length, 0);
  const buffer = new ArrayBuffer(cells * Int32Array.BYTES_PER_ELEMENT);
  let used = 0;
  const column = (values: readonly number[]) => {
    const view = new Int32Array(buffer, used, values.length);
    view.set(values);
    used += view.byteLength;
    return view;
  };
  return {
    buffer,
    type: column(lists.type),
    size: column(lists.size),
    firstView: column(lists.firstView),
    lastView: column(lists.lastView),
    plan: column(lists.plan),
    firstRow: column(lists.firstRow),
    endRow: column(lists.endRow),
    item: column(lists.item),
    hashId: column(lists.hashId),
    weight: column(lists.weight),
  };
}
