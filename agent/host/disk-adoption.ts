/**
 * A host's checks before it adopts a disk, that is, runs the OSD that the disk already holds. The
 * disk may come from another host. The checks change nothing.
 */

import { readFile, realpath, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { messageOf } from "../../cluster/base/error.ts";
import { shellQuote } from "../../cluster/base/format.ts";
import { refusalError, usageError } from "../../cluster/base/operation-error.ts";
import type { FoundOsd } from "../../cluster/message/agent.ts";
import { requireBaseline } from "../../osd/daemon/baseline.ts";
import {
  IDENTITY_FILE,
  parseObject,
  readIdentity,
  storeDirectory,
} from "../../osd/daemon/data-directory.ts";
import { metadataPathOf, searchMetadata } from "../../osd/store/metadata-device.ts";
import type { Layout } from "../layout/layout.ts";
import { checkOsdDisks, listPaths, type OsdDisks } from "./disk-replacement.ts";
import { hasUnit, USER } from "./systemd.ts";

/**
 * Returns the mount point of the store's metadata disk, or undefined if the store keeps its
 * metadata on `disk`. `suggested` is a mount point to try before the one that the store has
 * recorded. Throws if the metadata disk is at neither.
 */
export async function findMetadataDisk(disk: string, uuid: string, suggested?: string) {
  const store = storeDirectory(disk);
  const moved = suggested && metadataPathOf(suggested, uuid);
  const metadata = await searchMetadata(store, moved).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "EACCES") throw error;
    const hint = "Give that disk the owner of the data disk, with chown -R.";
    throw refusalError(`cannot read the metadata disk of ${disk}: ${error.message}`, hint);
  });
  if (metadata !== undefined) return metadata === store ? undefined : dirname(metadata);
  const hint =
    "Mount it on the same host, and pass it as --metadata-disk. If it is lost, use an empty disk instead of this one.";
  throw refusalError(`the OSD on ${disk} cannot run without its metadata disk`, hint);
}

/**
 * Describes the OSD on a disk. `problem` is set if this host cannot adopt it. Returns undefined
 * unless the disk holds an OSD that has been started before.
 */
export async function identifyDisk(
  directory: string,
  layout: Layout,
  disks: OsdDisks,
): Promise<FoundOsd | undefined> {
  const text = await readIdentityText(directory, disks);
  const { cluster, uuid, osd } = parseObject(text);
  if (typeof cluster !== "string" || typeof uuid !== "string" || typeof osd !== "number")
    return undefined;
  const problem = await checkAdoption(directory, layout, { ...disks, osd, uuid }).then(
    () => undefined,
    messageOf,
  );
  return { cluster, uuid, path: await realpath(disks.disk), problem };
}

/**
 * Returns the disk's identity file, or "" if it is missing or unreadable. Throws with advice to run
 * chown if access is denied and the disk belongs to another user than root or this one.
 */
async function readIdentityText(directory: string, disks: OsdDisks): Promise<string> {
  try {
    return await readFile(join(disks.disk, IDENTITY_FILE), "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EACCES") return "";
    const { uid } = await stat(disks.disk);
    if (uid !== 0) await requireOwnership(directory, disks);
    return "";
  }
}

/**
 * Throws unless this host can run the OSD. Returns the disks' real paths, and the layout entries
 * that the caller must remove first (`displaced`): the OSD's earlier entry, and that of any OSD
 * that used to be at its mount point.
 */
export async function checkAdoption(
  directory: string,
  layout: Layout,
  request: OsdDisks & { readonly osd: number; readonly uuid: string },
) {
  const { osd, uuid, disk } = request;
  await requireOwnership(directory, request);
  const identity = await readIdentity(disk);
  if (identity?.uuid !== uuid || identity.osd !== osd)
    throw usageError(`${disk} does not hold osd.${osd}`);
  await requireBaseline(disk);
  const metadataDisk = await findMetadataDisk(disk, uuid, request.metadataDisk);
  const path = await realpath(disk);
  const displaced = layout.daemons.filter(
    (each) => each.name === `osd.${osd}` || each.disk === path,
  );
  const daemons = layout.daemons.filter((each) => !displaced.includes(each));
  const disks = await checkOsdDisks(
    directory,
    { ...layout, daemons },
    { disk, metadataDisk, uuid },
  );
  return { disks, displaced };
}

/**
 * Throws, with a chown command, unless the disk's files belong to this process's user or the
 * process is root. User IDs differ between hosts, and the disk helper changes the owner only of
 * empty disks (invariant N11).
 */
async function requireOwnership(directory: string, { disk, metadataDisk }: OsdDisks) {
  const uid = process.getuid?.();
  const owner = await stat(storeDirectory(disk)).catch(() => stat(disk));
  if (!uid || owner.uid === uid) return;
  const paths = listPaths({ disk, metadataDisk }).map((path) => shellQuote(join(path, "/")));
  const newOwner = hasUnit(directory) ? `${USER}:` : uid;
  const command = `chown -R ${newOwner} ${paths.join(" ")}`;
  const hint = `If it is empty or holds an OSD, run this as root on its host, and try again:\n    ${command}`;
  throw refusalError(`the files on ${disk} belong to user ID ${owner.uid}`, hint);
}
