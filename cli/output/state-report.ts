/** Formats the result of restoring the cluster's state. */
import type { RestoreReport } from "../../admin/backup/state/archive.ts";
import { wrapLine } from "./text.ts";

/** Lists every item except those that are unchanged. */
export function formatRestoreReport({ isDryRun, items, omissions }: RestoreReport): string[] {
  const labels = {
    restored: isDryRun ? "would restore" : "restored",
    skipped: "skipped",
    conflict: "conflict",
    unchanged: "unchanged",
  };
  const lines: string[] = [];
  const totals = Object.entries(labels).map(([outcome, label]) => {
    const selected = items.filter((item) => item.outcome === outcome);
    for (const { kind, name, notes } of selected) {
      if (outcome !== "unchanged" || notes.length > 0)
        lines.push(`${label}: ${kind} ${name}`, ...notes.map((note) => `  ${note}`));
    }
    return `${label} ${selected.length}`;
  });
  const missing = omissions.map((text) => `missing from the backup: ${text}`);
  return [...lines, ...missing, `state: ${totals.join(", ")}`].map(wrapLine);
}
