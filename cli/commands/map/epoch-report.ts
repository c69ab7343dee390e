/**
 * `kelp epochs show`: decodes the map entries that one epoch changed, with their previous values if
 * the undo record still exists.
 */

import { toHex } from "../../../cluster/base/bytes.ts";
import { plural } from "../../../cluster/base/plural.ts";
import type { EpochRecord, UndoRecord } from "../../../cluster/map/epoch-record.ts";
import { EMPTY_MAP, sectionOf, withRows } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { type PgTable, pgEntries } from "../../../cluster/map/pg-table.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushBucket } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { formatTime } from "../../output/format.ts";
import { formatFields, sanitize, type TableOptions } from "../../output/table.ts";

export interface EntryKey {
  readonly section: number;
  readonly key: Uint8Array;
}

export type EntryValue = Readonly<Record<string, unknown>>;

/** Returns a name such as "weight of osd 3". */
export function formatEntryName({ section, key }: EntryKey): string {
  const { name, describe } = sectionOf(section);
  return `${name} ${describe(key)}`.trimEnd();
}

/** Returns undefined if the entry is absent or was encoded by an incompatible version. */
export function decodeEntry(
  entry: EntryKey,
  bytes: Uint8Array | undefined,
): EntryValue | undefined {
  if (bytes === undefined) return undefined;
  try {
    // To decode the entry, apply it to an empty map and read back that map's only entry.
    const map = withRows(EMPTY_MAP, [{ ...entry, value: bytes }]);
    return DECODERS[sectionOf(entry.section).name]?.(map) ?? { bytes: bytes.byteLength };
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

/** Keyed by section name. For other sections only the encoded size is shown. */
const DECODERS: Readonly<Record<string, (map: OsdMap) => EntryValue>> = {
  osd: ({ osds }) => ({ ...soleValue(osds) }),
  "weight of osd": ({ reweights }) => {
    const { weight = 0, primaryAffinity = 0 } = soleValue(reweights) ?? {};
    return { weight: weight / WEIGHT_ONE, primaryAffinity: primaryAffinity / WEIGHT_ONE };
  },
  pool: ({ pools }) => ({ ...soleValue(pools) }),
  "settings of pool": ({ poolSettings }) => ({ ...soleValue(poolSettings) }),
  "last pool id": ({ poolIdMax }) => ({ id: poolIdMax }),
  flag: () => ({ set: true }),
  "full ratios": ({ ratios }) => ({ ...ratios }),
  "upmap of PG": ({ pgUpmap }) => ({ osds: solePgValue(pgUpmap) }),
  "upmap items of PG": ({ pgUpmapItems }) => ({
    items: solePgValue(pgUpmapItems)?.map(({ from, to }) => `osd.${from} -> osd.${to}`),
  }),
  "temporary acting set of PG": ({ pgTemp }) => ({ osds: solePgValue(pgTemp) }),
  "temporary primary of PG": ({ primaryTemp }) => ({ osd: solePgValue(primaryTemp) }),
  "creation of PG": ({ creating }) => ({ epoch: solePgValue(creating) }),
  "blocked client": ({ blocklist }) => ({ untilMs: soleValue(blocklist) }),
  "CRUSH bucket": ({ crush }) => bucketValue(crush.buckets.find((bucket) => bucket !== undefined)),
  "CRUSH rule": ({ crush }) => ({ ...crush.rules.find((rule) => rule !== undefined) }),
  "name of CRUSH type": ({ crush }) => ({ name: soleValue(crush.typeNames) }),
  "name of CRUSH item": ({ crush }) => ({ name: soleValue(crush.itemNames) }),
  "name of CRUSH rule": ({ crush }) => ({ name: soleValue(crush.ruleNames) }),
  "name of device class": ({ crush }) => ({ name: soleValue(crush.classNames) }),
  "device class of CRUSH item": ({ crush }) => ({ class: soleValue(crush.itemClasses) }),
  "shadow tree of CRUSH bucket": ({ crush }) => ({
    byClass: Object.fromEntries(soleValue(crush.classBuckets) ?? []),
  }),
  "CRUSH tunables": ({ crush }) => ({ ...crush.tunables, maxDevices: crush.maxDevices }),
};

function bucketValue(bucket: CrushBucket | undefined): EntryValue {
  if (bucket === undefined) return {};
  const { type, alg, weight, items } = bucket;
  const weights = itemWeightsOf(bucket).map((each) => each / WEIGHT_ONE);
  return { type, alg, weight: weight / WEIGHT_ONE, items, weights };
}

function soleValue<V>(collection: ReadonlyMap<unknown, V>): V | undefined {
  return [...collection.values()][0];
}

function solePgValue<V>(table: PgTable<V>): V | undefined {
  for (const [, value] of pgEntries(table)) return value;
  return undefined;
}

/** Entries shown per kind without --all. Creating a pool adds one entry for each of its PGs. */
const MAX_ENTRIES_SHOWN = 5;

export interface EntryReport {
  /** Section name, e.g. "weight of osd". */
  readonly kind: string;
  /** Section name and key, e.g. "weight of osd 3". */
  readonly what: string;
  /**
   * True for operator-controlled configuration, which has an undo record; false for observed state.
   */
  readonly isIntent: boolean;
  /** Set only if an undo record covers the entry. Null if the entry did not exist. */
  readonly before?: EntryValue | null;
  /** Null if the entry was removed. */
  readonly after: EntryValue | null;
}

export interface EpochReport {
  readonly epoch: number;
  readonly wallMs: number;
  readonly controller: string;
  readonly causes: EpochRecord["causes"];
  readonly requests: readonly string[];
  /** The map entries that the epoch changed. */
  readonly rows: readonly EntryReport[];
  /** True if the epoch's undo record (its inverse incremental) is still retained. */
  readonly isInverseKept: boolean;
}

export function buildEpochReport(record: EpochRecord, undo: UndoRecord | undefined): EpochReport {
  const { epoch, wallMs, controller, causes, requests } = record;
  const undoRows = new Map(undo?.undoRows.map((row) => [entryId(row), row]));
  const rows = record.rows.map((row): EntryReport => {
    const undoEntry = undoRows.get(entryId(row));
    const { name: kind, isUndoable: isIntent } = sectionOf(row.section);
    return {
      kind,
      what: formatEntryName(row),
      isIntent,
      ...(undoEntry !== undefined && { before: decodeEntry(row, undoEntry.before) ?? null }),
      after: decodeEntry(row, row.value) ?? null,
    };
  });
  const isInverseKept = undo !== undefined;
  return { epoch, wallMs, controller, causes, requests, rows, isInverseKept };
}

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
  return `retained (${plural(undoableCount, "entry", "entries")})`;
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

function entryId({ section, key }: EntryKey): string {
  return `${section}.${toHex(key)}`;
}
