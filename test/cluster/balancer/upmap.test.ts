import { describe, expect, test } from "vitest";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { overrideChanges, withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { pgEntries, pgTable } from "../../../cluster/map/pg-table.ts";
import { Placement, type PlacementMap, type PlacementOsd } from "../../../cluster/map/placement.ts";
import {
  buildPlacementMap,
  countsOf,
  hostOf,
  NARROW_RULES,
  osdIds,
  pool,
  RULES,
  type Tree,
} from "../map/placement-fixture.ts";

const WEIGHT_1 = 0x10000;

function balanced(map: PlacementMap): PlacementMap {
  return withUpmapChanges(map, balanceUpmaps(map).changes);
}

/** The fewest moves that can make all counts equal. */
function excessOf(counts: readonly number[]): number {
  const mean = counts.reduce((sum, count) => sum + count, 0) / counts.length;
  return counts.reduce((sum, count) => sum + Math.max(count - mean, 0), 0);
}

describe("balancing equal OSDs", () => {
  test.each([
    // Columns: failure domain, tree, rule, pool size, PG count.
    ["hosts", { racks: 1, hosts: 10, osds: 10 }, RULES.host, 3, 3200],
    ["racks", { racks: 6, hosts: 2, osds: 4 }, RULES.rack, 3, 512],
    ["as many racks as replicas", { racks: 3, hosts: 4, osds: 4 }, RULES.rack, 3, 512],
    ["individual OSDs", { racks: 1, hosts: 2, osds: 8 }, RULES.osd, 3, 256],
  ] as const)("over %s needs the minimum number of moves", (_, tree, steps, size, pgNum) => {
    const map = buildPlacementMap(tree, { steps, pools: [pool({ pgNum, size })] });
    const plan = balanceUpmaps(map);
    const after = countsOf(withUpmapChanges(map, plan.changes), 1);
    expect(new Set(after)).toEqual(new Set([(size * pgNum) / after.length]));
    expect(plan.movedCount).toBe(excessOf(countsOf(map, 1)));
    const pairs = plan.changes.set.flatMap(([, items]) => items);
    expect(pairs).toHaveLength(plan.movedCount);
    expect(plan.changes.remove).toEqual([]);
  });

  test("also balances racks if the rule picks two hosts in each of two racks", () => {
    const tree = { racks: 4, hosts: 4, osds: 2 };
    const pools = [pool({ pgNum: 512, size: 4 })];
    const map = buildPlacementMap(tree, { steps: RULES.twoByTwo, pools });
    expect(new Set(countsOf(balanced(map), 1))).toEqual(new Set([64]));
  });

  test("balances each pool and the totals", () => {
    const pools = Array.from({ length: 12 }, (_, i) => pool({ id: poolId(i), pgNum: 16 }));
    const map = balanced(buildPlacementMap({ racks: 1, hosts: 8, osds: 2 }, { pools }));
    const totals = new Array<number>(16).fill(0);
    for (const { id } of pools) {
      const counts = countsOf(map, id);
      expect(counts.every((count) => count === 3)).toBe(true);
      for (const [osd, count] of counts.entries()) totals[osd] = (totals[osd] ?? 0) + count;
    }
    expect(new Set(totals)).toEqual(new Set([36]));
  });

  test("spreads remainders across all OSDs", () => {
    const pools = Array.from({ length: 12 }, (_, i) => pool({ id: poolId(i), pgNum: 13, size: 2 }));
    const map = balanced(buildPlacementMap({ racks: 1, hosts: 6, osds: 2 }, { pools }));
    const totals = new Array<number>(12).fill(0);
    for (const { id } of pools) {
      const counts = countsOf(map, id);
      expect(counts.every((count) => count === 2 || count === 3)).toBe(true);
      for (const [osd, count] of counts.entries()) totals[osd] = (totals[osd] ?? 0) + count;
    }
    expect(Math.max(...totals) - Math.min(...totals)).toBeLessThanOrEqual(2);
  });
});

describe("balancing respects", () => {
  const tree: Tree = { racks: 1, hosts: 8, osds: 2 };
  const options = { pools: [pool({ pgNum: 400, size: 3 })] };

  test("CRUSH weights and reweights", () => {
    const weightOf = (osd: number): number => 1 + (osd % 4);
    const osd = (id: number): Partial<PlacementOsd> => (id < 4 ? { weight: WEIGHT_1 / 2 } : {});
    const map = buildPlacementMap({ ...tree, weightOf }, { ...options, osd });
    const weights = map.osds.map(({ weight }, id) => (weightOf(id) * weight) / WEIGHT_1);
    const total = weights.reduce((sum, weight) => sum + weight, 0);
    for (const [id, count] of countsOf(balanced(map), 1).entries()) {
      expect(Math.abs(count - (1200 * (weights[id] ?? 0)) / total)).toBeLessThan(1);
    }
  });

  test("device classes", () => {
    const classOf = (osd: number): string => (osd % 2 === 0 ? "ssd" : "hdd");
    const steps = ["take default class ssd", "chooseleaf firstn 0 type host", "emit"];
    const map = buildPlacementMap({ ...tree, classOf }, { ...options, steps });
    const counts = countsOf(balanced(map), 1);
    expect(counts).toEqual(counts.map((_, osd) => (osd % 2 === 0 ? 150 : 0)));
  });

  test("each take step separately", () => {
    const steps = [
      ...["take rack0", "choose firstn 1 type osd", "emit"],
      ...["take rack1", "chooseleaf firstn -1 type host", "emit"],
    ];
    const two = { racks: 2, hosts: 4, osds: 2 };
    const counts = countsOf(balanced(buildPlacementMap(two, { ...options, steps })), 1);
    expect(counts).toEqual([...new Array(8).fill(50), ...new Array(8).fill(100)]);
  });

  test("that a heavy host can hold only one replica of each PG", () => {
    const weightOf = (osd: number): number => (osd < 2 ? 9 : 1);
    const small = { racks: 1, hosts: 4, osds: 2, weightOf };
    const map = buildPlacementMap(small, { pools: [pool({ pgNum: 120, size: 2 })] });
    const counts = countsOf(balanced(map), 1);
    expect(counts).toEqual([60, 60, 20, 20, 20, 20, 20, 20]);
  });

  test("the shard positions and holes of erasure-coded PGs", () => {
    const steps = ["take default", "chooseleaf indep 0 type host", "emit"];
    const pools = [pool({ pgNum: 96, size: 10, type: "erasure" })];
    // Eight hosts cannot hold ten shards.
    const map = buildPlacementMap(tree, { steps, pools });
    const after = countsOf(balanced(map), 1);
    expect(new Set(after)).toEqual(new Set([48]));
  });
});

describe("balancing does not change", () => {
  const tree: Tree = { racks: 1, hosts: 6, osds: 2 };
  const options = { pools: [pool({ pgNum: 128 })] };

  test.each([
    ["an OSD that is down", { up: false }],
    ["an OSD that does not exist", { exists: false, up: false, weight: 0 }],
  ])("%s", (_, state) => {
    const map = buildPlacementMap(tree, { ...options, osd: (id) => (id === 5 ? state : {}) });
    const { changes } = balanceUpmaps(map);
    const ids = changes.set.flatMap(([, items]) => items.flatMap(({ from, to }) => [from, to]));
    expect(ids).not.toContain(5);
    const others = countsOf(withUpmapChanges(map, changes), 1).filter((_count, id) => id !== 5);
    expect(Math.max(...others) - Math.min(...others)).toBeLessThanOrEqual(1);
  });

  test("a PG with a pg_upmap", () => {
    const plain = buildPlacementMap(tree, options);
    const pg = { pool: poolId(1), seed: 7 };
    const map = { ...plain, pgUpmap: pgTable([[pg, osdIds([0, 2, 4])]]) };
    const { changes } = balanceUpmaps(map);
    expect(changes.removeFull).toEqual([]);
    expect(changes.set.map(([{ seed }]) => seed)).not.toContain(7);
    expect(new Set(countsOf(withUpmapChanges(map, changes), 1))).toEqual(new Set([32]));
  });

  test("PGs on a zero-weight OSD, whose upmaps the cleanup would remove", () => {
    const weights = [0, 0, 5, 1];
    const map = buildPlacementMap(
      { racks: 2, hosts: 1, osds: 2, weightOf: (osd) => weights[osd] ?? 0 },
      { steps: NARROW_RULES.twoTakes, pools: [pool({ pgNum: 5, pgpNum: 5, size: 2 })] },
    );
    expect(balanceUpmaps(map).movedCount).toBe(0);
  });

  test("a pool without a rule", () => {
    const pools = [pool({ id: poolId(2), pgNum: 64 }), pool({ id: poolId(3), pgNum: 8, rule: 9 })];
    const plan = balanceUpmaps(buildPlacementMap(tree, { pools }));
    expect(new Set(plan.changes.set.map(([{ pool: id }]) => id))).toEqual(new Set([2]));
  });

  test("a map without OSDs that take data", () => {
    const map = buildPlacementMap(tree, { ...options, osd: () => ({ weight: 0 }) });
    expect(balanceUpmaps(map).movedCount).toBe(0);
  });
});

describe("the balancer's limit", () => {
  const tree: Tree = { racks: 1, hosts: 6, osds: 2 };
  const map = buildPlacementMap(tree, { pools: [pool({ pgNum: 256 })] });
  const targetCount = (3 * 256) / 12;
  const maxDeviation = (given: PlacementMap): number =>
    Math.max(...countsOf(given, 1).map((count) => Math.abs(count - targetCount)));

  test.each([1, 2, 5])(
    "of %d changed PGs is respected, and every move reduces the imbalance",
    (maxChanges) => {
      const { changes } = balanceUpmaps(map, { maxChanges });
      expect(changes.set).toHaveLength(maxChanges);
      expect(excessOf(countsOf(withUpmapChanges(map, changes), 1))).toBe(
        excessOf(countsOf(map, 1)) - changes.set.flatMap(([, items]) => items).length,
      );
    },
  );

  test("on misplaced replicas is respected", () => {
    const plan = balanceUpmaps(map, { maxMisplacedRatio: 0.01 });
    expect(plan.movedCount).toBe(Math.floor(0.01 * 3 * 256));
  });

  test("on deviation (range) decides when balancing stops", () => {
    const wide = balanceUpmaps(map, { range: 4 });
    expect(maxDeviation(map)).toBeGreaterThanOrEqual(4);
    expect(maxDeviation(withUpmapChanges(map, wide.changes))).toBe(3);
    expect(wide.movedCount).toBeLessThan(balanceUpmaps(map).movedCount);
  });

  test.each([0, 0.5, -1])("on deviation (range) cannot be %d", (range) => {
    expect(() => balanceUpmaps(map, { range })).toThrow(
      expect.objectContaining({
        name: "AssertionError",
        message: expect.stringMatching(/\brange\b/),
      }),
    );
  });
});

describe("existing upmaps", () => {
  const tree: Tree = { racks: 1, hosts: 6, osds: 2 };
  const options = { pools: [pool({ pgNum: 128 })] };

  test("are removed in preference to adding new ones", () => {
    const even = balanced(buildPlacementMap(tree, options));
    const items = even.pgUpmapItems.get(poolId(1));
    expect(items?.size).toBeGreaterThan(5);
    // Start from a balanced map and move one replica by hand.
    const seed = [...new Array(128).keys()].find((one) => !items?.has(one)) ?? -1;
    const set = [[{ pool: poolId(1), seed }, moveToUnusedHost(even, seed)] as const];
    const uneven = withUpmapChanges(even, { set, remove: [], removeFull: [] });
    expect(excessOf(countsOf(uneven, 1))).toBe(1);
    const plan = balanceUpmaps(uneven);
    const after = withUpmapChanges(uneven, plan.changes);
    expect(plan.movedCount).toBe(1);
    expect(excessOf(countsOf(after, 1))).toBe(0);
    expect(pairsOf(after)).toBe(pairsOf(even));
  });

  test("that are obsolete are removed regardless of limits", () => {
    const obsoletePg = { pool: poolId(1), seed: 999 };
    const map = {
      ...buildPlacementMap(tree, options),
      pgUpmapItems: pgTable([[obsoletePg, [{ from: osdId(0), to: osdId(1) }]]]),
    };
    const plan = balanceUpmaps(map, { maxChanges: 0 });
    expect(plan).toEqual({
      changes: { set: [], remove: [obsoletePg], removeFull: [] },
      movedCount: 0,
    });
  });

  function pairsOf({ pgUpmapItems }: PlacementMap): number {
    return [...pgEntries(pgUpmapItems)].reduce((sum, [, items]) => sum + items.length, 0);
  }

  /** Moves the first replica of a PG to a host that it does not use. */
  function moveToUnusedHost(map: PlacementMap, seed: number) {
    const { osds } = new Placement(map).pgToRaw({ pool: poolId(1), seed });
    const hosts = osds.map((osd) => hostOf(tree, osd));
    const to = [...new Array(12).keys()].find((osd) => !hosts.includes(hostOf(tree, osd)));
    return [{ from: osdId(osds[0] ?? -1), to: osdId(to ?? -1) }];
  }
});

describe("upmap changes", () => {
  const pgAt = (seed: number): PgId => ({ pool: poolId(1), seed });
  const [a, b, c, d] = [pgAt(0), pgAt(1), pgAt(2), pgAt(3)];
  const items = (from: number, to: number) => [{ from: osdId(from), to: osdId(to) }];

  test("changes are applied to a new map", () => {
    const map = {
      ...buildPlacementMap({ racks: 1, hosts: 3, osds: 2 }, { pools: [pool({ pgNum: 4 })] }),
      pgUpmap: pgTable([[c, osdIds([0, 2, 4])]]),
      pgUpmapItems: pgTable([
        [a, items(0, 1)],
        [b, items(2, 3)],
      ]),
    };
    const changes = { set: [[d, items(4, 5)] as const], remove: [a], removeFull: [c] };
    const changed = withUpmapChanges(map, changes);
    expect(changed.pgUpmapItems).toEqual(
      pgTable([
        [b, items(2, 3)],
        [d, items(4, 5)],
      ]),
    );
    expect(changed.pgUpmap).toEqual(pgTable());
    expect(map.pgUpmapItems.get(poolId(1))?.size).toBe(2);
  });

  test("entries override earlier changes to the same PG", () => {
    const changes = {
      set: [[a, items(0, 1)] as const, [b, items(2, 3)] as const],
      remove: [c, d],
      removeFull: [d],
    };
    expect(
      overrideChanges(changes, [
        [a, items(0, 5)],
        [b, []],
        [c, items(4, 5)],
      ]),
    ).toEqual({
      set: [
        [a, items(0, 5)],
        [c, items(4, 5)],
      ],
      remove: [d, b],
      removeFull: [d],
    });
  });
});
