/** What an agent reports about the disks of its OSDs. */
import { sanitize, truncate } from "../base/format.ts";
import { osdIdCodec } from "../map/osd-info.ts";
import { bool, list, oneOf, optional, record, str, type TypeOf } from "../wire/codec.ts";

export const MAX_DRIVES_PER_DISK = 32;
const MAX_TEXT_LENGTH = 1_024;

/** A physical drive, such as "/dev/sdb". The model and serial number are empty if unknown. */
const drive = record({ device: str, model: str, serial: str });
export type Drive = TypeOf<typeof drive>;
export const driveList = list(drive, { max: MAX_DRIVES_PER_DISK });

export const diskReport = record({
  osd: osdIdCodec,
  role: oneOf("data", "metadata"),
  path: str,
  /** A "failing" disk still works, but SMART predicts its failure. */
  state: oneOf("ok", "failing", "failed", "hung", "read-only", "unmounted"),
  /** The store on a data disk, which is not the OSD's own if the wrong disk is mounted. */
  uuid: optional(str),
  /** "passed", or the problem. Absent without smartctl, or if the drive has no SMART. */
  smart: optional(str),
  isSystemDisk: bool,
  /** As last seen while the disk worked. RAID and LVM can have several. */
  drives: driveList,
});
export type DiskReport = TypeOf<typeof diskReport>;
export type DiskState = DiskReport["state"];

export const isWorking = ({ state }: Pick<DiskReport, "state">): boolean =>
  state === "ok" || state === "failing";

export const cleanDiskText = (text: string): string => sanitize(truncate(text, MAX_TEXT_LENGTH));

const describeDrive = ({ device, model, serial }: Drive): string =>
  [device, model, serial && `serial ${serial}`].filter(Boolean).join(", ");

/** For example, "/mnt/disk1 (/dev/sdb, ST8000NM, serial ZA1)". */
export const describeDisk = ({ path, drives }: Pick<DiskReport, "path" | "drives">): string =>
  drives.length === 0 ? path : `${path} (${drives.map(describeDrive).join("; ")})`;

/** Holds the mount points of the devices that Kelp has formatted. */
export const MANAGED_MOUNTS = "/mnt/kelp";
export const isManagedPath = (path: string): boolean => /^\/mnt\/kelp\/[0-9a-f]{8}$/.test(path);

/** Returns a sentence to append to the result of a removal, if Kelp has formatted the disk. */
export const adviseErasure = (path = ""): string =>
  isManagedPath(path)
    ? `\nThe old disk stays readable. When all PGs are clean, run this on its host:\n  kelp disk erase ${path}`
    : "";

/** A disk that is readable without the current cluster key, or that has been removed but not erased. */
export const diskExposure = record({ path: str, kind: oneOf("unencrypted", "outdated", "unused") });
export type DiskExposure = TypeOf<typeof diskExposure>;
