/**
 * Statistics for all PGs, collected from OSD reports (Ceph's PGMap). They are kept in memory only.
 *
 * Reports can be late, duplicated or from a former primary. A PG's report is accepted only from its
 * current acting primary, and only if it is newer by (epoch, sequence).
 */
import { assert } from "../../cluster/base/assert.ts";
import { findKeys } from "../../cluster/base/find-keys.ts";
import { type Epoch, epoch, type OsdId, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { mayMovePgs } from "../../cluster/map/pg-interval.ts";
import { isInState, type PgState, type PgStateName } from "../../cluster/map/pg-state.ts";
import type { OSD_REPORTS } from "../../cluster/message/osd-report.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import {
  cachedPrimaries,
  createMappingCache,
  type MappingCache,
  primaryOf,
  refreshMappings,
  syncMappings,
} from "./mapping-cache.ts";
import {
  createPoolPgStats,
  growPoolPgStats,
  isNewer,
  markPgsStale,
  type PgSums,
  type PoolPgStats,
  recordTolerance,
  SUMMED_FIELDS,
  setCreating,
  setStaleByReporter,
  updatePg,
} from "./pool-pg-stats.ts";

export type StatsReport = TypeOf<typeof OSD_REPORTS.stats.body>;

/** An OSD's PGs become stale if it sends no report for this long. */
export const REPORT_TIMEOUT_MS = 60_000;
const TIMEOUT_CHECK_MS = 1_000;
/** Maximum dirty mappings recomputed per tick. Each takes about 10 us. */
const MAPPINGS_PER_TICK = 500;

interface Reporter {
  readonly nonce: number;
  /** The time of the last report, or when the OSD was first seen up. */
  reportedAtMs: number;
  isSilent: boolean;
}

export interface PgStatsTable {
  map: OsdMap | undefined;
  readonly pools: Map<PoolId, PoolPgStats>;
  readonly cache: MappingCache;
  /** The last epoch that may have remapped PGs. Older reports may describe an old mapping. */
  remappedAt: Epoch;
  /** The last epoch in which an OSD stopped. Older reports may count its copies. */
  osdStoppedAt: Epoch;
  /** All up OSDs, whether they have reported or not. */
  readonly reporters: Map<OsdId, Reporter>;
  silenceCheckedAtMs: number;
}

export type RecordResult =
  | { readonly type: "recorded"; readonly acceptedCount: number }
  /** Rejected: the sender is not the incarnation that is up, or it has a newer map. */
  | { readonly type: "mismatch" | "ahead" };

export function createPgStats(): PgStatsTable {
  return {
    map: undefined,
    pools: new Map(),
    cache: createMappingCache(),
    remappedAt: epoch(0),
    osdStoppedAt: epoch(0),
    reporters: new Map(),
    silenceCheckedAtMs: Number.NEGATIVE_INFINITY,
  };
}

/** Must be called with every published map, in order. */
export function syncPgStats(stats: PgStatsTable, map: OsdMap, nowMs: number): void {
  const before = stats.map;
  if (before === map) return;
  stats.map = map;
  if (before === undefined || mayMovePgs(before, map)) stats.remappedAt = map.epoch;
  syncMappings(stats.cache, map);
  for (const [id, pool] of stats.pools) {
    const pgNum = map.pools.get(id)?.pgNum;
    if (pgNum === undefined) stats.pools.delete(id);
    else if (pgNum !== pool.pgNum) stats.pools.set(id, growPoolPgStats(pool, pgNum, nowMs));
  }
  for (const [id, { pgNum }] of map.pools) {
    const existing = stats.pools.get(id);
    const pool = existing ?? createPoolPgStats(id, pgNum, nowMs);
    stats.pools.set(id, pool);
    syncCreating(pool, existing && before?.creating.get(id), map.creating.get(id), nowMs);
  }
  if (before?.osds !== map.osds) syncReporters(stats, map, nowMs);
}

