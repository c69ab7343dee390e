/** The PGs whose data an operator has given up, until `kelp check` has accounted for the loss. */
import type { PoolId } from "../base/ids.ts";
import { nextEpoch } from "./incremental.ts";
import type { OsdMap } from "./osd-map.ts";
import type { PgId } from "./pg-id.ts";
import { pgEntry, updatePgTable } from "./pg-table.ts";
import { objectHashOf, stableMod } from "./pool.ts";

export function withLostPgs(map: OsdMap, pgs: readonly PgId[]): OsdMap {
  if (pgs.length === 0) return map;
  const entries = pgs.map((pg) => {
    // An earlier declaration also covers the PGs that have split off since.
    const pgNum = (pgEntry(map.lostPgs, pg) ?? map.pools.get(pg.pool))?.pgNum;
    return [pg, pgNum === undefined ? undefined : { pgNum, epoch: nextEpoch(map) }] as const;
  });
  return { ...map, lostPgs: updatePgTable(map.lostPgs, entries) };
}

export function isInLostPg({ pools, lostPgs }: OsdMap, pool: PoolId, object: string): boolean {
  const [info, losses] = [pools.get(pool), lostPgs.get(pool)];
  if (info === undefined || losses === undefined) return false;
  const hash = objectHashOf(info, object);
  for (const [seed, { pgNum }] of losses) if (stableMod(hash, pgNum) === seed) return true;
  return false;
}
