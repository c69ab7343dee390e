/** Queries over PG statistics: paged listings for `pg ls`, and searches for health checks. */
import { assert } from "../../cluster/base/assert.ts";
import { epoch, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import type { PgState } from "../../cluster/map/pg-state.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import {
  MAX_PG_PAGE_SIZE,
  type PgFilter,
  type PgRow,
  STUCK_STATES,
  type StuckState,
} from "../../cluster/message/query.ts";
import { isMappedTo, refreshMappings } from "./mapping-cache.ts";
import type { PgStatsTable } from "./pg-stats.ts";
import { isInStuckState, type PoolPgStats } from "./pool-pg-stats.ts";

/**
 * Maximum dirty mappings recomputed per query (about 20 ms). The remaining PGs are filtered by
 * their previous mapping.
 */
const MAPPINGS_PER_QUERY = 2_000;

export interface PgQuery {
  readonly filter: PgFilter;
  readonly after?: PgId | undefined;
  readonly limit: number;
}

export interface PgPage {
  readonly rows: readonly PgRow[];
  readonly next: PgId | undefined;
}

/** The first `limit` PGs after `after` that match the filter. */
export function listPgPage(
  stats: PgStatsTable,
  map: OsdMap,
  { filter, after, limit }: PgQuery,
  nowMs: number,
): PgPage {
  const max = Math.max(1, Math.min(limit, MAX_PG_PAGE_SIZE));
  if (filter.osd !== undefined) refreshMappings(stats.cache, MAPPINGS_PER_QUERY);
  const rows: PgRow[] = [];
  let last: PgId | undefined;
  for (const id of poolsInOrder(stats)) {
    if (filter.pool !== undefined && filter.pool !== id) continue;
    if (after !== undefined && id < after.pool) continue;
    const pool = poolStatsOf(stats, id);
    for (let seed = after?.pool === id ? after.seed + 1 : 0; seed < pool.pgNum; seed++) {
      if (!matchesFilter(stats, map, filter, pool, seed, nowMs)) continue;
      // Another PG matches but the page is full, so there is a next page.
      if (rows.length === max) return { rows, next: last };
      last = { pool: id, seed };
      rows.push(buildPgRow(map, pool, seed, nowMs));
    }
  }
  return { rows, next: undefined };
}

/** A PG must meet all of the given conditions. */
export interface PgSearch {
  /** At least one of these state bits is set. */
  readonly anyOf?: PgState;
  /** The PG has not been reported. */
  readonly isUnknown?: true;
  readonly stuckState?: StuckState;
  /** Minimum time in that stuck state. */
  readonly minDurationMs?: number;
}

export interface SearchResult<Name extends string> {
  /** Counts a PG once, even if several searches match it. */
  readonly count: number;
  readonly counts: Readonly<Record<Name, number>>;
  readonly examples: readonly PgRow[];
}

/**
 * Uses the per-state counters where possible. PGs are scanned only for examples and for searches
 * with a minimum duration.
 */
export function findPgs<const Name extends string>(
  stats: PgStatsTable,
  map: OsdMap,
  searches: Readonly<Record<Name, PgSearch>>,
  exampleCount: number,
  nowMs: number,
): SearchResult<Name> {
  const named = Object.entries<PgSearch>(searches);
  const hasMinDuration = named.some(([, { minDurationMs = 0 }]) => minDurationMs > 0);
  const counts = named.map(() => 0);
  const examples: PgRow[] = [];
  let count = 0;
  for (const id of poolsInOrder(stats)) {
    const pool = poolStatsOf(stats, id);
    const byState = matchSearchesByState(pool, named);
    for (const [state, matching] of hasMinDuration ? [] : byState) {
      const inState = pool.counts.get(state) ?? 0;
      for (const at of matching) counts[at] = (counts[at] as number) + inState;
      count += inState;
    }
    if (byState.size === 0 || (!hasMinDuration && examples.length >= exampleCount)) continue;
    for (let seed = 0; seed < pool.pgNum; seed++) {
      const matching = byState.get(pool.states[seed] as number);
      if (matching === undefined) continue;
      let isFound = !hasMinDuration;
      for (let index = 0; hasMinDuration && index < matching.length; index++) {
        const at = matching[index] as number;
        if (!isStuckLongEnough(pool, seed, (named[at] as NamedSearch)[1], nowMs)) continue;
        counts[at] = (counts[at] as number) + 1;
        isFound = true;
      }
      if (!isFound) continue;
      if (hasMinDuration) count += 1;
      if (examples.length < exampleCount) examples.push(buildPgRow(map, pool, seed, nowMs));
      else if (!hasMinDuration) break;
    }
  }
  const byName = Object.fromEntries(named.map(([name], at) => [name, counts[at]]));
  return { count, counts: byName as Record<Name, number>, examples };
}

