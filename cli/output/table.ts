/**
 * Formats tables and name-value lists. If a maximum width is given, the last cell of a row wraps;
 * otherwise each row is one line.
 */

import { sanitize } from "../../cluster/base/format.ts";
import { type Paint, plain, type Style, wrapText } from "./text.ts";

const GAP = "  ";
const STANDARD_WIDTH = 80;
/** The last cell is never wrapped to fewer columns than this. */
const MIN_WRAP_WIDTH = 16;

export interface Column {
  readonly title: string;
  /** Defaults to left. */
  readonly align?: "right";
  /** Keeps columns aligned when a table is printed in several parts. */
  readonly minWidth?: number;
}

/** Spread into a `Column` to align it to the right. */
export const RIGHT = { align: "right" } as const;

export type Cell = string | { readonly text: string; readonly style: Style };

export interface TableOptions {
  readonly paint?: Paint;
  /** Terminal width. */
  readonly maxWidth?: number | undefined;
  /** Omit the header row. */
  readonly omitHeader?: boolean;
  /** Column separator. Defaults to two spaces. */
  readonly gap?: string;
}

/** Returns newline-terminated lines, starting with the header. */
export function formatTable(
  columns: readonly Column[],
  rows: readonly (readonly Cell[])[],
  options: TableOptions = {},
): string[] {
  const titles = columns.map(({ title }) => title);
  const all = [titles, ...rows];
  const widths = columns.map(({ minWidth = 0 }, at) =>
    all.reduce((most, row) => Math.max(most, cellText(row[at]).length), minWidth),
  );
  const shown = options.omitHeader === true ? rows : all;
  return shown.flatMap((row) => formatRow(row, columns, { widths, ...options }));
}

export interface ItemColumn<T> extends Column {
  readonly cell: (item: T) => Cell | number;
}

export function textColumn<T>(title: string, cell: (item: T) => Cell, minWidth = 0): ItemColumn<T> {
  return { title, cell, minWidth };
}

export function numberColumn<T>(
  title: string,
  cell: ItemColumn<T>["cell"],
  minWidth = 0,
): ItemColumn<T> {
  return { title, cell, minWidth, ...RIGHT };
}

/** Formats a table with one row per item. */
export function tabulate<T>(
  items: readonly T[],
  options: TableOptions,
  columns: readonly ItemColumn<T>[],
): string[] {
  const toCell = (value: Cell | number) => (typeof value === "number" ? `${value}` : value);
  const rows = items.map((item) => columns.map(({ cell }) => toCell(cell(item))));
  return formatTable(columns, rows, options);
}

/** Returns the options for a table that wraps at 80 columns, even in a pipe or a wider terminal. */
export function withStandardWidth(options: TableOptions): TableOptions {
  return { ...options, maxWidth: Math.min(options.maxWidth || STANDARD_WIDTH, STANDARD_WIDTH) };
}

/** Formats aligned "name  value" lines. */
export function formatFields(
  fields: readonly (readonly [name: string, value: Cell])[],
  { paint = plain }: TableOptions = {},
): string[] {
  const width = fields.reduce((most, [name]) => Math.max(most, name.length), 0);
  return fields.map(([name, value]) =>
    `${name.padEnd(width)}${GAP}${paintCell(value, cellText(value), paint)}`.trimEnd().concat("\n"),
  );
}

interface LineOptions extends TableOptions {
  readonly widths: readonly number[];
}

function formatRow(
  row: readonly Cell[],
  columns: readonly Column[],
  { widths, gap = GAP, paint = plain, maxWidth = Number.POSITIVE_INFINITY }: LineOptions,
): string[] {
  let last = row.length - 1;
  while (last > 0 && cellText(row[last]) === "") last -= 1;
  const before = row.slice(0, last).map((cell, at) => {
    const text = cellText(cell);
    const width = widths[at] ?? 0;
    const aligned = columns[at]?.align === "right" ? text.padStart(width) : text.padEnd(width);
    return `${paintCell(cell, aligned, paint)}${gap}`;
  });
  const indent = widths.slice(0, last).reduce((sum, width) => sum + width + gap.length, 0);
  const text = cellText(row[last]);
  const end = columns[last]?.align === "right" ? text.padStart(widths[last] ?? 0) : text;
  return wrapText(end, Math.max(maxWidth - indent, MIN_WRAP_WIDTH)).map((piece, at) => {
    const head = at === 0 ? before.join("") : " ".repeat(indent);
    return `${head}${paintCell(row[last], piece, paint)}\n`;
  });
}

function cellText(cell: Cell | undefined): string {
  return sanitize(typeof cell === "object" ? cell.text : (cell ?? ""));
}

function paintCell(cell: Cell | undefined, shown: string, paint: Paint): string {
  return typeof cell === "object" ? paint(cell.style, shown) : sanitize(shown);
}

/** Returns the rows of `formatFields` for a field that has one value per line. */
export function listField(name: string, values: readonly (string | undefined)[]) {
  return (values.length > 0 ? values : [undefined]).map(
    (value, at) => [at === 0 ? name : "", value ?? "none"] as const,
  );
}
