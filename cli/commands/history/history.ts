/** `kelp history`, `kelp restore`, and the --history option of the `set` commands. */
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { NoSpaceError } from "../../../admin/cluster/restore-space.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import type { HistoryEntry } from "../../../admin/history/provider.ts";
import * as operations from "../../../admin/restore/operations.ts";
import * as views from "../../../admin/view/history.ts";
import { formatBytes, formatDuration } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../../cluster/base/operation-error.ts";
import { parseDuration, parseSize, parseTime } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  type FlagsOf,
  optionGroup,
  subcommand,
} from "../../args/subcommand.ts";
import {
  addOsdOptions,
  type ControllerFlags,
  perform,
  withInterrupt,
} from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { formatRestoreCommand } from "../../output/restore-command.ts";
import { numberColumn, tabulate, textColumn } from "../../output/table.ts";
import { wrapLine } from "../../output/text.ts";
import { printPages } from "../s3/list.ts";

const { formatInstant, TARGET_SYNTAX } = views;
const TIME_HELP = '"2h ago", yesterday, or an ISO time (default zone: UTC)';
const RESUMABLE_CODES = ["INTERRUPTED", "TIMEOUT", "FULL", "IO"];

export const addHistoryOption = optionGroup((command) =>
  addConfirmOption(command).option(
    "--history <period>",
    "how long changes can be undone, e.g. 30d, or off",
    (text) => (text === "off" ? 0 : parseDuration(text)),
  ),
);

export const addBudgetOption = optionGroup((command) =>
  command.option(
    "--history-budget <size>",
    'take fewer snapshots above this size, or "default"',
    parseBudget,
  ),
);

function parseBudget(text: string): number {
  if (text === "default") return 0;
  if (parseSize(text) > 0) return parseSize(text);
  throw new InvalidArgumentError('Expected a size above 0, or "default".');
}

/** Returns whether an option was given. It may need a confirmation, so apply it first. */
export async function applyHistoryOption(
  target: string,
  flags: ControllerFlags & { history?: number; historyBudget?: number },
) {
  if ((flags.history ?? flags.historyBudget) === undefined) return false;
  const input = { target, periodMs: flags.history, budgetBytes: flags.historyBudget };
  await withInterrupt(flags, (context) => runOperation(context, operations.setHistory, input));
  return true;
}

export function registerHistory(program: Command): void {
  const history = addOsdOptions(subcommand(program, "history", "show what can be restored"))
    .argument("[target]", TARGET_SYNTAX)
    .action((target, flags) => (target ? printEntries(target, flags) : printSubjects(flags)));
  addConfirmOption(addOsdOptions(subcommand(history, "purge", "erase history permanently")))
    .argument("<target>", "s3://BUCKET[/KEY], volume:NAME or fs:NAME")
    .option("--before <time>", `erase only up to ${TIME_HELP}`, parseTime)
    .action(async (target, ownFlags) => {
      // Ignoring a --dir before the word "purge" would erase the history of another cluster.
      const flags = { ...history.opts(), ...ownFlags };
      const input = { target, beforeMs: flags.before };
      const { bytes, summary } = await withInterrupt(flags, (context) =>
        runOperation(context, operations.purgeHistory, input),
      );
      await print(flags, { ...input, bytes }, () => [wrapLine(summary)]);
    });
  declareRestore(program).action(restore);
}

async function printSubjects(flags: ControllerFlags): Promise<void> {
  const subjects = await perform(flags, operations.listHistory, {});
  const hint = "Nothing keeps history. Turn it on with kelp bucket|volume|fs set --history.";
  if (subjects.length === 0) return await printLine(flags, [], hint);
  await print(flags, subjects, (rows) => [
    ...tabulate(rows, {}, [
      textColumn("KEEPS", ({ periodMs }) => views.formatPeriod(periodMs)),
      textColumn("EARLIEST", ({ sinceMs }) => (sinceMs ? formatInstant(sinceMs) : "-")),
      numberColumn("SIZE", ({ bytes }) => (bytes === undefined ? "?" : formatBytes(bytes))),
      numberColumn("BUDGET", ({ budgetBytes }) => (budgetBytes ? formatBytes(budgetBytes) : "-")),
      textColumn("EVERY", ({ intervalMs, removedAtMs }) =>
        removedAtMs ? "removed" : intervalMs ? formatDuration(intervalMs) : "-",
      ),
      textColumn("TARGET", ({ target }) => target),
    ]),
    ...rows.flatMap(({ target, removedAtMs, problem }) => [
      ...(removedAtMs ? [wrapLine(`${target} was removed ${formatAge(removedAtMs)}.`)] : []),
      ...(problem ? [wrapLine(`Cannot read the history of ${target}: ${problem}`)] : []),
    ]),
  ]);
}

