/**
 * A cache of all PG mappings (compare Ceph's OSDMapMapping).
 *
 * Mapping 100,000 PGs takes most of a second, and most epochs remap few of them. Each epoch marks
 * the PGs that it may have remapped as dirty. Dirty PGs are recomputed on demand, and in small
 * batches on each tick, so per-OSD counts can lag briefly. Cached mappings include down OSDs, so an
 * OSD going up, down or out dirties only its own PGs.
 */
import { assert } from "../../cluster/base/assert.ts";
import { type OsdId, osdId, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf, placementPoolOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { type PgTable, pgEntry } from "../../cluster/map/pg-table.ts";
import { isOsd, type OsdOrNone } from "../../cluster/map/placement.ts";
import type { PlacementPool } from "../../cluster/map/pool.ts";
import { NONE, OPCODE } from "../../crush/map/types.ts";

interface PoolCache {
  readonly pool: PlacementPool;
  /** `size` OSDs per PG, up or not, in no particular order and padded with NONE. */
  readonly mapped: Int32Array;
  /** The acting primary of each PG, or NONE. */
  readonly primaries: Int32Array;
  readonly isCached: Uint8Array;
}

export interface MappingCache {
  map: OsdMap | undefined;
  readonly pools: Map<PoolId, PoolCache>;
  /** The number of PGs mapped to each OSD. */
  readonly pgCounts: Map<number, number>;
  dirtyCount: number;
  /** Where `refreshMappings` continues, as an index over all PGs. */
  cursor: number;
}

export function createMappingCache(): MappingCache {
  return { map: undefined, pools: new Map(), pgCounts: new Map(), dirtyCount: 0, cursor: 0 };
}

/** Must be called with every published map, in order. */
export function syncMappings(cache: MappingCache, map: OsdMap): void {
  const before = cache.map;
  if (before === map) return;
  cache.map = map;
  syncPools(cache, map);
  if (before === undefined) return;
  const changedOsds = findUpDownChanges(before, map);
  const loweredOsds = findLoweredOsds(before, map);
  if (changedOsds === "all" || loweredOsds === "all" || before.crush !== map.crush) {
    for (const pool of cache.pools.values()) invalidatePool(cache, pool);
    return;
  }
  if (loweredOsds.size > 0) invalidateLoweredOsds(cache, map, loweredOsds);
  if (changedOsds.size > 0) invalidateOsds(cache, map, changedOsds);
  if (before.slowOsds !== map.slowOsds)
    invalidateOsds(cache, map, new Set([...before.slowOsds, ...map.slowOsds]));
  invalidateChanged(cache, before.pgUpmap, map.pgUpmap);
  invalidateChanged(cache, before.pgUpmapItems, map.pgUpmapItems);
  invalidateChanged(cache, before.pgTemp, map.pgTemp);
  invalidateChanged(cache, before.primaryTemp, map.primaryTemp);
}

/** The PG's acting primary, recomputed if necessary. */
export function primaryOf(cache: MappingCache, { pool: id, seed }: PgId): OsdId | undefined {
  const pool = cache.pools.get(id);
  if (pool === undefined || seed >= pool.pool.pgNum) return undefined;
  if (pool.isCached[seed] === 0) computeMapping(cache, pool, seed);
  const primary = pool.primaries[seed] as number;
  return primary === NONE ? undefined : osdId(primary);
}

/** Returns a lookup of acting primaries by seed, which yields undefined for dirty PGs. */
export function cachedPrimaries(
  cache: MappingCache,
  id: PoolId,
): ((seed: number) => number | undefined) | undefined {
  const pool = cache.pools.get(id);
  if (pool === undefined) return undefined;
  const { primaries, isCached } = pool;
  return (seed) => (isCached[seed] === 1 ? primaries[seed] : undefined);
}

/** Whether the cached mapping of the PG includes the OSD, up or not. */
export function isMappedTo(cache: MappingCache, { pool: id, seed }: PgId, osd: OsdId): boolean {
  const cached = cache.pools.get(id);
  if (cached === undefined) return false;
  const { pool, mapped } = cached;
  const end = Math.min(seed + 1, pool.pgNum) * pool.size;
  for (let index = seed * pool.size; index < end; index++) if (mapped[index] === osd) return true;
  return false;
}

/** The cached mappings of a pool: `size` OSDs per PG, padded with NONE. */
export function poolMappings(
  { pools }: MappingCache,
  id: PoolId,
): { readonly mapped: Int32Array; readonly size: number } {
  const cached = pools.get(id);
  assert(cached !== undefined, "the pool must be in the mapping cache");
  return { mapped: cached.mapped, size: cached.pool.size };
}

/**
 * Returns the PG's OSDs in any map, up or not. Avoids running CRUSH if the cache has the same
 * mapping.
 */
export function mappedOsdsIn(cache: MappingCache, map: OsdMap, pg: PgId): OsdId[] {
  const cached = cache.pools.get(pg.pool);
  const isUsable = cache.map !== undefined && hasSameMappings(cache.map, map);
  if (!isUsable || cached?.isCached[pg.seed] !== 1) {
    return placementOf(map).pgToUpmap(pg).osds.filter(isOsd);
  }
  const { size } = cached.pool;
  const osds: OsdId[] = [];
  for (let index = pg.seed * size; index < (pg.seed + 1) * size; index++) {
    const osd = cached.mapped[index] as OsdOrNone;
    if (isOsd(osd)) osds.push(osd);
  }
  return osds;
}

/** True only if every PG is mapped to the same OSDs in both maps, whether they are up or not. */
export function hasSameMappings(left: OsdMap, right: OsdMap): boolean {
  return (
    left.crush === right.crush &&
    left.reweights === right.reweights &&
    left.pools === right.pools &&
    left.poolSettings === right.poolSettings &&
    left.pgUpmap === right.pgUpmap &&
    left.pgUpmapItems === right.pgUpmapItems
  );
}

/** The number of PGs mapped to the OSD, or 0 while it is down. */
export function pgCountOf(cache: MappingCache, osd: OsdId): number {
  return cache.map?.osds.get(osd)?.up === true ? (cache.pgCounts.get(osd) ?? 0) : 0;
}

/** Recomputes up to `count` dirty PGs. */
export function refreshMappings(cache: MappingCache, count: number): void {
  let budget = count;
  let scanned = 0;
  const pools = [...cache.pools.values()];
  const total = pools.reduce((sum, { pool }) => sum + pool.pgNum, 0);
  let index = 0;
  let first = 0;
  if (cache.cursor >= total) cache.cursor = 0;
  while (cache.dirtyCount > 0 && budget > 0 && scanned <= total) {
    const pool = pools[index % pools.length];
    assert(pool !== undefined, "a cache with dirty PGs must have a pool");
    const { pgNum } = pool.pool;
    let seed = Math.max(0, cache.cursor - first);
    for (; seed < pgNum && budget > 0; seed++, scanned++) {
      if (pool.isCached[seed] === 1) continue;
      computeMapping(cache, pool, seed);
      budget -= 1;
    }
    cache.cursor = first + seed;
    if (seed < pgNum) continue;
    first += pgNum;
    index += 1;
    if (index === pools.length) {
      index = 0;
      first = 0;
      cache.cursor = 0;
    }
  }
}

function computeMapping(
  cache: MappingCache,
  { pool, mapped, primaries, isCached }: PoolCache,
  seed: number,
): void {
  assert(cache.map !== undefined, "a cache with pools must have a map");
  const map = cache.map;
  const placement = placementOf(map);
  const pg = { pool: pool.id, seed };
  const up = placement.pgToUp(pg);
  const isTemporary =
    pgEntry(map.pgTemp, pg) !== undefined || pgEntry(map.primaryTemp, pg) !== undefined;
  const acting = isTemporary ? placement.pgToActing(pg) : up;
  const isComplete = up.osds.length === pool.size && up.osds.every(isOsd);
  const osds = isComplete ? up.osds : placement.pgToUpmap(pg).osds;
  const slots = mapped.subarray(seed * pool.size, (seed + 1) * pool.size);
  for (const osd of slots) addCount(cache, osd, -1);
  slots.fill(NONE);
  slots.set(osds);
  for (const osd of slots) addCount(cache, osd, 1);
  primaries[seed] = acting.primary ?? NONE;
  isCached[seed] = 1;
  cache.dirtyCount -= 1;
}

function addCount({ pgCounts }: MappingCache, osd: number, change: number): void {
  if (osd === NONE) return;
  const count = (pgCounts.get(osd) ?? 0) + change;
  assert(count >= 0, `negative PG count for osd.${osd}`);
  if (count === 0) pgCounts.delete(osd);
  else pgCounts.set(osd, count);
}

function syncPools(cache: MappingCache, map: OsdMap): void {
  for (const [id, cached] of cache.pools) {
    const pool = placementPoolOf(map, id);
    if (pool !== undefined && isSamePool(cached.pool, pool)) continue;
    for (const osd of cached.mapped) addCount(cache, osd, -1);
    for (const isCached of cached.isCached) cache.dirtyCount -= 1 - isCached;
    cache.pools.delete(id);
  }
  for (const id of map.pools.keys()) {
    const pool = placementPoolOf(map, id);
    if (pool === undefined || cache.pools.has(id)) continue;
    const { pgNum, size } = pool;
    cache.pools.set(id, {
      pool,
      mapped: new Int32Array(pgNum * size).fill(NONE),
      primaries: new Int32Array(pgNum).fill(NONE),
      isCached: new Uint8Array(pgNum),
    });
    cache.dirtyCount += pgNum;
  }
}

function isSamePool(left: PlacementPool, right: PlacementPool): boolean {
  const names = Object.keys(left) as (keyof PlacementPool)[];
  return names.every((name) => left[name] === right[name]);
}

/** The OSDs that went up or down, or "all" if OSDs were added or removed. */
function findUpDownChanges(before: OsdMap, after: OsdMap): ReadonlySet<number> | "all" {
  const changedOsds = new Set<number>();
  if (before.osds === after.osds) return changedOsds;
  if (before.osds.size !== after.osds.size) return "all";
  for (const [id, { up }] of after.osds) {
    const cached = before.osds.get(id);
    if (cached === undefined) return "all";
    if (cached.up !== up) changedOsds.add(id);
  }
  return changedOsds;
}

/**
 * The OSDs with a lower reweight or another primary affinity. Returns "all" if a reweight rose,
 * because that OSD can then join any PG.
 */
function findLoweredOsds(before: OsdMap, after: OsdMap): ReadonlySet<number> | "all" {
  const loweredOsds = new Set<number>();
  if (before.reweights === after.reweights) return loweredOsds;
  if (before.reweights.size !== after.reweights.size) return "all";
  for (const [id, { weight, primaryAffinity }] of after.reweights) {
    const old = before.reweights.get(id);
    if (old === undefined || weight > old.weight) return "all";
    if (weight < old.weight || primaryAffinity !== old.primaryAffinity) loweredOsds.add(id);
  }
  return loweredOsds;
}

/**
 * CRUSH reads a reweight only to accept or reject an OSD that it has drawn, so a lower one affects
 * only the PGs that accepted the OSD. The cached mapping can omit such an OSD if an upmap replaced
 * it, or if a rule with several emit steps chose more OSDs than the pool needs.
 */
function invalidateLoweredOsds(cache: MappingCache, map: OsdMap, osds: ReadonlySet<number>): void {
  invalidateOsds(cache, map, osds);
  for (const [id, cached] of cache.pools) {
    const steps = map.crush.rules[poolRuleIdOf(map, id) ?? -1]?.steps ?? [];
    if (steps.filter(({ op }) => op === OPCODE.emit).length > 1) invalidatePool(cache, cached);
    for (const table of [map.pgUpmap, map.pgUpmapItems]) {
      for (const seed of table.get(id)?.keys() ?? []) invalidate(cache, cached, seed);
    }
  }
}

function invalidateOsds(cache: MappingCache, map: OsdMap, osds: ReadonlySet<number>): void {
  for (const cached of cache.pools.values()) {
    const { pool, mapped, isCached } = cached;
    for (let seed = 0; seed < pool.pgNum; seed++) {
      if (isCached[seed] === 0) continue;
      for (let index = seed * pool.size; index < (seed + 1) * pool.size; index++) {
        if (osds.has(mapped[index] as number)) invalidate(cache, cached, seed);
      }
    }
    // Temporary mappings can involve any OSD. They are few, so invalidate them all.
    for (const table of [map.pgTemp, map.primaryTemp]) {
      for (const seed of table.get(pool.id)?.keys() ?? []) invalidate(cache, cached, seed);
    }
  }
}

function invalidateChanged<T>(cache: MappingCache, before: PgTable<T>, after: PgTable<T>): void {
  if (before === after) return;
  for (const [id, pool] of cache.pools) {
    const old = before.get(id);
    const current = after.get(id);
    if (old === current) continue;
    for (const [seed, value] of old ?? [])
      if (current?.get(seed) !== value) invalidate(cache, pool, seed);
    for (const seed of current?.keys() ?? [])
      if (old?.has(seed) !== true) invalidate(cache, pool, seed);
  }
}

function invalidatePool(cache: MappingCache, pool: PoolCache): void {
  for (let seed = 0; seed < pool.pool.pgNum; seed++) invalidate(cache, pool, seed);
}

function invalidate(cache: MappingCache, { pool, isCached }: PoolCache, seed: number): void {
  if (seed >= pool.pgNum || isCached[seed] === 0) return;
  isCached[seed] = 0;
  cache.dirtyCount += 1;
}
