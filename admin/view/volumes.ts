/** A volume as `kelp volume` and the admin API show it. */
import type { Catalog } from "../../block/volume/catalog.ts";
import { targetNameOf } from "../../block/volume/initiators.ts";
import { progressOf } from "../../block/volume/maintenance.ts";
import {
  findActivePath,
  formatSpec,
  isHidden,
  isRemoved,
  listVisibleSnapshots,
  type Parent,
  type VolumeRecord,
  visibleNameOf,
} from "../../block/volume/record.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { VolumeDetail, VolumeEntry, VolumeUsage } from "./volume-schemas.ts";

/** The fields that only the admin API returns. */
type ApiField = "attachedBy" | "isPaused" | "workError" | "urls";
export type VolumeSummary = Omit<VolumeEntry, ApiField>;
export type VolumeDetails = Omit<VolumeDetail, ApiField>;

export function summarizeVolume(volume: VolumeRecord, map: OsdMap): VolumeSummary {
  const { size, pool, createdMs, parent, origin } = volume;
  return {
    name: visibleNameOf(volume),
    owner: volume.owner,
    size,
    pool: map.poolSettings.get(pool)?.name ?? `${pool}`,
    createdMs,
    parent: parent && formatParent(parent),
    origin,
    snapshotCount: listVisibleSnapshots(volume).length,
    historyMs: volume.historyMs,
    rateLimit: volume.rateLimit,
    state: stateOf(volume),
    pendingWork: progressOf(volume),
  };
}

/** Scans the catalog if the volume has clones. */
export async function describeVolume(
  catalog: Pick<Catalog, "listVisible" | "find">,
  volume: VolumeRecord,
  map: OsdMap,
): Promise<VolumeDetails> {
  const { id, objectSize, lock, grants } = volume;
  const snapshots = listVisibleSnapshots(volume);
  const clones = new Map(snapshots.map(({ layer }) => [layer, [] as string[]]));
  if (snapshots.some(({ cloneCount }) => cloneCount > 0))
    for await (const { name, parent } of catalog.listVisible())
      if (parent?.id === id) clones.get(parent.layer)?.push(name);
  return {
    ...summarizeVolume(volume, map),
    id,
    objectSize,
    // `pages` is the bitmap of the object map's pages. A volume from an earlier build may lack it,
    // and then counts as written.
    isUnwritten: volume.parent === undefined && volume.pages?.length === 0,
    isParentRemoved: volume.parent !== undefined && (await isParentRemoved(catalog, volume.parent)),
    snapshots: snapshots.map(({ name, size, createdMs, layer }) => {
      return { name, size, createdMs, clones: clones.get(layer) ?? [] };
    }),
    attachments: volume.attachments.map(({ label, snapshot }) => ({ label, snapshot })),
    lockHolder: lock && { label: lock.holder.label, client: lock.holder.client },
    grants: Array.from(grants, ([client, access]) => ({ client, access })),
    initiators: Array.from(volume.initiators ?? [], ([initiator, { access }]) => ({
      initiator,
      access,
    })),
    target: targetNameOf(volume),
    activePortal: findActivePath(volume)?.portal,
  };
}

/**
 * Also measures the removed volumes whose data this clone still uses. Those are kept as hidden
 * volumes.
 */
export async function describeUsage(volumes: Volumes, volume: VolumeRecord): Promise<VolumeUsage> {
  const removedAncestors: VolumeUsage["removedAncestors"][number][] = [];
  for (const ancestor of (await volumes.catalog.readChain(volume)).filter(isHidden)) {
    const { totalBytes } = await volumes.measure(ancestor);
    removedAncestors.push({ name: visibleNameOf(ancestor), totalBytes });
  }
  return { ...(await volumes.measure(volume)), removedAncestors };
}

/** Returns VOLUME@SNAPSHOT, or only VOLUME if the snapshot is hidden from users. */
function formatParent(parent: Parent): string {
  const snapshot = isHidden({ name: parent.snapshot }) ? undefined : parent.snapshot;
  return formatSpec({ name: visibleNameOf(parent), snapshot });
}

/**
 * Whether a clone's source volume or snapshot was removed. A hidden snapshot does not count as
 * removed.
 */
async function isParentRemoved(catalog: Pick<Catalog, "find">, parent: Parent): Promise<boolean> {
  const volume = await catalog.find(parent);
  if (volume === undefined || isRemoved(volume)) return true;
  if (isHidden({ name: parent.snapshot })) return false;
  return !volume.snapshots.some(
    ({ name, layer }) => layer === parent.layer && name === parent.snapshot,
  );
}

function stateOf(volume: VolumeRecord): VolumeSummary["state"] {
  if (isRemoved(volume)) return "removing";
  if (volume.transfer !== undefined) return "importing";
  const isAttached = volume.attachments.some(({ snapshot }) => snapshot === undefined);
  return isAttached ? "attached" : "available";
}
