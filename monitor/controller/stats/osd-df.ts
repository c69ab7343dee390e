/** `osd df`, as Ceph shows it: how full each OSD is, beside the average of those that are in. */
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { OSDS_MAX, type OsdDf, type OsdDfRow } from "../../../cluster/message/query.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import type { OsdLoad } from "./osd-load.ts";
import {
  capacityOf,
  type Disk,
  disksOf,
  isOsdIn,
  noRates,
  type OsdBoard,
  ratesOf,
} from "./osd-stats.ts";

export function osdDfOf(
  board: OsdBoard,
  map: OsdMap,
  loadOf: (osd: OsdId) => OsdLoad,
  nowMs: number,
): OsdDf {
  const weights = deviceWeights(map.crush);
  const ids = [...map.osds.keys()].sort((left, right) => left - right).slice(0, OSDS_MAX);
  const isCounted = (osd: OsdId): boolean =>
    isOsdIn(map, osd) && (board.entries.get(osd)?.stat.totalBytes ?? 0) > 0;
  const disks = disksOf(board, ids.filter(isCounted));
  const { totalBytes, usedBytes } = capacityOf(disks);
  const { fills, average, isShared } = fillsOf(board, disks);
  const rows = ids.map((osd): OsdDfRow => {
    const entry = board.entries.get(osd);
    const total = entry?.stat.totalBytes ?? 0;
    const used = entry?.stat.usedBytes ?? 0;
    const utilization = ratio(used, total);
    return {
      osd,
      host: map.osds.get(osd)?.host ?? "",
      deviceClass: deviceClassOf(map.crush, osd),
      crushWeight: (weights.get(osd) ?? 0) / WEIGHT_ONE,
      reweight: (map.shares.get(osd)?.weight ?? 0) / WEIGHT_ONE,
      isUp: map.osds.get(osd)?.up === true,
      totalBytes: total,
      usedBytes: used,
      utilization,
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
  return { rows, totalBytes, usedBytes, utilization, ...spreadOf(counted, average) };
}

/**
 * How full each OSD is, for comparing them. OSDs that share a disk all report the same usage, so in
 * that case each OSD's own data is measured against an equal part of its disk.
 */
function fillsOf(board: OsdBoard, disks: readonly Disk[]) {
  const isShared = disks.some(({ osds }) => osds.length > 1);
  const fills = new Map<OsdId, number>();
  let sum = 0;
  for (const { osds, newest } of disks) {
    for (const osd of osds) {
      const bytes = isShared
        ? (board.entries.get(osd)?.stat.storeBytes ?? 0)
        : newest.stat.usedBytes;
      fills.set(osd, ratio(bytes * osds.length, newest.stat.totalBytes));
      sum += bytes;
    }
  }
  return { fills, isShared, average: ratio(sum, capacityOf(disks).totalBytes) };
}

function spreadOf(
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

/** 0 where there is nothing to divide by. */
export function ratio(part: number, whole: number): number {
  return whole === 0 ? 0 : part / whole;
}

function deviceClassOf({ itemClasses, classNames }: CrushMap, osd: OsdId): string {
  return classNames.get(itemClasses.get(osd) ?? Number.NaN) ?? "";
}

const weightsByMap = new WeakMap<CrushMap, ReadonlyMap<OsdId, number>>();

/** 16.16, of where the device stands. Shadow trees repeat those of the trees that they are of. */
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
