/** Pool usage and available space, computed as in `ceph df`. */
import { addTargets } from "../../cluster/balancer/targets.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { GATEWAY_POOL_NAMES, type PoolSettings, rawFactor } from "../../cluster/map/pool-info.ts";
import { analyzeRule } from "../../cluster/map/rule-constraints.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import { MAX_LISTED_POOLS, type PoolDfRow } from "../../cluster/message/query.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { ratio } from "./osd-df.ts";
import { groupByDisk, type OsdStatsTable } from "./osd-stats.ts";
import type { PgCounts, PgSummary } from "./pg-stats.ts";

type Reweights = OsdMap["reweights"];

export function computePoolDf(
  stats: OsdStatsTable,
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
  recommendations: ReadonlyMap<PoolId, PoolDfRow["advice"]> = new Map(),
): PoolDfRow[] {
  // Pools with the same rule share one `osdFractions` result, so it serves as the cache key.
  const availableBytes = new Map<ReadonlyMap<OsdId, number>, number | undefined>();
  const listed = [...map.poolSettings].slice(0, MAX_LISTED_POOLS);
  return listed.flatMap(([pool, settings]) => {
    const info = map.pools.get(pool);
    const counts = pools.get(pool);
    if (info === undefined || counts === undefined) return [];
    const { objects, bytes, degraded, misplaced, unfound } = counts.sums;
    const factor = rawFactor(map, pool);
    const fractions = osdFractions(map, pool);
    const available = availableBytes.has(fractions)
      ? availableBytes.get(fractions)
      : computeAvailableBytes(stats, map, fractions);
    availableBytes.set(fractions, available);
    const maxAvailBytes = available === undefined ? undefined : available / factor;
    const { name, quotaBytes, quotaObjects } = settings;
    return [
      {
        pool,
        name,
        erasure: map.erasureProfiles.get(pool),
        pgNum: info.pgNum,
        objects,
        storedBytes: bytes,
        usedBytes: bytes * factor * replicatedFraction(counts),
        maxAvailBytes,
        usedRatio: ratio(bytes, bytes + (maxAvailBytes ?? 0)),
        quotaBytes,
        quotaObjects,
        quotaRatio: quotaRatioOf(settings, counts),
        degraded,
        misplaced,
        unfound,
        advice: recommendations.get(pool),
      },
    ];
  });
}

/**
 * The used fraction of whichever quota is closer to its limit, or undefined if the pool has none.
 */
export function quotaRatioOf(
  { quotaBytes, quotaObjects }: PoolSettings,
  { sums }: PgCounts,
): number | undefined {
  const ratios: number[] = [];
  if (quotaBytes > 0) ratios.push(sums.bytes / quotaBytes);
  if (quotaObjects > 0) ratios.push(sums.objects / quotaObjects);
  return ratios.length === 0 ? undefined : Math.max(...ratios);
}

/** The pools whose quota-full flag must change, with the new values. */
export function findQuotaFlagChanges(
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
): [PoolId, boolean][] {
  return [...map.poolSettings].flatMap(([id, settings]): [PoolId, boolean][] => {
    const info = map.pools.get(id);
    const counts = pools.get(id);
    if (info === undefined || counts === undefined) return [];
    const isFull = (quotaRatioOf(settings, counts) ?? 0) >= 1;
    return isFull === info.isQuotaFull ? [] : [[id, isFull]];
  });
}

/** Smaller pools may hold only metadata, which says nothing about how the cluster will be used. */
const MIN_MAIN_POOL_BYTES = 2 ** 30;

/** Weighs the pools by their expected share of new data. The main pool comes first. */
export function rankPools(map: OsdMap, pools: PgSummary["pools"]) {
  return Array.from(map.poolSettings, ([pool, { name, size }]) => {
    const bytes = pools.get(pool)?.sums.bytes ?? 0;
    const takesObjects = map.plan ? pool === map.plan.objectPool : name === GATEWAY_POOL_NAMES.data;
    const weight = Math.max(bytes, takesObjects ? MIN_MAIN_POOL_BYTES : 1);
    return { pool, size, bytes, weight };
  }).sort((left, right) => right.weight - left.weight);
}