export function recordPgStats(
  stats: PgStatsTable,
  map: OsdMap,
  report: StatsReport,
  nowMs: number,
): RecordResult {
  syncPgStats(stats, map, nowMs);
  const { osd, nonce, pgs } = report;
  const info = map.osds.get(osd);
  if (info?.up !== true || info.nonce !== nonce) return { type: "mismatch" };
  if (report.epoch > map.epoch) return { type: "ahead" };
  touchReporter(stats, osd, nowMs);
  let acceptedCount = 0;
  for (const stat of pgs) {
    const { pg } = stat;
    const pool = stats.pools.get(pg.pool);
    if (pool === undefined || pg.seed >= pool.pgNum) continue;
    if (!isNewer(pool, pg.seed, report.epoch, stat.sequence)) continue;
    if (primaryOf(stats.cache, pg) !== osd) continue;
    updatePg(pool, { reporter: osd, epoch: report.epoch, stat }, nowMs);
    if (isInState(stat.state, "active")) recordTolerance(pool, map, stat);
    acceptedCount += 1;
  }
  return { type: "recorded", acceptedCount };
}

/** A late tick extends the report deadlines, because the OSDs' reports may be queued unread. */
export function tickPgStats(
  stats: PgStatsTable,
  { lateMs }: { readonly lateMs: number },
  nowMs: number,
): void {
  for (const reporter of lateMs > 0 ? stats.reporters.values() : [])
    reporter.reportedAtMs += lateMs;
  refreshMappings(stats.cache, MAPPINGS_PER_TICK);
  if (nowMs - stats.silenceCheckedAtMs < TIMEOUT_CHECK_MS) return;
  stats.silenceCheckedAtMs = nowMs;
  const silent = new Set<number>();
  const newlySilent = new Set<number>();
  for (const [osd, reporter] of stats.reporters) {
    if (nowMs - reporter.reportedAtMs < REPORT_TIMEOUT_MS) continue;
    silent.add(osd);
    if (!reporter.isSilent) newlySilent.add(osd);
    reporter.isSilent = true;
  }
  if (silent.size === 0) return;
  for (const pool of stats.pools.values()) {
    if (newlySilent.size > 0) setStaleByReporter(pool, (osd) => newlySilent.has(osd), true, nowMs);
    // If a PG's new primary is silent, the old primary's report is stale too.
    const primaries = cachedPrimaries(stats.cache, pool.pool);
    const hasSilentNewPrimary = (seed: number, osd: number): boolean => {
      const primary = primaries?.(seed) ?? osd;
      return primary !== osd && silent.has(primary);
    };
    markPgsStale(pool, hasSilentNewPrimary, nowMs);
  }
}

/** The up OSDs that have not reported for REPORT_TIMEOUT_MS. */
export function findSilentOsds(stats: PgStatsTable): OsdId[] {
  return findKeys(stats.reporters, ({ isSilent }) => isSilent);
}

export interface PgCounts {
  readonly pgCount: number;
  readonly states: ReadonlyMap<PgState, number>;
  readonly sums: Readonly<PgSums>;
  /** The expected number of replicas: objects times pool size. */
  readonly copies: number;
}

export interface PgSummary extends PgCounts {
  /** The number of PGs that have not been reported since the election. */
  readonly unreportedCount: number;
  readonly pools: ReadonlyMap<PoolId, PgCounts>;
}

/** Takes time proportional to the number of pools and distinct states, not PGs. */
export function summarizePgs(stats: PgStatsTable, map: OsdMap): PgSummary {
  const pools = new Map<PoolId, PgCounts>();
  const states = new Map<PgState, number>();
  const sums: PgSums = {
    objects: 0,
    bytes: 0,
    degraded: 0,
    misplaced: 0,
    unfound: 0,
    scrubErrors: 0,
  };
  let pgCount = 0;
  let copies = 0;
  let unreportedCount = 0;
  for (const [id, poolStats] of stats.pools) {
    const poolCopies = poolStats.sums.objects * (map.poolSettings.get(id)?.size ?? 0);
    const poolCounts = {
      pgCount: poolStats.pgNum,
      states: new Map(poolStats.counts),
      sums: { ...poolStats.sums },
      copies: poolCopies,
    };
    pools.set(id, poolCounts);
    for (const [state, count] of poolStats.counts)
      states.set(state, (states.get(state) ?? 0) + count);
    for (const name of SUMMED_FIELDS) sums[name] += poolStats.sums[name];
    pgCount += poolStats.pgNum;
    copies += poolCopies;
    unreportedCount += poolStats.pgNum - poolStats.reportedCount;
  }
  return { pgCount, states, sums, copies, unreportedCount, pools };
}

