/** Decides from the cluster map whether a background job should add data to a pool. */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf, pgMappingOf } from "../../cluster/map/pg-interval.ts";

interface Problems {
  readonly outage?: string;
  readonly fullness?: string | undefined;
}

const cache = new WeakMap<OsdMap, Map<PoolId, Problems>>();

/** Like backfill, a job stops at the backfillfull ratio, which leaves room for client writes. */
export function findPoolProblem(
  map: OsdMap,
  pool: PoolId,
  { ignoresFullness = false } = {},
): string | undefined {
  const { outage, fullness } = cache
    .getOrInsertComputed(map, () => new Map())
    .getOrInsertComputed(pool, () => examinePool(map, pool));
  return outage ?? (ignoresFullness ? undefined : fullness);
}

function examinePool(map: OsdMap, pool: PoolId): Problems {
  const info = map.pools.get(pool);
  if (info === undefined) return { outage: "its pool does not exist" };
  if (info.isQuotaFull) return { outage: "its pool has reached its quota" };
  let problem: string | undefined;
  for (let seed = 0; ; seed++) {
    const mapping = pgMappingOf(map, { pool, seed });
    if (mapping === undefined) return { fullness: problem };
    const osds = membersOf(mapping.acting);
    if (osds.length < mapping.minSize) return { outage: "too few OSDs of its pool are up" };
    for (const osd of osds) {
      const fullness = map.osds.get(osd)?.fullness;
      if (fullness === "backfillfull" || fullness === "full")
        problem ??= `osd.${osd} is ${fullness}`;
    }
  }
}
