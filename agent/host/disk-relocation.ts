/** Finds OSDs whose disks are mounted at each other's mount points (invariant N28). */
import { basename, dirname, join } from "node:path";
import { withDeadline } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { DiskReport } from "../../cluster/message/disk.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { IDENTITY_FILE, parseObject } from "../../osd/daemon/data-directory.ts";
import { GENERATION_FILE, metadataPathOf } from "../../osd/store/metadata-device.ts";
import { probeFile } from "../disks/probe.ts";
import { findEntry, type Layout } from "../layout/layout.ts";

const PROBE_TIMEOUT_MS = 5_000;

/**
 * Returns the corrected layout, or the same object if nothing has moved. It saves nothing, and
 * throws if a mount point stops responding.
 *
 * Only mount points that respond and hold none of their own OSDs are searched. Mount points are
 * swapped, so an OSD whose disk is absent gets the one that becomes free.
 */
export async function relocateOsds<L extends Layout>(
  layout: L,
  { osds }: Pick<OsdMap, "osds">,
  reports: readonly DiskReport[],
): Promise<L> {
  const inPlace = reports.filter((report) => !isMisplaced(report, osds));
  const inUse = new Set(inPlace.map(({ path }) => path));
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
    const copies = await findCopies(stores, uuid, role);
    // Leave an OSD alone if it is found twice: the agent cannot tell which copy is current.
    if (copies.length > 1) continue;
    const [found] = copies;
    const expected = findMountPoint(result, `osd.${osd}`, role);
    if (!found || !expected || found === expected) continue;
    result = swapMounts(result, expected, found);
  }
  return result;
}

/**
 * Whether an OSD that is not up finds no disk, or another store, at its mount point. A disk that
 * hangs or has failed does not count, so that it is never searched.
 */
function isMisplaced({ osd, state, uuid }: DiskReport, osds: OsdMap["osds"]): boolean {
  const info = osds.get(osd);
  if (info?.up) return false;
  if (state === "unmounted") return true;
  const holdsOtherStore = Boolean(uuid) && uuid !== info?.uuid;
  return state === "ok" && holdsOtherStore;
}

function findMountPoint(layout: Layout, name: string, role: DiskReport["role"]) {
  const entry = findEntry(layout, name);
  if (role === "data") return entry?.disk;
  return entry?.metadata && dirname(entry.metadata);
}

/**
 * Returns the mount points that hold the data or the metadata of the store `uuid`. `stores` maps
 * each mount point to search to the UUID of its store, or to undefined if it is no data disk of
 * this cluster. Only the latter are searched for metadata.
 */
async function findCopies(stores: Map<string, unknown>, uuid: string, role: DiskReport["role"]) {
  const mounts = [];
  for (const [mount, store] of stores) {
    if (role === "data") {
      if (store === uuid) mounts.push(mount);
    } else if (!store) {
      const { state } = await probe(metadataPathOf(mount, uuid), GENERATION_FILE);
      if (state === "ok") mounts.push(mount);
    }
  }
  return mounts;
}

async function probe(directory: string, file: string) {
  const reading = probeFile(join(directory, file), PROBE_TIMEOUT_MS);
  const result = await withDeadline(reading, PROBE_TIMEOUT_MS, realClock);
  if (result === undefined) throw new ClusterError("TIMEOUT", `${directory} does not respond`);
  return result;
}

function swapMounts<L extends Layout>(layout: L, left: string, right: string): L {
  const swap = (path: string): string => {
    if (path === left) return right;
    if (path === right) return left;
    return path;
  };
  const daemons = layout.daemons.map(({ disk, metadata, ...entry }) => ({
    ...entry,
    disk: disk && swap(disk),
    metadata: metadata && join(swap(dirname(metadata)), basename(metadata)),
  }));
  return { ...layout, daemons };
}
