/** Formats measurements as 80-column tables with three significant digits. */

import { availableParallelism, cpus, totalmem } from "node:os";
import { assertDefined } from "../../cluster/base/assert.ts";
import { median, spread } from "../placement/statistics.ts";
import type { Bench, Measurement } from "./bench.ts";

const WIDTH = 80;
const GAP = "  ";
/** Minimum width of the label column, even if the table then exceeds 80 columns. */
const MIN_LABEL_WIDTH = 20;

interface Column {
  readonly title: string;
  readonly align?: "right";
  readonly minWidth?: number;
}

const COLUMNS: readonly Column[] = [
  { title: "what" },
  { title: "measured", align: "right" },
  { title: "" },
  { title: "spread", align: "right" },
  { title: "target", align: "right" },
  { title: "verdict" },
];

const SI_SUFFIXES = [
  [1e9, "G"],
  [1e6, "M"],
  [1e3, "k"],
] as const;

export interface Machine {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly node: string;
  readonly platform: string;
}

/** 12345 -> "12.3k"; 0.98765 -> "0.988". */
export function formatFigure(value: number): string {
  // Round before choosing the suffix, so that 999.6 becomes 1.00k rather than 1.00e+3.
  const rounded = Number(value.toPrecision(3));
  const [divisor, suffix] = SI_SUFFIXES.find(([step]) => Math.abs(rounded) >= step) ?? [1, ""];
  const short = rounded / divisor;
  return `${Math.abs(short) < 1000 ? short.toPrecision(3) : String(short)}${suffix}`;
}

/** Omits the date, so that reports can be diffed. */
export function machineLine({ cpu, cores, memoryBytes, node, platform }: Machine): string {
  const memory = Math.round(memoryBytes / 1024 ** 3);
  const coreWord = cores === 1 ? "core" : "cores";
  const model = cpu.replaceAll(/\s+/g, " ").trim() || "unknown processor";
  return `${model}, ${cores} ${coreWord}, ${memory} GiB, ${platform}, Node ${node}`;
}

/** Lists benchmark names and descriptions. */
export function formatBenchList(benches: readonly Bench[]): string {
  const width = Math.max(...benches.map(({ name }) => name.length));
  return benches
    .flatMap(({ name, about }) =>
      wrap(about, WIDTH - width - GAP.length).map(
        (line, index) => (index === 0 ? name : "").padEnd(width) + GAP + line,
      ),
    )
    .join("\n");
}

/** Returns "" for a measurement without a target. */
export function verdict(measurement: Measurement): "ok" | "short" | "" {
  const { value, atLeast, atMost } = measurement;
  if (atLeast === undefined && atMost === undefined) return "";
  const { NEGATIVE_INFINITY: lowest, POSITIVE_INFINITY: highest } = Number;
  return value >= (atLeast ?? lowest) && value <= (atMost ?? highest) ? "ok" : "short";
}

function target({ atLeast, atMost }: Measurement): string {
  if (atMost !== undefined) return `≤ ${formatFigure(atMost)}`;
  return atLeast === undefined ? "" : formatFigure(atLeast);
}

/** Merges several runs into the median and the widest spread of each measurement. */
export function combine(runs: readonly (readonly Measurement[])[]): Measurement[] {
  const [first = []] = runs;
  if (runs.length === 1) return [...first];
  return first.map((measurement, index) => {
    const same = runs.map((run) => assertDefined(run[index], `"${measurement.what}" of every run`));
    return {
      ...measurement,
      value: median(same.map(({ value }) => value)),
      spread: spread(same.flatMap((each) => each.spread ?? [each.value])),
    };
  });
}

export function table(measurements: readonly Measurement[]): string {
  const rows = measurements.map((measurement) => [
    measurement.what,
    formatFigure(measurement.value),
    measurement.unit,
    measurement.spread?.map(formatFigure).join("–") ?? "",
    target(measurement),
    verdict(measurement),
  ]);
  const widths = COLUMNS.map(({ title }, column) =>
    Math.max(title.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const others = widths.slice(1).reduce((sum, width) => sum + width + GAP.length, 0);
  const labelWidth = Math.max(WIDTH - others, MIN_LABEL_WIDTH);
  // A long label wraps; the figures go on its last line.
  const wrappedRows = rows.flatMap(([label = "", ...cells]) =>
    wrap(label, labelWidth).map((line, at, all) =>
      at === all.length - 1 ? [line, ...cells] : [line],
    ),
  );
  const minWidth = Math.min(labelWidth, widths[0] ?? 0);
  const columns = COLUMNS.map((column, at) => (at === 0 ? { ...column, minWidth } : column));
  return alignColumns(columns, wrappedRows);
}

/** Returns the titles and the rows, without a final newline. */
export function alignColumns(columns: readonly Column[], rows: readonly string[][]): string {
  const lines = [columns.map(({ title }) => title), ...rows];
  const widths = columns.map(({ minWidth = 0 }, at) =>
    Math.max(minWidth, ...lines.map((line) => line[at]?.length ?? 0)),
  );
  const pad = (cell: string, at: number): string =>
    columns[at]?.align === "right" ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0);
  return lines.map((line) => line.map(pad).join(GAP).trimEnd()).join("\n");
}

/** Wraps at spaces with a hanging indent. Long words are not split. */
function wrap(text: string, width: number): string[] {
  const result: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line.trim() !== "" && line.length + 1 + word.length > width) {
      result.push(line);
      line = `  ${word}`;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  return [...result, line];
}

export function thisMachine(): Machine {
  return {
    cpu: cpus()[0]?.model ?? "",
    cores: availableParallelism(),
    memoryBytes: totalmem(),
    node: process.versions.node,
    platform: `${process.platform} ${process.arch}`,
  };
}
