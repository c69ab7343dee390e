import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { OsdDf } from "../../../cluster/message/query.ts";
import { computeOsdDf, computeOsdLoads, deviceWeights } from "../../../controller/stats/osd-df.ts";
import {
  clusterCapacity,
  createOsdStats,
  noRates,
  recordOsdStat,
} from "../../../controller/stats/osd-stats.ts";
import {
  createPgStats,
  recordPgStats,
  syncPgStats,
  tickPgStats,
} from "../../../controller/stats/pg-stats.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import {
  fullReports,
  next,
  osdMap,
  osdStat,
  pg,
  report,
  withDown,
  withOut,
  withReweight,
} from "./stats-fixture.ts";

const MAP = osdMap({
  tree: {
    racks: 1,
    hosts: 4,
    osds: 1,
    weightOf: (osd) => 1 + osd,
    classOf: (osd) => (osd === 0 ? "ssd" : "hdd"),
  },
});

/** `used` is indexed by OSD; undefined means no report. Each OSD has 1000 bytes. */
function df(used: readonly (number | undefined)[], map: OsdMap = MAP): OsdDf {
  const stats = createOsdStats();
  for (const [osd, usedBytes] of used.entries()) {
    if (usedBytes === undefined) continue;
    recordOsdStat(stats, MAP, report(MAP, osd, { stat: osdStat({ usedBytes }) }), 0);
  }
  const loadOf = (osd: number) => ({ pgCount: 10 * osd, dataBytes: 100 * osd });
  return computeOsdDf(stats, map, loadOf, 0);
}

describe("a row of osd df", () => {
  test("shows weights, class, use and PGs", () => {
    const { rows } = df([100, 200, 300, 200], withReweight(MAP, 1, { weight: WEIGHT_ONE / 2 }));
    expect(rows[1]).toEqual({
      osd: osdId(1),
      host: MAP.osds.get(osdId(1))?.host,
      deviceClass: "hdd",
      crushWeight: 2,
      reweight: 0.5,
      isUp: true,
      totalBytes: 1000,
      usedBytes: 200,
      utilization: 0.2,
      variance: 1,
      pgCount: 10,
      dataBytes: 100,
      rates: noRates(),
      isHeard: true,
    });
    expect(rows[0]?.deviceClass).toBe("ssd");
  });

  test("is empty and excluded from totals if the OSD has not reported", () => {
    const { rows, totalBytes, minVariance } = df([undefined, 100, 100, 100]);
    expect(rows[0]).toMatchObject({ isHeard: false, totalBytes: 0, utilization: 0 });
    expect([totalBytes, minVariance]).toEqual([3000, 1]);
  });

  test("keeps the last statistics of a down OSD", () => {
    const { rows } = df([100, 100, 100, 100], withDown(MAP, 2));
    expect(rows[2]).toMatchObject({ isUp: false, usedBytes: 100 });
  });
});

describe("the totals of osd df", () => {
  test("are the average, the extremes and the deviation of the utilization", () => {
    const { utilization, minVariance, maxVariance, deviation } = df([100, 200, 300, 200]);
    expect(utilization).toBe(0.2);
    expect([minVariance, maxVariance]).toEqual([0.5, expect.closeTo(1.5)]);
    expect(deviation).toBeCloseTo(Math.sqrt(0.02 / 4));
  });

  test("leave out OSDs that are out, as Ceph does", () => {
    const { rows, totalBytes, maxVariance } = df([100, 100, 100, 900], withOut(MAP, 3));
    expect([totalBytes, maxVariance]).toEqual([3000, 1]);
    expect(rows[3]?.variance).toBeCloseTo(9);
  });

  test("are 0 if no OSD has reported", () => {
    const { utilization, minVariance, maxVariance, deviation } = df([]);
    expect([utilization, minVariance, maxVariance, deviation]).toEqual([0, 0, 0, 0]);
  });
});

test("a device's CRUSH weight is not affected by shadow trees", () => {
  expect(deviceWeights(MAP.crush).get(osdId(3))).toBe(4 * WEIGHT_ONE);
  expect(deviceWeights(MAP.crush)).toBe(deviceWeights(MAP.crush));
});

test("counts a shared disk once and compares its OSDs by their own data", () => {
  const stats = createOsdStats();
  for (const [osd, storeBytes] of [50, 150, 100, 100].entries()) {
    const stat = osdStat({ usedBytes: 500 + osd, diskId: osd < 2 ? "a" : "b", storeBytes });
    recordOsdStat(stats, MAP, report(MAP, osd, { stat }), osd);
  }
  const capacity = { totalBytes: 2_000, usedBytes: 501 + 503 };
  expect(clusterCapacity(stats)).toEqual(capacity);
  const shown = computeOsdDf(stats, MAP, () => ({ pgCount: 0, dataBytes: 0 }), 3);
  expect(shown).toMatchObject({ ...capacity, minVariance: 0.5, maxVariance: expect.closeTo(1.5) });
});

const ONE_PG_MAP = osdMap({ pools: { 1: { pgNum: 1 } } });
const PG = pg("1.0");
const ONE_PG = "1 PG, 7 B";
const NO_PG = "0 PG, 0 B";

test("a PG counts toward its acting set, not toward a backfill target", () => {
  const [first, second, third] = placementOf(ONE_PG_MAP).pgToUp(PG).osds;
  const otherOsd =
    [...ONE_PG_MAP.osds.keys()].find((osd) => ![first, second, third].includes(osd)) ?? -1;
  const stats = createPgStats();
  syncPgStats(stats, ONE_PG_MAP, 0);
  for (const report of fullReports(ONE_PG_MAP, () => ({ bytes: 7 })))
    recordPgStats(stats, ONE_PG_MAP, report, 0);
  const loadsIn = (map: typeof ONE_PG_MAP): string[] => {
    syncPgStats(stats, map, 0);
    tickPgStats(stats, { lateMs: 0 }, 0);
    const loadOf = computeOsdLoads(stats, map);
    return [first, second, third, otherOsd].map((osd) => {
      const { pgCount, dataBytes } = loadOf(osdId(osd ?? -1));
      return `${pgCount} PG, ${dataBytes} B`;
    });
  };
  expect(loadsIn(ONE_PG_MAP)).toEqual([ONE_PG, ONE_PG, ONE_PG, NO_PG]);
  const acting = [first, second, otherOsd].map((osd) => osdId(osd ?? -1));
  const backfilling = {
    ...next(ONE_PG_MAP),
    pgTemp: pgTable([[{ pool: poolId(1), seed: 0 }, acting]]),
  };
  expect(loadsIn(backfilling)).toEqual([ONE_PG, ONE_PG, NO_PG, ONE_PG]);
  expect(loadsIn(next(withDown(backfilling, first ?? -1)))).toEqual([NO_PG, ONE_PG, NO_PG, ONE_PG]);
});
