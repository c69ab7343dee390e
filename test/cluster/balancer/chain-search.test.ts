import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ChainSearch } from "../../../cluster/balancer/chain-search.ts";
import { GroupMoves } from "../../../cluster/balancer/group-moves.ts";
import { MoveFilter } from "../../../cluster/balancer/move-filter.ts";
import { SlotIndex } from "../../../cluster/balancer/slot-table.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { createPrng, randomPick } from "../../../cluster/base/prng.ts";
import { Placement } from "../../../cluster/map/placement.ts";
import { NONE } from "../../../crush/map/types.ts";
import { buildPlacementMap, osdCountOf, pool, RULES, type Tree } from "../map/placement-fixture.ts";
import {
  buildDistribution,
  buildTable,
  type DistributionOptions,
  mappingAt,
  pgs,
} from "./fixture.ts";

const HOSTS = { racks: 1, hosts: 4, osds: 1 };

function firstChain(options: DistributionOptions, range = 1): readonly number[] | undefined {
  return new ChainSearch(buildDistribution(options), range).next();
}

describe("the next chain of replica moves", () => {
  test.each([
    // Columns: title, mappings on four single-OSD hosts, range, expected chain.
    ["is undefined if all OSDs are at their targets", pgs([0, 1], [2, 3]), 1, undefined],
    ["goes from the fullest OSD to the emptiest", pgs([0, 1], [0, 2], [0, 1], [0, 2]), 1, [0, 3]],
    ["is undefined if all OSDs are in range", pgs([0, 1], [0, 2], [0, 1], [0, 2]), 3, undefined],
    [
      "fills the emptiest OSD if no OSD is overfull",
      pgs([0, 1], [0, 1], [0, 2], [1, 2], [0, 2], [1, 2]),
      3,
      [0, 3],
    ],
  ])("%s", (_, raw, range, chain) => {
    expect(firstChain({ tree: HOSTS, raw }, range)).toEqual(chain);
  });

  test("prefers removing an upmap item if the original CRUSH OSD is out of range", () => {
    const raw = pgs([1, 2], [0, 2], [0, 2], [0, 1]);
    const upmapped = pgs([0, 2], [0, 2], [0, 2], [0, 1]);
    expect(firstChain({ tree: HOSTS, raw, upmapped })).toEqual([0, 1]);
  });

  test("does not move a slot back to an original CRUSH OSD that is in range", () => {
    const raw = pgs([1, 2], [0, 1], [0, 1], [0, 3]);
    const upmapped = pgs([0, 2], [0, 1], [0, 1], [0, 3]);
    expect(firstChain({ tree: HOSTS, raw, upmapped })).toEqual([0, 2]);
  });

  test.each([
    // The fullest and the emptiest OSD both hold the only movable PG, so no direct move exists.
    ["from the fullest", pgs([0, 3], [0, 1], [0, 2], [1, 2]), [0, 1, 3]],
    ["to the emptiest", pgs([3, 0], [3, 1], [3, 2], [1, 2]), [3, 1, 0]],
  ])("leads %s through another OSD if no direct move exists", (_, raw, chain) => {
    const distribution = buildDistribution({ tree: HOSTS, raw, pinned: [1, 2] });
    expect(new ChainSearch(distribution, 1).next()).toEqual(chain);
    expect(distribution.applyChain(chain)).toBe(true);
    expect([...distribution.deviations]).toEqual([0, 0, 0, 0]);
  });

  test("spreads an OSD's excess replicas within its rack if they cannot leave the rack", () => {
    const tree = { racks: 2, hosts: 1, osds: 2 };
    const pinnedPgs = pgs([0, NONE], [0, NONE], [1, NONE], [1, NONE], [1, NONE], [1, NONE]);
    const raw = [...pinnedPgs, [0, 2], [0, 3], [0, 2], [0, 3]];
    const distribution = buildDistribution({
      tree,
      steps: RULES.rack,
      raw,
      pinned: [0, 1, 2, 3, 4, 5],
    });
    expect([...distribution.deviations]).toEqual([2.5, 0.5, -1.5, -1.5]);
    const search = new ChainSearch(distribution, 1);
    expect(search.next()).toEqual([0, 1]);
    expect(distribution.applyChain([0, 1])).toBe(true);
    expect([...distribution.deviations]).toEqual([1.5, 1.5, -1.5, -1.5]);
    expect(search.next()).toBeUndefined();
  });

  test("is not proposed again for an OSD that is skipped", () => {
    const distribution = buildDistribution({
      tree: HOSTS,
      raw: pgs([0, 1], [0, 2], [0, 1], [0, 2]),
    });
    const search = new ChainSearch(distribution, 1);
    expect(search.next()).toEqual([0, 3]);
    search.skip();
    expect(search.next()).toEqual([0, 3]);
    search.skip();
    expect(search.next()).toBeUndefined();
  });
});

/** Three racks of two single-OSD hosts: 0 1 | 2 3 | 4 5. */
const TREE = { racks: 3, hosts: 2, osds: 1 };
const MAPPING = [0, 1, 2, 3];

