/** Changes to the list of snapshots in a volume's record. */
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import {
  checkName,
  isBackupSnapshot,
  listVisibleSnapshots,
  MAX_SNAPSHOTS,
  MAX_STORED_SNAPSHOTS,
  MAX_VISIBLE_SNAPSHOTS,
  type VolumeRecord,
} from "./record.ts";

/** Like `freezeLayer`, for a name that a user has chosen. */
export function addSnapshot(volume: VolumeRecord, name: string, wallMs: number): VolumeRecord {
  const snapshots = listVisibleSnapshots(volume);
  checkName("snapshot", name);
  if (snapshots.some((each) => each.name === name))
    throw new OperationError("EXISTS", `snapshot ${volume.name}@${name} already exists`);
  const counted = [...snapshots, { name }].filter((each) => !isBackupSnapshot(each.name));
  if (counted.length > MAX_SNAPSHOTS || snapshots.length >= MAX_VISIBLE_SNAPSHOTS)
    throw usageError(
      `volume ${volume.name} already has ${snapshots.length} snapshots; remove one first`,
    );
  return freezeLayer(volume, name, wallMs);
}

/** Makes the top layer a snapshot. The caller must hold the lock, and must not have a writer open. */
export function freezeLayer(volume: VolumeRecord, name: string, wallMs: number): VolumeRecord {
  const { layer, size, snapshots } = volume;
  if (snapshots.length >= MAX_STORED_SNAPSHOTS)
    throw new OperationError(
      "OVERLOADED",
      `too many clones of volume ${volume.name} are still being flattened; try again later`,
    );
  const snapshot = { name, layer, size, createdMs: Math.floor(wallMs), cloneCount: 0 };
  return { ...volume, layer: layer + 1, snapshots: [...snapshots, snapshot] };
}

export function countClones(volume: VolumeRecord, layer: number, change: 1 | -1): VolumeRecord {
  const snapshots = volume.snapshots.map((each) =>
    each.layer === layer ? { ...each, cloneCount: each.cloneCount + change } : each,
  );
  return { ...volume, snapshots };
}
