/**
 * Runs a restore from the history or from the off-site backups (invariant H15). A dry run takes the
 * same path, so it previews the source that the restore will use.
 *
 * `restoreFromAnySource` uses the first of these sources that applies:
 *
 * 1. The history, if it provably has the requested state. A bucket's history has every state.
 * 2. A backup that is newer than the latest snapshot up to the requested time (`tryNewerBackup`).
 * 3. That snapshot, if there is no such backup (`restoreSnapshot`), or if the backup does not fit
 *    in the cluster (`fallBackToSnapshot`).
 * 4. The latest backup up to the requested time, if the history does not reach that time or lacks
 *    the subject (`restoreFromBackup`). `--from-backup` starts here.
 *
 * `restoreLatest` chooses among the first three.
 */
import { messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import {
  flattenMessage,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import { findBackupTime, restorePath } from "../backup/restore.ts";
import type { OperationContext } from "../core/context.ts";
import { IdleSpans } from "../history/idle-spans.ts";
import type { HistoryProvider, RestoreInput, RestoreReport } from "../history/provider.ts";
import { formatInstant, type HistoryKind } from "../view/history.ts";
import { chooseSources, isSnapshotExact, type RestoreSource } from "./choose-sources.ts";
import type { RestoreWarnings } from "./warnings.ts";

const SHORTAGE_NOTE = "The newer backup does not fit in the cluster; see --from-backup.";
const MISSING_NOTE = "The newer backup has disappeared from the remote; see kelp backup ls.";
const MISSING_ERROR =
  "the backup has disappeared from the remote; see kelp backup ls, and repeat the restore to use an older state";

export interface Restore {
  readonly context: OperationContext;
  readonly kind: HistoryKind;
  readonly provider: HistoryProvider;
  readonly input: RestoreInput;
  /** The warnings so far. `input.confirm` must be `warnings.confirm`. */
  readonly warnings: RestoreWarnings;
}

interface BackupLookup {
  /** The time of the latest usable backup. */
  readonly backupMs?: number;
  /** Why a backup may exist although none was found. */
  readonly note?: string;
}

type BackupAttempt =
  | { readonly type: "restored"; readonly report: RestoreReport }
  | { readonly type: "missing" | "doesNotFit"; readonly error: OperationError };

/**
 * Restores the latest state up to the requested time. If the history does not reach that time, or
 * the subject is gone, uses a backup. `command` is suggested to callers that may not use backups.
 */
export async function restoreFromAnySource(restore: Restore, command: string) {
  try {
    return await restoreLatest(restore);
  } catch (error) {
    if (!isOperationError(error)) throw error;
    if (!(await isBeyondHistory(restore, error))) throw error;
    return await restoreFromBackup(restore, command, error);
  }
}

/** Throws `failure` if no backup can be used, with a hint if the cluster has backups. */
export async function restoreFromBackup(
  { context, kind, input }: Restore,
  command: string,
  failure: OperationError,
): Promise<RestoreReport> {
  // A version ID selects from the history only.
  if (input.versionId !== undefined) throw failure;
  if (!(await context.session.client.exists(BACKUP_PLAN_PATH))) throw failure;
  if (!mayUseBackups(context))
    throw addHint(failure, `An admin can run ${command} --dry-run to try the off-site backups.`);
  const report = await restorePath(context, kind, input);
  if (report === undefined)
    throw addHint(failure, "No backup of it was finished by then; see kelp backup ls.");
  return report;
}

/** Restores from the history, unless a backup has a later state up to the requested time. */
export async function restoreLatest(restore: Restore): Promise<RestoreReport> {
  const { context, kind, provider, input } = restore;
  const point = await provider.findPoint?.(input.name, input.atMs);
  if (point === undefined || point.isCurrent) return await provider.restore(input);
  const provenMs = await new IdleSpans(context.session.client, kind).readEnd(point.id, point.atMs);
  const facts = { requestedMs: input.atMs, point, provenMs };
  // An exact snapshot must not depend on the remote.
  const lookup: BackupLookup = isSnapshotExact(facts) ? {} : await lookUpBackup(restore);
  const { newerBackup, snapshot } = chooseSources({ ...facts, backupMs: lookup.backupMs });

  if (newerBackup === undefined)
    return await restoreSnapshot(restore, snapshot, lookup.note === undefined ? [] : [lookup.note]);

  const attempt = await tryNewerBackup(restore, newerBackup, snapshot);
  if (attempt.type === "restored") return attempt.report;
  // A user who has accepted a stale backup has not accepted an even older state.
  if (newerBackup.isStale) throw attempt.error;
  if (attempt.type === "missing") return await restoreSnapshot(restore, snapshot, [MISSING_NOTE]);
  return await fallBackToSnapshot(restore, snapshot, attempt.error);
}

async function lookUpBackup({ context, kind, input }: Restore): Promise<BackupLookup> {
  if (!(await context.session.client.exists(BACKUP_PLAN_PATH))) return {};
  if (!mayUseBackups(context))
    return { note: "Only the command kelp restore checks for a newer backup." };
  try {
    const backupMs = await findBackupTime(context, kind, input);
    return backupMs === 0 ? {} : { backupMs };
  } catch (error) {
    context.caller.signal?.throwIfAborted();
    const problem = flattenMessage(messageOf(error));
    return { note: `Cannot check the remote for a newer backup: ${problem}` };
  }
}

async function tryNewerBackup(
  { context, kind, input }: Restore,
  backup: RestoreSource,
  snapshot: RestoreSource,
): Promise<BackupAttempt> {
  // The download can be slow or fail, so name a time whose restore does not need the remote.
  const line = `A backup is newer than the history. To use the snapshot instead, pass --at ${formatInstant(snapshot.atMs)}`;
  context.caller.progress?.printLine(line);
  const warnings = backup.isStale ? [describeGap("backup", backup)] : [];
  try {
    const report = await restorePath(context, kind, input, warnings);
    if (report !== undefined) return { type: "restored", report };
    return { type: "missing", error: new OperationError("FAILED", MISSING_ERROR) };
  } catch (error) {
    if (!isOperationError(error) || error.reason !== "DOES_NOT_FIT") throw error;
    return { type: "doesNotFit", error };
  }
}

/** `notes` become part of the warning if there is one, and otherwise of the report. */
async function restoreSnapshot(restore: Restore, snapshot: RestoreSource, notes: string[]) {
  const { provider, input } = restore;
  if (snapshot.isStale) {
    await confirmSnapshot(restore, [describeGap("snapshot", snapshot), ...notes].join(" "));
    return await provider.restore(input);
  }
  const report = await provider.restore(input);
  return { ...report, notes: [...notes, ...report.notes] };
}

/** Uses the snapshot in place of a newer backup, which has failed with `shortage`. */
async function fallBackToSnapshot(
  restore: Restore,
  snapshot: RestoreSource,
  shortage: OperationError,
): Promise<RestoreReport> {
  const warning = snapshot.isStale
    ? describeGap("snapshot", snapshot)
    : `this restores the older snapshot of ${formatInstant(snapshot.atMs)}.`;
  await confirmSnapshot(restore, `${warning} ${SHORTAGE_NOTE}`);
  try {
    return await restore.provider.restore(restore.input);
  } catch (error) {
    // A path that the snapshot lacks may be in the backup.
    throw isOperationError(error, "NOT_FOUND") ? shortage : error;
  }
}

/**
 * Throws UNCONFIRMED unless the user has accepted the warning. The answer will also accept any
 * damage to the snapshot, so the question must name that too.
 */
async function confirmSnapshot({ provider, input, warnings }: Restore, warning: string) {
  warnings.add(warning);
  // Only the provider can find damage. Its dry run confirms that together with `warning`.
  if (warnings.mustAsk && input.checksData) await provider.restore({ ...input, isDryRun: true });
  warnings.confirm();
}

function describeGap(noun: "backup" | "snapshot", { atMs, gapMs }: RestoreSource): string {
  return `snapshots were skipped, so this restores the ${noun} of ${formatInstant(atMs)}, which can lack the last ${formatDuration(gapMs)} of changes before the requested time.`;
}

/** Whether `error` means that the history does not reach the time, or lacks the whole subject. */
async function isBeyondHistory({ provider, input }: Restore, error: OperationError) {
  if (error.reason === "BEFORE_HISTORY") return true;
  if (error.code !== "NOT_FOUND") return false;
  // If the subject has history, only the path was not found.
  for await (const _ of provider.listSubjects(input.name)) return false;
  return true;
}

/** Backups also hold purged history and the data of earlier owners, so the API may not use them. */
function mayUseBackups({ caller }: OperationContext): boolean {
  return caller.role === "admin" || caller.role === "monitor";
}

function addHint({ code, message, reason }: OperationError, hint: string): OperationError {
  return new OperationError(code, `${message}\n  ${hint}`, reason ? { reason } : {});
}
