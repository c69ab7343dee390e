/** Commands that edit the CRUSH hierarchy: buckets, devices and their weights. */

import { hasSameContent } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import {
  addBucket,
  addDevice,
  linkItem,
  moveItem,
  removeItem,
  renameItem,
  reweightItem,
  swapBuckets,
  unlinkItem,
} from "../../crush/map/builder.ts";
import { CrushError, type CrushErrorCode } from "../../crush/map/error.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { formatWeight, MAX_DEVICE_WEIGHT, WEIGHT_ONE } from "../../crush/map/weight.ts";
import { itemNameOf } from "../edit/crush-ancestry.ts";
import {
  type EditResult,
  edit,
  type Rejection,
  type RejectionCode,
  rejected,
} from "../edit/edit.ts";
import type { CommandResult } from "./command-context.ts";
import { formatChoices, isRejection } from "./format.ts";
import { findBucket, findItem, findOsd, parentsOf } from "./lookup.ts";

const REJECTION_BY_CRUSH_ERROR: Partial<Record<CrushErrorCode, RejectionCode>> = {
  UNKNOWN: "NOT_FOUND",
  DUPLICATE: "EXISTS",
  IN_USE: "IN_USE",
};

/**
 * Runs a CRUSH edit as a command, turning CRUSH errors into rejections. `noOpDescription` is the
 * result message if the edit has no effect.
 */
export function editCrush(
  pending: OsdMap,
  change: (crush: CrushMap) => CrushMap,
  description: string,
  noOpDescription = description,
): EditResult {
  try {
    const map = { ...pending, crush: change(pending.crush) };
    return hasSameContent(pending, map) ? edit(pending, noOpDescription) : edit(map, description);
  } catch (error) {
    if (!(error instanceof CrushError)) throw error;
    return rejected(REJECTION_BY_CRUSH_ERROR[error.code] ?? "INVALID", error.message);
  }
}

export function crushAddBucket(
  pending: OsdMap,
  { name, bucketType, parent }: CommandOf<"crushAddBucket">,
): CommandResult {
  const { crush } = pending;
  const type = findIdByName(crush.typeNames, bucketType);
  if (type === undefined || type === 0) {
    const names = [...crush.typeNames].filter(([id]) => id > 0).map(([, other]) => other);
    return rejected(
      "NOT_FOUND",
      `bucket type "${bucketType}" does not exist${formatChoices("types", names)}`,
    );
  }
  const parentBucket = parent === undefined ? undefined : findBucket(crush, parent);
  if (parentBucket !== undefined && isRejection(parentBucket)) return parentBucket;
  const description = `added ${bucketType} "${name}"${parent === undefined ? "" : ` to "${parent}"`}`;
  const existing = findBucket(crush, name);
  if (!isRejection(existing)) {
    const isInParent = parentBucket === undefined ? true : parentBucket.items.includes(existing.id);
    if (existing.type === type && isInParent) {
      return edit(pending, `${bucketType} "${name}" already exists`);
    }
  }
  const bucket = { name, type: bucketType, ...(parent !== undefined && { parent }) };
  return editCrush(pending, (map) => addBucket(map, bucket), description);
}

/** The OSD must exist in the OSD map. A device that was unlinked is linked again. */
export function crushAdd(
  pending: OsdMap,
  { osd, weight: requestedWeight, parent, deviceClass }: CommandOf<"crushAdd">,
): CommandResult {
  const { crush } = pending;
  const state = findOsd(pending, osd);
  if (isRejection(state)) return state;
  const weight = parseDeviceWeight(requestedWeight);
  if (typeof weight !== "number") return weight;
  const parentBucket = findBucket(crush, parent);
  if (isRejection(parentBucket)) return parentBucket;
  const description = `added osd.${osd} to "${parent}" with weight ${formatWeight(weight)}`;
  const name = crush.itemNames.get(osd);
  if (name === undefined) {
    const device = { id: osd, name: `osd.${osd}`, weight, parent };
    const deviceWithClass = deviceClass === undefined ? device : { ...device, deviceClass };
    return editCrush(pending, (map) => addDevice(map, deviceWithClass), description);
  }
  const [currentParent] = parentsOf(crush, osd);
  if (currentParent === undefined) {
    const relink = (map: CrushMap): CrushMap =>
      reweightItem(moveItem(map, { item: name, parent }), { item: name, weight });
    return editCrush(pending, relink, description);
  }
  if (currentParent.id === parentBucket.id && deviceWeight(crush, osd) === weight) {
    return edit(pending, `osd.${osd} is already in "${parent}" with that weight`);
  }
  const where = itemNameOf(crush, currentParent.id);
  return rejected("EXISTS", `osd.${osd} is already in "${where}"; move or reweight it instead`);
}

