import { expect, test } from "vitest";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { createOsdStats, recordOsdStat } from "../../../controller/stats/osd-stats.ts";
import type { PgCounts } from "../../../controller/stats/pg-stats.ts";
import { osdFractions } from "../../../controller/stats/pool-df.ts";
import { computeRebuildLimit } from "../../../controller/stats/rebuild-limit.ts";
import { RULES } from "../../cluster/map/placement-fixture.ts";
import { buildErasureMap, listMappings, POOL } from "../commands/erasure-fixture.ts";
import { osdMap, osdStat, report, withOut } from "./stats-fixture.ts";

const PG_NUM = 2_048;

function buildMap(counts: readonly number[], size = 3): OsdMap {
  const osds = Math.max(...counts);
  const weightOf = (osd: number) => Number(osd % osds < (counts[Math.floor(osd / osds)] ?? 0));
  const tree = { racks: 1, hosts: counts.length, osds, weightOf };
  return osdMap({ tree, steps: RULES.host, pools: { 1: { pgNum: PG_NUM, pgpNum: PG_NUM, size } } });
}

/** Each disk has 1,000 bytes. */
function limitOf(map: OsdMap, stat: Parameters<typeof osdStat>[0] = {}, storedBytes = 0) {
  const stats = createOsdStats();
  for (const osd of map.osds.keys())
    recordOsdStat(stats, map, report(map, osd, { stat: osdStat({ usedBytes: 0, ...stat }) }), 0);
  const sums = { objects: 0, bytes: storedBytes, degraded: 0, misplaced: 0, unfound: 0 };
  const pools = new Map([[POOL, { sums } as PgCounts]]);
  return computeRebuildLimit(stats, map, { pools });
}

test("three hosts with four disks can be 64 % full", () => {
  expect(limitOf(buildMap([4, 4, 4]))).toBe(2_550);
});

test("other files lower the limit, but garbage does not", () => {
  expect(limitOf(buildMap([2, 2, 2]), { usedBytes: 300, garbageBytes: 200 })).toBe(750);
});

test("the holes of sparse objects need no room", () => {
  const spareBytes = (storedBytes: number) => {
    const stat = { usedBytes: 150, storeBytes: 150, garbageBytes: 50 };
    return (limitOf(buildMap([2, 2, 2]), stat, storedBytes) ?? 0) - storedBytes;
  };
  expect([spareBytes(200), spareBytes(20_000)]).toEqual([650, 650]);
});

test("an erasure-coded pool needs room for fragments only", () => {
  expect(limitOf(buildErasureMap("4+2", [4, 4, 4]))).toBe(5_100);
});

test.each(
  [
    [2, 2, 2],
    [2, 1, 1],
    [4, 4, 2],
    [1, 1, 1, 1],
    [2, 2, 2, 2],
    [4, 4, 4, 1],
    [3, 3, 3, 3, 3],
  ].map((counts) => [counts]),
)("CRUSH can rebuild at the limit, on hosts with %j disks", (counts) => {
  const map = buildMap(counts);
  const shareOf = (osds: number[], osd: number) =>
    osds.filter((each) => each === osd).length / PG_NUM;
  const before = listMappings(map).flat();
  // Each OSD starts with its balanced share, and gains what CRUSH moves to it.
  const shares = counts.flatMap((_, host) => {
    const after = listMappings(withOut(map, host * Math.max(...counts))).flat();
    return Array.from(
      osdFractions(map, POOL, true),
      ([osd, fraction]) => 3 * fraction + shareOf(after, osd) - shareOf(before, osd),
    );
  });
  const fullestBytes = (limitOf(map) ?? 0) * Math.max(...shares);
  expect(fullestBytes).toBeGreaterThan(750);
  expect(fullestBytes).toBeLessThan(900);
});

test("there is no limit if no amount of data can be rebuilt", () => {
  expect(limitOf(buildMap([1, 1, 1]))).toBeUndefined();
  expect(limitOf(buildMap([2, 2, 2], 1))).toBeUndefined();
  expect(limitOf(buildMap([2, 2, 2]), { diskId: "shared" })).toBeUndefined();
  expect(limitOf(buildErasureMap("4+2", [2, 2, 2]))).toBeUndefined();
});

test("a thousand disks need almost no spare room", () => {
  expect(limitOf(buildMap(new Array(100).fill(10)))).toBeGreaterThan(282_000);
});
