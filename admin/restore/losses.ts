/** Relates a restore to the recorded losses of its source (invariant L30). */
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
  if (versionId !== undefined) return report;
  // A loss of the whole cluster can concern a state of any time.
  const mayFollowState = (loss: Loss) => loss.target !== target || report.usedMs <= loss.recordedMs;
  const later = losses.filter((loss) => concerns(loss, target) && mayFollowState(loss));
  if (!later.some((loss) => overlaps(loss, path))) return report;
  if (!precedesLosses) {
    const problem = "lost data may be missing; see kelp check --refill";
    const items = [...report.items, { path, outcome: "failed", bytes: 0, problem } as const];
    return { ...report, items, failed: report.failed + 1 };
  }
  // The restore of a bucket omits its noncurrent versions.
  if (kind === "bucket") return report;
  const isWholeInPlace = path === "" && to === undefined;
  if (!isWholeInPlace) return report;
  if (isDryRun || report.failed > 0) return report;
  const undone = later.filter((loss) => loss.target === target);
  await removeLosses(context.session.client, undone);
  return report;
}

function overlaps(loss: Loss, path: string): boolean {
  if (hasKey(loss, path)) return true;
  return isPrefix(path) && loss.range?.from.startsWith(path) === true;
}

/** A loss without a range covers all keys. */
export function hasKey({ range }: Loss, key: string): boolean {
  if (range === undefined) return true;
  if (isBefore(key, range.from)) return false;
  return !range.until || isBefore(key, range.until);
}
