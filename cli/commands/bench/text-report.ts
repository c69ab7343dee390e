/** Formats the benchmark report for an 80-column terminal. */

import { count, figure, movementRatio, percent } from "../../../bench/placement/figure.ts";
import {
  type KelpTimings,
  movementNoise,
  type PeerComparison,
  type PlacementReport,
  type SchemeResult,
  type TimingSummary,
} from "../../../bench/placement/report.ts";
import type { Safety } from "../../../bench/placement/safety.ts";
import { sum } from "../../../bench/placement/statistics.ts";
import { formatQuantity, truncate } from "../../../cluster/base/format.ts";
import { type Column, formatTable, RIGHT } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";

const WIDTH = 80;
const MIN_LABEL_WIDTH = 25;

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
  const trials = formatQuantity(report.changes[0]?.trialCount ?? 0, "trial");
  const lines = [
    paragraph(`${formatQuantity(deviceCount, "OSD")}: ${cluster}`),
    paragraph(`${pool}, failure domain ${domain}, seed ${seed}, ${trials} per change`),
  ];
  const hasPeer = schemes.some(({ isPeer }) => isPeer);
  const rows = [
    ...costRows(all),
    ...balanceRows(report, all || hasPeer),
    ...movementRows(report, "moved"),
    ...(hasPeer ? movementRows(report, "netMoved") : []),
    ...safetyRows(report, all),
  ];
  lines.push(...schemeTables(rows, schemes));
  const described = schemes.filter((each) => all || each.isPeer || each.failure || each.missing);
  if (described.length > 0) lines.push(...legend(described), "\n");
  if (report.peer !== undefined) lines.push(...peerSection(report.peer), "\n");
  // A long conclusion breaks before its figures, so that they stay with their units.
  const split = (line: string) => (line.length > WIDTH ? line.split(/ (?=\()/) : line);
  return [...lines, ...report.conclusions.flatMap(split).map(paragraph)];
}

/** Splits the schemes over several tables if one would be too wide. */
function schemeTables(rows: readonly Row[], schemes: readonly SchemeResult[]): string[] {
  const widths = schemes.map((scheme) =>
    Math.max(scheme.name.length, ...rows.map(([, cell]) => cell(scheme).length)),
  );
  const labelWidth = WIDTH - sum(widths) - 2 * schemes.length;
  if (labelWidth < MIN_LABEL_WIDTH && schemes.length > 1) {
    const half = Math.ceil(schemes.length / 2);
    return [schemes.slice(0, half), schemes.slice(half)].flatMap((part) =>
      schemeTables(rows, part),
    );
  }
  return formatTable(
    [{ title: "" }, ...schemes.map(({ name }) => ({ title: name, ...RIGHT }))],
    rows.map(([label, cell]) => [truncate(label, labelWidth), ...schemes.map(cell)]),
  ).concat("\n");
}

function show(value: number | undefined, format = figure): string {
  return value === undefined ? "–" : format(value);
}

function worstChange({ changes }: SchemeResult, key: "mapBytes" | "maxLoad"): number | undefined {
  const values = changes.flatMap((change) => change[key] ?? []);
  return values.length === 0 ? undefined : Math.max(...values);
}

export function costRows(all: boolean): Row[] {
  const perMs = (rate: number) => figure(rate / 1000);
  const kib = (bytes: number) => figure(bytes / 1024);
  const simd: Row = ["  with SIMD", (each) => show(each.simdMappingsPerSecond, perMs)];
  return [
    ["Lookups per ms", (each) => show(each.mappingsPerSecond, perMs)],
    ...(all ? [simd] : []),
    ["Planning time, ms", (each) => show(each.changeMs, (ms) => (ms < 1 ? "<1" : count(ms)))],
    ["Map size, KiB", (each) => show(each.mapBytes, kib)],
    ["  after the worst change", (each) => show(worstChange(each, "mapBytes"), kib)],
  ];
}

function balanceRows({ chance }: PlacementReport, all: boolean): Row[] {
  const fullest: Row = ["Fullest OSD / fair share", (each) => show(each.balance?.max, percent)];
  if (!all) return [fullest];
  return [
    fullest,
    ["  after the worst change", (each) => show(worstChange(each, "maxLoad"), percent)],
    ["Emptiest OSD / fair share", (each) => show(each.balance?.min, percent)],
    [`PG stddev (random: ${figure(chance.stddev)})`, (each) => show(each.balance?.stddev)],
  ];
}

export function movementRows(report: PlacementReport, key: "moved" | "netMoved"): Row[] {
  const rows = report.changes.map((change, index): Row => {
    const noise = Math.ceil(100 * movementNoise({ ...report, changes: [change] }));
    const label = `  ${change.name} (±${noise} %)`;
    return [label, ({ changes }) => movementRatio(changes[index]?.[key], change.least)];
  });
  return [[`${key === "moved" ? "Data moved" : "Net movement"} / minimum`, () => ""], ...rows];
}

export function safetyRows({ erasure, schemes }: PlacementReport, all: boolean): Row[] {
  const rows = (title: string, key: keyof Safety, format = percent): Row[] => [
    [title, (each) => show(each.safety?.[key], format)],
    [`  with a ${erasure} code`, (each) => show(each.erasureSafety?.[key], format)],
  ];
  const canLose = schemes.some(
    (each) => each.safety?.lossWithTwo || each.erasureSafety?.lossWithTwo,
  );
  return [
    ...rows("OSDs per rebuild", "rebuildPeers", figure).slice(0, all ? 2 : 1),
    ...(all || canLose ? rows("Loss risk if 2 OSDs fail", "lossWithTwo") : []),
    ...rows("Loss risk if 3 OSDs fail", "lossWithThree"),
  ];
}

function peerSection(peer: PeerComparison): string[] {
  const title = `Comparison with ${peer.name}. CPU time per mapping: median and range of ${peer.turnCount} rounds.`;
  return [paragraph(title), ...formatTable(PEER_COLUMNS, peerRows(peer))];
}

export function peerRows({ name, peerNs, scalar, simd }: PeerComparison): string[][] {
  const cells = ({ median, spread }: TimingSummary): string[] => [
    figure(median),
    spread.map(figure).join("–"),
  ];
  const row = (mapper: string, { ns, speedup }: KelpTimings): string[] => [
    mapper,
    ...cells(ns),
    ...cells(speedup),
  ];
  return [
    [name, ...cells(peerNs), "1"],
    row("scalar", scalar),
    ...(simd === undefined ? [] : [row("simd", simd)]),
  ];
}

function legend(schemes: readonly SchemeResult[]): string[] {
  const rows = schemes.map((scheme) => [scheme.name, describeScheme(scheme)]);
  return formatTable([{ title: "" }, { title: "" }], rows, { omitHeader: true, maxWidth: WIDTH });
}

/** Describes a scheme together with the results that have no table column. */
export function describeScheme(scheme: SchemeResult): string {
  const { about, failure, missing = 0, upmapCount } = scheme;
  const sentences = [about];
  if (failure !== undefined) sentences.push(`Skipped: ${failure}.`);
  if (missing > 0) sentences.push(`Failed to place ${count(missing)} replicas.`);
  if (upmapCount) sentences.push(`Starts with upmaps for ${formatQuantity(upmapCount, "PG")}.`);
  return sentences.join(" ");
}

function paragraph(text: string): string {
  return `${wrapHanging(text, WIDTH).replaceAll("\n  ", "\n")}\n`;
}
