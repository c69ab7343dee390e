import { expect, test } from "vitest";
import { osdId, poolId } from "../../../../cluster/base/ids.ts";
import { placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { osdLoads } from "../../../../monitor/controller/stats/osd-load.ts";
import {
  createPgBoard,
  followPgs,
  takeStats,
  tickPgs,
} from "../../../../monitor/controller/stats/pg-stats.ts";
import { fullReports, next, osdMap, pg, withDown } from "./stats-fixture.ts";

const MAP = osdMap({ pools: { 1: { pgNum: 1 } } });
const PG = pg("1.0");
const HAS = "1 PG, 7 B";
const NONE = "0 PG, 0 B";

test("an OSD has the data of PGs that it serves, and not yet of one with which it is being filled", () => {
  const [first, second, third] = placementOf(MAP).pgToUp(PG).osds;
  const idle = [...MAP.osds.keys()].find((osd) => ![first, second, third].includes(osd)) ?? -1;
  const board = createPgBoard();
  followPgs(board, MAP, 0);
  for (const report of fullReports(MAP, () => ({ bytes: 7 }))) takeStats(board, MAP, report, 0);
  const loadsIn = (map: typeof MAP): string[] => {
    followPgs(board, map, 0);
    tickPgs(board, { lateMs: 0 }, 0);
    const loadOf = osdLoads(board, map);
    return [first, second, third, idle].map((osd) => {
      const { pgCount, dataBytes } = loadOf(osdId(osd ?? -1));
      return `${pgCount} PG, ${dataBytes} B`;
    });
  };
  expect(loadsIn(MAP)).toEqual([HAS, HAS, HAS, NONE]);
  const acting = [first, second, idle].map((osd) => osdId(osd ?? -1));
  const filling = { ...next(MAP), pgTemp: pgTable([[{ pool: poolId(1), seed: 0 }, acting]]) };
  expect(loadsIn(filling)).toEqual([HAS, HAS, NONE, HAS]);
  expect(loadsIn(next(withDown(filling, first ?? -1)))).toEqual([NONE, HAS, NONE, HAS]);
});
