/** Opens the history of each kind of storage. A provider's modules load on first use. */
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../core/context.ts";
import {
  formatTarget,
  HISTORY_KINDS,
  type HistoryKind,
  type SubjectView,
} from "../view/history.ts";
import type { HistoryProvider } from "./provider.ts";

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

export async function listAllSubjects(
  context: OperationContext,
  only?: HistoryKind,
  name?: string,
) {
  const subjects: SubjectView[] = [];
  for (const kind of only ? [only] : HISTORY_KINDS) {
    const provider = await openProvider(context, kind).catch((error: unknown) => {
      if (!isOperationError(error, "NO_GATEWAY")) throw error;
    });
    for await (const { name: found, ...subject } of provider?.listSubjects(name) ?? [])
      subjects.push({ target: formatTarget({ kind, name: found }), ...subject });
  }
  return subjects;
}
