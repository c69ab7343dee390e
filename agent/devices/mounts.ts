/**
 * The devices that Kelp mounts on this host. Only root can write any of these files (invariant N30).
 *
 *   /var/lib/kelp-disks/ID.json             the record, where ID is the start of the device's UUID
 *   /var/lib/kelp-disks/ID.key, ID.header   the key and a header copy, if the disk is encrypted
 *   /etc/systemd/system/mnt-kelp-ID.mount   mounts /mnt/kelp/ID at boot, or when the device appears
 *
 * A disk has the same path on every host, so an OSD's link to its metadata disk stays valid.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { chmod, rm, rmdir } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { ignoreMissing, syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { isManagedPath, MANAGED_MOUNTS } from "../../cluster/message/disk.ts";
import { parseObject } from "../../osd/daemon/data-directory.ts";
import { withDirectoryErrors } from "../layout/data-directory.ts";
import { lockDirectory } from "../layout/lock.ts";
import { runTool } from "./block-device.ts";
import { LuksDevice, type SealTarget } from "./luks.ts";

const STATE_DIRECTORY = "/var/lib/kelp-disks";
const UNIT_DIRECTORY = "/etc/systemd/system";
/** How long kelp.service waits at boot for a missing disk. */
const DEVICE_TIMEOUT_SECONDS = 10;
const LOCK_TIMEOUT_SECONDS = 60;
/** The service that replaces disk keys after a rotation of the cluster key (host/disk-keys.ts). */
export const RESEAL_UNIT = "kelp-disk-keys";
const UNIT_HEADER = "# Written by kelp. Remove it with kelp disk erase.";

/** The record of a device that Kelp mounts. luks.ts explains seals and recipients. */
export interface ManagedDisk {
  readonly uuid: string;
  /** The device as it was last seen, to identify it after a failure. */
  readonly description: string;
  /** Set if the disk is encrypted. */
  readonly sealedTo?: SealTarget | undefined;
  /**
   * The recipient that the disk had when root added it, recorded at the first reseal. It lets the
   * real cluster key take the disk back after a reseal to a forged one.
   */
  readonly origin?: string | undefined;
}

/**
 * Returns the first 8 characters. It and the functions below also accept an ID instead of a UUID.
 */
const idOf = (uuid: string) => uuid.slice(0, 8);
export const mountPointOf = (uuid: string) => join(MANAGED_MOUNTS, idOf(uuid));
export const deviceLinkOf = (uuid: string) => `/dev/disk/by-uuid/${uuid}`;
export const mappingOf = (uuid: string) => `kelp-${idOf(uuid)}`;
export const statePathOf = (uuid: string, type: string) =>
  join(STATE_DIRECTORY, `${idOf(uuid)}.${type}`);
const mountUnitOf = (uuid: string) => `mnt-kelp-${idOf(uuid)}.mount`;

/** Returns undefined if Kelp has no record for the mount point. Throws if the record is damaged. */
export function findManagedDisk(mountPoint: string): ManagedDisk | undefined {
  const path = join(STATE_DIRECTORY, `${basename(mountPoint)}.json`);
  if (!isManagedPath(mountPoint) || !existsSync(path)) return undefined;
  const { uuid, description, sealedTo, origin }: Partial<ManagedDisk> = parseObject(
    readFileSync(path, "utf8"),
  );
  if (typeof uuid !== "string" || mountPointOf(uuid) !== mountPoint)
    throw usageError(`${path} is damaged; delete it, and run kelp disk add with its device`);
  return { uuid, description: String(description), sealedTo, origin };
}

/** Returns the mount point of each disk that has a record, even if the disk is not mounted. */
export function listMountPoints(): string[] {
  const names = existsSync(STATE_DIRECTORY) ? readdirSync(STATE_DIRECTORY) : [];
  // Each name starts with the disk's ID, which is all that `mountPointOf` reads.
  return names.filter((name) => name.endsWith(".json")).map(mountPointOf);
}

export const hasEncryptedDisks = () =>
  listMountPoints().some((path) => existsSync(statePathOf(basename(path), "key")));

/** Returns a handle for the disk's LUKS header. It does not unlock the disk. */
export function openLuks(uuid: string, device = deviceLinkOf(uuid)): LuksDevice {
  return new LuksDevice(device, {
    key: statePathOf(uuid, "key"),
    header: statePathOf(uuid, "header"),
  });
}

/** Shreds the disk's key, its header copy and any temporary files, but keeps its record. */
export function shredKeyFiles(uuid: string): void {
  const paths = readdirSync(STATE_DIRECTORY).map((name) => join(STATE_DIRECTORY, name));
  for (const path of paths.filter((each) => each.startsWith(statePathOf(uuid, ""))))
    if (!path.endsWith(".json")) runTool(["shred", "--force", "--remove", path]);
}

/** Runs `work` while no other process changes this host's devices. The lock is not reentrant. */
export async function withDeviceLock<T>(work: () => Promise<T>): Promise<T> {
  await createPublicDirectory(STATE_DIRECTORY);
  const lock = new AbortController();
  for (let seconds = 0; ; seconds++) {
    const hasLock = await lockDirectory(STATE_DIRECTORY, lock.signal);
    if (hasLock) break;
    if (seconds === LOCK_TIMEOUT_SECONDS)
      throw new OperationError("BUSY", "another command is changing this host's devices");
    await delay(1_000);
  }
  return await withDirectoryErrors(STATE_DIRECTORY, work).finally(() => lock.abort());
}

