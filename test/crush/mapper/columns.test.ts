import { describe, expect, test } from "vitest";
import { makeBucket } from "../../../crush/map/make-bucket.ts";
import type { Algorithm, ChooseArgs, CrushBucket } from "../../../crush/map/types.ts";
import { type Columns, flatten, PLAN } from "../../../crush/mapper/columns.ts";
import { LN_STEP } from "../../../crush/mapper/ln-table.ts";
import { mapOf, ONE } from "../map-fixtures.ts";

function bucket(id: number, weights: readonly number[], alg: Algorithm = "straw2", hash = 0) {
  const items = weights.map((_, i) => 10 + i);
  return makeBucket({ id, type: 4, alg, hash, items, weights }, 1);
}

function flattenBuckets(
  buckets: readonly (CrushBucket | undefined)[],
  chooseArgs?: ChooseArgs,
): Columns {
  return flatten(mapOf({ buckets, maxDevices: 20 }), chooseArgs);
}

/** Returns the rows of a view as "item hashId weight". */
function rowsOf(columns: Columns, view: number): string[] {
  const { firstRow, endRow, item, hashId, weight } = columns;
  const rows = [...item.keys()].slice(firstRow[view], endRow[view]);
  return rows.map((row) => `${item[row]} ${hashId[row]} ${weight[row]}`);
}

describe("the straw2 strategy chosen for a bucket view", () => {
  const tooMany = new Array<number>(32769).fill(1);
  test.each<[what: string, plan: keyof typeof PLAN, bucket: CrushBucket]>([
    ["one item", "single", bucket(-1, [ONE])],
    ["one item with a nonzero weight", "single", bucket(-1, [0, ONE, 0])],
    ["only zero weights", "single", bucket(-1, [0, 0])],
    ["equal weights", "equal", bucket(-1, [ONE, 0, ONE])],
    ["equal weights at the limit", "equal", bucket(-1, [LN_STEP, LN_STEP])],
    ["equal weights above the limit", "weighted", bucket(-1, [LN_STEP + 1, LN_STEP + 1])],
    ["more items than MAX_EQUAL_ROWS", "weighted", bucket(-1, tooMany)],
    ["different weights", "weighted", bucket(-1, [ONE, ONE + 1])],
    ["a negative weight", "reference", bucket(-1, [ONE, 0x80000000])],
    ["an unknown hash function", "reference", bucket(-1, [ONE, ONE], "straw2", 1)],
    ["no items", "reference", bucket(-1, [])],
    ["uniform", "uniform", bucket(-1, [ONE, ONE], "uniform")],
    ["list", "reference", bucket(-1, [ONE, ONE], "list")],
    ["tree", "reference", bucket(-1, [ONE, ONE], "tree")],
    ["straw", "reference", bucket(-1, [ONE, ONE], "straw")],
  ])("%s: %s", (_what, plan, one) => {
    expect(flattenBuckets([one]).plan[0]).toBe(PLAN[plan]);
  });
});

describe("the flattened columns", () => {
  test("pad rows to pairs and omit zero weights", () => {
    const columns = flattenBuckets([bucket(-1, [3, 0, 5, 7]), bucket(-2, [8, 9])]);
    expect(rowsOf(columns, 0)).toEqual(["10 10 3", "12 12 5", "13 13 7", "13 13 7"]);
    expect(rowsOf(columns, 1)).toEqual(["10 10 8", "11 11 9"]);
  });

  test("have a view for each position of the choose_args", () => {
    const args = {
      weightSets: [
        [1, 2],
        [3, 4],
        [0, 5],
      ],
      ids: [-70, -71],
    };
    const columns = flattenBuckets([bucket(-1, [8, 9]), bucket(-2, [6, 7])], new Map([[-1, args]]));
    expect([...columns.firstView]).toEqual([0, 3]);
    expect([...columns.lastView]).toEqual([2, 3]);
    expect(rowsOf(columns, 1)).toEqual(["10 -70 3", "11 -71 4"]);
    expect(columns.plan[2]).toBe(PLAN.single);
    expect(rowsOf(columns, 3)[0]).toEqual("10 10 6");
  });

  test("have a type and size for every slot, including empty ones", () => {
    const columns = flattenBuckets([
      bucket(-1, [ONE, ONE, ONE]),
      undefined,
      bucket(-3, [ONE], "list"),
    ]);
    expect([...columns.type]).toEqual([4, -1, 4]);
    expect([...columns.size]).toEqual([3, 0, 1]);
  });

  test("fill one buffer without gaps", () => {
    const { buffer, ...columns } = flattenBuckets([bucket(-1, [1, 2, 3]), bucket(-2, [1], "tree")]);
    let end = 0;
    for (const column of Object.values(columns)) {
      expect(column.buffer).toBe(buffer);
      expect(column.byteOffset).toBe(end);
      end += column.byteLength;
    }
    expect(buffer.byteLength).toBe(end);
  });
});
