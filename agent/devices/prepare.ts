/**
 * Turns the devices on a command line into mounted directories, which are all that the rest of Kelp
 * sees. Only the CLI calls this, as root (invariant N30).
 *
 * A blank device is formatted. One that has Kelp's label is only mounted, so a command can be
 * repeated, and a disk can move to another host.
 *
 * luks.ts explains the seals and recipients of encrypted disks.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { type DiskSeal, listRecipients, recoverDiskKeys } from "../../cluster/auth/disk-keys.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { sanitize } from "../../cluster/base/format.ts";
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
import { type LuksDevice, type SealTarget, UNFINISHED_LABEL } from "./luks.ts";
import {
  findManagedDisk,
  listMountPoints,
  type ManagedDisk,
  mappingOf,
  mountDisk,
  mountPointOf,
  openLuks,
  shredKeyFiles,
  statePathOf,
  withDeviceLock,
} from "./mounts.ts";

const REPAIR_HINT = "To repair a header, see docs/how-to/encryption.md#restore-a-damaged-header.";

export interface KeySource {
  /** The cluster's public keys, oldest first. */
  readonly recipients: readonly string[];
  /**
   * Returns the disk key for each seal, in order. An entry is undefined or missing if it failed.
   */
  recover(seals: readonly DiskSeal[]): Promise<readonly (Uint8Array | undefined)[]>;
}

export const keySourceOf = ({ newest }: Keyring): KeySource => ({
  recipients: listRecipients(newest),
  recover: async (seals) => (newest.hasClusterKey ? recoverDiskKeys(newest.clusterKey, seals) : []),
});

export interface DeviceOptions {
  /**
   * Recovers disk keys. If it is undefined, an encrypted device needs its key file on this host.
   */
  readonly keys?: KeySource | undefined;
  /** This host's name, if the cluster encrypts its disks. */
  readonly encryptFor?: string | undefined;
  /** Throws unless the user agrees to formatting. If it is undefined, blank devices are refused. */
  readonly confirm?: ((consequence: string) => void) | undefined;
  /**
   * The mount points of the disks that the command replaces. Their drives may be formatted again.
   */
  readonly replaces?: readonly string[];
  readonly notify: (text: string) => void;
}

export function requireLocalRoot(): void {
  if (!isRoot()) throw usageError("only root can use a device; run this command with sudo");
  if (!existsSync("/run/systemd/system") || !existsSync("/run/udev/control"))
    throw usageError("a device needs systemd and udev; mount it yourself, and pass the directory");
}

/**
 * Formats and mounts the devices among `paths`, and checks all of them before it changes one.
 * Returns a function that maps a device to its mount point, and any other path to itself.
 */
export async function prepareDevices(
  paths: readonly (string | undefined)[],
  options: DeviceOptions,
): Promise<(path: string) => string> {
  const devicePaths = paths.filter((path) => path !== undefined).filter(isDevicePath);
  if (devicePaths.length === 0) return (path) => path;
  requireLocalRoot();
  return await withDeviceLock(async () => {
    const devices = devicePaths.map(inspectDevice);
    const mayFormat = options.confirm !== undefined;
    const blank = selectBlank(devices, mayFormat);
    for (const device of devices) requireOnlyCopy(device);
    for (const device of blank) refuseDamagedDisk(device, listMissingDisks(), options.replaces);
    const target = blank.length > 0 ? chooseSealTarget(options) : undefined;
    const recovered = await recoverKeys(devices, options.keys);
    if (blank.length > 0) options.confirm?.(describeFormatting(blank, target));
    // All checks have passed. The steps below change the devices.
    const mountPoints: string[] = [];
    for (const device of devices) {
      const description = describeDevice(device);
      const uuid = findUuid(device) ?? randomUUID();
      const isBlank = blank.includes(device);
      if (isBlank) {
        options.notify(`formatting ${description}`);
        await formatDevice(device, uuid, target);
      }
      const isEncrypted = isBlank ? target !== undefined : isLuks(device);
      let sealedTo: SealTarget | undefined;
      if (isEncrypted)
        sealedTo = await saveKeyFiles(openLuks(uuid, device.path), recovered.get(device));
      if (options.encryptFor && !isEncrypted)
        options.notify(`warning: ${device.path} was formatted earlier, without encryption`);
      await mountDisk({ uuid, description, sealedTo }, device.path);
      mountPoints.push(mountPointOf(uuid));
      options.notify(`${device.path} is mounted at ${mountPointOf(uuid)}`);
    }
    return (path) => mountPoints[devicePaths.indexOf(path)] ?? path;
  });
}

