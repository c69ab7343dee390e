/** Formats the benchmark report for an 80-column terminal. */

import type { Balance } from "../../../bench/placement/balance.ts";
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
import { truncate } from "../../../cluster/base/format.ts";
import { type Column, formatTable } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";

const WIDTH = 80;

/** Fixed widths keep rows aligned when they are printed one at a time. */
const BALANCE_COLUMNS: readonly Column[] = [
  { title: "scheme", minWidth: "  + upmap".length },
  fixedColumn("mappings/s", 11),
  fixedColumn("with SIMD", 11),
  fixedColumn("stddev", 7),
  fixedColumn("min load", 8),
  fixedColumn("max load", 8),
];

const PEER_COLUMNS: readonly Column[] = [
  { title: "mapper" },
  ...["ns", "range", "speedup", "range"].map((title) => fixedColumn(title)),
];

/** Returns the lines of the final report. They begin with those of `formatPartialReport`. */
export function formatReport(report: PlacementReport): string[] {
  return [
    ...formatPartialReport(report),
    ...(report.peer === undefined ? [] : peerSection(report.peer)),
    "\n",
    ...legend(report),
  ];
}

/** Returns the lines for the results so far. Later results only append lines. */
export function formatPartialReport(report: PlacementReport): string[] {
  const { pgCount, replicas, deviceCount, cluster, domain, seed } = report;
  const pool = `${count(pgCount)} PGs x ${replicas} replicas on ${count(deviceCount)} devices`;
  return [
    paragraph(`${pool} (${cluster}), failure domain ${domain}, seed ${seed}`),
    ...balanceSection(report),
    ...movementSection(report),
  ];
}

function balanceSection({ schemes, chance }: PlacementReport): string[] {
  const title =
    `Speed and balance. The mean is ${figure(chance.mean)} PGs per device; stddev is in PGs. ` +
    "Load is a device's PG count relative to its fair share. " +
    '"random" is the expected result of uniformly random placement.';
  const rate = (value: number | undefined): string => (value === undefined ? "–" : figure(value));
  const rows = schemes.flatMap(({ name, balance, upmap, ...rates }) => [
    [
      name,
      rate(rates.mappingsPerSecond),
      rate(rates.simdMappingsPerSecond),
      ...balanceCells(balance),
    ],
    ...(upmap === undefined ? [] : [["  + upmap", "", "", ...balanceCells(upmap.balance)]]),
  ]);
  const random = ["random", "", "", ...balanceCells(chance)];
  return section(title, formatTable(BALANCE_COLUMNS, [random, ...rows]));
}

function balanceCells(balance: Pick<Balance, "stddev" | "min" | "max"> | undefined): string[] {
  if (balance === undefined) return ["–", "–", "–"];
  return [figure(balance.stddev), percent(balance.min), percent(balance.max)];
}

function movementSection(report: PlacementReport): string[] {
  const { changes, schemes } = report;
  const measuredCount = Math.max(0, ...schemes.map((scheme) => scheme.changes.length));
  if (measuredCount === 0) return [];
  const title =
    'Data movement. "optimal" is the smallest share of replicas that a change must move. ' +
    "Each scheme shows its movement as a multiple of that (1.00 is ideal). " +
    `Sampling noise is about ${percent(movementNoise(report))} for the smallest change.`;
  const numbers = [fixedColumn("optimal", 8), ...schemes.map(({ name }) => fixedColumn(name, 4))];
  const numbersWidth = numbers.reduce((sum, { minWidth }) => sum + 1 + minWidth, 0);
  const longestName = Math.max(...changes.map(({ name }) => name.length));
  const nameWidth = Math.min(longestName, WIDTH - numbersWidth);
  const rows = changes
    .slice(0, measuredCount)
    .map(({ name, least }, index) => [
      truncate(name, nameWidth),
      percent(least),
      ...schemes.map((scheme) => movementRatio(scheme.changes[index]?.moved, least)),
    ]);
  const columns = [{ title: "change", minWidth: nameWidth }, ...numbers];
  return section(title, formatTable(columns, rows, { gap: " " }));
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
  return section(title, formatTable(PEER_COLUMNS, rows));
}

function legend({ schemes }: PlacementReport): string[] {
  const rows = schemes.map((scheme) => [scheme.name, describeScheme(scheme)]);
  return formatTable([{ title: "" }, { title: "" }], rows, { omitHeader: true, maxWidth: WIDTH });
}

/** Describes a scheme together with the results that have no table column. */
export function describeScheme(scheme: SchemeResult): string {
  const { about, failure, missing = 0, changeMs, upmap } = scheme;
  const sentences = [about];
  if (failure !== undefined) sentences.push(`Skipped: ${failure}.`);
  if (missing > 0) sentences.push(`Failed to place ${count(missing)} replicas.`);
  if (changeMs !== undefined) sentences.push(`Applies a device change in ${duration(changeMs)}.`);
  if (upmap !== undefined) {
    const moved = `${count(upmap.movedCount)} replicas of ${count(upmap.pgCount)} PGs`;
    sentences.push(`The upmap balancer moved ${moved} in ${duration(upmap.ms)}.`);
  }
  return sentences.join(" ");
}

function fixedColumn(title: string, width = 0) {
  return { title, align: "right", minWidth: Math.max(width, title.length) } as const;
}

function section(title: string, table: readonly string[]): string[] {
  return ["\n", paragraph(title), "\n", ...table];
}

function paragraph(text: string): string {
  return `${wrapHanging(text, WIDTH).replaceAll("\n  ", "\n")}\n`;
}
