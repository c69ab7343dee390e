/**
 * The PG statistics of one pool, stored by column: 100,000 PGs take about 12 MB, and scanning a
 * column takes 0.1 ms. State counts and sums are updated incrementally.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isInState, type PgState, type PgStateName, pgState } from "../../cluster/map/pg-state.ts";
import { countSpareHosts } from "../../cluster/map/tolerance.ts";
import type { PgStat, Transfer } from "../../cluster/message/osd-report.ts";
import { STUCK_STATES, type StuckState } from "../../cluster/message/query.ts";

/** The PG has not been reported, or the OSD that reported it is no longer its live primary. */
export const NO_REPORTER = -1;

const CREATING = pgState("creating");
const STALE = pgState("stale");
const UNKNOWN: PgState = 0;

const HEALTHY_STATE: Readonly<Record<Exclude<StuckState, "undersized" | "stale">, PgStateName>> = {
  inactive: "active",
  unclean: "clean",
};

export const SUMMED_FIELDS = [
  "objects",
  "bytes",
  "degraded",
  "misplaced",
  "unfound",
  "scrubErrors",
] as const satisfies readonly (keyof PgStat)[];
export type SummedField = (typeof SUMMED_FIELDS)[number];
export type PgSums = Record<SummedField, number>;

/** The hosts or OSDs that each PG can lose and still accept writes, or still have its data. */
const TOLERANCE_FIELDS = ["serviceHosts", "serviceOsds", "dataHosts", "dataOsds"] as const;
export type ToleranceField = (typeof TOLERANCE_FIELDS)[number];

export interface PoolPgStats extends Readonly<Record<ToleranceField, Uint8Array>> {
  readonly pool: PoolId;
  readonly pgNum: number;
  /**
   * The effective state of each PG: the reported state, plus stale if applicable. For an unreported
   * PG, unknown or creating.
   */
  readonly states: Uint32Array;
  readonly reportedStates: Uint32Array;
  readonly isReported: Uint8Array;
  /** Whether the map lists the PG as creating. */
  readonly isCreating: Uint8Array;
  readonly reporters: Int32Array;
  readonly epochs: Float64Array;
  /** The epoch of the last report in which the PG was active, or 0. */
  readonly activeEpochs: Float64Array;
  /** The degraded and misplaced copies in that report. A peering PG cannot count them. */
  readonly pendingCopies: Float64Array;
  readonly sequences: Float64Array;
  readonly lastCleans: Float64Array;
  readonly columns: Readonly<Record<SummedField, Float64Array>>;
  /** When each PG entered each stuck state, or NaN if it is not in that state. */
  readonly stuckSinceMs: Readonly<Record<StuckState, Float64Array>>;
  /** Outstanding recovery and backfill by seed. PGs without any have no entry. */
  readonly transfers: Map<number, readonly Transfer[]>;
  /** `PgStat.holders` by seed. */
  readonly holders: Map<number, readonly OsdId[]>;
  /** `PgStat.unverified` by seed. */
  readonly unverified: Map<number, readonly OsdId[]>;
  /** The members with a complete copy when each PG was last active, by seed. */
  readonly complete: Map<number, readonly OsdId[]>;
  /** PGs per state. Zero counts are removed. */
  readonly counts: Map<PgState, number>;
  readonly sums: PgSums;
  reportedCount: number;
}

const PER_PG_FIELDS = [
  "states",
  "reportedStates",
  "isReported",
  "isCreating",
  "reporters",
  "epochs",
  "activeEpochs",
  "pendingCopies",
  "sequences",
  "lastCleans",
  ...TOLERANCE_FIELDS,
] as const satisfies readonly (keyof PoolPgStats)[];

