import { expect, test } from "vitest";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { OsdStat } from "../../../cluster/message/osd-report.ts";
import { createOsdStats, recordOsdStat } from "../../../controller/stats/osd-stats.ts";
import { findSpaceLimit } from "../../../controller/stats/space-limit.ts";
import { buildErasureMap } from "../commands/erasure-fixture.ts";
import { osdMap, osdStat, report, withOut } from "./stats-fixture.ts";

/** Three hosts with two disks each, and three replicas. */
function buildMap(weightOf: (osd: number) => number = () => 1): OsdMap {
  return osdMap({ tree: { racks: 1, hosts: 3, osds: 2, weightOf }, pools: { 1: { size: 3 } } });
}

function limitOf(map: OsdMap, statOf: (osd: number) => Partial<OsdStat> = () => ({})) {
  const stats = createOsdStats();
  for (const osd of map.osds.keys())
    recordOsdStat(stats, map, report(map, osd, { stat: osdStat(statOf(osd)) }), 0);
  const osds = new Map(
    Array.from(map.osds, ([osd, info]) => [osd, { ...info, host: info.host || `h${osd >> 1}` }]),
  );
  return findSpaceLimit(stats, { ...map, osds }, { pools: new Map() });
}

test("equal hosts have no limit, even if their disks differ slightly", () => {
  expect(limitOf(buildMap(), (osd) => ({ totalBytes: 1_000 + osd }))).toBeUndefined();
});

test("the smaller hosts limit three replicas", () => {
  const weightOf = (osd: number) => (osd === 0 ? 4 : 1);
  const limit = limitOf(buildMap(weightOf), (osd) => ({ totalBytes: 1_000 * weightOf(osd) + osd }));
  expect(limit?.fullest).toEqual(["h1", "h2"]);
  expect(limit?.strandedBytes).toBeCloseTo(3_000, -2);
});

test("an OSD that is out does not count", () => {
  const limit = limitOf(withOut(buildMap(), 0));
  expect(limit?.fullest).toEqual(["h0"]);
  expect(limit?.strandedBytes).toBeCloseTo(2_000);
});

test("a disk that is smaller than its weight is named", () => {
  const limit = limitOf(buildMap(), (osd) => ({ totalBytes: osd === 3 ? 500 : 1_000 }));
  expect(limit?.fullest).toEqual(["osd.3"]);
});

test("a large disk holds only one fragment of each PG", () => {
  const map = buildErasureMap("3+3", [2, 2, 2]);
  const limit = limitOf(map, (osd) => ({ totalBytes: osd === 0 ? 4_000 : 1_000 }));
  expect(limit?.strandedBytes).toBeCloseTo(3_000);
});

test("nothing is claimed about OSDs that share a disk, or have no size", () => {
  const map = withOut(buildMap(), 0);
  expect(limitOf(map, (osd) => ({ diskId: `disk${Math.min(osd, 4)}` }))).toBeUndefined();
  expect(limitOf(map, (osd) => ({ totalBytes: osd === 5 ? 0 : 1_000 }))).toBeUndefined();
});
