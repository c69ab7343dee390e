import { expect, test } from "vitest";
import { describeMissingFragments, listHolders } from "../../../admin/view/fragments.ts";
import type { ObjectPiece } from "../../../admin/view/schemas.ts";

const REPLICATED: ObjectPiece = {
  role: "stripe",
  object: "a.0",
  pool: "data",
  offset: 0,
  length: 100,
  pg: "2.0",
  up: [0, 1, 2, 3],
  acting: [0, 1, 2, 3],
};

/** A 2+2 stripe whose OSDs, numbered from 0, store these positions. */
function stripe(...positions: number[]): ObjectPiece {
  const fragments = positions.map((position, osd) => ({ osd, position, state: "stored" as const }));
  return { ...REPLICATED, erasure: { k: 2, m: 2 }, fragments };
}

test("orders OSDs by their stored positions, whatever the order of the acting set", () => {
  expect(listHolders(stripe(3, 0, 2, 0))).toEqual([[1, 3], [], [2], [0]]);
});

test("a corrupt fragment counts as missing", () => {
  const fragments = [{ osd: 0, position: 0, state: "corrupt" as const }];
  expect(listHolders({ ...stripe(), fragments })).toEqual([[], [], [], []]);
});

test("a stripe is readable with k distinct positions", () => {
  expect(describeMissingFragments([REPLICATED, stripe(0, 1, 2, 3)])).toBeUndefined();
  const readable = describeMissingFragments([stripe(0, 1, 2)]);
  expect(readable).toBeDefined();
  expect(describeMissingFragments([stripe(2, 3)])).toBe(readable);
  expect(describeMissingFragments([stripe(2, 2)])).not.toBe(readable);
});
