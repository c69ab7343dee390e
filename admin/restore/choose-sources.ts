/** Decides whether a restore uses a snapshot or a newer off-site backup (invariant H15). */
import type { ChosenPoint } from "../history/provider.ts";
import { computeNormalGap } from "../history/timeline.ts";

export interface SnapshotFacts {
  /** The time that the user asked for. It can be in the future. */
  readonly requestedMs: number;
  /** The latest snapshot up to that time. */
  readonly point: Pick<ChosenPoint, "atMs" | "nowMs" | "periodMs" | "removedAtMs">;
  /** The last time at which the data is proven to have equalled the snapshot. */
  readonly provenMs: number;
}

export interface SourceFacts extends SnapshotFacts {
  /** The time of the latest usable backup up to the requested time, if there is one. */
  readonly backupMs: number | undefined;
}

export interface RestoreSource {
  /** When the snapshot or the backup was taken. */
  readonly atMs: number;
  /** The source can lack the changes of this long before the requested time. */
  readonly gapMs: number;
  /** Whether the gap is longer than a working schedule leaves. The user must then confirm it. */
  readonly isStale: boolean;
}

/** A restore tries `newerBackup` first, if there is one, and then `snapshot`. */
export interface RestoreSources {
  readonly newerBackup: RestoreSource | undefined;
  readonly snapshot: RestoreSource;
}

/** Whether the snapshot provably has the requested state, so that no backup can be better. */
export function isSnapshotExact({ requestedMs, point, provenMs }: SnapshotFacts): boolean {
  return provenMs >= Math.min(requestedMs, point.nowMs);
}

export function chooseSources(facts: SourceFacts): RestoreSources {
  const { point, provenMs, backupMs } = facts;
  const snapshot = { atMs: point.atMs, ...measureGap(facts, provenMs) };
  if (isSnapshotExact(facts)) return { newerBackup: undefined, snapshot };
  if (backupMs === undefined || backupMs <= provenMs) return { newerBackup: undefined, snapshot };
  return { newerBackup: { atMs: backupMs, ...measureGap(facts, backupMs) }, snapshot };
}

/** `coveredMs` is the time up to which a source has all changes. */
function measureGap({ requestedMs, point }: SnapshotFacts, coveredMs: number) {
  const wantedMs = Math.min(requestedMs, point.nowMs);
  // A removed volume or file system no longer changes.
  const lastChangeMs = Math.min(wantedMs, point.removedAtMs ?? Infinity);
  const gapMs = Math.max(0, lastChangeMs - coveredMs);
  const normalGapMs = computeNormalGap(point.periodMs, point.nowMs - wantedMs);
  return { gapMs, isStale: gapMs > normalGapMs };
}