function printEntries(target: string, flags: ControllerFlags): Promise<void> {
  const columns = [
    { title: "FROM", minWidth: 24 },
    { title: "SIZE", minWidth: 8 },
    { title: "PATH" },
  ];
  const toRow = ({ path, fromMs, size, versionId, isNoncurrent }: HistoryEntry) => [
    isNoncurrent ? "(noncurrent)" : formatInstant(fromMs),
    size === undefined ? "absent" : formatBytes(size),
    isNoncurrent ? `${path} --version-id ${versionId}` : path,
  ];
  return perform(flags, operations.listHistoryEntries, { target }, async (entries) => {
    async function* pages() {
      for await (const entry of entries) yield [entry];
    }
    if ((await printPages(flags, pages(), columns, toRow)) === 0 && !flags.json)
      throw errorWithHint("NOT_FOUND", `${target} has no recorded changes`, views.PATH_HINT);
  });
}

function declareRestore(program: Command) {
  const command = subcommand(program, "restore", "get deleted or overwritten data back");
  return addConfirmOption(addOsdOptions(command))
    .argument("<target>", TARGET_SYNTAX)
    .option("--at <time>", TIME_HELP, parseTime)
    .option("--version-id <id>", "restore this version of an object instead")
    .option("--to <target>", "restore to another place, which is created if necessary")
    .option("--from-backup", "use the off-site backup even if the history reaches that far")
    .option("--delete", "also delete the objects or files that did not exist then")
    .option("--dry-run", "show what would change, without changing anything");
}

type RestoreFlags = FlagsOf<typeof declareRestore> & ConfirmFlags;

async function restore(target: string, flags: RestoreFlags): Promise<void> {
  const { at: atMs, versionId, to, dryRun: isDryRun, fromBackup, ...rest } = flags;
  const input = { target, atMs, versionId, to, deletesNewer: flags.delete, isDryRun, fromBackup };
  const confirmation = { confirm: flags.yes, shownWarnings: flags.confirmed };
  const report = await withInterrupt(flags, (context) =>
    runOperation(context, operations.restore, { ...input, ...confirmation }),
  ).catch((error: unknown) => {
    if (error instanceof NoSpaceError && error.part) {
      const { target, to } = error.part;
      const command = formatCommand(target, { ...flags, ...(to && { to }) });
      process.stderr.write(`To restore a part that fits, run:\n${command}`);
    }
    if (!isDryRun && (!isOperationError(error) || RESUMABLE_CODES.includes(error.code)))
      process.stderr.write(`To resume, run:\n${formatCommand(target, flags)}`);
    throw error;
  });
  const { items, destination, usedMs, undoMs, failed } = report;
  const lines = [
    ...items.map(views.formatItem),
    ...(items.length > 0 && items.length < report.restored + report.deleted + failed
      ? ["..."]
      : []),
    `Used the state of ${formatInstant(usedMs)} (${formatAge(usedMs)}).`,
    `${isDryRun ? "Dry run only" : destination}: ${views.formatOutcomes(report)}`,
    ...report.notes,
    ...report.warnings.map((warning) => `Warning: ${warning}`),
  ].map(wrapLine);
  if (undoMs !== undefined)
    lines.push(
      "To undo, run:\n",
      formatCommand(destination, { ...rest, at: undoMs, delete: true }),
    );
  await print(flags, report, () => lines);
  const hint = fromBackup ? "" : "; if their data is lost, try --from-backup";
  if (failed > 0)
    throw new OperationError("FAILED", `cannot restore ${failed} of the items${hint}`);
}

function formatCommand(target: string, flags: RestoreFlags): string {
  const { to, versionId, fromBackup } = flags;
  const options = { "version-id": versionId, to, delete: flags.delete, "from-backup": fromBackup };
  return formatRestoreCommand(["restore", target], options, flags);
}

function formatAge(wallMs: number): string {
  return `${formatDuration(Math.max(1_000, Date.now() - wallMs))} ago`;
}