export function createPoolPgStats(pool: PoolId, pgNum: number, nowMs: number): PoolPgStats {
  const since = (stuckState: StuckState): Float64Array =>
    new Float64Array(pgNum).fill(isInStuckState(UNKNOWN, stuckState) ? nowMs : Number.NaN);
  const column = (): Float64Array => new Float64Array(pgNum);
  return {
    pool,
    pgNum,
    states: new Uint32Array(pgNum),
    reportedStates: new Uint32Array(pgNum),
    isReported: new Uint8Array(pgNum),
    isCreating: new Uint8Array(pgNum),
    reporters: new Int32Array(pgNum).fill(NO_REPORTER),
    epochs: column(),
    activeEpochs: column(),
    pendingCopies: column(),
    sequences: column(),
    lastCleans: column(),
    columns: recordOf(SUMMED_FIELDS, column),
    stuckSinceMs: recordOf(STUCK_STATES, since),
    transfers: new Map(),
    holders: new Map(),
    unverified: new Map(),
    complete: new Map(),
    counts: new Map(pgNum === 0 ? [] : [[UNKNOWN, pgNum]]),
    sums: recordOf(SUMMED_FIELDS, () => 0),
    reportedCount: 0,
    ...recordOf(TOLERANCE_FIELDS, () => new Uint8Array(pgNum)),
  };
}

/** Returns the statistics after a split. The children are unknown until they are reported. */
export function growPoolPgStats(old: PoolPgStats, pgNum: number, nowMs: number): PoolPgStats {
  assert(pgNum > old.pgNum, "pg_num must not decrease");
  const { pool, transfers, holders, unverified, complete, sums, reportedCount } = old;
  const counts = new Map(old.counts);
  counts.set(UNKNOWN, (counts.get(UNKNOWN) ?? 0) + pgNum - old.pgNum);
  const grown = {
    ...createPoolPgStats(pool, pgNum, nowMs),
    transfers,
    holders,
    unverified,
    complete,
    counts,
    sums,
    reportedCount,
  };
  for (const name of PER_PG_FIELDS) grown[name].set(old[name]);
  for (const name of SUMMED_FIELDS) grown.columns[name].set(old.columns[name]);
  for (const name of STUCK_STATES) grown.stuckSinceMs[name].set(old.stuckSinceMs[name]);
  return grown;
}

export function isInStuckState(state: PgState, stuckState: StuckState): boolean {
  if (stuckState === "undersized" || stuckState === "stale") return isInState(state, stuckState);
  return !isInState(state, HEALTHY_STATE[stuckState]);
}

/** Whether a report is newer than the stored one. */
export function isNewer(
  stats: PoolPgStats,
  seed: number,
  epoch: number,
  sequence: number,
): boolean {
  if (stats.isReported[seed] === 0) return true;
  const storedEpoch = stats.epochs[seed] as number;
  return (
    epoch > storedEpoch || (epoch === storedEpoch && sequence > (stats.sequences[seed] as number))
  );
}

export interface PgUpdate {
  readonly reporter: OsdId;
  readonly epoch: number;
  readonly stat: PgStat;
}

export function updatePg(
  stats: PoolPgStats,
  { reporter, epoch, stat }: PgUpdate,
  nowMs: number,
): void {
  const { seed } = stat.pg;
  assert(seed < stats.pgNum, `PG seed ${seed} is out of range`);
  stats.reportedCount += 1 - (stats.isReported[seed] as number);
  stats.isReported[seed] = 1;
  stats.reporters[seed] = reporter;
  stats.epochs[seed] = epoch;
  stats.sequences[seed] = stat.sequence;
  stats.lastCleans[seed] = stat.lastClean;
  const isActive = isInState(stat.state, "active");
  if (isActive) {
    stats.activeEpochs[seed] = epoch;
    stats.pendingCopies[seed] = stat.degraded + stat.misplaced;
  }
  // A primary reports the size of its own copy, which may still be empty or incomplete.
  const isSizeUncertain = !isActive || stat.transfers.some(({ to }) => to === reporter);
  for (const name of SUMMED_FIELDS) {
    const column = stats.columns[name];
    const keepsSize = isSizeUncertain && (name === "objects" || name === "bytes");
    const value = keepsSize ? Math.max(stat[name], column[seed] as number) : stat[name];
    if (value === column[seed]) continue;
    stats.sums[name] += value - (column[seed] as number);
    column[seed] = value;
  }
  if (stat.transfers.length > 0) stats.transfers.set(seed, stat.transfers);
  else stats.transfers.delete(seed);
  if (stat.holders !== undefined) stats.holders.set(seed, stat.holders);
  else stats.holders.delete(seed);
  if (stat.unverified !== undefined) stats.unverified.set(seed, stat.unverified);
  else stats.unverified.delete(seed);
  stats.reportedStates[seed] = stat.state;
  setState(stats, seed, stat.state, nowMs);
}