type NamedSearch = readonly [string, PgSearch];

/** Maps each state in the pool to the indexes of the searches that it matches, if any. */
function matchSearchesByState(
  pool: PoolPgStats,
  named: readonly NamedSearch[],
): Map<PgState, number[]> {
  const byState = new Map<PgState, number[]>();
  for (const state of pool.counts.keys()) {
    const matching = named.flatMap(([, search], at) => (matchesState(state, search) ? [at] : []));
    if (matching.length > 0) byState.set(state, matching);
  }
  return byState;
}

function matchesState(state: PgState, { anyOf, isUnknown, stuckState }: PgSearch): boolean {
  if (anyOf !== undefined && (state & anyOf) === 0) return false;
  if (isUnknown && state !== 0) return false;
  return stuckState === undefined || isInStuckState(state, stuckState);
}

function isStuckLongEnough(
  pool: PoolPgStats,
  seed: number,
  { stuckState, minDurationMs = 0 }: PgSearch,
  nowMs: number,
): boolean {
  if (stuckState === undefined || minDurationMs === 0) return true;
  return nowMs - (pool.stuckSinceMs[stuckState][seed] as number) >= minDurationMs;
}

function matchesFilter(
  stats: PgStatsTable,
  map: OsdMap,
  { osd, states, unknown, stuck }: PgFilter,
  pool: PoolPgStats,
  seed: number,
  nowMs: number,
): boolean {
  const state = pool.states[seed] as number;
  if (unknown && state !== 0) return false;
  if ((state & states) >>> 0 !== states) return false;
  if (stuck !== undefined) {
    const since = pool.stuckSinceMs[stuck.state][seed] as number;
    if (!(nowMs - since >= stuck.minDurationMs)) return false;
  }
  if (osd === undefined) return true;
  const pg = { pool: pool.pool, seed };
  const isUp = map.osds.get(osd)?.up === true;
  if (!isUp) return false;
  return isMappedTo(stats.cache, pg, osd) || pgEntry(map.pgTemp, pg)?.includes(osd) === true;
}

/** The mapping comes from the current map, and the statistics from the last report. */
function buildPgRow(map: OsdMap, pool: PoolPgStats, seed: number, nowMs: number): PgRow {
  const pg = { pool: pool.pool, seed };
  const placement = placementOf(map);
  const up = placement.pgToUp(pg);
  const acting = placement.pgToActing(pg);
  const { columns } = pool;
  const at = (column: Float64Array): number => column[seed] as number;
  const ago = (stuckState: StuckState): number | undefined => {
    const since = at(pool.stuckSinceMs[stuckState]);
    return Number.isNaN(since) ? undefined : Math.max(0, Math.floor(nowMs - since));
  };
  return {
    pg,
    state: pool.states[seed] as number,
    up: up.osds,
    upPrimary: up.primary,
    acting: acting.osds,
    actingPrimary: acting.primary,
    objects: at(columns.objects),
    bytes: at(columns.bytes),
    degraded: at(columns.degraded),
    misplaced: at(columns.misplaced),
    unfound: at(columns.unfound),
    scrubErrors: at(columns.scrubErrors),
    reportEpoch: epoch(at(pool.epochs)),
    sequence: at(pool.sequences),
    lastClean: epoch(at(pool.lastCleans)),
    troubleMs: Object.fromEntries(STUCK_STATES.map((name) => [name, ago(name)])),
  };
}

function poolsInOrder(stats: PgStatsTable): PoolId[] {
  return [...stats.pools.keys()].sort((left, right) => left - right);
}

function poolStatsOf(stats: PgStatsTable, id: PoolId): PoolPgStats {
  const poolStats = stats.pools.get(id);
  assert(poolStats !== undefined, `no statistics for pool ${id}`);
  return poolStats;
}
