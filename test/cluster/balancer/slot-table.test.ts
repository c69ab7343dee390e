import { describe, expect, test } from "vitest";
import { SlotIndex } from "../../../cluster/balancer/slot-table.ts";
import { NONE } from "../../../crush/map/types.ts";
import { RULES } from "../map/placement-fixture.ts";
import { buildTable, mappingAt, pgs } from "./fixture.ts";

/** Hosts 0 1 | 2 3 in rack 0, 4 5 | 6 7 in rack 1, 8 9 | 10 11 in rack 2. */
const TREE = { racks: 3, hosts: 2, osds: 2 };
const PICK_ONE_THEN_TWO = [
  "take rack0",
  "choose firstn 1 type osd",
  "emit",
  "take default",
  "chooseleaf firstn 2 type host",
  "emit",
];

describe("the valid targets of a slot", () => {
  test.each([
    // Columns: steps, raw mapping, current mapping, position, valid targets.
    [RULES.osd, [0, 1], [0, 1], 0, [2, 3, 4, 5, 6, 7, 8, 9, 10, 11]],
    [RULES.host, [0, 2, 4], [0, 2, 4], 0, [1, 6, 7, 8, 9, 10, 11]],
    [RULES.host, [0, 2, 4], [6, 2, 4], 0, [0, 1, 7, 8, 9, 10, 11]],
    [RULES.host, [0, 2, 4], [6, 2, 4], 1, [1, 3, 8, 9, 10, 11]],
    [RULES.host, [0, NONE, 4], [0, NONE, 4], 0, [1, 2, 3, 6, 7, 8, 9, 10, 11]],
    [RULES.rack, [0, 4, 8], [0, 4, 8], 1, [5, 6, 7]],
    [RULES.rack, [0, 4], [0, 4], 1, [5, 6, 7, 8, 9, 10, 11]],
    [RULES.twoByTwo, [0, 2, 4, 6], [0, 2, 4, 6], 0, [1]],
    [RULES.twoByTwo, [0, 2, 4], [0, 2, 4], 0, [1]],
    [RULES.twoByTwo, [0, 2, 4], [0, 2, 4], 2, [5, 6, 7, 8, 9, 10, 11]],
    [PICK_ONE_THEN_TWO, [0, 4, 6], [0, 4, 6], 0, [1, 2, 3]],
    [PICK_ONE_THEN_TWO, [0, 4, 6], [0, 4, 6], 1, [1, 2, 3, 5, 8, 9, 10, 11]],
  ])(
    "for rule %j, raw %j, current %j and position %d are %j",
    (steps, raw, mapping, position, expected) => {
      const table = buildTable({ tree: TREE, steps, raw: [raw], upmapped: [mapping] });
      const osds = [...Array(12).keys()].filter((osd) => osd !== mapping[position]);
      expect(osds.filter((osd) => table.canMove(position, osd))).toEqual(expected);
    },
  );

  test("exclude OSDs with weight 0", () => {
    const table = buildTable({ tree: TREE, raw: [[0, 2, 4]], excluded: [7] });
    expect([6, 7].map((osd) => table.canMove(0, osd))).toEqual([true, false]);
  });
});

describe("a PG is movable", () => {
  test.each([
    // Columns: raw mapping, current mapping, expected result.
    [[0, 2, 4], [0, 2, 4], true],
    [[0, 2, 4], [6, 2, 4], true],
    [[0, 2, NONE], [0, 6, NONE], true],
    [[0, 2, 4], [2, 0, 4], false],
    [[0, 2, 4], [2, 6, 4], false],
    [[0, 2, 4], [0, 1, 4], false],
    [[0, 2, NONE], [0, 2, 4], false],
    [[0, 2, 4], [0, 2, NONE], false],
  ])("with raw mapping %j and current mapping %j: %s", (raw, mapping, isMovable) => {
    expect(buildTable({ tree: TREE, raw: [raw], upmapped: [mapping] }).isMovable(0)).toBe(
      isMovable,
    );
  });
});

