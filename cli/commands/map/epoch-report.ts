/** `kelp epochs info`: formats the map entries that one epoch changed. */

import type { EntryReport, EntryValue, EpochReport } from "../../../admin/view/epochs.ts";
import { formatQuantity, formatTime, sanitize } from "../../../cluster/base/format.ts";
import { formatFields, type TableOptions } from "../../output/table.ts";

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
