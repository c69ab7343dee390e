/**
 * The two map changes that give a pool more PGs, as in Ceph. Raising pg_num splits PGs, and each
 * child stays on its parent's OSDs. Raising pgp_num then gives the children their own placement.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, updatePgTable, withoutPgEntries } from "../../../cluster/map/pg-table.ts";
import { childSeedsOf, stableMod } from "../../../cluster/map/pool.ts";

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
    pgTemp: inherit(map.pgTemp),
    primaryTemp: inherit(map.primaryTemp),
  };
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
