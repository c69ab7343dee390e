/** OSD status names and the state filters of `kelp osd ls` and `kelp osd tree`. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Style } from "../../output/text.ts";

export const OSD_FILTERS = ["up", "down", "in", "out", "destroyed"] as const;
export type OsdFilter = (typeof OSD_FILTERS)[number];

export type OsdStatus = "up" | "down" | "new" | "destroyed";

/** An OSD that has never been up is reported as new, not down. */
export function osdStatus({ up, destroyed, isNew }: OsdInfo): OsdStatus {
  if (up) return "up";
  if (destroyed) return "destroyed";
  return isNew ? "new" : "down";
}

export const STATUS_STYLE: Readonly<Record<OsdStatus, Style>> = {
  up: "good",
  down: "bad",
  new: "warning",
  destroyed: "bad",
};

/** Returns true if the OSD matches every filter. */
export function matchesFilters(map: OsdMap, id: OsdId, filters: readonly OsdFilter[]): boolean {
  const info = map.osds.get(id);
  if (info === undefined) return false;
  const isIn = (map.reweights.get(id)?.weight ?? 0) > 0;
  const states: Readonly<Record<OsdFilter, boolean>> = {
    up: info.up,
    down: !info.up,
    in: isIn,
    out: !isIn,
    destroyed: info.destroyed,
  };
  return filters.every((filter) => states[filter]);
}

export function osdIds({ osds }: OsdMap): OsdId[] {
  return [...osds.keys()].sort((left, right) => left - right);
}
