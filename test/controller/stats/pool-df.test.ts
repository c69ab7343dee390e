import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PoolDfRow } from "../../../cluster/message/query.ts";
import { createOsdStats, recordOsdStat } from "../../../controller/stats/osd-stats.ts";
import {
  type PgNumRecommendation,
  recommendPgNum,
} from "../../../controller/stats/pg-num-recommendation.ts";
import {
  createPgStats,
  type PgSummary,
  recordPgStats,
  summarizePgs,
  syncPgStats,
} from "../../../controller/stats/pg-stats.ts";
import {
  computePoolDf,
  findQuotaFlagChanges,
  osdFractions,
} from "../../../controller/stats/pool-df.ts";
import { RULES } from "../../cluster/map/placement-fixture.ts";
import {
  fullReports,
  type GivenPool,
  type GivenStat,
  osdMap,
  osdStat,
  report,
  withOut,
} from "./stats-fixture.ts";

/** One host with one OSD per weight. */
function mapOf(weights: readonly number[], pool: GivenPool): OsdMap {
  const tree = {
    racks: 1,
    hosts: weights.length,
    osds: 1,
    weightOf: (osd: number) => weights[osd] ?? 0,
  };
  return osdMap({ tree, steps: RULES.host, pools: { 1: { pgNum: 4, pgpNum: 4, ...pool } } });
}

function summaryOf(map: OsdMap, stat: GivenStat): PgSummary {
  const stats = createPgStats();
  syncPgStats(stats, map, 0);
  for (const one of fullReports(map, () => stat)) recordPgStats(stats, map, one, 0);
  return summarizePgs(stats, map);
}

interface Usage {
  readonly used: readonly number[];
  readonly stat?: GivenStat;
}

/** Each OSD has 1000 bytes, and each of the four PGs reports `stat`. */
function df(map: OsdMap, { used, stat = {} }: Usage): PoolDfRow | undefined {
  const osds = createOsdStats();
  for (const [osd, usedBytes] of used.entries()) {
    recordOsdStat(osds, map, report(map, osd, { stat: osdStat({ usedBytes }) }), 0);
  }
  return computePoolDf(osds, map, summaryOf(map, stat))[0];
}

describe("a pool's available space", () => {
  test.each<[string, readonly number[], readonly number[], number, number]>([
    // Three OSDs with 950 usable bytes each, divided by two replicas.
    ["uses all of the capacity of equal, empty OSDs", [1, 1, 1], [0, 0, 0], 2, 1425],
    ["is limited by the fullest OSD", [1, 1, 1], [0, 650, 0], 2, 450],
    ["is 0 if an OSD is full", [1, 1, 1], [0, 980, 0], 2, 0],
    ["is limited by an OSD that is overweighted for its size", [1, 1, 2], [0, 0, 0], 2, 950],
  ])("%s", (_, weights, used, size, expected) => {
    expect(df(mapOf(weights, { size }), { used })?.maxAvailBytes).toBeCloseTo(expected);
  });

  test("is 0 if a metadata device is full", () => {
    const [map, osds] = [mapOf([1, 1, 1], {}), createOsdStats()];
    const stat = osdStat({ usedBytes: 0, metadata: { totalBytes: 100, usedBytes: 96 } });
    recordOsdStat(osds, map, report(map, 0, { stat }), 0);
    expect(computePoolDf(osds, map, summaryOf(map, {}))[0]?.maxAvailBytes).toBe(0);
  });

  test("does not count OSDs that are out", () => {
    const map = withOut(mapOf([1, 1, 1], { size: 2 }), 1);
    expect(df(map, { used: [0, 900, 0] })?.maxAvailBytes).toBeCloseTo(950);
  });

  test("is unknown until an OSD has reported", () => {
    const row = df(mapOf([1, 1, 1], {}), { used: [] });
    expect([row?.maxAvailBytes, row?.usedRatio]).toEqual([undefined, 0]);
  });
});

test("a row shows stored and raw bytes", () => {
  const map = mapOf([1, 1, 1], { size: 3, name: "photos" });
  expect(df(map, { used: [0, 0, 0], stat: { objects: 2, bytes: 25, misplaced: 1 } })).toEqual({
    pool: poolId(1),
    name: "photos",
    pgNum: 4,
    objects: 8,
    storedBytes: 100,
    usedBytes: 300,
    maxAvailBytes: expect.closeTo(950),
    usedRatio: expect.closeTo(100 / 1050),
    quotaBytes: 0,
    quotaObjects: 0,
    quotaRatio: undefined,
    degraded: 0,
    misplaced: 4,
    unfound: 0,
    advice: undefined,
  });
});

test("degraded replicas do not count as raw usage", () => {
  const map = mapOf([1, 1, 1], { size: 3 });
  const row = df(map, { used: [0], stat: { objects: 1, bytes: 30, degraded: 1 } });
  expect(row?.usedBytes).toBeCloseTo(240);
});

describe("a quota", () => {
  test.each<[string, GivenPool, number | undefined]>([
    ["none", {}, undefined],
    ["bytes", { quotaBytes: 400 }, 0.25],
    ["objects", { quotaObjects: 16 }, 0.5],
    ["both kinds", { quotaBytes: 400, quotaObjects: 16 }, 0.5],
    ["too few objects", { quotaObjects: 4 }, 2],
  ])("of %s gives the right usage ratio", (_, quota, expected) => {
    const row = df(mapOf([1, 1, 1], quota), { used: [], stat: { objects: 2, bytes: 25 } });
    expect(row?.quotaRatio).toBe(expected);
  });

  test.each<[string, GivenPool, [number, boolean][]]>([
    ["has just been reached", { quotaObjects: 8 }, [[1, true]]],
    ["is not reached", { quotaObjects: 9 }, []],
    ["has just been raised", { quotaObjects: 9, isQuotaFull: true }, [[1, false]]],
    ["has just been removed", { isQuotaFull: true }, [[1, false]]],
    ["is already flagged as reached", { quotaObjects: 8, isQuotaFull: true }, []],
  ])("that %s updates the flag only if needed", (_, pool, flagChanges) => {
    const map = mapOf([1, 1, 1], pool);
    expect(findQuotaFlagChanges(map, summaryOf(map, { objects: 2 }))).toEqual(flagChanges);
  });
});

