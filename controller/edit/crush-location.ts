/**
 * Sets the CRUSH location of a booting OSD (Ceph's osd_crush_update_on_start).
 *
 * The OSD goes under its host bucket, which is created under the default root if necessary. An OSD
 * that already has a location moves only if its host name changed, so manual placement is kept.
 */

import type { OsdId } from "../../cluster/base/ids.ts";
import type { Command } from "../../cluster/message/command.ts";
import { addBucket, addDevice, moveItem, setDeviceClass } from "../../crush/map/builder.ts";
import { CrushError } from "../../crush/map/error.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { bucketOf, type CrushMap } from "../../crush/map/types.ts";
import { MAX_DEVICE_WEIGHT, parseWeight, WEIGHT_ONE } from "../../crush/map/weight.ts";
import { parentsOf } from "./crush-ancestry.ts";

/** The root for new host buckets. */
export const DEFAULT_ROOT = "default";

/** Ceph's default bucket types, used if the map has none. */
const TYPE_NAMES = [
  "osd",
  "host",
  "chassis",
  "rack",
  "row",
  "pdu",
  "pod",
  "room",
  "datacenter",
  "zone",
  "region",
  "root",
] as const;

const TEBIBYTE = 2 ** 40;
/** Minimum CRUSH weight. A tiny disk must not round to 0, where it would silently get no data. */
const MIN_WEIGHT = 0.0001;

export interface OsdLocation {
  readonly osd: OsdId;
  readonly host: string;
  /** Empty if the OSD has no device class. */
  readonly deviceClass: string;
  readonly bytes: number;
  /** The OSD reported a different host at its previous boot. */
  readonly isHostNew: boolean;
}

export type LocationResult =
  | { readonly type: "placed"; readonly crush: CrushMap }
  | { readonly type: "failed"; readonly reason: string };

/** Adds or moves the OSD under its host. Returns the same CRUSH map if it needs no change. */
export function placeOsd(crush: CrushMap, location: OsdLocation): LocationResult {
  try {
    return { type: "placed", crush: withDeviceClass(linkUnderHost(crush, location), location) };
  } catch (error) {
    if (!(error instanceof CrushError)) throw error;
    return { type: "failed", reason: error.message };
  }
}

export function hasLocation(crush: CrushMap, osd: OsdId): boolean {
  return parentsOf(crush, osd).length > 0;
}

/** The size in TiB, rounded to four decimals as in Ceph, in 16.16 fixed point. */
export function crushWeightForSize(bytes: number): number {
  const tebibytes = Math.min(
    Math.max(bytes / TEBIBYTE, MIN_WEIGHT),
    MAX_DEVICE_WEIGHT / WEIGHT_ONE,
  );
  return parseWeight(tebibytes.toFixed(4), "device");
}

function linkUnderHost(crush: CrushMap, location: OsdLocation): CrushMap {
  const { osd, host, bytes, deviceClass, isHostNew } = location;
  if (hasLocation(crush, osd) && (!isHostNew || isUnderHost(crush, osd, host))) return crush;
  const withBucket = withHost(crush, host);
  // A device that was unlinked from all buckets still has a name, but no weight.
  const item = withBucket.itemNames.get(osd);
  if (item !== undefined && hasLocation(crush, osd))
    return moveItem(withBucket, { item, parent: host });
  const name = item ?? `osd.${osd}`;
  return addDevice(withoutName(withBucket, osd), {
    id: osd,
    name,
    weight: crushWeightForSize(bytes),
    parent: host,
    ...(deviceClass === "" ? {} : { deviceClass }),
  });
}

export function isUnderHost(crush: CrushMap, osd: OsdId, host: string): boolean {
  return parentsOf(crush, osd).some((id) => crush.itemNames.get(id) === host);
}

/** Sets the reported device class, unless the OSD already has one. */
function withDeviceClass(crush: CrushMap, { osd, deviceClass }: OsdLocation): CrushMap {
  const device = crush.itemNames.get(osd);
  if (deviceClass === "" || device === undefined || crush.itemClasses.has(osd)) return crush;
  return setDeviceClass(crush, { device, deviceClass });
}

function withHost(crush: CrushMap, host: string): CrushMap {
  const id = findIdByName(crush.itemNames, host);
  if (id === undefined)
    return addBucket(withRoot(crush), { name: host, type: "host", parent: DEFAULT_ROOT });
  const type = crush.typeNames.get(bucketOf(crush, id)?.type ?? 0);
  if (type === "host") return crush;
  throw new CrushError("MISPLACED", `CRUSH item "${host}" has type ${type}, not host`);
}

export function withRoot(crush: CrushMap): CrushMap {
  if (findIdByName(crush.itemNames, DEFAULT_ROOT) !== undefined) return crush;
  const typeNames = crush.typeNames.size > 0 ? crush.typeNames : new Map(TYPE_NAMES.entries());
  return addBucket({ ...crush, typeNames }, { name: DEFAULT_ROOT, type: "root" });
}

function withoutName(crush: CrushMap, osd: OsdId): CrushMap {
  if (!crush.itemNames.has(osd)) return crush;
  const itemNames = new Map(crush.itemNames);
  itemNames.delete(osd);
  return { ...crush, itemNames };
}

/** Every command is idempotent, so OSDs of one host or zone can run the plan concurrently. */
export function planHost(crush: CrushMap, host: string, type: string, domain: string | undefined) {
  const findId = (name: string) => findIdByName(crush.itemNames, name);
  // For an existing bucket, the command only checks the type.
  const ensure = (name: string, bucketType: string, parent: string): Command => ({
    type: "crushAddBucket",
    name,
    bucketType,
    parent: findId(name) === undefined ? parent : undefined,
  });
  const hostId = findId(host);
  const ensureHost = ensure(host, "host", domain ?? DEFAULT_ROOT);
  if (domain === undefined) return [ensureHost];
  const ensureDomain = ensure(domain, type, DEFAULT_ROOT);
  if (hostId === undefined) return [ensureDomain, ensureHost];
  const isMovable = parentsOf(crush, hostId).every(
    (id) =>
      id === findId(DEFAULT_ROOT) || crush.typeNames.get(bucketOf(crush, id)?.type ?? 0) === type,
  );
  const move = { type: "crushMove", item: host, parent: domain } as const;
  return isMovable ? [ensureHost, ensureDomain, move] : [ensureHost];
}
