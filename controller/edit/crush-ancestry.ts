/** Queries about the CRUSH hierarchy: an OSD's host, and whether a whole subtree is down. */

import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { shadowIdsOf } from "../../crush/map/classes.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { bucketOf, type CrushMap } from "../../crush/map/types.ts";

const parents = new WeakMap<CrushMap, ReadonlyMap<number, readonly number[]>>();

/** The buckets that contain the item, excluding shadow buckets. */
export function parentsOf(crush: CrushMap, item: number): readonly number[] {
  const cached = parents.get(crush) ?? buildParentIndex(crush);
  parents.set(crush, cached);
  return cached.get(item) ?? [];
}

export function itemNameOf(crush: CrushMap, item: number): string {
  return crush.itemNames.get(item) ?? (item >= 0 ? `osd.${item}` : `bucket ${item}`);
}

/** The OSD's host bucket, or the host name it reported if it has none. */
export function hostOf({ crush, osds }: OsdMap, osd: OsdId): string {
  return findAncestor(crush, osd, "host") ?? osds.get(osd)?.host ?? "";
}

/** The name of the nearest bucket of a type above an item, which is given by its ID or name. */
export function findAncestor(crush: CrushMap, item: number | string, type: string) {
  const start = typeof item === "number" ? item : findIdByName(crush.itemNames, item);
  for (const id of start === undefined ? [] : ancestorsOf(crush, start))
    if (crush.typeNames.get(bucketOf(crush, id)?.type ?? 0) === type) return itemNameOf(crush, id);
  return undefined;
}

/**
 * Returns a predicate for whether an OSD is under a bucket of type `limit` or higher whose OSDs are
 * all down.
 */
export function buildDownSubtreePredicate(map: OsdMap, limit: string): (osd: OsdId) => boolean {
  const { crush } = map;
  let limitType = Number.POSITIVE_INFINITY;
  for (const [type, name] of crush.typeNames) if (name === limit) limitType = type;
  const cached = new Map<number, boolean>();
  const isBucketDown = (id: number): boolean => {
    const isDown = cached.get(id) ?? isSubtreeDown(map, id);
    cached.set(id, isDown);
    return isDown;
  };
  return (osd) => {
    if (limitType === Number.POSITIVE_INFINITY) return false;
    for (const id of ancestorsOf(crush, osd)) {
      if ((bucketOf(crush, id)?.type ?? 0) >= limitType && isBucketDown(id)) return true;
    }
    return false;
  };
}

/** The item's ancestor buckets, nearest first. An item can have several parents. */
function ancestorsOf(crush: CrushMap, item: number): Set<number> {
  const found = new Set<number>(parentsOf(crush, item));
  // Iterating over a Set also visits the elements that are added during the loop.
  for (const id of found) for (const parent of parentsOf(crush, id)) found.add(parent);
  return found;
}

function isSubtreeDown({ crush, osds }: OsdMap, top: number): boolean {
  const below = new Set([top]);
  for (const id of below) {
    if (id >= 0 && osds.get(id as OsdId)?.up === true) return false;
    for (const item of bucketOf(crush, id)?.items ?? []) below.add(item);
  }
  return true;
}

function buildParentIndex(crush: CrushMap): ReadonlyMap<number, readonly number[]> {
  const shadows = shadowIdsOf(crush);
  const found = new Map<number, number[]>();
  for (const bucket of crush.buckets) {
    if (bucket === undefined || shadows.has(bucket.id)) continue;
    for (const item of bucket.items) {
      const buckets = found.get(item);
      if (buckets === undefined) found.set(item, [bucket.id]);
      else buckets.push(bucket.id);
    }
  }
  return found;
}
