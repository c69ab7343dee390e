/**
 * Cost of the controller's statistics for 1,000 OSDs and 100,000 PGs. No step may delay the 50 ms
 * tick. The incremental summary is compared with a full scan.
 */
import { type OsdId, osdId, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgStateName } from "../../cluster/map/pg-state.ts";
import { healthChecks } from "../../controller/health/health.ts";
import { refreshMappings } from "../../controller/stats/mapping-cache.ts";
import { computeOsdDf, computeOsdLoads } from "../../controller/stats/osd-df.ts";
import {
  createOsdStats,
  type OsdStatsTable,
  recordOsdStat,
  syncOsdStats,
} from "../../controller/stats/osd-stats.ts";
import { recommendPgNum } from "../../controller/stats/pg-num-recommendation.ts";
import { listPgPage } from "../../controller/stats/pg-query.ts";
import {
  createPgStats,
  findMinRequiredEpoch,
  type PgStatsTable,
  type PgSummary,
  recordPgStats,
  type StatsReport,
  summarizePgs,
  syncPgStats,
  tickPgStats,
} from "../../controller/stats/pg-stats.ts";
import { computePoolDf } from "../../controller/stats/pool-df.ts";
import { createProgress, syncProgress, tickProgress } from "../../controller/stats/progress.ts";
import {
  next,
  osdMap,
  pgStat,
  report,
  withDown,
  withOut,
} from "../../test/controller/stats/stats-fixture.ts";
import { median } from "../placement/statistics.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
  timed,
} from "../support/bench.ts";

const TICK_MS = 50;
/** Well below a tick. */
const MAX_STEP_MS = 0.4 * TICK_MS;

const SIZES = {
  full: { racks: 10, hosts: 10, osds: 10, pools: 10, pgNum: 10_000, rounds: 5 },
  tiny: { racks: 2, hosts: 2, osds: 2, pools: 2, pgNum: 32, rounds: 1 },
} as const;

const DEGRADED: readonly PgStateName[] = ["active", "undersized", "degraded"];

class Timings {
  readonly #times = new Map<string, number[]>();
  readonly #limits = new Map<string, number>();

  /** Times `work` against the limit for one step of the controller. */
  step<T>(what: string, work: () => T): T {
    return this.time(what, work, MAX_STEP_MS);
  }

  time<T>(what: string, work: () => T, atMost?: number): T {
    const { result, ms } = timed(work);
    const times = this.#times.get(what) ?? [];
    this.#times.set(what, times);
    times.push(ms);
    if (atMost !== undefined) this.#limits.set(what, atMost);
    return result;
  }

  median(what: string): number {
    return median(this.#times.get(what) ?? []);
  }

  measurements(): Measurement[] {
    return [...this.#times].map(([what, times]) => {
      const atMost = this.#limits.get(what);
      return { what, ...summarize(times), unit: "ms", ...(atMost !== undefined && { atMost }) };
    });
  }
}

/** Returns the PGs for which each OSD is primary. Not timed. */
function groupPgsByPrimary(map: OsdMap): Map<OsdId, [PoolId, number][]> {
  const pgsByPrimary = new Map<OsdId, [PoolId, number][]>();
  for (const pool of map.pools.keys()) {
    for (const [seed, primary] of placementOf(map).mapPool(pool, "acting").primaries.entries()) {
      const pgs = pgsByPrimary.get(osdId(primary)) ?? [];
      pgsByPrimary.set(osdId(primary), pgs);
      pgs.push([pool, seed]);
    }
  }
  return pgsByPrimary;
}

function buildReports(
  map: OsdMap,
  pgsByPrimary: ReadonlyMap<OsdId, readonly [PoolId, number][]>,
  sequence: number,
  isDegraded: boolean,
): StatsReport[] {
  return [...pgsByPrimary].map(([osd, pgs]) =>
    report(map, osd, {
      pgs: pgs.map(([pool, seed]) =>
        pgStat(
          { pool, seed },
          {
            sequence,
            objects: 100,
            bytes: 1_000,
            ...(isDegraded && { states: DEGRADED, degraded: 100 }),
          },
        ),
      ),
    }),
  );
}

/** Baseline: computes the summary by scanning all PGs. */
function scanAllPgs(pgStats: PgStatsTable): number {
  const counts = new Map<number, number>();
  let objects = 0;
  for (const poolStats of pgStats.pools.values()) {
    for (let seed = 0; seed < poolStats.pgNum; seed++) {
      const state = poolStats.states[seed] as number;
      counts.set(state, (counts.get(state) ?? 0) + 1);
      for (const column of Object.values(poolStats.columns)) objects += column[seed] as number;
    }
  }
  return counts.size + objects;
}

const HEALTHY_MEMBERSHIP = {
  isCoordinatorSuspect: false,
  flapping: [],
  unreachable: [],
  blockedMarkOuts: [],
};

