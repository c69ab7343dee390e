/** Chooses between the history and the off-site backups for a restore (invariant H15). */
import { messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import {
  flattenMessage,
  isOperationError,
  type OperationError,
} from "../../cluster/base/operation-error.ts";
import { BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import { findBackupTime, restorePath } from "../backup/restore.ts";
import type { OperationContext } from "../core/context.ts";
import { IdleSpans } from "../history/idle-spans.ts";
import type { HistoryProvider, RestoreInput, RestoreReport } from "../history/provider.ts";
import { computeNormalGap } from "../history/timeline.ts";
import { formatInstant, type HistoryKind } from "../view/history.ts";

/** Backups also have purged history, and the data of a name's earlier owners. */
export const mayUseBackups = ({ caller }: OperationContext) => !caller.role.startsWith("api");

/** Restores from the history, unless a backup has a later state up to the requested time. */
export async function restoreLatest(
  context: OperationContext,
  kind: HistoryKind,
  provider: HistoryProvider,
  input: RestoreInput,
): Promise<RestoreReport> {
  const { client } = context.session;
  const point = await provider.findPoint?.(input.name, input.atMs);
  if (point === undefined || point.isCurrent) return await provider.restore(input);
  const wantedMs = Math.min(input.atMs, point.nowMs);
  const provenMs = await new IdleSpans(client, kind).readEnd(point.id, point.atMs);
  if (provenMs >= wantedMs) return await provider.restore(input);

  const notes: string[] = [];
  const warnIfStale = (source: string, untilMs: number): boolean => {
    const gapMs = Math.min(wantedMs, point.removedAtMs ?? Infinity) - untilMs;
    if (gapMs <= computeNormalGap(point.periodMs, point.nowMs - wantedMs)) return false;
    const warning = `snapshots were skipped, so this restores the ${source}, which can lack the last ${formatDuration(gapMs)} of changes before the requested time.`;
    input.confirm?.([warning, ...notes.splice(0)].join(" "));
    return true;
  };
  const snapshotTime = formatInstant(point.atMs);
  let shortage: OperationError | undefined;
  const backupMs = await findUsableBackupTime(context, kind, input, notes);
  if (backupMs > provenMs) {
    const hasWarned = warnIfStale(`backup of ${formatInstant(backupMs)}`, backupMs);
    // The download can be slow or fail, and the snapshot's own time never needs the remote.
    const line = `A backup is newer than the history. To use the snapshot instead, pass --at ${snapshotTime}`;
    context.caller.progress?.printLine(line);
    const report = await restorePath(context, kind, input).catch((error: unknown) => {
      // A user who has accepted the backup has not accepted an even older state.
      if (hasWarned || !isOperationError(error) || error.reason !== "DOES_NOT_FIT") throw error;
      shortage = error;
    });
    if (report) return report;
  }
  try {
    const source = `snapshot of ${snapshotTime}`;
    if (shortage) notes.push("The newer backup does not fit in the cluster; see --from-backup.");
    if (!warnIfStale(source, provenMs) && shortage)
      input.confirm?.([`this restores the older ${source}.`, ...notes.splice(0)].join(" "));
  } catch (unconfirmed) {
    // The user is asked only once, so a warning of damage must be part of the same question.
    if (input.checksData) await provider.restore({ ...input, isDryRun: true });
    throw unconfirmed;
  }
  const report = await provider.restore(input).catch((error: unknown) => {
    // A path that the snapshot lacks may be in the backup.
    throw shortage && isOperationError(error, "NOT_FOUND") ? shortage : error;
  });
  return { ...report, notes: [...notes, ...report.notes] };
}

/** Returns 0 if no backup can be used. If one may still exist, adds the reason to `notes`. */
async function findUsableBackupTime(
  context: OperationContext,
  kind: HistoryKind,
  input: RestoreInput,
  notes: string[],
) {
  if (!(await context.session.client.exists(BACKUP_PLAN_PATH))) return 0;
  try {
    if (mayUseBackups(context)) return await findBackupTime(context, kind, input);
    notes.push("Only the command kelp restore checks for a newer backup.");
  } catch (error) {
    context.caller.signal?.throwIfAborted();
    notes.push(`Cannot check the remote for a newer backup: ${flattenMessage(messageOf(error))}`);
  }
  return 0;
}