describe("moves", () => {
  const createTable = () =>
    buildTable({ tree: TREE, raw: pgs([0, 2], [4, 6]), upmapped: pgs([0, 2], [8, 6]) });

  test("are counted relative to the initial mapping, so moving back cancels them", () => {
    const table = createTable();
    const countsAfterMove = (slot: number, to: number): number[] => {
      table.move(slot, to);
      return [table.movedCount, table.changedCount];
    };
    expect(countsAfterMove(0, 10)).toEqual([1, 1]);
    expect(countsAfterMove(1, 4)).toEqual([2, 1]);
    expect(countsAfterMove(0, 11)).toEqual([2, 1]);
    expect(countsAfterMove(2, 4)).toEqual([3, 2]);
    expect(countsAfterMove(0, 0)).toEqual([2, 2]);
    expect(countsAfterMove(1, 2)).toEqual([1, 1]);
    expect([mappingAt(table, 0), mappingAt(table, 1)]).toEqual(pgs([0, 2], [4, 6]));
  });

  test("become upmap items relative to the raw mapping", () => {
    const table = createTable();
    table.move(1, 10);
    table.move(2, 4);
    expect(table.changes()).toEqual([
      { seed: 0, items: [{ from: 2, to: 10 }] },
      { seed: 1, items: [] },
    ]);
  });

  test("are ranked by data movement, then upmap items, then changed PGs", () => {
    const table = createTable();
    table.move(1, 10);
    const costs = [
      table.costOf(1, 2), // back to the initial OSD: one move and one item fewer
      table.costOf(1, 11), // to another OSD: no change
      table.costOf(2, 4), // back to the raw OSD: one more move, one item fewer
      table.costOf(2, 9), // a new target for the item: one more move
      table.costOf(0, 8), // one more move and item, in an already changed PG
      table.costOf(3, 10), // one more of each
    ];
    expect(costs).toEqual([...costs].sort((left, right) => left - right));
    expect(new Set(costs).size).toBe(costs.length);
  });
});

const FOUR_HOSTS = { racks: 1, hosts: 4, osds: 1 };

function slotsOf() {
  const raw = pgs([0, 1], [0, 2], [0, 3]);
  const table = buildTable({ tree: FOUR_HOSTS, raw, upmapped: pgs([0, 1], [0, 2], [2, 3]) });
  const slots = new SlotIndex(table, 4);
  for (const slot of [0, 1, 2, 3, 4, 5]) slots.add(slot);
  return { table, slots };
}

describe("the slot index", () => {
  test("lists slots by their current OSD", () => {
    const { slots } = slotsOf();
    expect([0, 1, 2, 3].map((osd) => slots.slotsOn(osd))).toEqual([[0, 2], [1], [3, 4], [5]]);
  });

  test("lists upmapped slots by their raw OSD", () => {
    const { slots } = slotsOf();
    expect([0, 1, 2, 3].map((osd) => [...slots.slotsUpmappedFrom(osd)])).toEqual([[4], [], [], []]);
  });

  test("follows a move and its reversal", () => {
    const { table, slots } = slotsOf();
    const move = (slot: number, to: number): void => {
      slots.remove(slot);
      table.move(slot, to);
      slots.add(slot);
    };
    move(0, 3);
    expect([slots.slotsOn(0), slots.slotsOn(3), [...slots.slotsUpmappedFrom(0)]]).toEqual([
      [2],
      [5, 0],
      [4, 0],
    ]);
    move(0, 0);
    move(4, 0);
    expect([slots.slotsOn(0), slots.slotsOn(3), [...slots.slotsUpmappedFrom(0)]]).toEqual([
      [2, 0, 4],
      [5],
      [],
    ]);
  });

  test("cannot remove a slot that was not added", () => {
    const { table } = slotsOf();
    expect(() => new SlotIndex(table, 4).remove(0)).toThrow(
      expect.objectContaining({
        name: "AssertionError",
        message: expect.stringMatching(/slot 0 .*osd\.0/),
      }),
    );
  });
});
