/** `kelp df --osds`: the usage and PG count of each OSD, compared with the average of the in OSDs. */
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { fragmentShare } from "../../cluster/map/pool-info.ts";
import { MAX_LISTED_OSDS, type OsdDf, type OsdDfRow } from "../../cluster/message/query.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { pgCountOf, poolMappings } from "./mapping-cache.ts";
import {
  capacityOf,
  type Disk,
  groupByDisk,
  isOsdIn,
  noRates,
  type OsdStatsTable,
  ratesOf,
} from "./osd-stats.ts";
import type { PgStatsTable } from "./pg-stats.ts";

export interface OsdLoad {
  readonly pgCount: number;
  /** The total size of the objects in the OSD's PGs. Meaningful even on a shared disk. */
  readonly dataBytes: number;
}

/**
 * Attributes each PG to its acting set, so a backfill target does not count yet. A down OSD has no
 * load. Takes a few milliseconds for 100,000 PGs.
 */
export function computeOsdLoads(
  { pools, cache }: PgStatsTable,
  map: OsdMap,
): (osd: OsdId) => OsdLoad {
  const { osds, pgTemp } = map;
  const idEnd = 1 + [...osds.keys()].reduce<number>((most, osd) => Math.max(most, osd), -1);
  // NONE is beyond the end of these arrays, so `add` skips it.
  const bytesByOsd = new Float64Array(idEnd);
  const pgDeltaByOsd = new Float64Array(idEnd);
  const add = (sums: Float64Array, osd: number, amount: number): void => {
    if (osd < idEnd) sums[osd] = (sums[osd] as number) + amount;
  };
  for (const [id, { pgNum, columns }] of pools) {
    const { mapped, size } = poolMappings(cache, id);
    const share = fragmentShare(map, id);
    for (let index = 0; index < pgNum * size; index++) {
      add(
        bytesByOsd,
        mapped[index] as number,
        share * (columns.bytes[Math.floor(index / size)] as number),
      );
    }
    for (const [seed, acting] of pgTemp.get(id) ?? []) {
      const bytes = share * (columns.bytes[seed] ?? 0);
      for (const osd of mapped.subarray(seed * size, (seed + 1) * size)) {
        add(bytesByOsd, osd, -bytes);
        add(pgDeltaByOsd, osd, -1);
      }
      for (const osd of acting) {
        add(bytesByOsd, osd, bytes);
        add(pgDeltaByOsd, osd, 1);
      }
    }
  }
  return (osd) => {
    if (osds.get(osd)?.up !== true) return { pgCount: 0, dataBytes: 0 };
    const pgCount = Math.max(0, pgCountOf(cache, osd) + (pgDeltaByOsd[osd] ?? 0));
    return { pgCount, dataBytes: Math.max(0, bytesByOsd[osd] ?? 0) };
  };
}

export function computeOsdDf(
  stats: OsdStatsTable,
  map: OsdMap,
  loadOf: (osd: OsdId) => OsdLoad,
  nowMs: number,
): OsdDf {
  const weights = deviceWeights(map.crush);
  const ids = [...map.osds.keys()].sort((left, right) => left - right).slice(0, MAX_LISTED_OSDS);
  const isCounted = (osd: OsdId): boolean =>
    isOsdIn(map, osd) && (stats.entries.get(osd)?.stat.totalBytes ?? 0) > 0;
  const disks = groupByDisk(stats, ids.filter(isCounted));
  const { totalBytes, usedBytes } = capacityOf(disks);
  const { fills, average, isShared } = computeFillRatios(stats, disks);
  const rows = ids.map((osd): OsdDfRow => {
    const entry = stats.entries.get(osd);
    const total = entry?.stat.totalBytes ?? 0;
    const used = entry?.stat.usedBytes ?? 0;
    const utilization = ratio(used, total);
    return {
      osd,
      host: map.osds.get(osd)?.host ?? "",
      deviceClass: deviceClassOf(map.crush, osd),
      crushWeight: (weights.get(osd) ?? 0) / WEIGHT_ONE,
      reweight: (map.reweights.get(osd)?.weight ?? 0) / WEIGHT_ONE,
      isUp: map.osds.get(osd)?.up === true,
      totalBytes: total,
      usedBytes: used,
      utilization,
      metadata: entry?.stat.metadata,
      storeBytes: entry?.stat.storeBytes,
      garbageBytes: entry?.stat.garbageBytes,
      variance: ratio(fills.get(osd) ?? (isShared ? 0 : utilization), average),
      ...loadOf(osd),
      rates: entry === undefined ? noRates() : ratesOf(entry, nowMs),
      isHeard: entry !== undefined,
    };
  });
  const counted = rows.filter(({ osd }) => isCounted(osd));
  const utilization = ratio(usedBytes, totalBytes);
  const spread = computeSpread(counted, average);
  return {
    rows,
    totalBytes,
    usedBytes,
    utilization,
    ...spread,
    nearfullRatio: map.ratios.nearfull,
  };
}

/**
 * The utilization of each OSD, for comparison with the others. OSDs that share a disk all report
 * the same disk usage, so in that case each OSD's store size is divided by an equal share of its
 * disk.
 */
function computeFillRatios(stats: OsdStatsTable, disks: readonly Disk[]) {
  const isShared = disks.some(({ osds }) => osds.length > 1);
  const fills = new Map<OsdId, number>();
  let sum = 0;
  for (const { osds, newest } of disks) {
    for (const osd of osds) {
      const bytes = isShared
        ? (stats.entries.get(osd)?.stat.storeBytes ?? 0)
        : newest.stat.usedBytes;
      fills.set(osd, ratio(bytes * osds.length, newest.stat.totalBytes));
      sum += bytes;
    }
  }
  return { fills, isShared, average: ratio(sum, capacityOf(disks).totalBytes) };
}

function computeSpread(
  rows: readonly OsdDfRow[],
  average: number,
): Pick<OsdDf, "minVariance" | "maxVariance" | "deviation"> {
  let [minVariance, maxVariance] = [Number.POSITIVE_INFINITY, 0];
  let squares = 0;
  for (const { variance } of rows) {
    minVariance = Math.min(minVariance, variance);
    maxVariance = Math.max(maxVariance, variance);
    squares += ((variance - 1) * average) ** 2;
  }
  if (rows.length === 0) return { minVariance: 0, maxVariance: 0, deviation: 0 };
  return { minVariance, maxVariance, deviation: Math.sqrt(squares / rows.length) };
}

/** Returns 0 if `whole` is 0. */
export function ratio(part: number, total: number): number {
  return total === 0 ? 0 : part / total;
}

export function deviceClassOf({ itemClasses, classNames }: CrushMap, osd: OsdId): string {
  return classNames.get(itemClasses.get(osd) ?? Number.NaN) ?? "";
}

const weightsByMap = new WeakMap<CrushMap, ReadonlyMap<OsdId, number>>();

/** The CRUSH weight of each device, in 16.16 fixed point. */
export function deviceWeights(map: CrushMap): ReadonlyMap<OsdId, number> {
  const known = weightsByMap.get(map);
  if (known !== undefined) return known;
  const weights = new Map<OsdId, number>();
  for (const bucket of map.buckets) {
    if (bucket === undefined) continue;
    const itemWeights = itemWeightsOf(bucket);
    for (const [index, item] of bucket.items.entries()) {
      if (item >= 0 && !weights.has(osdId(item))) weights.set(osdId(item), itemWeights[index] ?? 0);
    }
  }
  weightsByMap.set(map, weights);
  return weights;
}
