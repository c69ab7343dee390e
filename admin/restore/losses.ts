/** Relates a restore to the recorded losses of its source (invariant C30). */
import { concerns, type Loss, removeLosses } from "../../cluster/coordination/loss-list.ts";
import { isPrefix } from "../../gateway/history/past.ts";
import { isBefore } from "../../gateway/replication/copy.ts";
import type { OperationContext } from "../core/context.ts";
import type { RestoreInput, RestoreReport } from "../history/provider.ts";
import { formatTarget, type HistoryKind } from "../view/history.ts";

/** Ends the losses that the restore has undone, or reports that it may have left out lost data. */
export async function accountForLosses(
  context: OperationContext,
  losses: readonly Loss[],
  { kind, name, path, to, isDryRun, versionId }: RestoreInput & { readonly kind: HistoryKind },
  { precedesLosses, ...report }: RestoreReport,
): Promise<RestoreReport> {
  const target = formatTarget({ kind, name });
  const later = losses.filter(
    (loss) =>
      concerns(loss, target) && (loss.target !== target || report.usedMs <= loss.recordedMs),
  );
  if (versionId !== undefined || !later.some((loss) => overlaps(loss, path))) return report;
  if (!precedesLosses) {
    const problem = "lost data may be missing; see kelp check --refill";
    const items = [...report.items, { path, outcome: "failed", bytes: 0, problem } as const];
    return { ...report, items, failed: report.failed + 1 };
  }
  // The restore of a bucket omits its noncurrent versions.
  if (kind === "bucket" || path !== "" || to || isDryRun || report.failed > 0) return report;
  const undone = later.filter((loss) => loss.target === target);
  await removeLosses(context.session.client, undone);
  return report;
}

function overlaps(loss: Loss, path: string): boolean {
  return hasKey(loss, path) || (isPrefix(path) && loss.range?.from.startsWith(path) === true);
}

export function hasKey({ range }: Loss, key: string): boolean {
  if (range === undefined) return true;
  return !isBefore(key, range.from) && (!range.until || isBefore(key, range.until));
}
