/** Small cluster maps for tests that need no ZooKeeper. */
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import type { MapFlag, OsdMap } from "../../../cluster/map/osd-map.ts";
import { buildOsdMap, published } from "../map/osd-map-fixture.ts";

export const POOL: PoolId = poolId(1);
export const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: 4, size: 2 }] });

export function flagged(map: OsdMap, ...flags: MapFlag[]): OsdMap {
  return published(map, { ...map, flags: new Set(flags) });
}

export function withoutPool(map: OsdMap, pool = POOL): OsdMap {
  const [pools, poolSettings] = [new Map(map.pools), new Map(map.poolSettings)];
  pools.delete(pool);
  poolSettings.delete(pool);
  return published(map, { ...map, pools, poolSettings });
}