export function saveRecord(disk: ManagedDisk): Promise<void> {
  return writePublicFile(statePathOf(disk.uuid, "json"), `${JSON.stringify(disk)}\n`);
}

/** Saves the disk's record, and mounts the disk now and at each boot. */
export async function mountDisk(disk: ManagedDisk, device: string): Promise<void> {
  await saveRecord(disk);
  await createPublicDirectory(mountPointOf(disk.uuid));
  // The units refer to /dev/disk/by-uuid, so wait until udev has read the new UUID.
  runTool(["udevadm", "trigger", "--settle", device]);
  await enableUnit(mountUnitOf(disk.uuid), formatUnits(disk));
}

/** Writes `files`, given by name, to the systemd directory. Then enables and starts `unit`. */
export async function enableUnit(unit: string, files: Record<string, string>): Promise<void> {
  for (const [name, text] of Object.entries(files))
    await writePublicFile(join(UNIT_DIRECTORY, name), text);
  runTool(["systemctl", "enable", "--now", unit]);
  // systemctl does not sync the links that it creates.
  runTool(["sync", "--file-system", UNIT_DIRECTORY]);
}

/** Stops and disables the disk's units, which also locks an encrypted disk. */
export function unmountDisk(disk: ManagedDisk): void {
  for (const name of Object.keys(formatUnits(disk))) {
    if (name.endsWith(".conf") || !existsSync(join(UNIT_DIRECTORY, name))) continue;
    runTool(["systemctl", "stop", name]);
    runTool(["systemctl", "disable", name]);
  }
}

/**
 * Deletes this host's files for an unmounted disk, including its key. The record is deleted last,
 * so that an interrupted call can be repeated.
 */
export async function forgetDisk(disk: ManagedDisk): Promise<void> {
  for (const name of Object.keys(formatUnits(disk)))
    await rm(join(UNIT_DIRECTORY, name), { force: true });
  runTool(["systemctl", "daemon-reload"]);
  await ignoreMissing(rmdir(mountPointOf(disk.uuid)));
  shredKeyFiles(disk.uuid);
  await rm(statePathOf(disk.uuid, "json"));
  runTool(["sync", "--file-system", STATE_DIRECTORY]);
}

/**
 * Returns the disk's systemd files by name, in the order in which `unmountDisk` stops the units.
 */
function formatUnits({ uuid, sealedTo }: ManagedDisk): Record<string, string> {
  // systemd names a device's unit after its path, with "-" escaped and "/" replaced by "-".
  const escapedLink = `by-uuid/${uuid}`.replaceAll("-", "\\x2d").replace("/", "-");
  const device = `dev-disk-${escapedLink}.device`;
  const unlockUnit = `kelp-unlock-${idOf(uuid)}.service`;
  const unlock = `${UNIT_HEADER}
[Unit]
Description=Unlock Kelp disk ${idOf(uuid)}
DefaultDependencies=no
IgnoreOnIsolate=yes
RequiresMountsFor=${STATE_DIRECTORY}
BindsTo=${device}
After=${device} systemd-udevd-kernel.socket
Conflicts=umount.target
Wants=${RESEAL_UNIT}.service
Before=umount.target ${RESEAL_UNIT}.service

[Service]
Type=oneshot
RemainAfterExit=yes
TimeoutSec=60
# A mapping remains if it was still open when its device disappeared.
ExecStartPre=-cryptsetup close ${mappingOf(uuid)}
ExecStart=cryptsetup open --key-file=${statePathOf(uuid, "key")} ${deviceLinkOf(uuid)} ${mappingOf(uuid)}
ExecStop=cryptsetup close ${mappingOf(uuid)}
`;
  const source = sealedTo ? unlockUnit : device;
  const mount = `${UNIT_HEADER}
[Unit]
Description=Kelp disk ${idOf(uuid)}
BindsTo=${source}
After=${source}
Before=kelp.service

[Mount]
What=${sealedTo ? `/dev/mapper/${mappingOf(uuid)}` : deviceLinkOf(uuid)}
Where=${mountPointOf(uuid)}
Type=ext4
Options=nofail,nodev,nosuid,noexec,errors=remount-ro

[Install]
WantedBy=local-fs.target ${device}
`;
  const timeout = `${UNIT_HEADER}\n[Unit]\nJobRunningTimeoutSec=${DEVICE_TIMEOUT_SECONDS}\n`;
  return {
    [mountUnitOf(uuid)]: mount,
    ...(sealedTo && { [unlockUnit]: unlock }),
    [`${device}.d/kelp.conf`]: timeout,
  };
}

async function writePublicFile(path: string, text: string): Promise<void> {
  await createPublicDirectory(dirname(path));
  await writeDurableFile(path, text, { mode: WORLD_READABLE });
  await chmod(path, WORLD_READABLE);
}

/**
 * Creates the directory and its parents with mode 755, whatever root's umask is, so that the user
 * kelp can enter them.
 */
async function createPublicDirectory(path: string): Promise<void> {
  if (existsSync(path)) return;
  await createPublicDirectory(dirname(path));
  runTool(["mkdir", "--mode=755", path]);
  await syncDirectory(dirname(path));
}
