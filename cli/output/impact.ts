/** Prints the result of `--dry-run`. */
import { describeImpact, type ImpactLine } from "../../admin/view/impact.ts";
import type { Impact } from "../../cluster/message/command.ts";
import { type OutputFlags, print } from "./output.ts";
import { type Cell, formatTable, type TableOptions, withStandardWidth } from "./table.ts";

export interface DryRunReport extends Impact {
  /** The warning of a command that needs --yes. */
  readonly confirmation?: string;
}

export async function printDryRun(flags: OutputFlags, report: DryRunReport): Promise<void> {
  await print(flags, report, formatDryRun);
}

function formatDryRun(report: DryRunReport, options: TableOptions): string[] {
  const { text } = report;
  // Further lines only repeat parts of the change.
  const [confirmation] = report.confirmation?.split("\n") ?? [];
  const lines = [
    { label: "Change", text, isWarning: false },
    ...describeImpact(report),
    ...(confirmation === undefined
      ? []
      : [{ label: "Warning", text: confirmation, isWarning: true }]),
  ];
  return [...formatImpactLines(lines, options), "Dry run: nothing was changed.\n"];
}

export function formatImpactLines(lines: readonly ImpactLine[], options: TableOptions): string[] {
  const rows = lines.map(({ label, text, isWarning }): Cell[] => [
    label,
    isWarning ? { text, style: "warning" } : text,
  ]);
  const columns = [{ title: "" }, { title: "" }];
  return [...formatTable(columns, rows, { ...withStandardWidth(options), omitHeader: true })];
}
