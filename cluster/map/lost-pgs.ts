/** The PGs whose data an operator has given up, until `kelp check` has accounted for the loss. */
import type { Epoch, PoolId } from "../base/ids.ts";
import { nextEpoch } from "./incremental.ts";
import type { OsdMap } from "./osd-map.ts";
import type { PgId } from "./pg-id.ts";
import { pgEntries, pgEntry, updatePgTable, withoutPgEntries } from "./pg-table.ts";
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

/** Ends the losses that were declared up to `epoch`, but remembers them while damage remains. */
export function withCheckedLosses(map: OsdMap, epoch: Epoch, hasDamage: boolean): OsdMap {
  const isChecked = (loss: { epoch: Epoch }) => loss.epoch <= epoch;
  const entries = [...pgEntries(map.lostPgs)]
    .filter(([, loss]) => isChecked(loss))
    .map(([pg, loss]) => {
      const { pgNum } = pgEntry(map.checkedLostPgs, pg) ?? loss;
      return [pg, { ...loss, pgNum }] as const;
    });
  const checkedLostPgs = hasDamage
    ? updatePgTable(map.checkedLostPgs, entries)
    : withoutPgEntries(map.checkedLostPgs, isChecked);
  return { ...map, lostPgs: withoutPgEntries(map.lostPgs, isChecked), checkedLostPgs };
}

/** Whether the pool has an unchecked loss that the map of `epoch` does not show. */
export function hasLossSince(map: OsdMap, pool: PoolId, epoch: Epoch): boolean {
  const losses = epoch < map.epoch ? map.lostPgs.get(pool) : undefined;
  return losses !== undefined && [...losses.values()].some((loss) => loss.epoch > epoch);
}

/** Like `isInLostPg`, but includes the checked losses. */
export function wasInLostPg(map: OsdMap, pool: PoolId, object: string): boolean {
  const checked = { pools: map.pools, lostPgs: map.checkedLostPgs };
  return isInLostPg(map, pool, object) || isInLostPg(checked, pool, object);
}

export function isInLostPg(
  { pools, lostPgs }: Pick<OsdMap, "pools" | "lostPgs">,
  pool: PoolId,
  object: string,
): boolean {
  const [info, losses] = [pools.get(pool), lostPgs.get(pool)];
  if (info === undefined || losses === undefined) return false;
  const hash = objectHashOf(info, object);
  for (const [seed, { pgNum }] of losses) if (stableMod(hash, pgNum) === seed) return true;
  return false;
}