describe("the data fractions of a pool's OSDs", () => {
  test("follow weight and reweight, and sum to 1", () => {
    const fractions = osdFractions(withOut(mapOf([1, 1, 2], {}), 1), poolId(1));
    expect([...fractions]).toEqual([
      [osdId(0), expect.closeTo(1 / 3)],
      [osdId(2), expect.closeTo(2 / 3)],
    ]);
  });

  test("are cached until CRUSH or the reweights change", () => {
    const map = mapOf([1, 1, 1], {});
    expect(osdFractions({ ...map }, poolId(1))).toBe(osdFractions(map, poolId(1)));
    expect(osdFractions(withOut(map, 0), poolId(1)).size).toBe(2);
    expect(osdFractions(map, poolId(1)).size).toBe(3);
  });

  test("are empty for a nonexistent pool or one without a rule", () => {
    expect(osdFractions(mapOf([1], { rule: 9 }), poolId(1)).size).toBe(0);
    expect(osdFractions(mapOf([1], {}), poolId(9)).size).toBe(0);
  });
});

/** 10 OSDs, and a minimum PG size of 10 bytes. `bytes` is what each PG of a pool stores. */
function recommend(
  pools: Record<number, GivenPool & { bytes?: number }>,
): Map<number, PgNumRecommendation> {
  const map = osdMap({ tree: { racks: 1, hosts: 10, osds: 1 }, pools });
  const pgs = createPgStats();
  syncPgStats(pgs, map, 0);
  for (const one of fullReports(map, ({ pool }) => ({ bytes: pools[pool]?.bytes ?? 0 }))) {
    recordPgStats(pgs, map, one, 0);
  }
  return recommendPgNum(map, summarizePgs(pgs, map), { autoscaler: "on", autoscalerPgSizeMin: 10 });
}

test.each([
  { osds: 32, pgNum: 32, objects: 10_000, target: 32 },
  { osds: 1000, pgNum: 32, objects: 10, target: 32 },
  { osds: 1000, pgNum: 32, objects: 10_000, target: 1024 },
  { osds: 1000, pgNum: 512, objects: 10_000, target: 1024 },
])("an index of $objects objects in $pgNum PGs on $osds OSDs gets $target PGs", (given) => {
  const { osds, pgNum, objects, target } = given;
  const tree = { racks: 1, hosts: osds / 8, osds: 8 };
  const map = osdMap({ tree, pools: { 1: { name: "gateway.index", pgNum }, 2: {} } });
  const pgs = createPgStats();
  const reports = fullReports(map, ({ pool, seed }) => ({
    objects: seed === 0 ? objects : 0,
    bytes: pool === 1 ? 1 : 2 ** 40,
  }));
  for (const one of reports) recordPgStats(pgs, map, one, 0);
  const settings = { autoscaler: "on", autoscalerPgSizeMin: 10 } as const;
  const [index, data] = recommendPgNum(map, summarizePgs(pgs, map), settings).values();
  expect(index).toMatchObject({ target, exceedsThreshold: target > pgNum });
  expect(3 * (target + (data?.target ?? Infinity))).toBeLessThanOrEqual(100 * osds);
});

describe("a pool", () => {
  test.each<[string, number, number, number, boolean]>([
    // 1000 PG replicas, divided by the pool size of 3 and rounded down.
    ["with much data gets a third of 1000 PGs", 64, 5_000, 256, true],
    ["with little data gets PGs of the minimum size", 64, 26, 128, false],
    ["that is empty may have 32 PGs", 64, 0, 32, false],
    ["that is empty needs no more PGs", 4, 0, 4, false],
  ])("%s", (_, pgNum, bytes, target, exceedsThreshold) => {
    expect(recommend({ 1: { pgNum, bytes } }).get(1)).toMatchObject({
      pgNum,
      target,
      exceedsThreshold,
    });
  });

  test.each([
    [96, false],
    [97, true],
  ])("with %i PGs and a target of 32 exceeds the threshold: %s", (pgNum, exceedsThreshold) => {
    expect(recommend({ 1: { pgNum } }).get(1)).toMatchObject({ target: 32, exceedsThreshold });
  });

  test("shares the PG budget with the other pools under its root", () => {
    const all = recommend({
      1: { pgNum: 32, bytes: 5_000 },
      2: { pgNum: 32, bytes: 2_000, size: 2 },
      3: { pgNum: 32 },
    });
    expect([...all.values()].map(({ target }) => target)).toEqual([128, 64, 32]);
  });

  test.each([
    [333, false],
    [334, true],
  ])("with %i PGs and size 3 overloads ten OSDs: %s", (pgNum, isRootOverTarget) => {
    expect(recommend({ 1: { pgNum } }).get(1)?.isRootOverTarget).toBe(isRootOverTarget);
  });

  test("without a matching rule gets no recommendation", () => {
    const all = recommend({ 1: { rule: 7 } });
    expect(all.get(poolId(1))).toBeUndefined();
  });
});
