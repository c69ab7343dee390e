import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { MAX_PG_PAGE_SIZE, type PgFilter } from "../../../cluster/message/query.ts";
import { findPgs, listPgPage } from "../../../controller/stats/pg-query.ts";
import {
  createPgStats,
  type PgStatsTable,
  recordPgStats,
  syncPgStats,
} from "../../../controller/stats/pg-stats.ts";
import { fullReports, next, osdMap, pg, withDown } from "./stats-fixture.ts";

const MAP = osdMap({ pools: { 2: { pgNum: 4 }, 1: { pgNum: 3 } } });
const ALL: PgFilter = { states: 0, unknown: false };

const STATES: Readonly<Record<string, readonly PgStateName[]>> = {
  "1.0": ["active", "clean"],
  "1.1": ["active", "undersized", "degraded"],
  "1.2": ["active", "clean", "scrubbing"],
  "2.0": ["peering"],
  "2.1": ["active", "degraded"],
  "2.2": ["active", "clean"],
};

/** All PGs except 2.3 report at time 0. */
function createStats(map: OsdMap = MAP): PgStatsTable {
  const stats = createPgStats();
  syncPgStats(stats, map, 0);
  const statOf = (of: PgId) => ({ states: STATES[formatPgId(of)] ?? [], objects: of.seed });
  for (const one of fullReports(map, statOf)) {
    const pgs = one.pgs.filter(({ pg: of }) => formatPgId(of) in STATES);
    recordPgStats(stats, map, { ...one, pgs }, 0);
  }
  return stats;
}

function list(filter: Partial<PgFilter>, nowMs = 0, map = MAP, stats = createStats(map)): string[] {
  const { rows } = listPgPage(stats, map, { filter: { ...ALL, ...filter }, limit: 100 }, nowMs);
  return rows.map(({ pg: of }) => formatPgId(of));
}

describe("a PG listing", () => {
  test("is ordered by pool and seed", () => {
    expect(list({})).toEqual(["1.0", "1.1", "1.2", "2.0", "2.1", "2.2", "2.3"]);
  });

  test.each<[string, Partial<PgFilter>, string[]]>([
    ["a pool", { pool: poolId(1) }, ["1.0", "1.1", "1.2"]],
    ["a nonexistent pool", { pool: poolId(3) }, []],
    ["a state", { states: pgState("degraded") }, ["1.1", "2.1"]],
    ["two states at once", { states: pgState("degraded", "undersized") }, ["1.1"]],
    ["unknown state", { unknown: true }, ["2.3"]],
    ["a pool and a state", { pool: poolId(2), states: pgState("clean") }, ["2.2"]],
  ])("filters by %s", (_, filter, expected) => {
    expect(list(filter)).toEqual(expected);
  });

  test.each([
    [59_999, []],
    [60_000, ["2.0", "2.3"]],
  ])("of PGs inactive for a minute, after %i ms: %j", (nowMs, expected) => {
    expect(list({ stuck: { state: "inactive", minDurationMs: 60_000 } }, nowMs)).toEqual(expected);
  });

  test("by OSD matches the up and acting sets", () => {
    const tempOsd = osdId(1);
    const remapped = pg("1.0");
    const map = { ...MAP, pgTemp: pgTable([[remapped, [tempOsd]]]) };
    const expected = list({}, 0, map).filter((text) => {
      const placement = placementOf(map);
      return [placement.pgToUp(pg(text)), placement.pgToActing(pg(text))].some(({ osds }) =>
        osds.includes(tempOsd),
      );
    });
    expect(expected).toContain("1.0");
    expect(expected.length).toBeLessThan(7);
    expect(list({ osd: tempOsd }, 0, map)).toEqual(expected);
  });

  test("by a down OSD is empty", () => {
    expect(list({ osd: osdId(1) }, 0, next(withDown(MAP, 1)))).toEqual([]);
  });

  test("is paged", () => {
    const stats = createStats();
    const pages: string[][] = [];
    let after: PgId | undefined;
    do {
      const page = listPgPage(stats, MAP, { filter: ALL, after, limit: 3 }, 0);
      pages.push(page.rows.map(({ pg: of }) => formatPgId(of)));
      after = page.next;
    } while (after !== undefined);
    expect(pages).toEqual([["1.0", "1.1", "1.2"], ["2.0", "2.1", "2.2"], ["2.3"]]);
  });

  test("has no next page after a full last page", () => {
    const page = listPgPage(createStats(), MAP, { filter: ALL, after: pg("1.2"), limit: 4 }, 0);
    expect([page.rows.length, page.next]).toEqual([4, undefined]);
  });

  test.each([
    [0, 1],
    [MAX_PG_PAGE_SIZE + 1, MAX_PG_PAGE_SIZE],
  ])("with a limit of %i has %i rows", (limit, count) => {
    const map = osdMap({ pools: { 1: { pgNum: MAX_PG_PAGE_SIZE + 5 } } });
    const stats = createPgStats();
    syncPgStats(stats, map, 0);
    expect(listPgPage(stats, map, { filter: ALL, limit }, 0).rows.length).toBe(count);
  });

  test("combines the current mapping with the reported statistics", () => {
    const { rows } = listPgPage(
      createStats(),
      MAP,
      { filter: { ...ALL, pool: poolId(1) }, limit: 9 },
      5,
    );
    const placed = placementOf(MAP).pgToActing(pg("1.1"));
    expect(rows[1]).toEqual({
      pg: pg("1.1"),
      state: pgState("active", "undersized", "degraded"),
      up: placed.osds,
      upPrimary: placed.primary,
      acting: placed.osds,
      actingPrimary: placed.primary,
      objects: 1,
      bytes: 0,
      degraded: 0,
      misplaced: 0,
      unfound: 0,
      scrubErrors: 0,
      reportEpoch: 10,
      sequence: 1,
      lastClean: 5,
      troubleMs: { inactive: undefined, unclean: 5, undersized: 5, stale: undefined },
    });
  });
});

describe("a search for stuck PGs", () => {
  test("counts a PG once overall and once per matching search", () => {
    const searches = {
      degraded: { anyOf: pgState("degraded") },
      undersized: { anyOf: pgState("undersized", "peering") },
      unknown: { isUnknown: true },
      old: { stuckState: "inactive", minDurationMs: 10 },
    } as const;
    const found = findPgs(createStats(), MAP, searches, 2, 9);
    expect(found.count).toBe(4);
    expect(found.counts).toEqual({ degraded: 2, undersized: 2, unknown: 1, old: 0 });
    expect(found.examples.map(({ pg: of }) => formatPgId(of))).toEqual(["1.1", "2.0"]);
  });

  test("applies the minimum duration exactly", () => {
    const search = { any: { stuckState: "inactive", minDurationMs: 10 } } as const;
    const count = (nowMs: number): number => findPgs(createStats(), MAP, search, 0, nowMs).count;
    expect([count(9), count(10)]).toEqual([0, 2]);
  });
});
