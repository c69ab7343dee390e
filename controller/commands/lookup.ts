/** Looks up the OSDs and CRUSH items that a command names. */

import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdInfo, OsdReweight } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { shadowIdsOf } from "../../crush/map/classes.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { bucketOf, type CrushBucket, type CrushMap } from "../../crush/map/types.ts";
import { itemNameOf, parentsOf as parentIdsOf } from "../edit/crush-ancestry.ts";
import { type Rejection, rejected } from "../edit/edit.ts";
import { formatChoices, isRejection } from "./format.ts";

export interface OsdState {
  readonly info: OsdInfo;
  readonly reweight: OsdReweight;
}

export function findOsd(map: OsdMap, osd: OsdId): OsdState | Rejection {
  const info = map.osds.get(osd);
  const reweight = map.reweights.get(osd);
  if (info !== undefined && reweight !== undefined) return { info, reweight };
  const ids = [...map.osds.keys()].sort((left, right) => left - right);
  const names = ids.map((id) => `osd.${id}`);
  return rejected("NOT_FOUND", `osd.${osd} does not exist${formatChoices("OSDs", names)}`);
}

/** Removes duplicates. Fails if the list is empty or an OSD does not exist. */
export function findOsds(
  map: OsdMap,
  osds: readonly OsdId[],
): ReadonlyMap<OsdId, OsdState> | Rejection {
  if (osds.length === 0) return rejected("INVALID", "no OSD specified");
  const found = new Map<OsdId, OsdState>();
  for (const osd of osds) {
    const state = findOsd(map, osd);
    if (isRejection(state)) return state;
    found.set(osd, state);
  }
  return found;
}

export function withOsdStates(map: OsdMap, changed: ReadonlyMap<OsdId, OsdState>): OsdMap {
  const osds = new Map(map.osds);
  const reweights = new Map(map.reweights);
  for (const [osd, { info, reweight }] of changed) {
    osds.set(osd, info);
    reweights.set(osd, reweight);
  }
  return { ...map, osds, reweights };
}

/** Looks up a device or bucket ID by name. Shadow buckets are hidden. */
export function findItem(crush: CrushMap, name: string): number | Rejection {
  const id = findIdByName(crush.itemNames, name);
  if (id !== undefined && !shadowIdsOf(crush).has(id)) return id;
  const choices = formatChoices("buckets", bucketNames(crush));
  return rejected("NOT_FOUND", `CRUSH item "${name}" does not exist${choices}`);
}

export function findBucket(crush: CrushMap, name: string): CrushBucket | Rejection {
  const id = findItem(crush, name);
  if (typeof id !== "number") return id;
  const bucket = bucketOf(crush, id);
  if (bucket !== undefined) return bucket;
  const choices = formatChoices("buckets", bucketNames(crush));
  return rejected("INVALID", `"${name}" is a device, not a bucket${choices}`);
}

/** The buckets that contain the item, excluding shadow buckets. */
export function parentsOf(crush: CrushMap, item: number): CrushBucket[] {
  return parentIdsOf(crush, item).flatMap((id) => bucketOf(crush, id) ?? []);
}

export function rejectUnknownRule(crush: CrushMap, name: string): Rejection {
  const choices = formatChoices("rules", [...crush.ruleNames.values()]);
  return rejected("NOT_FOUND", `CRUSH rule "${name}" does not exist${choices}`);
}

function bucketNames(crush: CrushMap): string[] {
  const shadowIds = shadowIdsOf(crush);
  return crush.buckets
    .filter((bucket) => bucket !== undefined)
    .filter(({ id }) => !shadowIds.has(id))
    .map(({ id }) => itemNameOf(crush, id));
}
