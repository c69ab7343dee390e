/** A volume's history consists of hidden snapshots, called points (invariant H8). */
import { OperationError } from "../../cluster/base/operation-error.ts";
import {
  isHistoryPoint,
  MAX_STORED_SNAPSHOTS,
  type Snapshot,
  type VolumeRecord,
} from "./record.ts";
import { hideSnapshots } from "./removal.ts";
import { freezeLayer } from "./snapshots.ts";

/** The caller must hold the lock. An unfinished import is not retained (invariant B7). */
export function addPoint(volume: VolumeRecord, kind: "scheduled" | "saved", atMs: number) {
  if (volume.historyMs === undefined || volume.transfer !== undefined) return volume;
  return { ...freezeLayer(volume, `.${kind}.${volume.layer}`, atMs), emptyLayer: volume.layer + 1 };
}

/** Keeps the writes that a shrink or a rollback discards. A crowded record must obstruct neither. */
export function retainChanges(volume: VolumeRecord, atMs: number): VolumeRecord {
  if (volume.snapshots.length >= MAX_STORED_SNAPSHOTS / 2) return volume;
  const isRetained = isUnchangedSince(volume, timelineOf(volume).points.at(-1));
  return isRetained ? volume : addPoint(volume, "scheduled", atMs);
}

/**
 * A new snapshot ends the proof that the volume is unchanged since its last point. This renews the
 * proof, by replacing that point with an equal one above the snapshot.
 */
export function keepUnchanged(before: VolumeRecord, after: VolumeRecord): VolumeRecord {
  const last = timelineOf(before).points.at(-1);
  if (last === undefined || !isUnchangedSince(before, last)) return after;
  const kind = last.isScheduled ? "scheduled" : "saved";
  return addPoint(hideSnapshots(after, [last]), kind, last.atMs);
}

/** Returns the time of the state that an unfinished restore from a backup has begun to replace. */
export function findUndoTime(volume: VolumeRecord | undefined): number | undefined {
  if (!volume?.transfer?.source.startsWith("backup:")) return undefined;
  return timelineOf(volume).points.at(-1)?.atMs;
}

export function requirePoint({ snapshots }: VolumeRecord, name: string | undefined): Snapshot {
  const point = snapshots.find((each) => each.name === name);
  if (point !== undefined) return point;
  throw new OperationError("NOT_FOUND", "the snapshot has just left the history; try again");
}

/** Whether the record proves that the volume still has the point's data. */
export function isUnchangedSince(volume: VolumeRecord, point: Snapshot | undefined): boolean {
  const { layer, emptyLayer, branches, size } = volume;
  const base = branches.find((each) => each.layer === layer)?.base ?? layer - 1;
  return emptyLayer === layer && point?.layer === base && point.size === size;
}

export function timelineOf(volume: VolumeRecord) {
  const points = volume.snapshots.filter(isHistoryPoint).map((each) => {
    return { ...each, atMs: each.createdMs, isScheduled: each.name.startsWith(".scheduled.") };
  });
  return { volume, periodMs: volume.historyMs ?? 0, removedAtMs: volume.removedAtMs, points };
}
