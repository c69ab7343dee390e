/** An agent's checks of new disks. admin/cluster/replace-osd.ts describes a whole replacement. */
import { realpath } from "node:fs/promises";
import { usageError } from "../../cluster/base/operation-error.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { type DiskReport, isWorking } from "../../cluster/message/disk.ts";
import { readIdentity } from "../../osd/daemon/data-directory.ts";
import { findMount } from "../../osd/store/block-devices.ts";
import { detectDeviceClass } from "../../osd/store/device-class.ts";
import { DiskSpace } from "../../osd/store/disk-space.ts";
import { isDiskRoot } from "../disks/helper.ts";
import { type Layout, listDataDisks, listDisks, withoutDaemon } from "../layout/layout.ts";
import { checkDisk } from "../layout/preflight.ts";
import { hasUnit, requirePersistent } from "./systemd.ts";

export interface OsdDisks {
  readonly disk: string;
  readonly metadataDisk?: string | undefined;
}

export function listPaths({ disk, metadataDisk }: OsdDisks): string[] {
  return metadataDisk === undefined ? [disk] : [disk, metadataDisk];
}

/** Returns the real paths. The data disk must be empty, or hold the store `uuid`. */
export async function checkOsdDisks(
  directory: string,
  layout: Layout,
  requested: OsdDisks & { readonly uuid?: string },
): Promise<OsdDisks> {
  if (hasUnit(directory)) await requirePersistent([requested.disk, requested.metadataDisk]);
  const others = listDisks(layout);
  const disk = await checkDisk(requested.disk, { directory, others, uuid: requested.uuid });
  if (requested.metadataDisk === undefined) return { disk };
  const context = { directory, others: [...listDataDisks(layout), disk], isMetadata: true };
  return { disk, metadataDisk: await checkDisk(requested.metadataDisk, context) };
}

/**
 * Throws unless the requested disks can replace the OSD's, and describes the new data disk.
 * `current` describes the disks that the OSD has now.
 */
export async function checkReplacement(
  directory: string,
  layout: Layout,
  request: Extract<AgentMessage, { type: "checkReplacement" }>,
  current: readonly DiskReport[],
): Promise<Extract<AgentMessage, { type: "newDisk" }>> {
  for (const path of listPaths(request)) {
    const old = current.find((each) => each.path === path);
    // A working disk that the OSD already uses, such as its metadata disk, needs no mount check.
    if (old !== undefined && isWorking(old)) continue;
    if (old !== undefined && old.state !== "unmounted")
      throw usageError(`cannot use disk ${path} (${old.state}); mount a new disk there first`);
    if (!request.force) await requireOwnFileSystem(path);
  }
  const remaining = request.keepsOld ? layout : withoutDaemon(layout, `osd.${request.osd}`);
  const { disk } = await checkOsdDisks(directory, remaining, request);
  const { totalBytes: bytes } = await new DiskSpace(disk).readUsage();
  const identity = await readIdentity(disk);
  const deviceClass = await detectDeviceClass(disk);
  return { type: "newDisk", uuid: identity?.uuid, bytes, deviceClass };
}

/** Throws unless each directory is a disk of its own, or a metadata disk that is already in use. */
export async function checkMounts({ disk, metadataDisk }: OsdDisks, inUse: readonly DiskReport[]) {
  const isShared = inUse.some((each) => each.path === metadataDisk && isWorking(each));
  const directories = isShared ? [disk] : listPaths({ disk, metadataDisk });
  for (const directory of directories) {
    const path = await realpath(directory).catch(() => directory);
    const mount = await findMount(path);
    if (!isDiskRoot(path, mount) || mount?.isSystemDisk)
      throw usageError(`no disk is mounted at ${directory}`);
  }
}

/**
 * Throws unless `disk` is the mount point of a file system that is not on the system disk. The
 * mount point of an unmounted disk would otherwise look like an empty disk (invariant O14).
 * `command` is used only in the error message.
 */
export async function requireOwnFileSystem(disk: string, command = "disk replace"): Promise<void> {
  const path = await realpath(disk).catch(() => disk);
  const mount = await findMount(path);
  if (mount?.point === path && !mount.isSystemDisk) return;
  const place = mount?.isSystemDisk ? "the system disk" : mount?.point;
  throw usageError(
    `no disk is mounted at ${disk}; mount one, or run kelp ${command} --force to use ${place}`,
  );
}
