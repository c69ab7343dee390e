/**
 * Recommends pg_num for each pool, like Ceph's pg_autoscaler: 100 PGs per OSD under a CRUSH root,
 * divided among its pools in proportion to their data.
 *
 * PGs cannot be merged, so the result is rounded down to a power of two, and a pool with little
 * data does not get its full share. A metadata pool is small but busy, so it gets a PG per OSD.
 */

import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { fragmentShare, scalingOf } from "../../cluster/map/pool-info.ts";
import { PGS_PER_OSD, readPoolLayout } from "../../cluster/map/pool-layout.ts";
import { isMetadataPool } from "../edit/pool-overrides.ts";
import { ratio } from "./osd-df.ts";
import type { PgSummary } from "./pg-stats.ts";
import { osdFractions } from "./pool-df.ts";

/** Each pool may keep this many PGs, however little it stores. */
const RESERVED_PG_NUM = 32;
const THRESHOLD_FACTOR = 3;

export interface PgNumRecommendation {
  /** The pool's pg_num once pending splits have finished. */
  readonly pgNum: number;
  readonly target: number;
  /** Whether pg_num differs from `target` more than threefold, or must grow to span the OSDs. */
  readonly exceedsThreshold: boolean;
  /** Whether the OSDs under the root exceed the target PG count, across all pools. */
  readonly isRootOverTarget: boolean;
  /** Whether the autoscaler may raise the pool's pg_num. */
  readonly isAutoscaled: boolean;
}

export interface AutoscalerSettings {
  readonly autoscaler: "on" | "off";
  readonly autoscalerPgSizeMin: number;
}

export function recommendPgNum(
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
  { autoscaler, autoscalerPgSizeMin }: AutoscalerSettings,
): Map<PoolId, PgNumRecommendation> {
  const recommendations = new Map<PoolId, PgNumRecommendation>();
  const isEnabled = autoscaler === "on";
  const bytesOf = ({ id }: RootPool): number =>
    (pools.get(id)?.sums.bytes ?? 0) * fragmentShare(map, id);
  const reservedOf = ({ id, name, pgNum }: RootPool): number => {
    const spread = Math.min(osdFractions(map, id).size, pools.get(id)?.sums.objects ?? 0);
    const isWide = spread > RESERVED_PG_NUM && isMetadataPool(map, name);
    return isWide ? 2 ** Math.ceil(Math.log2(spread)) : Math.min(pgNum, RESERVED_PG_NUM);
  };
  for (const members of groupPoolsByRoot(map).values()) {
    const budget = countOsds(map, members) * PGS_PER_OSD;
    if (budget === 0) continue;
    const sumOverReplicas = (measure: (pool: RootPool) => number): number =>
      members.reduce((sum, pool) => sum + measure(pool) * pool.size, 0);
    const isRootOverTarget = sumOverReplicas(({ pgNum }) => pgNum) > budget;
    const unreserved = Math.max(0, budget - sumOverReplicas(reservedOf));
    const totalBytes = sumOverReplicas(bytesOf);
    for (const pool of members) {
      const { id, pgNum } = pool;
      const share = reservedOf(pool) + unreserved * ratio(bytesOf(pool), totalBytes);
      const ideal = Math.min(share, bytesOf(pool) / autoscalerPgSizeMin);
      const target = Math.max(2 ** Math.floor(Math.log2(ideal)), reservedOf(pool));
      const isAutoscaled = isEnabled && scalingOf(map, id).autoscale;
      const isFarOff = target > pgNum * THRESHOLD_FACTOR || target < pgNum / THRESHOLD_FACTOR;
      const exceedsThreshold = isFarOff || (isAutoscaled && pgNum < reservedOf(pool));
      recommendations.set(id, { pgNum, target, exceedsThreshold, isRootOverTarget, isAutoscaled });
    }
  }
  return recommendations;
}

interface RootPool {
  readonly id: PoolId;
  readonly name: string;
  readonly pgNum: number;
  readonly size: number;
}

/** Groups pools by the first bucket that their rule takes. Shadow roots count separately. */
function groupPoolsByRoot(map: OsdMap): Map<number, RootPool[]> {
  const roots = new Map<number, RootPool[]>();
  for (const [id, { name, size }] of map.poolSettings) {
    const root = readPoolLayout(map, id)?.root;
    if (root === undefined) continue;
    const members = roots.get(root) ?? [];
    roots.set(root, members);
    members.push({ id, name, pgNum: scalingOf(map, id).pgNumTarget, size });
  }
  return roots;
}

function countOsds(map: OsdMap, members: readonly RootPool[]): number {
  // Pools with the same rule share one `osdFractions` result, so there is usually only one.
  const distinct = [...new Set(members.map(({ id }) => osdFractions(map, id)))];
  if (distinct.length === 1) return distinct[0]?.size ?? 0;
  return new Set(distinct.flatMap((fractions) => [...fractions.keys()])).size;
}
