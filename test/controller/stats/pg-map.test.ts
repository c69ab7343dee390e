import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { buildPgMap } from "../../../controller/stats/pg-map.ts";
import { createPgStats, recordPgStats, syncPgStats } from "../../../controller/stats/pg-stats.ts";
import { fullReports, type GivenStat, next, osdMap, withDown } from "./stats-fixture.ts";

const MAP = osdMap({ pools: { 1: { name: "data", pgNum: 8 } } });
const copy = (from: number, to: number) => [{ from: osdId(from), to: osdId(to) }];
const BUSY: Readonly<Record<number, GivenStat>> = {
  2: { states: ["active", "backfill_wait"], transfers: copy(0, 1) },
  3: { states: ["active", "backfill_wait"], transfers: copy(0, 1) },
  4: { states: ["active", "recovering"], transfers: copy(2, 3) },
};

function record(stats: ReturnType<typeof createPgStats>, map: OsdMap, given: typeof BUSY): void {
  for (const report of fullReports(map, ({ seed }) => given[seed] ?? {})) {
    recordPgStats(stats, map, report, 0);
  }
}

test("states are run-length encoded, and active flows come first", () => {
  const stats = createPgStats();
  record(stats, MAP, BUSY);
  const clean = pgState("active", "clean");
  const runs = [
    { state: clean, count: 2 },
    { state: pgState("active", "backfill_wait"), count: 2 },
    { state: pgState("active", "recovering"), count: 1 },
    { state: clean, count: 3 },
  ];
  expect(buildPgMap(stats, MAP)).toEqual({
    pools: [{ pool: 1, name: "data", runs }],
    flows: [
      { from: 2, to: 3, pgs: 1, activePgs: 1 },
      { from: 0, to: 1, pgs: 2, activePgs: 0 },
    ],
  });
});

test("a flow ends when its PGs finish or one of its OSDs goes down", () => {
  const stats = createPgStats();
  record(stats, MAP, BUSY);
  record(stats, next(MAP), { 4: BUSY[4] ?? {} });
  expect(buildPgMap(stats, next(MAP)).flows).toMatchObject([{ from: 2, to: 3 }]);
  const down = withDown(next(next(MAP)), 3);
  syncPgStats(stats, down, 0);
  expect(buildPgMap(stats, down).flows).toEqual([]);
});
