/**
 * Removal of volumes and snapshots in any order (invariant B14).
 *
 * A removed snapshot that has clones is hidden: it gets a name that users cannot write, and keeps
 * its data. A removed volume with such snapshots is hidden too. A clone that is flattened or deleted
 * only decrements its snapshot's count. A hidden snapshot without clones counts as pending work, and
 * is dropped under its own volume's lock.
 */
import type { VolumeLock } from "./lock.ts";
import {
  hiddenNameOf,
  hiddenSnapshotName,
  isHidden,
  isHistoryPoint,
  isUnusedSnapshot,
  type Snapshot,
  type VolumeRecord,
} from "./record.ts";

/**
 * A reverted catalog may lack clones that a repair brings back (invariant L15). `lock` is undefined
 * while a change is only being validated.
 */
export function areCountsSuspect(lock: VolumeLock | undefined): boolean {
  return lock?.mayHaveReverted(lock.catalog.address) ?? true;
}

export function markSnapshotRemoved(
  volume: VolumeRecord,
  removed: Snapshot,
  lock: VolumeLock | undefined,
): VolumeRecord {
  const changed = hideSnapshots(volume, [removed]);
  return areCountsSuspect(lock) ? changed : dropUnusedSnapshots(changed);
}

/** Needs no lock, because the views stay until `dropUnusedSnapshots`. */
export function hideSnapshots(volume: VolumeRecord, removed: readonly Snapshot[]): VolumeRecord {
  const layers = new Set(removed.map(({ layer }) => layer));
  const hide = (each: Snapshot) => (layers.has(each.layer) ? hideSnapshot(each) : each);
  return layers.size === 0 ? volume : { ...volume, snapshots: volume.snapshots.map(hide) };
}

export function markVolumeRemoved(
  volume: VolumeRecord,
  lock: VolumeLock | undefined,
): VolumeRecord {
  const needed = volume.snapshots.filter(
    (each) => isHistoryPoint(each) || areCountsSuspect(lock) || each.cloneCount > 0,
  );
  const removed = {
    ...volume,
    snapshots: needed.map((each) => (isHidden(each) ? each : hideSnapshot(each))),
    collectFrom: 0,
    transfer: undefined,
    grants: new Map(),
    initiators: undefined,
    activePath: undefined,
  };
  return needed.length === 0 ? startDeletion(removed) : { ...removed, name: hiddenNameOf(volume) };
}

/** Drops the hidden snapshots that have no clones. A hidden volume goes with its last snapshot. */
export function dropUnusedSnapshots(volume: VolumeRecord): VolumeRecord {
  const snapshots = volume.snapshots.filter((each) => !isUnusedSnapshot(each));
  if (snapshots.length === volume.snapshots.length) return volume;
  const changed = { ...volume, snapshots, collectFrom: 0 };
  return isHidden(volume) && snapshots.length === 0 ? startDeletion(changed) : changed;
}

function hideSnapshot(snapshot: Snapshot): Snapshot {
  return { ...snapshot, name: hiddenSnapshotName(snapshot.layer) };
}

function startDeletion(volume: VolumeRecord): VolumeRecord {
  return { ...volume, isRemoving: true, flattenFrom: undefined };
}
