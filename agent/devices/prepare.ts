/**
 * Turns the devices on a command line into mounted directories, which are all that the rest of Kelp
 * sees. Only the CLI calls this, as root (invariant S30).
 *
 * A blank device is formatted. One that has Kelp's label is only mounted, so a command can be
 * repeated, and a disk can move to another host.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { refusalError, usageError } from "../../cluster/base/operation-error.ts";
import { isRoot } from "../../cluster/kv/path-owner.ts";
import {
  type BlockDevice,
  describeDevice,
  findUuid,
  inspectDevice,
  isDevicePath,
  LABEL,
  runTool,
  whyNotBlank,
} from "./block-device.ts";
import { findManagedDisk, mountDisk, mountPointOf, withDeviceLock } from "./mounts.ts";

export interface DeviceOptions {
  /** Throws unless the user agrees. Without it, blank devices are refused. */
  readonly confirm?: ((consequence: string) => void) | undefined;
  readonly notify: (text: string) => void;
}

export function requireLocalRoot(): void {
  if (!isRoot()) throw usageError("only root can use a device; run this command with sudo");
  if (!existsSync("/run/systemd/system") || !existsSync("/run/udev/control"))
    throw usageError("a device needs systemd and udev; mount it yourself, and pass the directory");
}

/** Checks all devices before it changes one. Returns a function that replaces each with its mount point. */
export async function prepareDevices(
  paths: readonly (string | undefined)[],
  options: DeviceOptions,
): Promise<(path: string) => string> {
  const names = paths.filter((path) => path !== undefined).filter(isDevicePath);
  if (names.length === 0) return (path) => path;
  requireLocalRoot();
  return await withDeviceLock(async () => {
    const devices = names.map(inspectDevice);
    const blank = selectBlank(devices, options.confirm !== undefined);
    for (const device of devices) requireOnlyCopy(device);
    if (blank.length > 0) {
      const lines = blank.map((device) => `\n  ${describeDevice(device)}`);
      options.confirm?.(`this formats these devices:${lines.join("")}`);
    }
    const mountPoints: string[] = [];
    for (const device of devices) {
      const description = describeDevice(device);
      const uuid = findUuid(device) ?? randomUUID();
      if (blank.includes(device)) {
        options.notify(`formatting ${description}`);
        createFileSystem(device.path, "-L", LABEL, "-U", uuid);
      }
      await mountDisk({ uuid, description }, device.path);
      mountPoints.push(mountPointOf(uuid));
      options.notify(`${device.path} is mounted at ${mountPointOf(uuid)}`);
    }
    return (path) => mountPoints[names.indexOf(path)] ?? path;
  });
}

/** Returns the devices to format. Throws unless Kelp has prepared all of the others. */
export function selectBlank(devices: readonly BlockDevice[], mayFormat: boolean): BlockDevice[] {
  const identities = devices.map((device) => findUuid(device) ?? device.path);
  const repeated = devices[identities.findIndex((each, at) => identities.indexOf(each) !== at)];
  if (repeated) throw usageError(`${repeated.path} is given twice, or with a copy of itself`);
  const blank = devices.filter((device) => findUuid(device) === undefined);
  for (const device of blank) {
    const reason = mayFormat ? whyNotBlank(device) : "Kelp has not formatted it";
    if (reason === undefined) continue;
    const hint = mayFormat
      ? "Choose a blank drive from lsblk --fs, or pass a mounted directory."
      : "Omit it, or mount it and pass the directory. For a new disk, use kelp disk add.";
    throw refusalError(`cannot use ${describeDevice(device)}: ${reason}`, hint);
  }
  return blank;
}

/** Returns the attached devices that have the UUID. */
export function listDevicesWith(uuid: string): string[] {
  const lines = runTool(["lsblk", "--raw", "--paths", "-o", "KNAME,UUID"]).split("\n");
  return [...new Set(lines)].flatMap((line) =>
    line.endsWith(` ${uuid}`) ? line.split(" ", 1) : [],
  );
}

/** Mounts go by UUID, so with a clone attached, either device could be used. */
export function requireOnlyCopy(device: BlockDevice): void {
  const uuid = findUuid(device);
  if (uuid === undefined) return;
  const copy = listDevicesWith(uuid).find((path) => path !== device.path);
  if (copy) throw refusalError(`${device.path} and ${copy} are copies of one disk`, "Detach one.");
  const known = findManagedDisk(mountPointOf(uuid));
  if (known && known.uuid !== uuid)
    throw refusalError(`another disk uses ${mountPointOf(uuid)}`, "Use this one in another host.");
  if (!known && device.isBusy) throw refusalError(`${device.path} is in use`, "Unmount it first.");
}

/** mke2fs writes the primary superblock last, so an interrupted run leaves no signature. */
function createFileSystem(path: string, ...options: string[]): void {
  runTool(["mkfs.ext4", "-q", "-m", "0", ...options, path]);
}
