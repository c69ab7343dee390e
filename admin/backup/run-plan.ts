/**
 * Decides which subjects a round backs up, whether it backs up the cluster state, and what its
 * inventory keeps. run.ts performs the I/O.
 */
import type { Result } from "../repository/plan.ts";
import { STATE } from "../repository/series.ts";
import type { Round } from "./run-queue.ts";
import type { BackupSubject } from "./subjects/provider.ts";
import type { ListedSubject } from "./subjects.ts";

type Candidate = Pick<ListedSubject, "id" | "name" | "exclusion"> & {
  readonly subject: Pick<BackupSubject, "createdMs" | "isUnfinished" | "shared">;
};

export interface ScheduleFacts {
  /** The run was started by `kelp backup run`, and not by the scheduler. */
  readonly isManualRun: boolean;
  readonly hasBackupFromThisRun: boolean;
  /** The result of the subject's last attempt, if any. */
  readonly last: Pick<Result, "newestMs" | "retryBackupMs" | "error"> | undefined;
  /** Whether a backup of this time is old enough to be followed by the next. */
  isDue(backupMs: number): boolean;
}

/** Whether the schedule calls for a backup of a subject, or of the cluster state. */
export function needsBackup(facts: ScheduleFacts): boolean {
  const { isManualRun, hasBackupFromThisRun, last, isDue } = facts;
  if (isManualRun && !hasBackupFromThisRun) return true;
  if (last === undefined) return true;
  if (last.error === undefined) {
    if (last.newestMs === undefined) return true;
    return isDue(last.newestMs);
  }
  // The last attempt has failed, so it is retried at once.
  if (last.retryBackupMs === undefined) return true;
  // That attempt was a retry which stored a backup and still failed, as it does if the subject has
  // damaged data. Further retries would each store another backup, so they keep to the interval.
  return isDue(last.retryBackupMs);
}

export interface RoundFacts extends Round {
  /** The time of the newest backup of the cluster state, or 0. */
  readonly stateMs: number;
  /**
   * The state is not due and the plan is unchanged, so the round only catches up on the subjects
   * that the state's backup already covers.
   */
  readonly isCatchUp: boolean;
}

/** Whether a round may queue a subject for which `needsBackup` is true. */
export function mayQueue(round: RoundFacts, { id, name, exclusion, subject }: Candidate): boolean {
  if (exclusion) return false;
  if (subject.isUnfinished) return false;
  // A new subject needs a new backup of the state, so it waits until the state is due.
  if (round.isCatchUp && subject.createdMs > round.stateMs) return false;
  if (round.queuedIds.has(id)) return false;
  // A new subject may have the name, and so the series, of a queued one (invariant P29).
  if (round.queuedNames.has(name)) return false;
  return !round.postponedIds.has(id);
}

export interface RoundStart {
  /** The result of `needsBackup` for the state. */
  readonly isStateDue: boolean;
  /** The subjects that the round has just held and queued. */
  readonly queued: readonly Candidate[];
}

export interface StateFacts {
  /** Undefined at the end of a round, when only the master keys matter. */
  readonly roundStart: RoundStart | undefined;
  /** The result of the state's last attempt, if any. */
  readonly last: Pick<Result, "newestMs" | "error" | "keyDigest"> | undefined;
  /** The digest of the current master keys, or undefined if the plan does not cover buckets. */
  readonly keyDigest: string | undefined;
}

/** Decides at the start and at the end of each round whether to back up the state (invariant P21). */
export function planStateBackup({ roundStart, last, keyDigest }: StateFacts): "backUp" | "skip" {
  if (roundStart !== undefined) {
    if (roundStart.isStateDue) return "backUp";
    // The restore of a subject needs a state that has its owner and settings.
    const stateMs = last?.newestMs ?? 0;
    if (roundStart.queued.some(({ subject }) => subject.createdMs > stateMs)) return "backUp";
  }
  // After a failure, changed keys wait until the state is due again.
  if (last?.error) return "skip";
  // Objects stay encrypted in their backups, so a restore needs a state with their master keys.
  return keyDigest === last?.keyDigest ? "skip" : "backUp";
}

export interface InventoryFacts {
  readonly listed: readonly Candidate[];
  /** False if the subjects of some kind could not be listed. */
  readonly isComplete: boolean;
  /** The inventory on the remote. It is needed only if the listing is incomplete. */
  readonly previous: ReadonlyMap<string, number> | undefined;
  /** The subjects whose backups are waiting or open. They may have been removed meanwhile. */
  readonly queued: readonly Candidate[];
  /** The time of the newest backup, or 0, by the ID of each subject that has a result. */
  readonly newestMs: ReadonlyMap<string, number>;
}

export interface Cleanup {
  /** The subjects that were removed or excluded, whose results are deleted. */
  readonly forgottenIds: readonly string[];
  /** All other series are retired. */
  readonly keptNames: readonly string[];
  /** All other shared series are retired, unless a backup refers to them. */
  readonly keptShared: readonly string[];
}

export interface InventoryPlan {
  readonly inventory: Map<string, number>;
  /** Undefined after an incomplete listing, in which a live subject can look like a removed one. */
  readonly cleanup: Cleanup | undefined;
}

export function planInventory(facts: InventoryFacts): InventoryPlan {
  const { listed, isComplete, previous, queued, newestMs } = facts;
  const covered = listed.filter(({ exclusion }) => !exclusion);
  const inventory = new Map(isComplete ? undefined : previous);
  inventory.set(STATE, newestMs.get(STATE) ?? 0);
  for (const { name, id, subject } of covered)
    if (!subject.isUnfinished) inventory.set(name, newestMs.get(id) ?? 0);
  if (!isComplete) return { inventory, cleanup: undefined };

  const namesById = new Map(covered.map(({ id, name }) => [id, name])).set(STATE, STATE);
  const forgottenIds = [...newestMs.keys()].filter((id) => !namesById.has(id));
  // A retirement would be a second writer in the series of an open backup (invariant P29).
  const keptNames = [...namesById.values(), ...queued.map(({ name }) => name)];
  const keptShared = [...covered, ...queued].flatMap(({ subject }) => subject.shared ?? []);
  return { inventory, cleanup: { forgottenIds, keptNames, keptShared } };
}
