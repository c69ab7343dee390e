/** Estimates how full each disk will be once all data has moved. It uses weights, so it maps no PGs. */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { rawFactor } from "../../cluster/map/pool-info.ts";
import { sumBy } from "../../cluster/plan/inventory.ts";
import type { Statistics } from "./impact.ts";
import { computeOsdLoads, ratio } from "./osd-df.ts";
import { groupByDisk } from "./osd-stats.ts";
import { summarizePgs } from "./pg-stats.ts";
import { osdFractions } from "./pool-df.ts";

/**
 * Returns the utilization of each reported OSD's disk under `target`. That includes the data that
 * earlier changes have yet to move, whether or not they are published.
 */
export function forecastUtilization(
  { pgs, osds }: Statistics,
  published: OsdMap,
  target: OsdMap,
): Map<OsdId, number> {
  const { pools, sums, copies } = summarizePgs(pgs, published);
  const loadOf = computeOsdLoads(pgs, published);
  const demands = Array.from(pools, ([pool, counts]) => ({
    rawBytes: counts.sums.bytes * rawFactor(target, pool),
    fractions: osdFractions(target, pool),
  }));
  const disks = groupByDisk(osds, target.osds.keys()).map(({ osds: members, newest: { stat } }) => {
    const storeBytes = sumBy(members, (osd) => osds.entries.get(osd)?.stat.storeBytes ?? Infinity);
    const heldBytes = sumBy(members, (osd) => loadOf(osd).dataBytes);
    return { members, stat, heldBytes, storeBytes: Math.min(storeBytes, stat.usedBytes) };
  });
  // Pools count the holes of sparse objects, which take no space.
  const expectedBytes = sumBy(disks, (disk) => disk.heldBytes) * (1 - ratio(sums.degraded, copies));
  const storedBytes = sumBy(disks, (disk) => disk.storeBytes);
  const allocatedShare = storedBytes < expectedBytes ? storedBytes / expectedBytes : 1;

  const forecast = new Map<OsdId, number>();
  for (const { members, stat, heldBytes, storeBytes } of disks) {
    const neededBytes = sumBy(members, (osd) =>
      sumBy(demands, ({ rawBytes, fractions }) => rawBytes * (fractions.get(osd) ?? 0)),
    );
    const otherBytes = stat.usedBytes - Math.min(heldBytes * allocatedShare, storeBytes);
    const utilization = ratio(otherBytes + neededBytes * allocatedShare, stat.totalBytes);
    for (const osd of members) forecast.set(osd, utilization);
  }
  return forecast;
}
