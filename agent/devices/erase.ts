/**
 * The steps of `kelp disk erase`, which retires a device that Kelp has formatted. The command first
 * checks that the cluster does not need the disk (invariant N32).
 */
import { readdir } from "node:fs/promises";
import { messageOf } from "../../cluster/base/error.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { asUser } from "../../cluster/kv/path-owner.ts";
import { classifyPgState, isInState, type PgState, pgState } from "../../cluster/map/pg-state.ts";
import { findDiskOwner, LOST_AND_FOUND, readIdentity } from "../../osd/daemon/data-directory.ts";
import { findMount } from "../../osd/store/block-devices.ts";
import { isMetadataName } from "../../osd/store/metadata-device.ts";
import { runTool } from "./block-device.ts";
import { forgetDisk, type ManagedDisk, openLuks, unmountDisk } from "./mounts.ts";
import { findDevice } from "./prepare.ts";

interface DiskContents {
  readonly isEmpty: boolean;
  /**
   * The ID of the cluster. Undefined for an empty disk, and for a metadata disk, which has none.
   */
  readonly cluster: string | undefined;
  /** The UUIDs of the stores whose data or metadata is on the disk. */
  readonly stores: readonly string[];
}

export interface ClusterUse {
  readonly id: string;
  /** The UUIDs of the stores in the cluster map. */
  readonly stores: readonly string[];
  /** The data and metadata disks in this host's layout. */
  readonly paths: readonly string[];
  readonly pgStates: readonly PgState[];
}

/** Returns undefined if the disk is not mounted or cannot be read. */
export async function readContents(path: string): Promise<DiskContents | undefined> {
  if ((await findMount(path))?.point !== path) return undefined;
  const read = async () => {
    const names = (await readdir(path)).filter((name) => name !== LOST_AND_FOUND);
    const identity = names.every(isMetadataName) ? undefined : await readIdentity(path);
    // A metadata disk has one directory for each store, named osd-UUID.
    const stores = identity ? [identity.uuid] : names.map((name) => name.replace("osd-", ""));
    return { isEmpty: names.length === 0, cluster: identity?.cluster, stores };
  };
  try {
    return await asUser(findDiskOwner(path), read);
  } catch {
    return undefined;
  }
}

/**
 * Returns the reason that the disk must be kept, or undefined if it may be erased. If `contents` is
 * undefined, as for a failed disk, only the layout and the PG states are checked.
 */
export function whyNeeded(path: string, contents: DiskContents | undefined, cluster: ClusterUse) {
  const isForeign = (contents?.cluster ?? cluster.id) !== cluster.id;
  if (isForeign) return "it belongs to another cluster";
  const isMapped = contents?.stores.some((store) => cluster.stores.includes(store));
  if (isMapped || cluster.paths.includes(path)) return "an OSD still uses it";
  // A clean PG has all its copies, even if some cannot move to where the map says.
  const isClean = (state: PgState) =>
    classifyPgState(state & ~pgState("remapped")) === "clean" && !isInState(state, "inconsistent");
  return cluster.pgStates.every(isClean) ? undefined : "some PGs are not clean";
}

/**
 * Unmounts the disk, erases its key slots and signatures, and deletes this host's files for it,
 * including its key. If the device is missing or unreadable, only those files are deleted. Returns
 * a message that says what was erased and what remains readable.
 *
 * This does not check whether the disk is needed. The caller must do that, and hold the device
 * lock.
 */
export async function eraseDisk(disk: ManagedDisk): Promise<string> {
  unmountDisk(disk);
  const device = findDevice(disk);
  if (device?.isBusy)
    throw errorWithHint("BUSY", `${device.path} is in use`, "Unmount it, and repeat this command.");
  try {
    if (device && disk.sealedTo) openLuks(disk.uuid, device.path).eraseSlots();
    if (device) runTool(["wipefs", "--all", device.path]);
  } catch (error) {
    const hint = "If the drive has failed, detach it and repeat this command.";
    throw errorWithHint("FAILED", messageOf(error), hint);
  }
  await forgetDisk(disk);
  return describeErasure(disk, { wasReached: device !== undefined });
}

function describeErasure(
  { description, sealedTo }: ManagedDisk,
  { wasReached }: { wasReached: boolean },
): string {
  if (sealedTo && wasReached)
    return `Erased the key slots of ${description}, and checked that none is left. Deleted this host's key and header copy. A header copy that is kept elsewhere could still open it.`;
  if (sealedTo)
    return `Deleted this host's key and header copy, but could not reach ${description}. If its header survives, the cluster key still opens it, also after a rotation.`;
  const state = `${description}, which this host no longer mounts. It was not encrypted, so its data stays readable until it is overwritten.`;
  if (wasReached) return `Erased the signature of ${state}`;
  return `Could not reach ${state} The drive may be in use again, so check kelp disk ls before you wipe it.`;
}