export function crushMove(
  pending: OsdMap,
  { item, parent }: CommandOf<"crushMove">,
): CommandResult {
  const error = checkItemExists(pending.crush, item) ?? checkBucketExists(pending.crush, parent);
  if (error !== undefined) return error;
  const description = `moved "${item}" to "${parent}"`;
  const noOp = `"${item}" is already in "${parent}"`;
  return editCrush(pending, (map) => moveItem(map, { item, parent }), description, noOp);
}

export function crushLink(
  pending: OsdMap,
  { item, parent }: CommandOf<"crushLink">,
): CommandResult {
  const { crush } = pending;
  const id = findItem(crush, item);
  if (typeof id !== "number") return id;
  const parentBucket = findBucket(crush, parent);
  if (isRejection(parentBucket)) return parentBucket;
  if (parentBucket.items.includes(id)) return edit(pending, `"${item}" is already in "${parent}"`);
  const description = `linked "${item}" into "${parent}"`;
  return editCrush(pending, (map) => linkItem(map, { item, parent }), description);
}

export function crushUnlink(
  pending: OsdMap,
  { item, parent }: CommandOf<"crushUnlink">,
): CommandResult {
  const { crush } = pending;
  const id = findItem(crush, item);
  if (typeof id !== "number") return id;
  const parentBucket = findBucket(crush, parent);
  if (isRejection(parentBucket)) return parentBucket;
  if (!parentBucket.items.includes(id)) return edit(pending, `"${item}" is not in "${parent}"`);
  const description = `unlinked "${item}" from "${parent}"`;
  return editCrush(pending, (map) => unlinkItem(map, { item, parent }), description);
}

export function crushRemove(pending: OsdMap, { item }: CommandOf<"crushRemove">): CommandResult {
  const error = checkItemExists(pending.crush, item);
  if (error !== undefined) return error;
  const description = `removed "${item}" from the CRUSH map`;
  return editCrush(pending, (map) => removeItem(map, item), description);
}

export function crushRename(
  pending: OsdMap,
  { from, to }: CommandOf<"crushRename">,
): CommandResult {
  const error = checkBucketExists(pending.crush, from);
  if (error !== undefined) return error;
  if (from === to) return edit(pending, `bucket "${from}" already has that name`);
  const description = `renamed bucket "${from}" to "${to}"`;
  return editCrush(pending, (map) => renameItem(map, { from, to }), description);
}

export function crushSwap(
  pending: OsdMap,
  { first, second }: CommandOf<"crushSwap">,
): CommandResult {
  const error = checkBucketExists(pending.crush, first) ?? checkBucketExists(pending.crush, second);
  if (error !== undefined) return error;
  const description = `swapped buckets "${first}" and "${second}"`;
  const noOp = `"${first}" and "${second}" have the same contents`;
  return editCrush(pending, (map) => swapBuckets(map, { first, second }), description, noOp);
}

export function crushReweight(
  pending: OsdMap,
  { item, weight: requestedWeight }: CommandOf<"crushReweight">,
): CommandResult {
  const error = checkItemExists(pending.crush, item);
  if (error !== undefined) return error;
  const weight = parseDeviceWeight(requestedWeight);
  if (typeof weight !== "number") return weight;
  const description = `set CRUSH weight of "${item}" to ${formatWeight(weight)}`;
  const noOp = `"${item}" already has CRUSH weight ${formatWeight(weight)}`;
  return editCrush(pending, (map) => reweightItem(map, { item, weight }), description, noOp);
}

function checkItemExists(crush: CrushMap, name: string): Rejection | undefined {
  const item = findItem(crush, name);
  return typeof item === "number" ? undefined : item;
}

function checkBucketExists(crush: CrushMap, name: string): Rejection | undefined {
  const bucket = findBucket(crush, name);
  return isRejection(bucket) ? bucket : undefined;
}

/** Converts to 16.16 fixed point as Ceph's CLI does: through a 32-bit float, truncating. */
function parseDeviceWeight(requestedWeight: number): number | Rejection {
  const weight = Math.trunc(Math.fround(requestedWeight) * WEIGHT_ONE);
  if (weight >= 0 && weight <= MAX_DEVICE_WEIGHT) return weight;
  const max = MAX_DEVICE_WEIGHT / WEIGHT_ONE;
  return rejected("INVALID", `CRUSH weight must be between 0 and ${max}, got ${requestedWeight}`);
}

function deviceWeight(crush: CrushMap, device: number): number | undefined {
  const [parentBucket] = parentsOf(crush, device);
  return parentBucket && itemWeightsOf(parentBucket)[parentBucket.items.indexOf(device)];
}
