/**
 * The interface between the history operations and buckets, volumes and file systems.
 *
 * History keeps the earlier states of a "subject" (a bucket, volume or file system) for a "period".
 * A bucket records every change, so it can return to any instant. Volumes and file systems keep
 * scheduled snapshots, called "points". A "purge" erases history before it expires.
 */
import { AssertionError } from "../../cluster/base/assert.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { PastPage, TimelineView } from "../view/history.ts";

export interface HistoryTarget {
  readonly name: string;
  /** A key or prefix, or a path in a file system. Empty for everything. */
  readonly path: string;
}

/** A bucket, volume or file system that has history. Several removed ones can share a name. */
export interface HistorySubject {
  readonly name: string;
  readonly periodMs: number;
  /** The earliest time that can be restored, if there is one. */
  readonly sinceMs?: number | undefined;
  readonly removedAtMs?: number | undefined;
  /** What a purge would free, before replication. Undefined if it has not been measured. */
  readonly bytes?: number | undefined;
  /** Why `sinceMs` or `bytes` is unknown. */
  readonly problem?: string | undefined;
  /** Only volumes and file systems have an ID and a budget. */
  readonly id?: string;
  /** The limit on the history's size (see budgets.ts). Undefined selects the default. */
  readonly budgetBytes?: number | undefined;
  /** Measures the history. It is set instead of `bytes` if that takes a scan. */
  readonly measure?: () => Promise<{ bytes: number }>;
}

/** One state of a path. A restore at any time from `fromMs` until `untilMs` yields it. */
export interface HistoryEntry {
  readonly path: string;
  readonly fromMs: number;
  readonly untilMs?: number | undefined;
  /** Undefined if the path did not exist. */
  readonly size?: number | undefined;
  readonly versionId?: string | undefined;
  /** This version was removed while it was not current. Only its ID can restore it, and no time. */
  readonly isNoncurrent?: boolean;
}

export interface RestoreInput extends HistoryTarget {
  readonly atMs: number;
  /** Selects a version of an object instead of `atMs`. */
  readonly versionId?: string | undefined;
  readonly to?: HistoryTarget | undefined;
  /** Also deletes the objects or files that did not exist at that time. */
  readonly deletesNewer: boolean;
  readonly isDryRun: boolean;
  /** Data may be lost, so equal metadata does not prove an item unchanged (invariant H17). */
  readonly checksData?: boolean;
  /**
   * Adds warnings to the report, and throws UNCONFIRMED unless the caller has accepted them or this
   * is a dry run. Pass all of them in one call, before the first change: the user is asked only once.
   */
  readonly confirm?: (...warnings: string[]) => void;
}

export interface RestoredItem {
  readonly path: string;
  readonly outcome: "restored" | "unchanged" | "deleted" | "failed";
  readonly bytes: number;
  readonly problem?: string | undefined;
}

export interface RestoreReport extends Record<RestoredItem["outcome"] | "bytes", number> {
  /** The time of the state that was restored. A snapshot can be older than the requested time. */
  readonly usedMs: number;
  /** The source is a backup that was not made after a loss (invariant P26). */
  readonly precedesLosses?: boolean;
  /** A restore to this time undoes this one. Undefined if nothing was replaced. */
  readonly undoMs?: number | undefined;
  /** Where the data went, if the provider has completed the path of `to`. */
  readonly destination?: HistoryTarget;
  /** The first MAX_REPORTED_ITEMS of each outcome, other than "unchanged". */
  readonly items: readonly RestoredItem[];
  /** Further things that the user must know, such as settings that did not come back. */
  readonly notes: readonly string[];
}

/** The snapshot that a restore would use, and its subject. */
export interface ChosenPoint extends Pick<HistorySubject, "periodMs" | "removedAtMs"> {
  readonly id: string;
  readonly atMs: number;
  /** Whether the subject exists, and provably has not changed since the snapshot. */
  readonly isCurrent: boolean;
  /** The OSDs' time. */
  readonly nowMs: number;
}

/** The times of one subject that a purge erases. `untilMs` can be Infinity. */
export interface PurgedRange extends Pick<HistorySubject, "removedAtMs" | "bytes" | "problem"> {
  readonly fromMs?: number | undefined;
  readonly untilMs: number;
}

export const MAX_REPORTED_ITEMS = 20;

/** Long methods report to the caller's `progress`, and stop at its `signal`. */
export interface HistoryProvider {
  listSubjects(name?: string): AsyncIterable<HistorySubject>;
  /** Yields the states by path, oldest first. */
  listEntries(target: HistoryTarget): AsyncIterable<HistoryEntry>;
  /**
   * Summarizes the times to restore to. Only buckets need this: they can have any number of states.
   */
  readTimeline?(target: HistoryTarget): Promise<TimelineView>;
  /** Lists one page of a folder as it was at `atMs`. Volumes lack this. */
  browse?(folder: HistoryTarget, atMs: number, after?: string): Promise<PastPage>;
  /**
   * 0 turns history off. Calls `confirm`, which throws to refuse, before it shortens the period.
   */
  setPeriod(name: string, periodMs: number, confirm: () => void): Promise<void>;
  /** Undefined selects the default budget. Buckets have quotas instead (invariant H11). */
  setBudget?(name: string, bytes: number | undefined): Promise<void>;
  /**
   * Returns the snapshot that `restore` would use, and throws like it. Buckets have no snapshots.
   */
  findPoint?(name: string, atMs: number): Promise<ChosenPoint>;
  /** Repeating a restore resumes it. Throws with the reason BEFORE_HISTORY if `atMs` is too early. */
  restore(input: RestoreInput): Promise<RestoreReport>;
  /**
   * Returns what `purge` would erase. A failed measurement only sets `problem` instead of `bytes`,
   * because damage must not prevent a purge.
   */
  previewPurge(target: HistoryTarget, untilMs: number): Promise<PurgedRange[]>;
  /** Erases the history up to `untilMs`, including removed subjects. Only buckets accept a path. */
  purge(target: HistoryTarget, untilMs: number): Promise<void>;
}

/** Turns an error into a result, so that one damaged subject fails no listing or purge. */
export function toProblem(error: unknown): { problem: string } {
  if (error instanceof AssertionError) throw error;
  return { problem: messageOf(error) };
}
