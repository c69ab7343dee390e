/** `kelp map history`: shows the history of the cluster map. */
import type { Command } from "@commander-js/extra-typings";
import {
  buildEpochReport,
  type EntryReport,
  type EntryValue,
  type EpochReport,
  toEpochJson,
} from "../../../admin/view/epochs.ts";
import { formatQuantity, formatTime, sanitize } from "../../../cluster/base/format.ts";
import { type Epoch, epoch } from "../../../cluster/base/ids.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import {
  readEpoch,
  readEpochNode,
  readHistory,
  readUndo,
} from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { parseCount, parsePositive } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, withCluster } from "../../connect/coordinator.ts";
import { print, terminalOptions } from "../../output/output.ts";
import { type Column, formatFields, formatTable, type TableOptions } from "../../output/table.ts";

const COLUMNS: readonly Column[] = [
  { title: "EPOCH", align: "right" },
  { title: "TIME (UTC)" },
  { title: "AUTHOR" },
  { title: "CHANGE" },
];

/** Formats one row per cause. An epoch without a recorded cause is attributed to the controller. */
export function formatEpochs(
  records: readonly EpochRecord[],
  options: TableOptions = {},
): string[] {
  const rows = records.flatMap(({ epoch, wallMs, controller, causes }) => {
    const shown = causes.length > 0 ? causes : [{ author: controller, what: "-" }];
    return shown.map(({ author, what }, at) =>
      at === 0 ? [String(epoch), formatTime(wallMs), author, what] : ["", "", author, what],
    );
  });
  return formatTable(COLUMNS, rows, options);
}

const EPOCHS_SHOWN = 20;
const MARKERS_HELP = `
Each entry is marked + (added), - (removed), ~ (changed) or = (current value;
the previous value is not retained).`;

export function registerHistory(parent: Command): void {
  const epochs = addQueryOptions(subcommand(parent, "history", "list changes to the cluster map"))
    .enablePositionalOptions()
    .option("-n, --lines <n>", `number of epochs to list (default: ${EPOCHS_SHOWN})`, parsePositive)
    .option("--from <epoch>", "start at this epoch instead of listing the latest", parseCount)
    .action(async (flags) => {
      const { lines: count = EPOCHS_SHOWN, from } = flags;
      await withCluster(flags, async ({ client }) => {
        const newest = await newestEpoch(client);
        const first = Math.max(1, from ?? newest - count + 1);
        const records: EpochRecord[] = [];
        // The oldest retained epoch may be later than `first`, so count records instead of epochs.
        for await (const record of readHistory(client, { from: epoch(first), to: newest })) {
          records.push(record);
          if (records.length >= count) break;
        }
        await print(flags, records.map(toEpochJson), () =>
          formatEpochs(records, terminalOptions()),
        );
      });
    });
  addQueryOptions(subcommand(epochs, "info", "show the map entries that an epoch changed"))
    .argument("<epoch>", "epoch number", parseCount)
    .option("--all", "do not abbreviate long lists of entries")
    .addHelpText("after", MARKERS_HELP)
    .action(async (epochNumber, flags) => {
      await withCluster(flags, async ({ client }) => {
        const target = epoch(epochNumber);
        const newest = await newestEpoch(client);
        const record = await readEpoch(client, target);
        if (record === undefined) throw unknownEpochError(epochNumber, newest);
        const report = buildEpochReport(record, await readUndo(client, target));
        const options = { ...terminalOptions(), all: flags.all === true };
        await print(flags, report, () => formatEpochReport(report, options));
      });
    });
}

export async function newestEpoch(client: ZooKeeperClient): Promise<Epoch> {
  return await withRetries(client, async () => {
    await client.sync(PATHS.mapEpoch);
    return (await readEpochNode(client)).epoch;
  });
}

function unknownEpochError(epochNumber: number, newest: Epoch): OperationError {
  const why =
    epochNumber > newest
      ? `the latest is ${newest}`
      : "it was trimmed; kelp map history --from 1 lists the oldest retained epochs";
  return new OperationError("REJECTED", `cannot show epoch ${epochNumber}: ${why}`);
}

/** Entries shown per kind without --all. Creating a pool adds one entry for each of its PGs. */
const MAX_ENTRIES_SHOWN = 5;

export function formatEpochReport(
  report: EpochReport,
  { all, ...options }: TableOptions & { readonly all: boolean },
): string[] {
  const { epoch, wallMs, controller, causes, rows } = report;
  return [
    ...formatFields(
      [
        ["epoch", String(epoch)],
        ["time", `${formatTime(wallMs)} UTC, by ${controller}`],
        ...causes.map(({ author, what }) => ["change", `${what} (${author})`] as const),
        ["undo", describeUndo(report)],
      ],
      options,
    ),
    "\n",
    ...groupByKind(rows).flatMap((group) => {
      const shown = all ? group : group.slice(0, MAX_ENTRIES_SHOWN);
      const hiddenCount = group.length - shown.length;
      const note = `  and ${hiddenCount} more (${group[0]?.kind}); use --all to show them\n`;
      return [...shown.flatMap(formatEntry), ...(hiddenCount > 0 ? [note] : [])];
    }),
  ];
}

/** Groups entries by kind, in order of first appearance. */
function groupByKind(entries: readonly EntryReport[]): EntryReport[][] {
  const kinds = new Map<string, EntryReport[]>();
  for (const entry of entries) {
    const group = kinds.get(entry.kind) ?? [];
    kinds.set(entry.kind, group);
    group.push(entry);
  }
  return [...kinds.values()];
}

function describeUndo({ rows, isInverseKept }: EpochReport): string {
  const undoableCount = rows.filter(({ isIntent }) => isIntent).length;
  if (undoableCount === 0) return "none (no configuration changed)";
  if (!isInverseKept) return "no longer retained";
  return `retained (${formatQuantity(undoableCount, "entry", "entries")})`;
}

function formatEntry({ what, before, after, isIntent }: EntryReport): string[] {
  if (after === null) return [`- ${sanitize(what)}\n`, ...formatValue(before ?? {})];
  if (before === undefined || before === null) {
    // Observed state has many fields, and 0 means unset, so omit the zero fields.
    const shown = isIntent ? after : withoutZeros(after);
    return [`${before === null ? "+" : "="} ${sanitize(what)}\n`, ...formatValue(shown)];
  }
  const fields = Object.keys(after).filter(
    (field) => stringify(before[field]) !== stringify(after[field]),
  );
  const lines = fields.map(
    (field) => `    ${field}: ${stringify(before[field])} -> ${stringify(after[field])}\n`,
  );
  return [`~ ${sanitize(what)}\n`, ...lines.map(sanitizeLine)];
}

function withoutZeros(value: EntryValue): EntryValue {
  return Object.fromEntries(Object.entries(value).filter(([, each]) => each !== 0));
}

const WIDTH = 76;

/** Packs as many fields per line as fit. */
function formatValue(value: EntryValue): string[] {
  const lines: string[] = [];
  for (const [field, each] of Object.entries(value)) {
    const text = stringify(each);
    if (text === "") continue;
    const part = `${field} ${text}`;
    const line = lines.at(-1);
    if (line === undefined || line.length + 2 + part.length > WIDTH) lines.push(part);
    else lines[lines.length - 1] = `${line}, ${part}`;
  }
  return lines.map((line) => `    ${sanitize(line)}\n`);
}

function stringify(value: unknown): string {
  if (value === undefined || value === null) return "";
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

function sanitizeLine(line: string): string {
  return `${sanitize(line.slice(0, -1))}\n`;
}
