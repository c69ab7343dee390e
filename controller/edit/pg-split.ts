/**
 * The two map changes that give a pool more PGs, as in Ceph. Raising pg_num splits PGs, and each
 * child stays on its parent's OSDs. Raising pgp_num then gives the children their own placement.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { type PgTable, updatePgTable, withoutPgEntries } from "../../cluster/map/pg-table.ts";
import { childSeedsOf, stableMod } from "../../cluster/map/pool.ts";
import { scalingOf } from "../../cluster/map/pool-info.ts";

/** Children inherit their parent's upmaps and pg_temp, so that the split itself moves no data. */
export function splitPgs(map: OsdMap, pool: PoolId, pgNum: number): OsdMap {
  const info = assertDefined(map.pools.get(pool), "the pool to split");
  assert(pgNum >= info.pgNum, "pg_num must not decrease");
  const inherit = <T>(table: PgTable<T>): PgTable<T> => {
    const copies = [...(table.get(pool) ?? [])].flatMap(([parent, value]) =>
      childSeedsOf(parent, info.pgNum, pgNum).map((seed) => [{ pool, seed }, value] as const),
    );
    return copies.length === 0 ? table : updatePgTable(table, copies);
  };
  return {
    ...map,
    pools: new Map(map.pools).set(pool, { ...info, pgNum }),
    pgUpmap: inherit(map.pgUpmap),
    pgUpmapItems: inherit(map.pgUpmapItems),
    pinnedUpmaps: inherit(map.pinnedUpmaps),
    pgTemp: inherit(map.pgTemp),
    primaryTemp: inherit(map.primaryTemp),
  };
}

/** The pg_num up to which the pool may split now. Equal to its pg_num if it may not split. */
export function splitLimitOf(map: OsdMap, pool: PoolId): number {
  const { pgNum, pgpNum } = assertDefined(map.pools.get(pool), "the pool to split");
  // A PG that does not exist yet cannot create its children (invariant O9).
  if (map.creating.has(pool)) return pgNum;
  return Math.max(pgNum, Math.min(scalingOf(map, pool).pgNumTarget, 2 * pgpNum));
}

/** Splits every pool at least as far as the controller's next step could. */
export function splitPoolsToLimit(map: OsdMap): OsdMap {
  let result = map;
  for (const [pool, { pgNum }] of map.pools) {
    const limit = splitLimitOf(map, pool);
    if (limit > pgNum) result = splitPgs(result, pool, limit);
  }
  return result;
}

/**
 * Drops the upmaps of the PGs that move. Applied to another CRUSH result, they could put two
 * replicas in one failure domain.
 */
export function movePgs(map: OsdMap, pool: PoolId, pgpNum: number): OsdMap {
  const info = assertDefined(map.pools.get(pool), "the pool to move");
  assert(info.pgpNum <= pgpNum && pgpNum <= info.pgNum, "pgp_num must grow toward pg_num");
  const isMoved = (_: unknown, pg: PgId): boolean =>
    pg.pool === pool && stableMod(pg.seed, info.pgpNum) !== stableMod(pg.seed, pgpNum);
  return {
    ...map,
    pools: new Map(map.pools).set(pool, { ...info, pgpNum }),
    pgUpmap: withoutPgEntries(map.pgUpmap, isMoved),
    pgUpmapItems: withoutPgEntries(map.pgUpmapItems, isMoved),
  };
}
