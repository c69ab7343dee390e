/**
 * Recommends pg_num for each pool, like Ceph's pg_autoscaler in warn mode: 100 PGs per OSD under a
 * CRUSH root, divided among its pools by usage and rounded to a power of two. The result is never
 * applied, because pg_num is fixed at pool creation.
 */

import type { OsdId, PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { poolRuleIdOf } from "../../../cluster/map/osd-map-placement.ts";
import { OPCODE } from "../../../crush/map/types.ts";
import { ratio } from "./osd-df.ts";
import type { OsdStatsTable } from "./osd-stats.ts";
import type { PgSummary } from "./pg-stats.ts";
import { osdFractions, rawFactor } from "./pool-df.ts";

const PGS_PER_OSD = 100;
/** The lowest recommendation. */
export const MIN_PG_NUM = 32;
const THRESHOLD_FACTOR = 3;

export interface PgNumRecommendation {
  readonly pgNum: number;
  readonly target: number;
  /** The pool's raw usage divided by the capacity of its root. */
  readonly ratio: number;
  /** Whether pg_num differs from `target` by more than a factor of three. */
  readonly exceedsThreshold: boolean;
  /** Whether the OSDs under the root exceed the target PG count, across all pools. */
  readonly isRootOverTarget: boolean;
}

export function recommendPgNum(
  stats: OsdStatsTable,
  map: OsdMap,
  { pools }: Pick<PgSummary, "pools">,
): Map<PoolId, PgNumRecommendation> {
  const recommendations = new Map<PoolId, PgNumRecommendation>();
  for (const members of groupPoolsByRoot(map).values()) {
    const osds = collectOsds(map, members);
    if (osds.size === 0) continue;
    let capacity = 0;
    for (const osd of osds) capacity += stats.entries.get(osd)?.stat.totalBytes ?? 0;
    let replicas = 0;
    for (const { pgNum, size } of members) replicas += pgNum * size;
    const isRootOverTarget = replicas > osds.size * PGS_PER_OSD;
    for (const { id, pgNum, rawPerStoredByte } of members) {
      const usage = ratio((pools.get(id)?.sums.bytes ?? 0) * rawPerStoredByte, capacity);
      // Sizes are reported by OSDs, and can exceed the reported capacity by any factor.
      const idealPgNum = (Math.min(usage, 1) * osds.size * PGS_PER_OSD) / rawPerStoredByte;
      const target = Math.max(nearestPowerOfTwo(idealPgNum), MIN_PG_NUM);
      const exceedsThreshold =
        target > pgNum * THRESHOLD_FACTOR || target < pgNum / THRESHOLD_FACTOR;
      recommendations.set(id, { pgNum, target, ratio: usage, exceedsThreshold, isRootOverTarget });
    }
  }
  return recommendations;
}

/** Ties round up. The minimum is 1. */
export function nearestPowerOfTwo(value: number): number {
  if (value <= 1) return 1;
  const above = 2 ** Math.ceil(Math.log2(value));
  const below = above / 2;
  return above - value > value - below ? below : above;
}

interface RootPool {
  readonly id: PoolId;
  readonly pgNum: number;
  readonly size: number;
  readonly rawPerStoredByte: number;
}

/** Groups pools by the first bucket that their rule takes. Shadow roots count separately. */
function groupPoolsByRoot(map: OsdMap): Map<number, RootPool[]> {
  const roots = new Map<number, RootPool[]>();
  for (const [id, settings] of map.poolSettings) {
    const info = map.pools.get(id);
    if (info === undefined) continue;
    const ruleId = poolRuleIdOf(map, id);
    const steps = ruleId === undefined ? [] : (map.crush.rules[ruleId]?.steps ?? []);
    const root = steps.find(({ op }) => op === OPCODE.take)?.arg1;
    if (root === undefined) continue;
    const members = roots.get(root) ?? [];
    roots.set(root, members);
    const rawPerStoredByte = rawFactor(info, settings);
    members.push({ id, pgNum: info.pgNum, size: settings.size, rawPerStoredByte });
  }
  return roots;
}

function collectOsds(map: OsdMap, members: readonly RootPool[]): Set<OsdId> {
  // Pools with the same rule share one `osdFractions` result, so the Set removes most duplicates.
  const distinctFractions = new Set(members.map(({ id }) => osdFractions(map, id)));
  return new Set([...distinctFractions].flatMap((fractions) => [...fractions.keys()]));
}
