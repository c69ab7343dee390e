import { beforeEach, describe, expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgState, type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { STUCK_STATES, type StuckState } from "../../../cluster/message/query.ts";
import {
  createPgStats,
  findMinRequiredEpoch,
  findSilentOsds,
  type PgStatsTable,
  REPORT_TIMEOUT_MS,
  recordPgStats,
  summarizePgs,
  syncPgStats,
  tickPgStats,
} from "../../../controller/stats/pg-stats.ts";
import {
  createPoolPgStats,
  isInStuckState,
  markPgsStale,
  NO_REPORTER,
  type PoolPgStats,
  setCreating,
  setStaleByReporter,
  updatePg,
} from "../../../controller/stats/pool-pg-stats.ts";
import {
  creatingAt,
  fullReports,
  next,
  osdMap,
  pg,
  pgStat,
  primary,
  report,
  withDown,
  withOsd,
  withoutPool,
  withPool,
} from "./stats-fixture.ts";

const PG = pg("1.0");
const MAP = osdMap({ pools: { 1: { pgNum: 4 } } });
const PRIMARY = primary(MAP, PG);
const ON_TIME_TICK = { lateMs: 0 };

let stats: PgStatsTable;

beforeEach(() => {
  stats = createStats();
});

/** PG counts by state name. */
function states(map: OsdMap): Record<string, number> {
  const { states: counts } = summarizePgs(stats, map);
  return Object.fromEntries([...counts].map(([state, count]) => [formatPgState(state), count]));
}

function createStats(map: OsdMap = MAP): PgStatsTable {
  const table = createPgStats();
  syncPgStats(table, map, 0);
  return table;
}

test("tracks the last epoch that may have remapped PGs", () => {
  expect(stats.remappedAt).toBe(MAP.epoch);
  const settled = next(MAP);
  syncPgStats(stats, settled, 0);
  expect(stats.remappedAt).toBe(MAP.epoch);
  const down = next(withDown(settled, PRIMARY));
  syncPgStats(stats, down, 0);
  expect(stats.remappedAt).toBe(down.epoch);
});

describe("a PG report", () => {
  const pgs = [pgStat(PG, { objects: 7 })];
  const other = [...MAP.osds.keys()].find((id) => id !== PRIMARY) ?? osdId(0);
  test.each([
    ["from the acting primary is accepted", report(MAP, PRIMARY, { pgs }), 1],
    ["from another OSD is ignored", report(MAP, other, { pgs }), 0],
    ["from an earlier incarnation is ignored", report(MAP, PRIMARY, { pgs, nonce: 1 }), 0],
    ["from a nonexistent OSD is ignored", report(MAP, 77, { pgs }), 0],
    ["with an older epoch is accepted", report(MAP, PRIMARY, { pgs, epoch: epoch(3) }), 1],
    ["with a future epoch is ignored", report(MAP, PRIMARY, { pgs, epoch: epoch(11) }), 0],
    ["for a nonexistent PG is ignored", report(MAP, PRIMARY, { pgs: [pgStat(pg("1.4"))] }), 0],
    ["for a nonexistent pool is ignored", report(MAP, PRIMARY, { pgs: [pgStat(pg("2.0"))] }), 0],
  ])("%s", (_, given, accepted) => {
    const outcome = recordPgStats(stats, MAP, given, 5);
    expect(summarizePgs(stats, MAP).unreportedCount).toBe(4 - accepted);
    expect(outcome.type === "recorded" ? outcome.acceptedCount : 0).toBe(accepted);
  });

  test.each([
    ["a later epoch", { epoch: 9, sequence: 1 }, true],
    ["the same epoch and a larger sequence", { epoch: 8, sequence: 6 }, true],
    ["the same epoch and sequence", { epoch: 8, sequence: 5 }, false],
    ["the same epoch and a smaller sequence", { epoch: 8, sequence: 4 }, false],
    ["an earlier epoch and a larger sequence", { epoch: 7, sequence: 99 }, false],
  ])("compared with epoch 8, sequence 5, is accepted only if newer: %s", (_, given, isAccepted) => {
    const send = (at: number, sequence: number, objects: number): void => {
      const pgs = [pgStat(PG, { sequence, objects })];
      recordPgStats(stats, MAP, report(MAP, PRIMARY, { epoch: epoch(at), pgs }), 0);
    };
    send(8, 5, 1);
    send(given.epoch, given.sequence, 2);
    expect(summarizePgs(stats, MAP).sums.objects).toBe(isAccepted ? 2 : 1);
  });

  test("from a down OSD or a future epoch is rejected, so the sender retries", () => {
    const down = next(withDown(MAP, PRIMARY));
    expect(recordPgStats(createStats(), down, report(MAP, PRIMARY), 0)).toEqual({
      type: "mismatch",
    });
    const early = report(MAP, PRIMARY, { epoch: epoch(11) });
    expect(recordPgStats(createStats(), MAP, early, 0)).toEqual({ type: "ahead" });
  });
});

describe("a PG", () => {
  test("is unknown until reported, or creating if the map lists it", () => {
    const map = { ...MAP, creating: creatingAt({ "1.0": 10, "1.1": 10 }) };
    stats = createStats(map);
    expect(states(map)).toEqual({ creating: 2, unknown: 2 });
    const later = next({ ...map, creating: creatingAt({ "1.1": 10 }) });
    syncPgStats(stats, later, 1);
    expect(states(later)).toEqual({ creating: 1, unknown: 3 });
  });

  test("has its reported state even if the map lists it as creating", () => {
    const map = { ...MAP, creating: creatingAt({ "1.0": 10 }) };
    stats = createStats(map);
    recordPgStats(stats, map, report(map, PRIMARY, { pgs: [pgStat(PG)] }), 0);
    expect(states(map)).toEqual({ "active+clean": 1, unknown: 3 });
  });

  test("is stale from when its primary goes down until a new primary reports", () => {
    for (const one of fullReports(MAP)) recordPgStats(stats, MAP, one, 0);
    expect(states(MAP)).toEqual({ "active+clean": 4 });
    const down = next(withDown(MAP, PRIMARY));
    syncPgStats(stats, down, 1);
    const count = fullReports(MAP).find(({ osd }) => osd === PRIMARY)?.pgs.length ?? 0;
    expect(states(down)).toEqual({
      "active+clean+stale": count,
      ...(count < 4 && { "active+clean": 4 - count }),
    });
    for (const one of fullReports(down)) recordPgStats(stats, down, one, 2);
    expect(states(down)).toEqual({ "active+clean": 4 });
  });

  test("is stale when its primary restarts", () => {
    for (const one of fullReports(MAP)) recordPgStats(stats, MAP, one, 0);
    const restarted = next(withOsd(MAP, PRIMARY, { nonce: 999 }));
    syncPgStats(stats, restarted, 1);
    expect(states(restarted)["active+clean+stale"]).toBeGreaterThan(0);
  });

  test("stays stale after its primary returns, until it is reported again", () => {
    recordPgStats(stats, MAP, report(MAP, PRIMARY, { pgs: [pgStat(PG)] }), 0);
    syncPgStats(stats, next(withDown(MAP, PRIMARY)), 1);
    const back = next(next(MAP));
    syncPgStats(stats, back, 2);
    expect(states(back)["active+clean+stale"]).toBe(1);
    const again = report(back, PRIMARY, { pgs: [pgStat(PG, { sequence: 2 })] });
    recordPgStats(stats, back, again, 3);
    expect(states(back)["active+clean"]).toBe(1);
  });
});

describe("a reporting gap", () => {
  beforeEach(() => {
    recordPgStats(stats, MAP, report(MAP, PRIMARY, { pgs: [pgStat(PG)] }), 0);
  });

  test.each([
    [REPORT_TIMEOUT_MS - 1, 0],
    [REPORT_TIMEOUT_MS, 1],
  ])("of %i ms makes %i PG stale", (afterMs, stale) => {
    tickPgStats(stats, ON_TIME_TICK, afterMs);
    expect(states(MAP)["active+clean+stale"] ?? 0).toBe(stale);
    expect(findSilentOsds(stats).includes(PRIMARY)).toBe(stale === 1);
  });

  test("ends with any report, which restores the previous states", () => {
    tickPgStats(stats, ON_TIME_TICK, REPORT_TIMEOUT_MS);
    recordPgStats(stats, MAP, report(MAP, PRIMARY), REPORT_TIMEOUT_MS + 1);
    expect(states(MAP)).toEqual({ "active+clean": 1, unknown: 3 });
    expect(findSilentOsds(stats)).not.toContain(PRIMARY);
  });

  test("excludes the time that the controller was stalled", () => {
    tickPgStats(stats, { lateMs: REPORT_TIMEOUT_MS }, REPORT_TIMEOUT_MS + 10);
    expect(findSilentOsds(stats)).toEqual([]);
  });

  test("of a new primary marks the PG stale, although the old primary reported it", () => {
    const successor = [...MAP.osds.keys()].find((id) => id !== PRIMARY) ?? osdId(0);
    const moved = next({ ...MAP, primaryTemp: pgTable([[PG, successor]]) });
    syncPgStats(stats, moved, 1);
    for (const osd of MAP.osds.keys()) {
      if (osd !== successor) recordPgStats(stats, moved, report(moved, osd), 1);
    }
    tickPgStats(stats, ON_TIME_TICK, 1);
    expect(states(moved)["active+clean"]).toBe(1);
    tickPgStats(stats, ON_TIME_TICK, REPORT_TIMEOUT_MS);
    expect(findSilentOsds(stats)).toEqual([successor]);
    expect(states(moved)["active+clean+stale"]).toBe(1);
  });
});

describe("pools", () => {
  test("that are deleted are removed from counts and sums", () => {
    const map = withPool(MAP, 2, { pgNum: 2 });
    stats = createStats(map);
    for (const one of fullReports(map, () => ({ objects: 3 }))) recordPgStats(stats, map, one, 0);
    expect(summarizePgs(stats, map).sums.objects).toBe(18);
    const later = next(withoutPool(map, 1));
    syncPgStats(stats, later, 1);
    const { pgCount, sums, copies, pools } = summarizePgs(stats, later);
    expect({ pgCount, objects: sums.objects, copies }).toEqual({
      pgCount: 2,
      objects: 6,
      copies: 18,
    });
    expect([...pools.keys()]).toEqual([2]);
  });

  test("keep their statistics in a split, whose children are unknown", () => {
    for (const one of fullReports(MAP)) recordPgStats(stats, MAP, one, 0);
    const split = next(withPool(MAP, 1, { pgNum: 8 }));
    syncPgStats(stats, split, 1);
    expect(states(split)).toEqual({ "active+clean": 4, unknown: 4 });
  });

  test("have their own sums and replica counts", () => {
    const map = withPool(MAP, 2, { pgNum: 1, size: 2 });
    stats = createStats(map);
    const bytesOf = ({ pool }: { pool: number }) => ({
      objects: pool,
      bytes: 10 * pool,
      degraded: 1,
    });
    for (const one of fullReports(map, bytesOf)) recordPgStats(stats, map, one, 0);
    const { pools } = summarizePgs(stats, map);
    expect(pools.get(poolId(1))).toMatchObject({ copies: 12, sums: { objects: 4, bytes: 40 } });
    expect(pools.get(poolId(2))).toMatchObject({ copies: 4, sums: { objects: 2, degraded: 1 } });
  });
});

describe("the oldest needed epoch", () => {
  test("is unknown until every PG has reported", () => {
    const [first, ...others] = fullReports(MAP);
    for (const one of others) recordPgStats(stats, MAP, one, 0);
    expect(findMinRequiredEpoch(stats, MAP)).toBeUndefined();
    if (first !== undefined) recordPgStats(stats, MAP, first, 0);
    expect(findMinRequiredEpoch(stats, MAP)).toBe(5);
  });

  test("is the minimum last clean epoch", () => {
    const lastClean = { 0: 9, 1: 4, 2: 7, 3: 8 } as Record<number, number>;
    for (const one of fullReports(MAP, ({ seed }) => ({
      lastClean: epoch(lastClean[seed] ?? 0),
    }))) {
      recordPgStats(stats, MAP, one, 0);
    }
    expect(findMinRequiredEpoch(stats, MAP)).toBe(4);
  });

  test("is bounded by the creation epoch of a creating PG, which need not report", () => {
    const map = { ...MAP, creating: creatingAt({ "1.0": 3 }) };
    stats = createStats(map);
    for (const one of fullReports(map)) {
      recordPgStats(stats, map, { ...one, pgs: one.pgs.filter(({ pg: of }) => of.seed !== 0) }, 0);
    }
    expect(findMinRequiredEpoch(stats, map)).toBe(3);
  });

  test("is the current epoch if there are no pools", () => {
    const map = withoutPool(MAP, 1);
    expect(findMinRequiredEpoch(createStats(map), map)).toBe(map.epoch);
  });

  test("uses the last report of a stale PG", () => {
    for (const one of fullReports(MAP)) recordPgStats(stats, MAP, one, 0);
    const down = next(withDown(MAP, 0, 1, 2, 3));
    syncPgStats(stats, down, 1);
    expect(findMinRequiredEpoch(stats, down)).toBe(5);
  });
});

function poolStatsWith(...pgStates: readonly (readonly PgStateName[])[]): PoolPgStats {
  const poolStats = createPoolPgStats(poolId(1), pgStates.length, 0);
  for (const [seed, states] of pgStates.entries()) sendReport(poolStats, seed, states, 0);
  return poolStats;
}

function sendReport(
  poolStats: PoolPgStats,
  seed: number,
  states: readonly PgStateName[],
  nowMs: number,
): void {
  const stat = pgStat(pg(`1.${seed.toString(16)}`), { states });
  updatePg(poolStats, { reporter: osdId(seed), epoch: nowMs, stat }, nowMs);
}

test.each<[readonly PgStateName[], readonly StuckState[]]>([
  [[], ["inactive", "unclean"]],
  [["creating"], ["inactive", "unclean"]],
  [["active", "clean"], []],
  [["active", "degraded"], ["unclean"]],
  [
    ["active", "undersized"],
    ["unclean", "undersized"],
  ],
  [["peering"], ["inactive", "unclean"]],
  [["active", "clean", "stale"], ["stale"]],
])("a PG in state %j counts as stuck %j", (states, stuckStates) => {
  const state = pgState(...states);
  expect(STUCK_STATES.filter((stuckState) => isInStuckState(state, stuckState))).toEqual(
    stuckStates,
  );
});

describe("the stuck-since time", () => {
  const since = (poolStats: PoolPgStats, stuckState: StuckState) =>
    poolStats.stuckSinceMs[stuckState][0];

  test("starts when the PG is first known", () => {
    const poolStats = createPoolPgStats(poolId(1), 1, 7);
    setCreating(poolStats, 0, true, 8);
    sendReport(poolStats, 0, ["peering"], 9);
    expect(since(poolStats, "inactive")).toBe(7);
  });

  test("is cleared on recovery and restarts on the next problem", () => {
    const poolStats = poolStatsWith(["peering"]);
    sendReport(poolStats, 0, ["active"], 5);
    expect(since(poolStats, "inactive")).toBeNaN();
    expect(since(poolStats, "unclean")).toBe(0);
    sendReport(poolStats, 0, ["peering"], 9);
    expect(since(poolStats, "inactive")).toBe(9);
  });
});

test("states with no PGs are removed from the counts", () => {
  const poolStats = poolStatsWith(["active"], ["active"]);
  sendReport(poolStats, 0, ["clean"], 1);
  sendReport(poolStats, 1, ["clean"], 1);
  expect(poolStats.counts).toEqual(new Map([[pgState("clean"), 2]]));
  expect(createPoolPgStats(poolId(1), 0, 0).counts.size).toBe(0);
});

test("the highest state bit is counted correctly", () => {
  const poolStats = createPoolPgStats(poolId(1), 1, 0);
  const stat = { ...pgStat(pg("1.0")), state: 0x8000_0001 };
  updatePg(poolStats, { reporter: osdId(0), epoch: 1, stat }, 0);
  updatePg(poolStats, { reporter: osdId(0), epoch: 2, stat: { ...stat, state: 1 } }, 0);
  expect(poolStats.counts).toEqual(new Map([[1, 1]]));
});

test("a PG that is stale from a reporting gap can recover, but stays stale if its reporter is lost", () => {
  const poolStats = poolStatsWith(["active"], ["active"]);
  setStaleByReporter(poolStats, () => true, true, 1);
  markPgsStale(poolStats, (_, reporter) => reporter === 0, 2);
  setStaleByReporter(poolStats, () => true, false, 3);
  expect([...poolStats.states]).toEqual([pgState("active", "stale"), pgState("active")]);
  expect([...poolStats.reporters]).toEqual([NO_REPORTER, 1]);
  expect(poolStats.stuckSinceMs.stale[0]).toBe(1);
});

test("a reported PG never goes back to creating", () => {
  const poolStats = poolStatsWith(["active"]);
  setCreating(poolStats, 0, true, 1);
  expect(poolStats.states[0]).toBe(pgState("active"));
});