function describeFormatting(blank: readonly BlockDevice[], target: SealTarget | undefined): string {
  const warning = "\n    It is not empty. If it is a damaged disk, its data will be lost.";
  const lines = blank.map((each) => `\n  ${describeDevice(each)}${each.hasData ? warning : ""}`);
  return `this formats these devices ${target ? "with" : "without"} encryption:${lines.join("")}`;
}

/** Returns the devices to format. Throws unless Kelp has prepared all of the others. */
export function selectBlank(devices: readonly BlockDevice[], mayFormat: boolean): BlockDevice[] {
  const seen = new Set<string>();
  for (const device of devices) {
    const identity = findUuid(device) ?? device.path;
    if (seen.has(identity))
      throw usageError(`${device.path} is given twice, or with a copy of itself`);
    seen.add(identity);
  }
  const blank = devices.filter((device) => findUuid(device) === undefined);
  for (const device of blank) {
    const isUnfinished = isLuks(device) && findUuid(device, UNFINISHED_LABEL) !== undefined;
    // Formatting was interrupted, so the device has never held data and can be formatted again.
    if (mayFormat && isUnfinished) continue;
    const reason = mayFormat ? whyNotBlank(device) : "Kelp has not formatted it";
    if (reason === undefined) continue;
    const hint = mayFormat
      ? "Choose a blank drive from lsblk --fs, or pass a mounted directory."
      : `Omit it, or mount it and pass the directory. For a new disk, use kelp disk add. ${REPAIR_HINT}`;
    throw refusalError(`cannot use ${describeDevice(device)}: ${reason}`, hint);
  }
  return blank;
}

/**
 * Throws if a device that looks blank may be a missing disk with a damaged header: it has data, and
 * the model, serial number and size in that disk's record. A disk in `replaces` is exempt.
 */
export function refuseDamagedDisk(
  device: BlockDevice,
  missing: readonly ManagedDisk[],
  replaces: readonly string[] = [],
): void {
  // Compare without the path, because device names can change at each boot.
  const details = describeDevice({ ...device, path: "" });
  const matches = missing.filter(({ description }) => description.endsWith(details));
  const paths = matches.map(({ uuid }) => mountPointOf(uuid));
  if (!device.hasData || paths.length === 0) return;
  const isGivenUp = paths.some((path) => replaces.includes(path));
  if (isGivenUp) return;
  throw refusalError(
    `${device.path} may be the disk of ${paths.join(" or ")}, with a damaged header`,
    `${REPAIR_HINT} To give it up, use kelp disk replace, or kelp disk erase if no OSD uses it.`,
  );
}

function listMissingDisks(): ManagedDisk[] {
  const disks = listMountPoints().flatMap((path) => findManagedDisk(path) ?? []);
  return disks.filter((disk) => findDevice(disk) === undefined);
}

/** Returns undefined if the device is missing or unreadable. */
export function findDevice({ uuid }: ManagedDisk): BlockDevice | undefined {
  const paths = listDevicesWith(uuid);
  try {
    return paths.map(inspectDevice).find((device) => findUuid(device) === uuid);
  } catch {
    return undefined;
  }
}

/** Returns the attached devices that have the UUID. */
function listDevicesWith(uuid: string): string[] {
  const lines = runTool(["lsblk", "--raw", "--paths", "-o", "KNAME,UUID"]).split("\n");
  return [...new Set(lines)].flatMap((line) =>
    line.endsWith(` ${uuid}`) ? line.split(" ", 1) : [],
  );
}

/**
 * Throws if a device that Kelp has formatted cannot be mounted safely: a clone is attached, another
 * disk has its mount point, or it is in use elsewhere. Mounts go by UUID, so with a clone, either
 * device could be mounted.
 */
export function requireOnlyCopy(device: BlockDevice): void {
  const uuid = findUuid(device);
  if (uuid === undefined) return;
  const copy = listDevicesWith(uuid).find((path) => path !== device.path);
  if (copy) throw refusalError(`${device.path} and ${copy} are copies of one disk`, "Detach one.");
  const known = findManagedDisk(mountPointOf(uuid));
  if (known && known.uuid !== uuid)
    throw refusalError(`another disk uses ${mountPointOf(uuid)}`, "Use this one in another host.");
  // Check the mount point instead of the record: Kelp's units keep mounting a disk whose record was
  // lost.
  if (device.isBusy && !existsSync(mountPointOf(uuid)))
    throw refusalError(`${device.path} is in use`, "Unmount it first.");
}

const isLuks = ({ signatures }: BlockDevice) => signatures[0]?.type === "crypto_LUKS";

