/**
 * The time line of the HTML report, as SVG: faults as bars, below them how the cluster was, and what clients saw. A fault shades all that
 * stands below it, so that the eye finds what it did.
 */
import { escapeHtml, fixed, label, svg } from "../../cli/placement-bench/chart.ts";
import type { Moment } from "./availability.ts";
import {
  type ChaosReport,
  isTooLong,
  type ReportedFault,
  secondsOf,
  WAIT_TARGET_MS,
} from "./report.ts";

const WIDTH = 1280;
const LEFT = 56;
const RIGHT = 8;
const LANE = 17;
const STRIP = 14;
const RATE = 70;
const TIMES = 110;
const GAP = 28;
/** Of a letter, about. */
const LETTER = 5.6;
const TIMES_MIN_MS = 1;
const TIMES_MAX_MS = 30_000;
const TIME_LINES = [
  [10, "10 ms"],
  [100, "100 ms"],
  [1_000, "1 s"],
  [10_000, "10 s"],
] as const;
const WAITS = { width: 720, row: 22, left: 150, right: 60, top: 4, bottom: 20 } as const;
const TICKS_S = [5, 10, 15, 30, 60, 120, 300, 600, 1_800, 3_600];
const TICKS_MAX = 16;

type Scale = (atMs: number) => number;

export function timeline(report: ChaosReport): string {
  const { endMs, faults, curves } = report;
  const xOf: Scale = (atMs) => LEFT + (atMs / endMs) * (WIDTH - LEFT - RIGHT);
  const lanes = lanesOf(faults, xOf);
  const top = LANE * Math.max(1, ...lanes.map((lane) => lane + 1)) + 6;
  const parts: string[] = [];
  let y = top + STRIP + GAP + 4;
  parts.push(healthStrip(report, xOf, top));
  for (const [name, moments] of [
    ["S3", curves.s3],
    ["znodes", curves.znodes],
  ] as const) {
    parts.push(rateCurve(name, moments, xOf, y));
    y += RATE + GAP - 8;
    parts.push(timeCurves(moments, xOf, y));
    y += TIMES + GAP;
  }
  const bottom = y - GAP;
  const shades = faults.map(
    ({ kind, startMs, endMs: untilMs }) =>
      `<rect class="shade ${toneOf(kind)}" x="${fixed(xOf(startMs))}" y="${top}" width="${widthOf(xOf, startMs, untilMs)}" height="${fixed(bottom - top)}"/>`,
  );
  const bars = faults.map((fault, index) => faultBar(fault, xOf, LANE * (lanes[index] ?? 0)));
  const height = bottom + 18;
  return svg(WIDTH, height, "Faults, and what clients saw of them", [
    ...shades,
    ...ticks(endMs, xOf, { top, bottom }),
    ...parts,
    ...bars,
  ]);
}

/** Faults whose names would stand on each other go to different ones. */
export function lanesOf(faults: readonly ReportedFault[], xOf: Scale): number[] {
  const ends: number[] = [];
  return faults.map(({ kind, startMs, endMs }) => {
    const from = startOf(kind, xOf(startMs));
    const free = ends.findIndex((end) => end <= from);
    const lane = free < 0 ? ends.length : free;
    ends[lane] = Math.max(xOf(endMs), from + kind.length * LETTER) + 8;
    return lane;
  });
}

/** What would run out of the picture begins earlier. */
function startOf(kind: string, x: number): number {
  return Math.min(x, WIDTH - kind.length * LETTER);
}

function faultBar({ kind, text, note, isAlone, ...span }: ReportedFault, xOf: Scale, y: number) {
  const { startMs, endMs } = span;
  const x = xOf(startMs);
  const about = [text, note, isAlone ? "" : "on top of another", `at ${clockOf(startMs)}`];
  const title = about.filter((part) => part !== undefined && part !== "").join("; ");
  const bar = `<rect class="fault ${toneOf(kind)}" x="${fixed(x)}" y="${y + 12}" width="${widthOf(xOf, startMs, endMs)}" height="3.5" rx="1"><title>${escapeHtml(title)}</title></rect>`;
  return label(startOf(kind, x), y + 9.5, escapeHtml(kind), "start", "name") + bar;
}

/** At least so wide that it is seen. */
function widthOf(xOf: Scale, startMs: number, endMs: number): string {
  return fixed(Math.max(2.5, xOf(endMs) - xOf(startMs)));
}

/** What is done to processes, disks, networks, and what operators do. */
export function toneOf(kind: string): "process" | "disk" | "network" | "operator" {
  if (/^(?:kill|stop)/.test(kind)) return "process";
  if (/disk|copies/.test(kind)) return "disk";
  return /host|loss/.test(kind) ? "network" : "operator";
}

function healthStrip({ health, endMs }: ChaosReport, xOf: Scale, y: number): string {
  const parts = health.map(({ atMs, why }, index) => {
    const untilMs = health[index + 1]?.atMs ?? endMs;
    const title = escapeHtml(`${clockOf(atMs)}: ${why ?? "HEALTH_OK"}`);
    const width = fixed(xOf(untilMs) - xOf(atMs));
    return `<rect class="${why === undefined ? "well" : "unwell"}" x="${fixed(xOf(atMs))}" y="${y + 4}" width="${width}" height="${STRIP - 4}"><title>${title}</title></rect>`;
  });
  return label(LEFT - 8, y + STRIP - 1, "health", "end") + parts.join("");
}

