/** Finds the hosts or disks that fill first, if they leave much of the other disks unused. */
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { findLimitOfShares, type Limit } from "../../cluster/plan/limits.ts";
import { groupByDisk, type OsdStatsTable } from "./osd-stats.ts";
import type { PgSummary } from "./pg-stats.ts";
import { osdFractions, rankPools } from "./pool-df.ts";

/**
 * Applies to the pool whose usable space the status shows, and to the OSDs that its rule may use.
 * Returns undefined if one of them has not reported its size, or shares its disk.
 */
export function findSpaceLimit(
  stats: OsdStatsTable,
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
): Limit | undefined {
  const [main] = rankPools(map, pools);
  if (main === undefined) return undefined;
  const fractions = osdFractions(map, main.pool, true);
  const disks = Array.from(fractions, ([osd, share]) => ({
    name: `osd.${osd}`,
    bytes: stats.entries.get(osd)?.stat.totalBytes ?? 0,
    host: map.osds.get(osd)?.host ?? "",
    share,
  }));
  if (disks.length === 0 || disks.some(({ bytes }) => bytes === 0)) return undefined;
  if (groupByDisk(stats, fractions.keys()).length < disks.length) return undefined;
  const byHost = Map.groupBy(disks, ({ host }) => host);
  const inventory = Array.from(byHost, ([name, disks]) => ({ name, disks }));
  const shares = Float64Array.from([...byHost.values()].flat(), ({ share }) => share);
  return findLimitOfShares(inventory, shares);
}