/** Runs for each report, so that a status query only has to find the minimum of each column. */
export function recordTolerance(stats: PoolPgStats, map: OsdMap, stat: PgStat): void {
  const { pg, acting, transfers, unverified, unfound } = stat;
  const complete = acting.filter(
    (osd) => !transfers.some(({ to }) => to === osd) && !unverified?.includes(osd),
  );
  stats.complete.set(pg.seed, unfound > 0 ? [] : complete);
  const hosts = complete.map((osd) => map.osds.get(osd)?.host);
  const loads = Array.from(new Set(hosts), (host) => hosts.filter((each) => each === host).length);
  const countSpare = (required = 1) => (unfound > 0 ? 0 : Math.max(0, hosts.length - required));
  const forService = countSpare(map.poolSettings.get(pg.pool)?.minSize);
  const forData = countSpare(map.erasureProfiles.get(pg.pool)?.k);
  stats.serviceOsds[pg.seed] = forService;
  stats.serviceHosts[pg.seed] = countSpareHosts(loads, forService);
  stats.dataOsds[pg.seed] = forData;
  stats.dataHosts[pg.seed] = countSpareHosts(loads, forData);
}

export function setCreating(
  stats: PoolPgStats,
  seed: number,
  isCreating: boolean,
  nowMs: number,
): void {
  stats.isCreating[seed] = Number(isCreating);
  if (stats.isReported[seed] === 0) setState(stats, seed, isCreating ? CREATING : UNKNOWN, nowMs);
}

/**
 * Marks the matching PGs stale and clears their reporter, so they stay stale until reported again.
 */
export function markPgsStale(
  stats: PoolPgStats,
  matches: (seed: number, reporter: number) => boolean,
  nowMs: number,
): void {
  for (let seed = 0; seed < stats.pgNum; seed++) {
    const reporter = stats.reporters[seed] as number;
    if (reporter === NO_REPORTER || !matches(seed, reporter)) continue;
    stats.reporters[seed] = NO_REPORTER;
    setState(stats, seed, ((stats.reportedStates[seed] as number) | STALE) >>> 0, nowMs);
  }
}

/** Sets or clears the stale bit on the PGs of the matching reporters. */
export function setStaleByReporter(
  stats: PoolPgStats,
  matches: (reporter: number) => boolean,
  isStale: boolean,
  nowMs: number,
): void {
  for (let seed = 0; seed < stats.pgNum; seed++) {
    const reporter = stats.reporters[seed] as number;
    if (reporter === NO_REPORTER || !matches(reporter)) continue;
    const reported = stats.reportedStates[seed] as number;
    setState(stats, seed, isStale ? (reported | STALE) >>> 0 : reported, nowMs);
  }
}

function setState(stats: PoolPgStats, seed: number, signedState: PgState, nowMs: number): void {
  // Bit operations yield signed integers, but the column is unsigned.
  const state = signedState >>> 0;
  const before = stats.states[seed] as number;
  if (before === state) return;
  stats.states[seed] = state;
  const remaining = (stats.counts.get(before) ?? 0) - 1;
  assert(remaining >= 0, "negative PG state count");
  if (remaining === 0) stats.counts.delete(before);
  else stats.counts.set(before, remaining);
  stats.counts.set(state, (stats.counts.get(state) ?? 0) + 1);
  for (const stuckState of STUCK_STATES) {
    const since = stats.stuckSinceMs[stuckState];
    if (!isInStuckState(state, stuckState)) since[seed] = Number.NaN;
    else if (Number.isNaN(since[seed])) since[seed] = nowMs;
  }
}

function recordOf<K extends string, V>(keys: readonly K[], create: (key: K) => V): Record<K, V> {
  return Object.fromEntries(keys.map((key) => [key, create(key)])) as Record<K, V>;
}
