/**
 * Inspects a block device with the system's tools, and decides whether Kelp may use it (invariant
 * N30). A signature is a file system, partition table or other header that wipefs recognizes.
 */
import { spawnSync } from "node:child_process";
import { closeSync, constants, openSync, readSync, realpathSync, statSync } from "node:fs";
import { messageOf } from "../../cluster/base/error.ts";
import { formatBytes, sanitize } from "../../cluster/base/format.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";

/** The label of a device that Kelp has finished formatting. */
export const LABEL = "kelp-managed";
const MIN_DEVICE_BYTES = 256 << 20;
/**
 * The range that `hasData` checks. It covers ext4's first backup superblock, with or without a LUKS
 * header in front of the file system.
 */
const DATA_SAMPLE = { position: 128 << 20, length: 20 << 20 };

export interface BlockDevice {
  readonly path: string;
  /** As lsblk names it, such as "disk" or "part". */
  readonly type: string;
  readonly size: number;
  readonly model: string | null;
  readonly serial: string | null;
  readonly ro: boolean;
  /** The partitions, and the devices that are built on this one, such as a LUKS mapping. */
  readonly children?: readonly { readonly path: string }[];
  readonly signatures: readonly { type: string; label: string | null; uuid: string | null }[];
  /** True if the device cannot be opened exclusively, for example because it is mounted. */
  readonly isBusy: boolean;
  /**
   * True if DATA_SAMPLE is not all zeros, or the device is busy. This distinguishes a used drive
   * whose signature was wiped or damaged from a new one.
   */
  readonly hasData: boolean;
}

/** Matches paths below /dev, except /dev/shm, which holds ordinary directories. */
export const isDevicePath = (path: string): boolean => /^\/dev\/(?!shm(?:\/|$))/.test(path);

/**
 * Runs a program synchronously and returns its standard output. Throws if it fails. Secrets must go
 * in `input`, because all users can read a command line.
 */
export function runTool([file = "", ...args]: readonly string[], input: Uint8Array | string = "") {
  const { status, stdout, stderr, error } = spawnSync(file, args, { input, encoding: "utf8" });
  if (status === 0) return stdout;
  if (error && "code" in error && error.code === "ENOENT")
    throw usageError(`${file} was not found; install it, and repeat this command`);
  const reason = stderr?.trim() || error?.message || `exit status ${status}`;
  throw new OperationError("FAILED", `${file} ${args.join(" ")} failed: ${reason}`);
}

export function inspectDevice(given: string): BlockDevice {
  if (!statSync(given, { throwIfNoEntry: false })?.isBlockDevice())
    throw usageError(`${given} is not a block device on this host; list them with lsblk`);
  const path = realpathSync(given);
  const columns = "NAME,PATH,TYPE,SIZE,MODEL,SERIAL,RO";
  const { blockdevices } = JSON.parse(runTool(["lsblk", "--json", "--bytes", "-o", columns, path]));
  // Without --all, wipefs only lists. Unlike lsblk, it reads the device instead of udev's cache.
  const { signatures = [] } = JSON.parse(runTool(["wipefs", "--json", path]) || "{}");
  return { ...blockdevices[0], path, signatures, ...probeDevice(path) };
}

/**
 * An exclusive open detects a mount in any namespace. Throws if the device cannot be read, because
 * it would otherwise look blank.
 */
function probeDevice(path: string) {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, constants.O_RDONLY | constants.O_EXCL);
    // This only tests that the start of the device, where most signatures are, is readable.
    readSync(descriptor, Buffer.alloc(1 << 20));
    const sample = Buffer.alloc(DATA_SAMPLE.length);
    readSync(descriptor, sample, DATA_SAMPLE);
    return { isBusy: false, hasData: !sample.equals(Buffer.alloc(sample.length)) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EBUSY") return { isBusy: true, hasData: true };
    throw usageError(`cannot read ${path}: ${messageOf(error)}`);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/**
 * Returns the device's UUID if all of its signatures have the label. With the default label,
 * undefined means that Kelp has not finished formatting the device.
 */
export function findUuid({ signatures }: BlockDevice, label = LABEL): string | undefined {
  // Accept only the form of a UUID: it goes into paths and unit files, and a LUKS header can hold
  // any text in that field.
  const uuid = /^[0-9a-f]{8}-[0-9a-f-]{27}$/.exec(signatures[0]?.uuid ?? "")?.[0];
  return signatures.every((each) => each.label === label) ? uuid : undefined;
}

/** Returns the reason that the device must not be formatted, or undefined if it may be. */
export function whyNotBlank(device: BlockDevice): string | undefined {
  const signature = device.signatures[0];
  const child = device.children?.[0];
  // Refuse all partitions: one without a signature may still be in use, like a BIOS boot partition.
  if (device.type === "part") return "it is a partition";
  if (child !== undefined) return `it holds ${child.path}`;
  if (device.isBusy) return "it is mounted or in use";
  if (signature !== undefined) return `it has a signature of type ${signature.type}`;
  if (device.ro) return "it is read-only";
  return device.size < MIN_DEVICE_BYTES ? `it has only ${formatBytes(device.size)}` : undefined;
}

export function describeDevice({ path, model, serial, size }: BlockDevice): string {
  const details = [model?.trim() || "unknown model", `serial ${serial || "unknown"}`];
  return sanitize(`${path} (${details.join(", ")}, ${formatBytes(size)})`);
}
