/**
 * Estimates how much a cluster can store and still rebuild a failed disk (invariant C32).
 *
 * The estimate uses weights, so it maps no PGs. It stops at the nearfull ratio, which leaves the
 * space up to backfillfull for CRUSH's uneven choices.
 */

import { osdId, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { rawFactor } from "../../cluster/map/pool-info.ts";
import { groupByItem } from "../../cluster/map/rule-constraints.ts";
import { groupByDisk, type OsdStatsTable } from "./osd-stats.ts";
import type { PgSummary } from "./pg-stats.ts";
import { osdFractions, rankPools } from "./pool-df.ts";

const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0);

/** In stored bytes, if all pools grow in proportion. Undefined if the main pool can never be rebuilt. */
export function computeRebuildLimit(
  stats: OsdStatsTable,
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
): number | undefined {
  const ranked = rankPools(map, pools);
  const totalWeight = sum(ranked.map(({ weight }) => weight));
  // What each OSD holds, would receive in a rebuild, and needs for each new stored byte.
  const loads = new Map<number, { heldBytes: number; addedBytes: number; rate: number }>();
  for (const [rank, { pool, bytes, weight }] of ranked.entries()) {
    const [factor, added] = [rawFactor(map, pool), computeAddedFractions(map, pool)];
    if (rank === 0 && sum([...added.values()]) === 0) return undefined;
    for (const [osd, fraction] of osdFractions(map, pool, true)) {
      const load = loads.get(osd) ?? { heldBytes: 0, addedBytes: 0, rate: 0 };
      load.heldBytes += bytes * factor * fraction;
      load.addedBytes += bytes * factor * (added.get(osd) ?? 0);
      load.rate += (weight / totalWeight) * factor * (fraction + (added.get(osd) ?? 0));
      loads.set(osd, load);
    }
  }
  let spareBytes = Infinity;
  for (const { osds, newest } of groupByDisk(stats, map.osds.keys())) {
    // OSDs that share a disk fail together.
    const load = osds.length === 1 ? loads.get(osds[0] as number) : undefined;
    if (load === undefined) continue;
    const { totalBytes, usedBytes, storeBytes = Infinity, garbageBytes = 0 } = newest.stat;
    const freeBytes = totalBytes * map.ratios.nearfull - usedBytes + garbageBytes;
    // Pools count the holes of sparse objects, which a rebuild does not copy.
    const liveBytes = Math.max(0, storeBytes - garbageBytes);
    const allocatedShare = liveBytes < load.heldBytes ? liveBytes / load.heldBytes : 1;
    spareBytes = Math.min(spareBytes, (freeBytes - load.addedBytes * allocatedShare) / load.rate);
  }
  if (spareBytes === Infinity) return undefined;
  return Math.max(0, Math.round(sum(ranked.map(({ bytes }) => bytes)) + spareBytes));
}

/** The largest fraction of the pool that each OSD would receive after the failure of another. */
function computeAddedFractions(map: OsdMap, pool: PoolId): Map<number, number> {
  const fractions = osdFractions(map, pool, true);
  const fractionOf = (osd: number) => fractions.get(osdId(osd)) ?? 0;
  const added = new Map<number, number>();
  const raise = (osd: number, growth: number) =>
    added.set(osd, Math.max(added.get(osd) ?? 0, fractionOf(osd) * growth));
  const size = map.poolSettings.get(pool)?.size ?? 1;
  const blocks = size > 1 ? placementOf(map).constraintsOf(pool)?.blocks : undefined;
  for (const { start, end, levels, weights } of blocks ?? []) {
    const { itemOf = [], maxPositions = 1 } = levels[0] ?? {};
    const osds = [...fractions.keys()].filter((osd) => weights[osd]);
    const domains = Array.from(groupByItem(itemOf, osds).values(), (members) => {
      const fraction = sum(members.map(fractionOf));
      const places = Math.min(members.length, maxPositions);
      // `vacancy` is the chance that the rule allows a PG one more copy in this failure domain.
      return { members, fraction, places, vacancy: Math.min(1, places - fraction * size) };
    });
    const hasSparePlace = sum(domains.map(({ places }) => places)) > end - start;
    const vacantTotal = sum(domains.map(({ fraction, vacancy }) => fraction * vacancy));
    // A failed OSD's data goes to the rest of its domain and to vacancies elsewhere, by weight.
    const growths = domains.map(({ members, fraction, places, vacancy }) => {
      if (!hasSparePlace && members.length === places) return 0;
      const growthAfter = (lost: number) => lost / (fraction * (1 - vacancy) + vacantTotal - lost);
      for (const [at, lost] of maxOfOthers(members.map(fractionOf)).entries())
        raise(members[at] as number, growthAfter(lost));
      return growthAfter(Math.max(...members.map(fractionOf)));
    });
    const outside = maxOfOthers(growths);
    for (const [at, { members, vacancy }] of domains.entries())
      for (const osd of members) raise(osd, vacancy * (outside[at] ?? 0));
  }
  return added;
}

/** Replaces each value with the largest of the others. */
function maxOfOthers(values: readonly number[]): number[] {
  const [first = 0, second = 0] = values.toSorted((left, right) => right - left);
  return values.map((value) => (value === first ? second : first));
}