function rateCurve(name: string, moments: readonly Moment[], xOf: Scale, y: number): string {
  const most = Math.max(1, ...moments.map(({ answered }) => answered));
  const floor = y + RATE;
  const bars = moments.map(({ atMs, answered, failed }, index) => {
    const untilMs = moments[index + 1]?.atMs ?? atMs + 1_000;
    const [x, width] = [fixed(xOf(atMs)), fixed(Math.max(0.5, xOf(untilMs) - xOf(atMs) - 0.4))];
    const height = (answered / most) * RATE;
    const bar = `<rect class="bar" x="${x}" y="${fixed(floor - height)}" width="${width}" height="${fixed(height)}"><title>${clockOf(atMs)}: ${answered} answered, ${failed} not</title></rect>`;
    const mark = `<rect class="failed" x="${x}" y="${floor + 1.5}" width="${width}" height="3"><title>${failed} without an answer</title></rect>`;
    return failed === 0 ? bar : bar + mark;
  });
  return [
    `<text class="title" x="${LEFT}" y="${y - 7}">${name}: answered operations per second</text>`,
    label(LEFT - 8, y + 8, `${most}`, "end"),
    label(LEFT - 8, floor, "0", "end"),
    ...bars,
    `<line class="axis" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${floor}" y2="${floor}"/>`,
  ].join("");
}

/** On a logarithmic scale: the median as a line, the slowest one as a dot. */
function timeCurves(moments: readonly Moment[], xOf: Scale, y: number): string {
  const span = Math.log(TIMES_MAX_MS / TIMES_MIN_MS);
  const yOf = (ms: number): number => {
    const inside = Math.min(Math.max(ms, TIMES_MIN_MS), TIMES_MAX_MS);
    return y + TIMES * (1 - Math.log(inside / TIMES_MIN_MS) / span);
  };
  const lines = TIME_LINES.map(([ms, text]) => {
    const at = fixed(yOf(ms));
    return `<line class="grid" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${at}" y2="${at}"/>${label(LEFT - 8, yOf(ms) + 3.5, text, "end")}`;
  });
  const seen = moments.filter(({ answered }) => answered > 0);
  // Where nothing was answered there is no line.
  const path = moments.map(({ atMs, answered, medianMs }, index) => {
    if (answered === 0) return "";
    const isFirst = (moments[index - 1]?.answered ?? 0) === 0;
    return `${isFirst ? "M" : "L"}${fixed(xOf(atMs + 500))},${fixed(yOf(medianMs))}`;
  });
  const dots = seen.map(({ atMs, slowestMs }) => {
    const title = `${clockOf(atMs)}: the slowest took ${Math.round(slowestMs)} ms`;
    return `<circle class="slowest" cx="${fixed(xOf(atMs + 500))}" cy="${fixed(yOf(slowestMs))}" r="1.8"><title>${title}</title></circle>`;
  });
  return `${lines.join("")}<path class="median" d="${path.join("")}"/>${dots.join("")}`;
}

function ticks(
  endMs: number,
  xOf: Scale,
  { top, bottom }: { top: number; bottom: number },
): string[] {
  const stepS = TICKS_S.find((each) => endMs / 1_000 / each <= TICKS_MAX) ?? 7_200;
  const count = Math.floor(endMs / 1_000 / stepS) + 1;
  return Array.from({ length: count }, (_, index) => {
    const x = xOf(index * stepS * 1_000);
    const line = `<line class="grid" x1="${fixed(x)}" x2="${fixed(x)}" y1="${top}" y2="${bottom}"/>`;
    return line + label(x, bottom + 14, clockOf(index * stepS * 1_000), "middle");
  });
}

/** For each kind of fault the longest wait for a write: a dot for S3, a ring for znodes, and a line at the target. */
export function waitsChart({ kinds }: ChaosReport): string {
  const { width, row, left, right, top, bottom } = WAITS;
  const shown = kinds.filter(({ s3WaitMs }) => s3WaitMs !== undefined);
  const longest = Math.max(
    WAIT_TARGET_MS * 1.1,
    ...shown.flatMap(({ s3WaitMs = 0, znodeWaitMs = 0 }) => [s3WaitMs, znodeWaitMs]),
  );
  const xOf: Scale = (ms) => left + (ms / longest) * (width - left - right);
  const floor = top + row * shown.length;
  const rows = shown.map((of, index) => {
    const { kind, s3WaitMs = 0, znodeWaitMs = 0 } = of;
    const y = top + row * (index + 0.5);
    const tone = isTooLong(of) ? "poor" : "good";
    return [
      label(left - 10, y + 4, escapeHtml(kind), "end"),
      `<line class="link ${tone}" x1="${left}" x2="${fixed(xOf(s3WaitMs))}" y1="${y}" y2="${y}"/>`,
      `<circle class="dot ${tone}" cx="${fixed(xOf(s3WaitMs))}" cy="${y}" r="5"/>`,
      `<circle class="ring" cx="${fixed(xOf(znodeWaitMs))}" cy="${y}" r="4"/>`,
      label(width, y + 4, secondsOf(s3WaitMs), "end", "ratio"),
    ].join("");
  });
  const target = fixed(xOf(WAIT_TARGET_MS));
  return svg(width, floor + bottom, "How long clients waited for a write", [
    `<line class="ideal" x1="${target}" x2="${target}" y1="${top}" y2="${floor}"/>`,
    label(xOf(WAIT_TARGET_MS), floor + 14, `target ${secondsOf(WAIT_TARGET_MS)}`, "middle"),
    ...rows,
  ]);
}

/** 83500 -> "1:23". */
export function clockOf(ms: number): string {
  const seconds = Math.floor(ms / 1_000);
  return `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
}
