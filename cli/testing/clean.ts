/**
 * Whether all OSDs of a cluster agree that every PG is clean. They are asked themselves, as they are in this process: the controller
 * hears of it up to a second later, and until then believes what was so before.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Osd } from "../../osd/daemon/osd.ts";

export interface OsdStates {
  readonly running: readonly Pick<Osd, "isUp" | "map" | "pgs">[];
  readonly killed: readonly OsdId[];
}

/** Undefined if it is. */
export function whyNotClean({ running, killed }: OsdStates): string | undefined {
  const newest = running.reduce((epoch, { map }) => Math.max(epoch, map.epoch), 0);
  let pgCount = 0;
  let cleanCount = 0;
  for (const { isUp, map, pgs } of running) {
    if (map.epoch < newest || !isUp) return "not all OSDs are up by the newest map";
    const unnoticed = killed.find((osd) => map.osds.get(osd)?.up === true);
    if (unnoticed !== undefined) return `nobody has noticed yet that osd.${unnoticed} is gone`;
    pgCount = 0;
    for (const { pgNum } of map.pools.values()) pgCount += pgNum;
    // A PG's leader is there for as long as its members are the same.
    for (const { leader } of pgs) if (leader?.isClean === true) cleanCount += 1;
  }
  if (running.length === 0) return "no OSD is running";
  if (cleanCount === pgCount) return undefined;
  const gone = killed.length === 0 ? "" : `; killed: ${killed.join(", ")}`;
  return `${pgCount - cleanCount} of ${pgCount} PGs are not clean${gone}`;
}
