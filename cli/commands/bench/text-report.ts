/** Formats the benchmark report for an 80-column terminal. */

import {
  count,
  duration,
  figure,
  movementRatio,
  percent,
} from "../../../bench/placement/figure.ts";
import {
  type KelpTimings,
  movementNoise,
  type PeerComparison,
  type PlacementReport,
  type SchemeResult,
  type TimingSummary,
} from "../../../bench/placement/report.ts";
import { sum } from "../../../bench/placement/statistics.ts";
import { formatQuantity, truncate } from "../../../cluster/base/format.ts";
import { type Column, formatTable, RIGHT } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";

const WIDTH = 80;
const SCHEMES_PER_TABLE = 5;

const PEER_COLUMNS: readonly Column[] = [
  { title: "mapper" },
  ...["ns", "range", "speedup", "range"].map((title) => ({ title, ...RIGHT })),
];

/** A table row, with one cell for each scheme. */
type Row = readonly [label: string, cell: (scheme: SchemeResult) => string];

/** Without `all`, the report fits on one screen of 24 lines. */
export function formatReport(report: PlacementReport, { all = false } = {}): string[] {
  const { pgCount, replicas, deviceCount, cluster, domain, seed, schemes } = report;
  const pool = `${formatQuantity(pgCount, "PG")} x ${formatQuantity(replicas, "replica")}`;
  const lines = [
    paragraph(`${formatQuantity(deviceCount, "OSD")}: ${cluster}`),
    paragraph(`${pool}, failure domain ${domain}, seed ${seed}`),
  ];
  const rows = [...balanceRows(report, all), ...movementRows(report), ...safetyRows(report)];
  for (let at = 0; at < schemes.length; at += SCHEMES_PER_TABLE) {
    lines.push(...schemeTable(rows, schemes.slice(at, at + SCHEMES_PER_TABLE)), "\n");
  }
  const described = schemes.filter(({ failure, missing = 0 }) => all || failure || missing > 0);
  if (described.length > 0) lines.push(...legend(described), "\n");
  if (report.peer !== undefined) lines.push(...peerSection(report.peer), "\n");
  // A long conclusion breaks before its figures, so that they stay with their units.
  const split = (line: string) => (line.length > WIDTH ? line.split(/ (?=\()/) : line);
  return [...lines, ...report.conclusions.flatMap(split).map(paragraph)];
}

function schemeTable(rows: readonly Row[], schemes: readonly SchemeResult[]): string[] {
  const widths = schemes.map((scheme) =>
    Math.max(scheme.name.length, ...rows.map(([, cell]) => cell(scheme).length)),
  );
  const labelWidth = WIDTH - sum(widths) - 2 * schemes.length;
  return formatTable(
    [{ title: "" }, ...schemes.map(({ name }) => ({ title: name, ...RIGHT }))],
    rows.map(([label, cell]) => [truncate(label, labelWidth), ...schemes.map(cell)]),
  );
}

function show(value: number | undefined, format = figure): string {
  return value === undefined ? "–" : format(value);
}

function balanceRows({ chance }: PlacementReport, all: boolean): Row[] {
  const perMs = (rate: number) => figure(rate / 1000);
  const speed: Row = ["Mappings per ms", (each) => show(each.mappingsPerSecond, perMs)];
  const fullest: Row = ["Fullest OSD / fair share", (each) => show(each.balance?.max, percent)];
  if (!all) return [speed, fullest];
  return [
    speed,
    ["  with SIMD", (each) => show(each.simdMappingsPerSecond, perMs)],
    fullest,
    ["Emptiest OSD / fair share", (each) => show(each.balance?.min, percent)],
    [`PG stddev (random: ${figure(chance.stddev)})`, (each) => show(each.balance?.stddev)],
  ];
}

function movementRows(report: PlacementReport): Row[] {
  const rows = report.changes.map((change, index): Row => {
    const noise = Math.ceil(100 * movementNoise({ ...report, changes: [change] }));
    const label = `  ${change.name} (±${noise} %)`;
    return [label, ({ changes }) => movementRatio(changes[index]?.moved, change.least)];
  });
  return [["Data moved / minimum (noise)", () => ""], ...rows];
}

export function safetyRows({ replicas, erasure }: PlacementReport): Row[] {
  const rows = (title: string, key: "safety" | "erasureSafety"): Row[] => [
    [`${title}: OSDs per rebuild`, (each) => show(each[key]?.rebuildPeers)],
    ["  loss risk if 2 OSDs fail", (each) => show(each[key]?.lossWithTwo, percent)],
    ["  loss risk if 3 OSDs fail", (each) => show(each[key]?.lossWithThree, percent)],
  ];
  const replicated = rows(formatQuantity(replicas, "replica"), "safety");
  return [...replicated, ...rows(`${erasure} code`, "erasureSafety")];
}

function peerSection({ name, turnCount, peerNs, scalar, simd }: PeerComparison): string[] {
  const title =
    `Comparison with ${name}. CPU time per mapping: median and range of ` + `${turnCount} rounds.`;
  const cells = ({ median, spread }: TimingSummary): string[] => [
    figure(median),
    spread.map(figure).join("–"),
  ];
  const row = (mapper: string, { ns, speedup }: KelpTimings): string[] => [
    mapper,
    ...cells(ns),
    ...cells(speedup),
  ];
  const rows = [
    [name, ...cells(peerNs), "1"],
    row("scalar", scalar),
    ...(simd === undefined ? [] : [row("simd", simd)]),
  ];
  return [paragraph(title), ...formatTable(PEER_COLUMNS, rows)];
}

function legend(schemes: readonly SchemeResult[]): string[] {
  const rows = schemes.map((scheme) => [scheme.name, describeScheme(scheme)]);
  return formatTable([{ title: "" }, { title: "" }], rows, { omitHeader: true, maxWidth: WIDTH });
}

/** Describes a scheme together with the results that have no table column. */
export function describeScheme(scheme: SchemeResult): string {
  const { about, failure, missing = 0, changeMs } = scheme;
  const sentences = [about];
  if (failure !== undefined) sentences.push(`Skipped: ${failure}.`);
  if (missing > 0) sentences.push(`Failed to place ${count(missing)} replicas.`);
  if (changeMs !== undefined) sentences.push(`Applies a device change in ${duration(changeMs)}.`);
  return sentences.join(" ");
}

function paragraph(text: string): string {
  return `${wrapHanging(text, WIDTH).replaceAll("\n  ", "\n")}\n`;
}