function afterGroupMoves(options: Omit<DistributionOptions, "tree">, range = 1) {
  const distribution = buildDistribution({ tree: TREE, steps: RULES.twoByTwo, ...options });
  for (const { slots, targets } of new GroupMoves(distribution, range).moves()) {
    for (const [index, slot] of slots.entries()) distribution.move(slot, targets[index] ?? -1);
  }
  return distribution;
}

describe("a PG's replicas in one rack", () => {
  test("move together to a rack that the PG does not use", () => {
    const distribution = afterGroupMoves({ raw: [MAPPING, MAPPING, MAPPING] });
    expect([...distribution.deviations]).toEqual([0, 0, 0, 0, 0, 0]);
    const racks = [0, 1, 2].map((seed) =>
      mappingAt(distribution.table, seed).map((osd) => osd >> 1),
    );
    expect(racks.map(([a, b, c, d]) => [a === b, c === d, a !== c])).toEqual(
      racks.map(() => [true, true, true]),
    );
  });

  test("move if only the emptiest OSDs are out of range", () => {
    const distribution = afterGroupMoves({ raw: [MAPPING, MAPPING] });
    expect(distribution.table.movedCount).toBe(2);
    expect(Math.max(...distribution.deviations.map(Math.abs))).toBeLessThan(1);
  });

  test("stay if all OSDs are within range of their targets", () => {
    expect(afterGroupMoves({ raw: [MAPPING, MAPPING, MAPPING] }, 3).table.movedCount).toBe(0);
  });

  test("do not move if the PG is pinned", () => {
    expect(
      afterGroupMoves({ raw: [MAPPING, MAPPING, MAPPING], pinned: [0, 1, 2] }).table.movedCount,
    ).toBe(0);
  });

  test("do not move if one of their OSDs is ineligible", () => {
    expect(
      afterGroupMoves({ raw: [MAPPING, MAPPING, MAPPING], excluded: [1, 3] }).table.movedCount,
    ).toBe(0);
  });

  test("stay if the rule puts only one replica in each rack", () => {
    expect(afterGroupMoves({ steps: RULES.host, raw: [[0, 1]] }).table.movedCount).toBe(0);
  });

  test("may return to the OSDs that CRUSH chose for them, but not to those of other positions", () => {
    const raw = [[0, 1, 4, 5], MAPPING];
    const distribution = afterGroupMoves({ raw, upmapped: [MAPPING, MAPPING], pinned: [1] });
    expect(mappingAt(distribution.table, 0)).toEqual([0, 1, 4, 5]);
    expect(distribution.table.changes()).toEqual([{ seed: 0, items: [] }]);
  });
});

describe("the move filter", () => {
  const TREE: Tree = { racks: 3, hosts: 3, osds: 2 };
  const OSDS = [...new Array(osdCountOf(TREE)).keys()];

  function buildFilter(steps: readonly string[], size: number, pgNum = 12) {
    const map = buildPlacementMap(TREE, { steps, pools: [pool({ pgNum, size })] });
    const { osds } = new Placement(map).mapPool(poolId(1), "raw");
    const raw = Array.from({ length: pgNum }, (_, seed) => [
      ...osds.subarray(seed * size, (seed + 1) * size),
    ]);
    const table = buildTable({ tree: TREE, steps, raw });
    const slots = new SlotIndex(table, OSDS.length);
    for (let slot = 0; slot < osds.length; slot++) slots.add(slot);
    return { table, slots, filter: new MoveFilter(table, slots, OSDS) };
  }

  test("never rejects a possible move, even after other moves", async () => {
    const rules = fc.constantFrom(...Object.values(RULES));
    await fc.assert(
      fc.property(rules, fc.integer({ min: 2, max: 3 }), fc.nat(), (steps, size, seed) => {
        const prng = createPrng(seed);
        const { table, slots, filter } = buildFilter(steps, size);
        const moves = (from: number, to: number): number[] =>
          slots.slotsOn(from).filter((slot) => table.canMove(slot, to));
        for (let round = 0; round < 8; round++) {
          const pairs = OSDS.flatMap((from) => OSDS.map((to) => ({ from, to })));
          const possible = pairs.filter(
            ({ from, to }) => from !== to && moves(from, to).length > 0,
          );
          expect(possible.filter(({ from, to }) => !filter.mayMoveSlot(from, to))).toEqual([]);
          const { from, to } = randomPick(prng, possible);
          const slot = randomPick(prng, moves(from, to));
          filter.invalidate(slot);
          slots.remove(slot);
          table.move(slot, to);
          slots.add(slot);
          filter.invalidate(slot);
        }
      }),
      { numRuns: 40 },
    );
  });

  test("rejects a move out of a rack that no slot can leave", () => {
    const { filter } = buildFilter(RULES.twoByTwo, 4, 100);
    expect(OSDS.filter((osd) => filter.mayMoveSlot(0, osd))).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test("rejects a move to a rack that every PG already uses", () => {
    const { filter } = buildFilter(RULES.rack, 3, 100);
    expect(OSDS.filter((osd) => filter.mayMoveSlot(0, osd))).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test("limits candidates to the rack only if the rule places several replicas there", () => {
    expect(buildFilter(RULES.twoByTwo, 4).filter.neighborhoodOf(7)).toEqual([6, 7, 8, 9, 10, 11]);
    expect(buildFilter(RULES.rack, 3).filter.neighborhoodOf(7)).toEqual(OSDS);
  });
});
