/** A volume as `kelp volume` and the admin API show it. */
import type { Catalog } from "../../block/volume/catalog.ts";
import { targetNameOf } from "../../block/volume/initiators.ts";
import { progressOf } from "../../block/volume/maintenance.ts";
import { findActivePath, formatSpec, type VolumeRecord } from "../../block/volume/record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { VolumeDetail, VolumeEntry } from "./volume-schemas.ts";

/** The fields that only the admin API returns. */
type ApiField = "attachedBy" | "isPaused" | "workError" | "urls";
export type VolumeSummary = Omit<VolumeEntry, ApiField>;
export type VolumeDetails = Omit<VolumeDetail, ApiField>;

export function summarizeVolume(volume: VolumeRecord, map: OsdMap): VolumeSummary {
  const { name, size, pool, createdMs, parent, snapshots } = volume;
  return {
    name,
    owner: volume.owner,
    size,
    pool: map.poolSettings.get(pool)?.name ?? `${pool}`,
    createdMs,
    parent: parent && formatSpec(parent),
    snapshotCount: snapshots.length,
    state: stateOf(volume),
    pendingWork: progressOf(volume),
  };
}

/** Scans the catalog if the volume has clones. */
export async function describeVolume(
  catalog: Pick<Catalog, "list">,
  volume: VolumeRecord,
  map: OsdMap,
): Promise<VolumeDetails> {
  const { id, objectSize, snapshots, lock, grants } = volume;
  const clones = new Map(snapshots.map(({ layer }) => [layer, [] as string[]]));
  if (snapshots.some(({ cloneCount }) => cloneCount > 0))
    for await (const { name, parent } of catalog.list())
      if (parent?.id === id) clones.get(parent.layer)?.push(name);
  return {
    ...summarizeVolume(volume, map),
    id,
    objectSize,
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

function stateOf(volume: VolumeRecord): VolumeSummary["state"] {
  if (volume.isRemoving) return "removing";
  if (volume.transfer !== undefined) return "importing";
  const isAttached = volume.attachments.some(({ snapshot }) => snapshot === undefined);
  return isAttached ? "attached" : "available";
}