function measure(scale: Scale, progress: Progress): Measurement[] {
  const { pools, pgNum, rounds, ...tree } = SIZES[scale];
  const ids = Array.from({ length: pools }, (_, at) => 1 + at);
  const map = osdMap({
    tree,
    pools: Object.fromEntries(ids.map((id) => [id, { pgNum, pgpNum: pgNum }])),
  });
  progress("placing");
  const pgsByPrimary = groupPgsByPrimary(map);
  const timings = new Timings();
  const events = createProgress();
  const [pgStats, osds] = [createPgStats(), createOsdStats()];
  timings.time("initial map sync", () => syncPgStats(pgStats, map, 0));
  syncOsdStats(osds, map, 0);
  for (let round = 0; round <= rounds; round++) {
    progress(`round ${round} of ${rounds}`);
    // Round 0 is a warm-up, which also fills the placement cache.
    const times = round === 0 ? new Timings() : timings;
    const isDegraded = round % 2 === 1;
    const nowMs = round * 1_000;
    if (round > 0) times.step("a tick", () => tickPgStats(pgStats, { lateMs: 0 }, nowMs));
    const reports = buildReports(map, pgsByPrimary, 1 + round, isDegraded);
    for (const osdReport of reports) {
      times.step("one OSD's report", () => {
        recordPgStats(pgStats, map, osdReport, nowMs);
        recordOsdStat(osds, map, osdReport, nowMs);
      });
    }
    const state = isDegraded ? "all degraded" : "all clean";
    const summary = times.time("summary", () => summarizePgs(pgStats, map), 1);
    times.time("full scan", () => scanAllPgs(pgStats));
    times.step("progress update per tick", () => tickProgress(events, pgStats, map, nowMs));
    const recommend = () =>
      recommendPgNum(map, summary, { autoscaler: "on", autoscalerPgSizeMin: 8 << 20 });
    const pgNumRecommendations = times.step("pg_num recommendation", recommend);
    const minEpoch = times.step("oldest needed epoch", () => findMinRequiredEpoch(pgStats, map));
    const input = {
      map,
      nowMs: nowMs + 120_000,
      wallOffsetMs: 0,
      pgStats,
      pgs: summary,
      osdStats: osds,
      membership: HEALTHY_MEMBERSHIP,
      monitors: [],
      pgNumRecommendations,
      servers: [],
      jobAlerts: [],
      damage: [],
      losses: [],
      epochsKept: 1,
      minRequiredEpoch: minEpoch,
      electedAtMs: 0,
      poolSizeDefault: 3,
      pgsPerOsdMax: 250,
    };
    times.step(`health, ${state}`, () => healthChecks(input));
    const emptyStats = createPgStats();
    syncPgStats(emptyStats, map, nowMs);
    const unknownPgsInput = { ...input, pgStats: emptyStats, pgs: summarizePgs(emptyStats, map) };
    times.step("health, all PGs unknown", () => healthChecks(unknownPgsInput));
    timeQueries(times, { map, pgStats, osds, summary }, nowMs);
    timeMapChanges(times, { map, pgStats }, nowMs);
  }
  const speedup = timings.median("full scan") / timings.median("summary");
  return [
    ...timings.measurements(),
    {
      what: "full scan / summary",
      value: speedup,
      unit: "x",
      ...(scale === "full" && { atLeast: 10 }),
    },
  ];
}

interface StatsState {
  readonly map: OsdMap;
  readonly pgStats: PgStatsTable;
  readonly osds: OsdStatsTable;
  readonly summary: PgSummary;
}

/** Times operator queries. */
function timeQueries(
  times: Timings,
  { map, pgStats, osds, summary }: StatsState,
  nowMs: number,
): void {
  times.step("osd df", () => computeOsdDf(osds, map, computeOsdLoads(pgStats, map), nowMs));
  times.step("pool df", () => computePoolDf(osds, map, summary));
  const query = { filter: { states: 0, unknown: false }, limit: 100 };
  times.step("a page of pg ls", () => listPgPage(pgStats, map, query, nowMs));
}

/** Times the epochs that mark an OSD down and out, restoring the map after each. */
function timeMapChanges(
  times: Timings,
  { map, pgStats }: Pick<StatsState, "map" | "pgStats">,
  nowMs: number,
): void {
  const epochs = { down: next(withDown(map, 1)), out: next(withOut(map, 1)) };
  for (const [what, after] of Object.entries(epochs)) {
    const events = createProgress();
    // The controller computes placement once per map, so it is not timed here.
    placementOf(after);
    times.step(`map epoch with one OSD ${what}`, () => {
      syncProgress(events, pgStats, after, nowMs);
      syncPgStats(pgStats, after, nowMs);
    });
    times.step(`first tick with one OSD ${what}`, () =>
      tickPgStats(pgStats, { lateMs: 0 }, nowMs + 1),
    );
    syncPgStats(pgStats, map, nowMs);
    refreshMappings(pgStats.cache, pgStats.cache.dirtyCount);
  }
}

export const healthBench: Bench = {
  name: "health",
  about: "controller statistics for 100,000 PGs: reports, summaries, health and df",
  run: (scale, progress) => Promise.resolve(measure(scale, progress)),
};
