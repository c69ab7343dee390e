/** Opens the history of each kind of storage. A provider's modules load on first use. */
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../core/context.ts";
import {
  formatTarget,
  HISTORY_KINDS,
  type HistoryKind,
  type SubjectView,
} from "../view/history.ts";
import { type HistoryProvider, type HistorySubject, toProblem } from "./provider.ts";
import { computeCurrentInterval } from "./timeline.ts";
import { readSavedUsage, type SavedUsage } from "./usage.ts";

/** Throws DENIED if an ordinary API user asks for the history of volumes or file systems. */
export async function openProvider(
  context: OperationContext,
  kind: HistoryKind,
): Promise<HistoryProvider> {
  if (kind === "bucket") return (await import("./buckets.ts")).openBucketHistory(context);
  if (context.caller.role === "apiUser")
    throw new OperationError("DENIED", "the history of volumes and file systems needs an admin");
  if (kind === "volume") return (await import("./volumes.ts")).openVolumeHistory(context);
  return (await import("./file-systems.ts")).openFileHistory(context);
}

/** Lists the buckets, volumes and file systems that have history, or those of one kind or name. */
export async function listAllSubjects(
  context: OperationContext,
  only?: HistoryKind,
  name?: string,
) {
  const subjects: SubjectView[] = [];
  for (const kind of only ? [only] : HISTORY_KINDS) {
    // A cluster without a gateway has no buckets to list.
    const provider = await openProvider(context, kind).catch((error: unknown) => {
      if (!isOperationError(error, "NO_GATEWAY")) throw error;
    });
    for await (const subject of provider?.listSubjects(name) ?? [])
      subjects.push(await describe(context, kind, subject));
  }
  return subjects;
}

/** Adds the size, budget and current snapshot interval to a subject. */
async function describe({ session }: OperationContext, kind: HistoryKind, found: HistorySubject) {
  const { id, name, measure, budgetBytes, ...subject } = found;
  const saved = id ? await readSavedUsage(session.client, kind, id) : undefined;
  const size = measure === undefined ? undefined : await readSize(measure, saved, subject.sinceMs);
  const view = { target: formatTarget({ kind, name }), ...subject, ...size };
  if (subject.removedAtMs) return view;
  const intervalMs = saved && computeCurrentInterval(subject.periodMs, saved);
  return { ...view, budgetBytes: budgetBytes ?? saved?.defaultBytes, intervalMs };
}

/**
 * Returns the history's size, or the problem. Scans only if the controller has no recent
 * measurement. `sinceMs` is the time of the oldest snapshot.
 */
async function readSize(
  measure: NonNullable<HistorySubject["measure"]>,
  saved: SavedUsage | undefined,
  sinceMs = Infinity,
) {
  if (saved?.measured !== undefined) {
    const { bytes, atMs } = saved.measured;
    // If every snapshot is newer than the measurement, the measured ones have expired or been purged.
    const isOutdated = bytes !== 0 && sinceMs > atMs;
    if (!isOutdated) return { bytes };
  }
  return await measure().catch(toProblem);
}