/** Returns undefined if new disks are not encrypted. Throws if they should be, but cannot. */
function chooseSealTarget({ keys, encryptFor: host }: DeviceOptions): SealTarget | undefined {
  if (host === undefined) return undefined;
  // Fail now if cryptsetup is not installed, before any device has changed.
  runTool(["cryptsetup", "--version"]);
  const recipient = keys?.recipients.at(-1);
  if (recipient !== undefined) return { recipient, host };
  const hint = `Rejoin it once, with a token from kelp host replace ${host}.`;
  throw refusalError("this host's credential predates disk encryption", hint);
}

/** Returns the encrypted devices whose key this host lacks. Refuses a disk of another cluster key. */
function listLockedDevices(devices: readonly BlockDevice[], source: KeySource | undefined) {
  // Without a key source, the recipient cannot be checked, so every seal is accepted.
  const isKnown = ({ recipient }: DiskSeal) => source?.recipients.includes(recipient) ?? true;
  const locked: { device: BlockDevice; luks: LuksDevice; seals: DiskSeal[] }[] = [];
  for (const device of devices) {
    const uuid = findUuid(device);
    if (uuid === undefined || !isLuks(device)) continue;
    const luks = openLuks(uuid, device.path);
    const seals = luks.listSeals().filter(isKnown);
    if (seals.length === 0) {
      const hint = "Use the newest key file of the cluster that it belongs to.";
      throw refusalError(`${device.path} is encrypted for another cluster key`, hint);
    }
    const hasKey = luks.findSeal() !== undefined;
    if (!hasKey) locked.push({ device, luks, seals });
  }
  return locked;
}

/**
 * Returns a tested key for each encrypted device that this host cannot open yet. Throws if one
 * cannot be recovered.
 */
async function recoverKeys(devices: readonly BlockDevice[], source: KeySource | undefined) {
  const locked = listLockedDevices(devices, source);
  const allSeals = locked.flatMap(({ seals }) => seals);
  const keys = allSeals.length > 0 ? await source?.recover(allSeals) : [];
  const recovered = new Map<BlockDevice, Uint8Array>();
  for (const { device, luks, seals } of locked) {
    const key = seals
      .map((seal) => keys?.[allSeals.indexOf(seal)])
      .find((each) => each && luks.findSeal(each));
    const hint = `Pass the cluster key with --key-file. kelp join needs an unused token for that host. ${REPAIR_HINT}`;
    const problem = `cannot unlock ${device.path}, a disk of ${seals[0]?.host}`;
    if (!key) throw refusalError(sanitize(problem), hint);
    recovered.set(device, key);
  }
  return recovered;
}

/**
 * Saves the key, if it was recovered, and a copy of the header. Returns what the key is sealed to.
 */
async function saveKeyFiles(luks: LuksDevice, recovered?: Uint8Array): Promise<SealTarget> {
  if (recovered) await luks.saveKey(recovered);
  const { recipient, host } = assertDefined(luks.findSeal(), "the seal of a tested key");
  await luks.backUpHeader();
  return { recipient, host };
}

/** Creates an ext4 file system on the device, inside LUKS if `target` is set. */
async function formatDevice(device: BlockDevice, uuid: string, target: SealTarget | undefined) {
  assert(findUuid(device) === undefined, `${device.path} must not be formatted a second time`);
  const unfinished = findUuid(device, UNFINISHED_LABEL);
  if (unfinished !== undefined) {
    // Clean up after the interrupted attempt, which may have left a mapping and a key file.
    if (device.children) runTool(["cryptsetup", "close", mappingOf(unfinished)]);
    if (!findManagedDisk(mountPointOf(unfinished))) shredKeyFiles(unfinished);
    runTool(["wipefs", "--all", device.path]);
  }
  if (target === undefined) return createFileSystem(device.path, "-L", LABEL, "-U", uuid);
  const luks = openLuks(uuid, device.path);
  await luks.format(uuid, target);
  luks.run("open", [mappingOf(uuid), `--key-file=${statePathOf(uuid, "key")}`]);
  createFileSystem(`/dev/mapper/${mappingOf(uuid)}`);
  runTool(["cryptsetup", "close", mappingOf(uuid)]);
  // Set Kelp's label last, because a device that has it is never formatted again.
  luks.run("config", [`--label=${LABEL}`]);
}

/** mke2fs writes the primary superblock last, so an interrupted run leaves no signature. */
function createFileSystem(path: string, ...options: string[]): void {
  runTool(["mkfs.ext4", "-q", "-m", "0", ...options, path]);
}
