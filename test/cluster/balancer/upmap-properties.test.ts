/** Properties of balancer plans on random clusters. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { balanceUpmaps, type UpmapPlan } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { PlacementMap } from "../../../cluster/map/placement.ts";
import { Placement } from "../../../cluster/map/placement.ts";
import { NONE } from "../../../crush/map/types.ts";
import {
  buildPlacementMap,
  countsOf,
  hostOf,
  NARROW_RULES,
  osdCountOf,
  pool,
  RULES,
  rackOf,
  type Tree,
} from "../map/placement-fixture.ts";

const WEIGHT_1 = 0x10000;
const ALL_RULES = { ...RULES, ...NARROW_RULES };
type RuleName = keyof typeof ALL_RULES;

interface Scenario {
  readonly tree: Tree;
  readonly rule: RuleName;
  readonly map: PlacementMap;
}

const trees = fc.record({
  racks: fc.integer({ min: 1, max: 4 }),
  hosts: fc.integer({ min: 1, max: 4 }),
  osds: fc.integer({ min: 1, max: 3 }),
});

function classOf(osd: number): string {
  return osd % 3 === 1 ? "hdd" : "ssd";
}

const scenarios: fc.Arbitrary<Scenario> = trees.chain((topology) => {
  const count = osdCountOf(topology);
  const perOsd = <T>(value: fc.Arbitrary<T>) =>
    fc.array(value, { minLength: count, maxLength: count });
  return fc
    .record({
      rule: fc.constantFrom(...(Object.keys(ALL_RULES) as RuleName[])),
      weights: fc.oneof(fc.constant([]), perOsd(fc.constantFrom(0, 1, 1, 1, 2, 5))),
      reweights: fc.oneof(
        fc.constant([]),
        perOsd(fc.constantFrom(WEIGHT_1, WEIGHT_1, WEIGHT_1 / 2, 0)),
      ),
      isDown: fc.oneof(fc.constant([]), perOsd(fc.constantFrom(false, false, false, true))),
      size: fc.integer({ min: 1, max: 4 }),
      pgNum: fc.integer({ min: 1, max: 40 }),
      type: fc.constantFrom("replicated" as const, "erasure" as const),
      items: fc.array(fc.tuple(fc.nat(40), fc.nat(count), fc.nat(count)), { maxLength: 12 }),
    })
    .map(({ rule, weights, reweights, isDown, size, pgNum, type, items }) => {
      const tree = {
        ...topology,
        racks: rule === "twoTakes" ? Math.max(topology.racks, 2) : topology.racks,
        weightOf: (osd: number) => weights[osd] ?? 1,
        classOf,
      };
      const osd = (id: number) => ({ weight: reweights[id] ?? WEIGHT_1, up: !isDown[id] });
      const pools = [pool({ pgNum, size, type })];
      const pgUpmapItems = pgTable(
        items.map(([seed, from, to]) => [
          { pool: poolId(1), seed },
          [{ from: osdId(from), to: osdId(to) }],
        ]),
      );
      const map = {
        ...buildPlacementMap(tree, { steps: ALL_RULES[rule], pools, osd }),
        pgUpmapItems,
      };
      return { tree, rule, map };
    });
});

async function check(
  body: (scenario: Scenario, plan: UpmapPlan, after: PlacementMap) => void,
): Promise<void> {
  await fc.assert(
    fc.property(scenarios, (scenario) => {
      const plan = balanceUpmaps(scenario.map);
      body(scenario, plan, withUpmapChanges(scenario.map, plan.changes));
    }),
    { numRuns: 150 },
  );
}

function listMappings(map: PlacementMap, stage: "raw" | "upmap"): number[][] {
  const { osds, size } = new Placement(map).mapPool(poolId(1), stage);
  return Array.from({ length: osds.length / size }, (_, seed) => [
    ...osds.subarray(seed * size, (seed + 1) * size),
  ]);
}

/** The map after only the upmap cleanup. */
function cleaned(map: PlacementMap): PlacementMap {
  return withUpmapChanges(map, balanceUpmaps(map, { maxChanges: 0 }).changes);
}