/**
 * Pools share their disks, so their free space cannot be added. This returns that of the largest
 * pool, or of the S3 data pool while all are small.
 */
export function computeUsableSpace(
  stats: OsdStatsTable,
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
) {
  const [main] = rankPools(map, pools);
  if (main === undefined) return undefined;
  const { pool, size } = main;
  const rawBytes = computeAvailableBytes(stats, map, osdFractions(map, pool));
  if (rawBytes === undefined) return undefined;
  return { bytes: rawBytes / rawFactor(map, pool), size, erasure: map.erasureProfiles.get(pool) };
}

/** The fraction of the expected replicas that exist. */
function replicatedFraction({ copies, sums }: PgCounts): number {
  return copies === 0 ? 1 : Math.max(0, copies - sums.degraded) / copies;
}

/**
 * The raw bytes that the pool can take until its first OSD is full. Undefined if none of its OSDs
 * has reported.
 */
export function computeAvailableBytes(
  stats: OsdStatsTable,
  map: OsdMap,
  fractions: ReadonlyMap<OsdId, number>,
): number | undefined {
  let minAvailable: number | undefined;
  for (const { osds, newest } of groupByDisk(stats, fractions.keys())) {
    const { stat } = newest;
    if (stat.totalBytes === 0) continue;
    if (peakUtilization(stat) >= map.ratios.full) return 0;
    const fraction = osds.reduce((sum, osd) => sum + (fractions.get(osd) ?? 0), 0);
    const free = Math.max(0, stat.totalBytes * map.ratios.full - stat.usedBytes);
    minAvailable = Math.min(minAvailable ?? Number.POSITIVE_INFINITY, free / fraction);
  }
  return minAvailable;
}

interface CachedFractions {
  readonly reweights: Reweights;
  readonly byRule: Map<string, ReadonlyMap<OsdId, number>>;
}
const fractionCache = new WeakMap<CrushMap, CachedFractions>();

/** The fraction of the pool's data that each eligible OSD is expected to hold. */
export function osdFractions(
  map: OsdMap,
  pool: PoolId,
  isCapped = map.erasureProfiles.has(pool) || map.automaticPools.get(pool) === true,
): ReadonlyMap<OsdId, number> {
  const settings = map.poolSettings.get(pool);
  const ruleId = poolRuleIdOf(map, pool);
  if (settings === undefined || ruleId === undefined) return new Map();
  const known = fractionCache.get(map.crush);
  const cached =
    known?.reweights === map.reweights ? known : { reweights: map.reweights, byRule: new Map() };
  fractionCache.set(map.crush, cached);
  const key = isCapped ? `${ruleId}/${settings.size}` : `${ruleId}`;
  const fractions =
    cached.byRule.get(key) ?? computeFractions(map, ruleId, settings.size, isCapped);
  cached.byRule.set(key, fractions);
  return fractions;
}

/**
 * For a rule with several take steps, sums the weights of all of them, as Ceph does. The PGs of
 * erasure-coded and automatic pools often span every host, so the rule caps a large host's share.
 */
function computeFractions(
  map: OsdMap,
  ruleId: number,
  size: number,
  isCapped: boolean,
): ReadonlyMap<OsdId, number> {
  const count = map.crush.maxDevices;
  const reweights = new Float64Array(count);
  for (const [osd, { weight }] of map.reweights) if (osd < count) reweights[osd] = weight;
  const weights = new Map<OsdId, number>();
  let total = 0;
  for (const block of analyzeRule(map.crush, ruleId, { size, reweights })?.blocks ?? []) {
    const shares = isCapped ? new Float64Array(count) : block.weights;
    if (isCapped) addTargets(shares, block, { pgCount: 1, positions: block.end - block.start });
    for (const osd of map.osds.keys()) {
      const weight = shares[osd] ?? 0;
      if (weight === 0) continue;
      weights.set(osd, (weights.get(osd) ?? 0) + weight);
      total += weight;
    }
  }
  return new Map([...weights].map(([osd, weight]) => [osd, weight / total]));
}
