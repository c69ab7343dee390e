/** `kelp backup status`: what has an off-site copy, and how old that is. */
import type { Command } from "@commander-js/extra-typings";
import { getProtection } from "../../../admin/backup/status.ts";
import {
  describeRestoreSpace,
  listScheduleNotes,
  type ProtectionView,
} from "../../../admin/view/protection.ts";
import { formatDuration, formatQuantity, sanitize } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { type TableOptions, tabulate, textColumn, withStandardWidth } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";

export function registerStatus(backup: Command): void {
  const status = subcommand(backup, "status", "show what is protected, and how old its copy is");
  addQueryOptions(status).action(async (flags) => {
    const view = await perform(flags, getProtection, {});
    if (view.error !== undefined)
      throw new OperationError("FAILED", `cannot read the backup status: ${view.error}`);
    await print(flags, view, formatStatus);
  });
}

function formatStatus(
  { schedule, running, problems, risks, restore, groups }: ProtectionView,
  options: TableOptions,
) {
  const rows = groups.flatMap(({ kind, items }) => items.map((item) => ({ kind, ...item })));
  const table = tabulate(rows, withStandardWidth(options), [
    textColumn("NAME", ({ kind, name }) => `${kind} ${name}`),
    textColumn("STATE", ({ state }) => ({
      text: state,
      style: state === "protected" || state.startsWith("replica") ? "good" : "warning",
    })),
    textColumn("AGE", ({ ageMs }) => (ageMs === undefined ? "-" : formatDuration(ageMs))),
    textColumn("TESTED", ({ proofAgeMs: ms }) =>
      ms === undefined ? "-" : `${formatDuration(ms)} ago`,
    ),
    textColumn("DETAIL", ({ detail }) => detail),
  ]);
  const notes = [
    ...groups
      .filter(({ total, items }) => total > items.length)
      .map(
        ({ kind, total, atRisk, items }) =>
          `Showing ${items.length} of ${formatQuantity(total, kind)}; ${atRisk} are at risk.`,
      ),
    schedule
      ? `Backups go to ${schedule.target} every ${formatDuration(schedule.intervalMs)}, and are kept for ${formatDuration(schedule.keepMs)}.`
      : "To back up everything, run kelp backup enable REMOTE/BUCKET.",
    ...listScheduleNotes({ schedule, risks }),
    ...describeRestoreSpace({ restore }),
    ...(risks ?? []).map((risk) => `Warning: ${risk}.`),
    ...(running ? [`Running: ${running}`] : []),
    ...problems.map((problem) => `Problem: ${problem}`),
  ];
  return [...table, "\n", ...notes.map((note) => `${wrapHanging(sanitize(note), 80)}\n`)];
}
