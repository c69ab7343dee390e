/** A volume as `kelp volume` and the admin API show it. */
import type { Catalog } from "../../block/volume/catalog.ts";
import { type Progress, progressOf } from "../../block/volume/maintenance.ts";
import { formatSpec, type VolumeRecord } from "../../block/volume/record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";

export interface VolumeSummary {
  readonly name: string;
  readonly size: number;
  /** The name of the data pool, or its ID if it was deleted. */
  readonly pool: string;
  readonly createdMs: number;
  /** For a clone, NAME@SNAPSHOT. */
  readonly parent: string | undefined;
  readonly snapshotCount: number;
  /** "importing" also covers an interrupted import. Attached snapshots do not count. */
  readonly state: "available" | "attached" | "importing" | "removing";
  readonly pendingWork: Progress | undefined;
}

export interface SnapshotEntry {
  readonly name: string;
  readonly size: number;
  readonly createdMs: number;
  readonly clones: readonly string[];
}

export interface VolumeDetails extends VolumeSummary {
  /** Part of the names of the volume's objects. */
  readonly id: string;
  readonly objectSize: number;
  /** Oldest first. */
  readonly snapshots: readonly SnapshotEntry[];
  readonly attachments: readonly {
    readonly label: string;
    readonly snapshot: string | undefined;
  }[];
  /** `client` is the name under which the holder would be blocklisted. */
  readonly lockHolder: { readonly label: string; readonly client: string } | undefined;
  readonly grants: readonly { readonly client: string; readonly access: "read" | "write" }[];
}

export interface VolumeContext {
  readonly map: Pick<OsdMap, "poolSettings">;
}

export function summarizeVolume(volume: VolumeRecord, context: VolumeContext): VolumeSummary {
  const { name, size, pool, createdMs, parent, snapshots } = volume;
  return {
    name,
    size,
    pool: context.map.poolSettings.get(pool)?.name ?? `${pool}`,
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
  context: VolumeContext,
): Promise<VolumeDetails> {
  const { id, objectSize, snapshots, lock, grants } = volume;
  const clones = new Map(snapshots.map(({ layer }) => [layer, [] as string[]]));
  if (snapshots.some(({ cloneCount }) => cloneCount > 0))
    for await (const { name, parent } of catalog.list())
      if (parent?.id === id) clones.get(parent.layer)?.push(name);
  return {
    ...summarizeVolume(volume, context),
    id,
    objectSize,
    snapshots: snapshots.map(({ name, size, createdMs, layer }) => {
      return { name, size, createdMs, clones: clones.get(layer) ?? [] };
    }),
    attachments: volume.attachments.map(({ label, snapshot }) => {
      return { label, snapshot };
    }),
    lockHolder: lock && { label: lock.holder.label, client: lock.holder.client },
    grants: Array.from(grants, ([client, access]) => ({ client, access })),
  };
}

function stateOf(volume: VolumeRecord): VolumeSummary["state"] {
  if (volume.isRemoving) return "removing";
  if (volume.transfer !== undefined) return "importing";
  const isAttached = volume.attachments.some(({ snapshot }) => snapshot === undefined);
  return isAttached ? "attached" : "available";
}
