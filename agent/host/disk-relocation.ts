/** Finds OSDs whose disks are mounted at each other's mount points (invariant S28). */
import { basename, dirname, join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { DiskReport } from "../../cluster/message/disk.ts";
import { withDeadline } from "../../cluster/runtime/real-clock.ts";
import { IDENTITY_FILE, parseObject } from "../../osd/daemon/data-directory.ts";
import { GENERATION_FILE, metadataPathOf } from "../../osd/store/metadata-device.ts";
import { probeFile } from "../disks/probe.ts";
import { findEntry, type Layout } from "../layout/layout.ts";

const PROBE_TIMEOUT_MS = 5_000;

/**
 * Returns the corrected layout, or the same one. Only mount points that respond and hold none of
 * their own OSDs are searched. An OSD whose disk is absent gets the mount point that becomes free.
 */
export async function relocateOsds<L extends Layout>(
  layout: L,
  { osds }: Pick<OsdMap, "osds">,
  reports: readonly DiskReport[],
): Promise<L> {
  const isMisplaced = ({ osd, state, uuid }: DiskReport) =>
    !osds.get(osd)?.up &&
    (state === "unmounted" || (state === "ok" && uuid && uuid !== osds.get(osd)?.uuid));
  const inUse = new Set(reports.filter((each) => !isMisplaced(each)).map(({ path }) => path));
  const misplaced = reports.filter(({ path }) => !inUse.has(path));
  const stores = new Map<string, unknown>();
  for (const mount of new Set(misplaced.map(({ path }) => path))) {
    const { cluster, uuid } = parseObject((await probe(mount, IDENTITY_FILE)).text);
    stores.set(mount, cluster === layout.cluster ? uuid : undefined);
  }
  let result = layout;
  for (const { osd, role } of misplaced) {
    const uuid = osds.get(osd)?.uuid;
    if (!uuid) continue;
    const [found, copy] = await findCopies(stores, uuid, role);
    const { disk, metadata } = findEntry(result, `osd.${osd}`) ?? {};
    const expected = role === "data" ? disk : metadata && dirname(metadata);
    if (!found || !expected || found === expected) continue;
    if (copy === undefined) result = swapMounts(result, expected, found);
  }
  return result;
}

/** `stores` has the UUID on each mount point that holds a data disk. */
async function findCopies(stores: Map<string, unknown>, uuid: string, role: DiskReport["role"]) {
  const mounts = [];
  for (const [mount, store] of stores) {
    const isCopy =
      role === "data"
        ? store === uuid
        : !store && (await probe(metadataPathOf(mount, uuid), GENERATION_FILE)).state === "ok";
    if (isCopy) mounts.push(mount);
  }
  return mounts;
}

async function probe(directory: string, file: string) {
  const reading = probeFile(join(directory, file), PROBE_TIMEOUT_MS);
  const result = await withDeadline(reading, PROBE_TIMEOUT_MS);
  if (result === undefined) throw new ClusterError("TIMEOUT", `${directory} does not respond`);
  return result;
}

function swapMounts<L extends Layout>(layout: L, left: string, right: string): L {
  const swap = (path: string) => (path === left ? right : path === right ? left : path);
  const daemons = layout.daemons.map(({ disk, metadata, ...entry }) => ({
    ...entry,
    disk: disk && swap(disk),
    metadata: metadata && join(swap(dirname(metadata)), basename(metadata)),
  }));
  return { ...layout, daemons };
}
