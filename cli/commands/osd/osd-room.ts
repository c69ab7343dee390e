/** Whether the data of an OSD would have a place without it. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { isOsd } from "../../../cluster/map/placement.ts";

/** How many PGs would have fewer copies than now if that OSD were out: all others are taken, as where hosts are as few as copies. */
export function pgsWithoutRoom(map: OsdMap, osd: OsdId): number {
  const share = map.shares.get(osd);
  if (share === undefined) return 0;
  const shares = new Map(map.shares).set(osd, { ...share, weight: 0 });
  const [now, later] = [placementOf(map), placementOf({ ...map, shares })];
  let count = 0;
  for (const [pool, { pgNum }] of map.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      const [before, after] = [now, later].map(
        (placement) => placement.pgToUp({ pool, seed }).osds.filter(isOsd).length,
      );
      if ((after ?? 0) < (before ?? 0)) count += 1;
    }
  }
  return count;
}