/** An independent check of each rule's failure domains. */
function isAllowed({ tree, rule }: Scenario, mapping: readonly number[]): boolean {
  const osds = mapping.filter((osd) => osd !== NONE);
  const hosts = osds.map((osd) => hostOf(tree, osd));
  const racks = osds.map((osd) => rackOf(tree, osd));
  const isDistinct = (list: readonly number[]): boolean => new Set(list).size === list.length;
  const inRack = (rack: number): number => racks.filter((other) => other === rack).length;
  switch (rule) {
    case "osd":
      return isDistinct(osds);
    case "host":
      return isDistinct(hosts);
    case "rack":
      return isDistinct(racks);
    case "twoByTwo":
      return isDistinct(hosts) && new Set(racks).size <= 2 && racks.every((r) => inRack(r) <= 2);
    case "ssd":
      return isDistinct(hosts) && osds.every((osd) => classOf(osd) === "ssd");
    case "twoTakes":
      return isDistinct(hosts) && inRack(0) <= 1 && racks.every((r) => r <= 1);
  }
}

describe("every plan", () => {
  test("keeps every PG within its CRUSH rule", async () => {
    await check((scenario, _, after) => {
      for (const mapping of listMappings(after, "upmap"))
        expect([mapping, isAllowed(scenario, mapping)]).toEqual([mapping, true]);
    });
  });

  test("moves only to OSDs that are up, in and have weight", async () => {
    await check(({ tree, map }, { changes }, after) => {
      const before = listMappings(cleaned(map), "upmap");
      const now = listMappings(after, "upmap");
      for (const [{ seed }] of changes.set) {
        const arrived = (now[seed] ?? []).filter((osd) => !before[seed]?.includes(osd));
        for (const osd of arrived) {
          const { up, weight } = map.osds[osd] ?? { up: false, weight: 0 };
          expect([up, weight > 0, (tree.weightOf?.(osd) ?? 0) > 0]).toEqual([true, true, true]);
        }
      }
    });
  });

  test("reports its moves exactly, keeps positions and fills no holes", async () => {
    await check(({ map }, { movedCount }, after) => {
      const before = listMappings(cleaned(map), "upmap");
      let moved = 0;
      for (const [seed, mapping] of listMappings(after, "upmap").entries()) {
        for (const [position, osd] of mapping.entries()) {
          const previous = before[seed]?.[position];
          if (previous !== osd) moved++;
          expect([previous === NONE, osd === NONE]).toEqual([osd === NONE, osd === NONE]);
        }
      }
      expect(moved).toBe(movedCount);
    });
  });

  test("makes the cluster more even, if it moves anything", async () => {
    await check(({ map, tree }, { movedCount }, after) => {
      fc.pre(map.osds.every(({ up, weight }) => up && weight === WEIGHT_1));
      fc.pre(map.osds.every((_, osd) => tree.weightOf?.(osd) === 1));
      const squares = (given: PlacementMap): number =>
        countsOf(given, 1).reduce((sum, count) => sum + count * count, 0);
      const initial = squares(cleaned(map));
      if (movedCount === 0) expect(squares(after)).toBe(initial);
      else expect(squares(after)).toBeLessThan(initial);
    });
  });

  test("leaves no moves for a second run", async () => {
    await check((_scenario, _plan, after) => {
      const nothing = { changes: { set: [], remove: [], removeFull: [] }, movedCount: 0 };
      expect(balanceUpmaps(after)).toEqual(nothing);
    });
  });

  test("is deterministic", async () => {
    await check(({ map }, plan) => {
      expect(balanceUpmaps(map)).toEqual(plan);
    });
  });

  test("respects the configured limits", async () => {
    await fc.assert(
      fc.property(
        scenarios,
        fc.nat(6),
        fc.double({ min: 0, max: 0.2, noNaN: true }),
        ({ map }, maxChanges, ratio) => {
          const start = cleaned(map);
          const { changes, movedCount } = balanceUpmaps(start, {
            maxChanges,
            maxMisplacedRatio: ratio,
          });
          expect(changes.set.length + changes.remove.length).toBeLessThanOrEqual(maxChanges);
          const replicas = listMappings(start, "raw").flat().length;
          expect(movedCount).toBeLessThanOrEqual(ratio * replicas);
        },
      ),
      { numRuns: 60 },
    );
  });
});