/** Returns all pools, starting with the one that stores the most bytes. */
export function listPoolsBySize({ pools }: Pick<PgSummary, "pools">): PoolId[] {
  return [...pools]
    .sort(([, left], [, right]) => right.sums.bytes - left.sums.bytes)
    .map(([id]) => id);
}

/** The number of PGs whose state includes `name`. */
export function countPgsInState({ states }: PgCounts, name: PgStateName): number {
  let sum = 0;
  for (const [state, count] of states) if (isInState(state, name)) sum += count;
  return sum;
}

/**
 * The oldest epoch that any PG may need (invariant O29; Ceph's min_last_epoch_clean). Undefined
 * while a PG is neither reported nor listed as creating, because it could need any epoch.
 */
export function findMinRequiredEpoch(stats: PgStatsTable, map: OsdMap): Epoch | undefined {
  let minEpoch: number = map.epoch;
  for (const id of map.pools.keys()) {
    const pool = stats.pools.get(id);
    if (pool === undefined) return undefined;
    const creating = map.creating.get(id);
    for (let seed = 0; seed < pool.pgNum; seed++) {
      const created = pool.isCreating[seed] === 1 ? creating?.get(seed) : undefined;
      if (pool.isReported[seed] === 1)
        minEpoch = Math.min(minEpoch, pool.lastCleans[seed] as number);
      else if (created === undefined) return undefined;
      if (created !== undefined) minEpoch = Math.min(minEpoch, created);
    }
  }
  return epoch(minEpoch);
}

function touchReporter(stats: PgStatsTable, osd: OsdId, nowMs: number): void {
  const existing = stats.reporters.get(osd);
  assert(existing !== undefined, `osd.${osd} is not a known reporter`);
  existing.reportedAtMs = Math.max(existing.reportedAtMs, nowMs);
  if (!existing.isSilent) return;
  existing.isSilent = false;
  for (const pool of stats.pools.values())
    setStaleByReporter(pool, (reporter) => reporter === osd, false, nowMs);
}

type CreatingPgs = ReadonlyMap<number, Epoch> | undefined;

function syncCreating(
  pool: PoolPgStats,
  before: CreatingPgs,
  after: CreatingPgs,
  nowMs: number,
): void {
  if (before === after) return;
  for (const seed of before?.keys() ?? []) {
    if (seed < pool.pgNum && after?.has(seed) !== true) setCreating(pool, seed, false, nowMs);
  }
  for (const seed of after?.keys() ?? []) {
    if (seed < pool.pgNum && before?.has(seed) !== true) setCreating(pool, seed, true, nowMs);
  }
}

/** Marks PGs stale if the incarnation that reported them has ended. */
function syncReporters(stats: PgStatsTable, { osds, epoch }: OsdMap, nowMs: number): void {
  const endedOsds = new Set<number>();
  for (const [osd, { nonce }] of stats.reporters) {
    const info = osds.get(osd);
    if (info?.up === true && info.nonce === nonce) continue;
    endedOsds.add(osd);
    stats.reporters.delete(osd);
  }
  for (const [osd, { up, nonce }] of osds) {
    if (!up || stats.reporters.has(osd)) continue;
    stats.reporters.set(osd, { nonce, reportedAtMs: nowMs, isSilent: false });
  }
  if (endedOsds.size === 0) return;
  stats.osdStoppedAt = epoch;
  for (const pool of stats.pools.values()) {
    markPgsStale(pool, (_, reporter) => endedOsds.has(reporter), nowMs);
  }
}
