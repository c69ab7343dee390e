/** Decides from the cluster map whether a background job should add data to a pool. */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf, pgMappingOf } from "../../cluster/map/pg-interval.ts";

const problems = new WeakMap<OsdMap, Map<PoolId, string | undefined>>();

/** Like backfill, a job stops at the backfillfull ratio, which leaves room for client writes. */
export function findPoolProblem(map: OsdMap, pool: PoolId): string | undefined {
  const byPool = problems.get(map) ?? new Map<PoolId, string | undefined>();
  if (!byPool.has(pool)) problems.set(map, byPool.set(pool, examinePool(map, pool)));
  return byPool.get(pool);
}

function examinePool(map: OsdMap, pool: PoolId): string | undefined {
  const info = map.pools.get(pool);
  if (info === undefined) return "its pool does not exist";
  if (info.isQuotaFull) return "its pool has reached its quota";
  for (let seed = 0; ; seed++) {
    const mapping = pgMappingOf(map, { pool, seed });
    if (mapping === undefined) return undefined;
    const osds = membersOf(mapping.acting);
    if (osds.length < mapping.minSize) return "too few OSDs of its pool are up";
    for (const osd of osds) {
      const fullness = map.osds.get(osd)?.fullness;
      if (fullness === "backfillfull" || fullness === "full") return `osd.${osd} is ${fullness}`;
    }
  }
}
