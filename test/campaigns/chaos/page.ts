/** Renders the report as a self-contained HTML page, styled like that of `kelp bench placement`. */

import { count } from "../../../bench/placement/figure.ts";
import { escapeHtml, fixed, label, svg } from "../../../cli/commands/bench/chart.ts";
import { STYLE, section, table, tile } from "../../../cli/commands/bench/html-report.ts";
import { ANOMALY_KINDS } from "./checker.ts";
import { PROTOCOLS } from "./history.ts";
import {
  type ChaosReport,
  exitCodeOf,
  formatSeconds,
  LONG_WAIT_TARGET_MS,
  listWarnings,
  longestWait,
  missesTarget,
  type ReportedFault,
  type Sample,
  WAIT_TARGET_MS,
} from "./report.ts";

const OWN_STYLE = `
.tiles { margin-bottom: 1rem; }
h1 .good { color: var(--good); } h1 .poor { color: var(--poor); }
.timeline { padding: 0.9rem; overflow-x: auto; } .timeline svg { min-width: 1000px; }
.process { --tone: var(--poor); } .disk { --tone: var(--fair); }
.network { --tone: var(--bar); } .operator { --tone: var(--good); }
.fault { fill: var(--tone); } .shade { fill: var(--tone); opacity: 0.09; }
.healthy { fill: var(--good); opacity: 0.55; } .unhealthy { fill: var(--fair); opacity: 0.8; } .failed { fill: var(--poor); }
.name { fill: var(--ink); } .title { fill: var(--ink); font-weight: 600; }
.median { fill: none; stroke: var(--ink); stroke-width: 1.3; } .slowest { fill: var(--ideal); }
.key { display: flex; flex-wrap: wrap; gap: 0.25rem 1.25rem; margin: 0.5rem 0 0; color: var(--soft); font-size: 0.82rem; }
.key i { display: inline-block; width: 0.8rem; height: 0.55rem; margin-right: 0.4rem; border-radius: 2px; background: var(--tone); }
.ring { pointer-events: all; }
.late { color: var(--poor); font-weight: 600; }
pre { overflow-x: auto; padding: 0.7rem 0.9rem; background: var(--card); border: 1px solid var(--line); border-radius: 8px; font-size: 0.78rem; }
`;

export function chaosPage(report: ChaosReport): string {
  const { seed, endMs, operations, healMs, faults } = report;
  const waitMs = Math.max(0, ...report.kinds.map(longestWait));
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Chaos: seed ${seed}</title>
<style>${STYLE}${OWN_STYLE}</style>
</head>
<body>
<header>
<h1>Chaos: ${verdict(report)}</h1>
<p>Seed ${seed}, ${formatClock(endMs)} minutes. Every client operation was recorded and checked for linearizability.</p>
${listWarnings(report)
  .map((remark) => `<p class="late">${escapeHtml(remark)}</p>`)
  .join("\n")}
<dl class="tiles">
${tile("faults", count(faults.length))}
${PROTOCOLS.map((each) => tile(`operations: ${each}`, count(operations[each]))).join("\n")}
${tile("failed or timed out", count(operations.unanswered))}
${tile("longest write outage", formatSeconds(waitMs))}
${tile("time to HEALTH_OK after the last fault", formatSeconds(healMs))}
</dl>
</header>
<section>
<h2>Timeline</h2>
<p>Hover over a bar for details.</p>
<figure class="timeline">${timeline(report)}
<div class="key">
<span class="process"><i></i>process faults</span><span class="disk"><i></i>disk faults</span>
<span class="network"><i></i>network faults</span><span class="operator"><i></i>operator actions</span>
<span>line: median latency per second; dot: maximum latency; red mark: failed operations</span>
</div></figure>
</section>
${findingsSection(report)}
${waitsSection(report)}
${faultsSection(report)}
</body>
</html>
`;
}

function verdict(report: ChaosReport): string {
  const [tone, text] = {
    0: ["good", "no anomalies"],
    1: ["poor", `${count(report.findings.length + report.problems.length)} anomalies`],
    3: ["poor", "fault injection failed"],
    4: ["poor", "the cluster did not recover"],
  }[exitCodeOf(report)] as [string, string];
  return `<span class="${tone}">${text}</span>`;
}

function findingsSection({ findings, problems, counts }: ChaosReport): string {
  const tiles = ANOMALY_KINDS.map((kind) => tile(kind, count(counts[kind])));
  const details = findings.map(({ kind, protocol, key, atMs, explanation }) => {
    const title = `${kind}: ${protocol} ${key} at ${formatClock(atMs)}`;
    return `<h3>${escapeHtml(title)}</h3><pre>${escapeHtml(explanation)}</pre>`;
  });
  details.push(...problems.map((problem) => `<pre>${escapeHtml(problem)}</pre>`));
  return section(
    "Anomalies",
    "Keys whose history is not linearizable, classified by the first invalid response. An operation without a response is allowed to succeed or fail.",
    `<dl class="tiles">${tiles.join("")}</dl>${details.join("\n")}`,
  );
}

function waitsSection(report: ChaosReport): string {
  return section(
    "Write availability",
    `The longest time from a client's first failed request to its next successful write, for faults injected into a healthy cluster. Each ring is a protocol, and the dot is the slowest one. The target is ${formatSeconds(WAIT_TARGET_MS)} for the failure of one process, disk or host, and ${formatSeconds(LONG_WAIT_TARGET_MS)} for NBD, iSCSI, NFS and gray failures.`,
    `<figure class="single">${waitsChart(report)}</figure>`,
  );
}

function faultsSection({ faults, failures }: ChaosReport): string {
  const rows = faults.map(({ text, note, failure, isAlone, startMs, waitsMs }) => [
    `${formatClock(startMs)}  ${text}${note === undefined ? "" : ` (${note})`}${failure === undefined ? "" : ": injection failed"}`,
    isAlone ? "" : "yes",
    ...PROTOCOLS.map((protocol) => formatSeconds(waitsMs[protocol])),
  ]);
  const errors = Object.entries(failures).map(([what, times]) => [what, count(times)]);
  return section(
    "Faults",
    "Each fault with the longest client wait before the next one. An overlapping fault was injected without waiting for the cluster to recover.",
    table(["", "overlapping", ...PROTOCOLS], rows) +
      (errors.length === 0 ? "" : table(["client error", "count"], errors)),
  );
}

const WIDTH = 1280;
const LEFT = 56;
const RIGHT = 8;
const ROW_HEIGHT = 17;
const HEALTH_HEIGHT = 14;
const RATE_HEIGHT = 70;
const LATENCY_HEIGHT = 110;
const GAP = 28;
/** Approximate width of a character. */
const CHAR_WIDTH = 5.6;
const MIN_LATENCY_MS = 1;
const MAX_LATENCY_MS = 30_000;
const LATENCY_GRID = [
  [10, "10 ms"],
  [100, "100 ms"],
  [1_000, "1 s"],
  [10_000, "10 s"],
] as const;
const WAITS = { width: 720, row: 22, left: 150, right: 60, top: 4, bottom: 20 } as const;
const TICKS_S = [5, 10, 15, 30, 60, 120, 300, 600, 1_800, 3_600];
const MAX_TICKS = 16;

type Scale = (atMs: number) => number;

/**
 * The SVG charts of the HTML report. The timeline shows faults as bars above health, throughput and
 * latency. Each fault also shades the charts below it.
 */
function timeline(report: ChaosReport): string {
  const { endMs, faults, curves } = report;
  const xOf: Scale = (atMs) => LEFT + (atMs / endMs) * (WIDTH - LEFT - RIGHT);
  const rows = assignRows(faults, xOf);
  const top = ROW_HEIGHT * Math.max(1, ...rows.map((row) => row + 1)) + 6;
  const parts: string[] = [];
  let y = top + HEALTH_HEIGHT + GAP + 4;
  parts.push(healthStrip(report, xOf, top));
  for (const [name, samples] of Object.entries(curves)) {
    parts.push(rateCurve(name, samples, xOf, y));
    y += RATE_HEIGHT + GAP - 8;
    parts.push(latencyCurves(samples, xOf, y));
    y += LATENCY_HEIGHT + GAP;
  }
  const bottom = y - GAP;
  const shades = faults.map(
    ({ kind, startMs, endMs: untilMs }) =>
      `<rect class="shade ${toneOf(kind)}" x="${fixed(xOf(startMs))}" y="${top}" width="${widthOf(xOf, startMs, untilMs)}" height="${fixed(bottom - top)}"/>`,
  );
  const bars = faults.map((fault, index) => faultBar(fault, xOf, ROW_HEIGHT * (rows[index] ?? 0)));
  const height = bottom + 18;
  return svg(WIDTH, height, "Faults, cluster health, throughput and latency", [
    ...shades,
    ...ticks(endMs, xOf, { top, bottom }),
    ...parts,
    ...bars,
  ]);
}

/** Assigns each fault to a row, so that labels do not overlap. */
export function assignRows(faults: readonly ReportedFault[], xOf: Scale): number[] {
  const ends: number[] = [];
  return faults.map(({ kind, startMs, endMs }) => {
    const from = labelX(kind, xOf(startMs));
    const free = ends.findIndex((end) => end <= from);
    const row = free < 0 ? ends.length : free;
    ends[row] = Math.max(xOf(endMs), from + kind.length * CHAR_WIDTH) + 8;
    return row;
  });
}

/** Shifts a label left if it would overflow the chart. */
function labelX(kind: string, x: number): number {
  return Math.min(x, WIDTH - kind.length * CHAR_WIDTH);
}

function faultBar({ kind, text, note, isAlone, ...span }: ReportedFault, xOf: Scale, y: number) {
  const { startMs, endMs } = span;
  const x = xOf(startMs);
  const details = [text, note, isAlone ? "" : "overlapping", `at ${formatClock(startMs)}`];
  const title = details.filter((part) => part !== undefined && part !== "").join("; ");
  const bar = `<rect class="fault ${toneOf(kind)}" x="${fixed(x)}" y="${y + 12}" width="${widthOf(xOf, startMs, endMs)}" height="3.5" rx="1"><title>${escapeHtml(title)}</title></rect>`;
  return label(labelX(kind, x), y + 9.5, escapeHtml(kind), "start", "name") + bar;
}

/** Applies a minimum width, so that instantaneous faults are visible. */
function widthOf(xOf: Scale, startMs: number, endMs: number): string {
  return fixed(Math.max(2.5, xOf(endMs) - xOf(startMs)));
}

/** Returns the CSS class that colors a kind of fault. */
function toneOf(kind: string): "process" | "disk" | "network" | "operator" {
  if (/^(?:kill|stop)/.test(kind)) return "process";
  if (/disk|copies/.test(kind)) return "disk";
  return /host|loss|drop|reject/.test(kind) ? "network" : "operator";
}

function healthStrip({ health, endMs }: ChaosReport, xOf: Scale, y: number): string {
  const parts = health.map(({ atMs, why }, index) => {
    const untilMs = health[index + 1]?.atMs ?? endMs;
    const title = escapeHtml(`${formatClock(atMs)}: ${why ?? "HEALTH_OK"}`);
    const width = fixed(xOf(untilMs) - xOf(atMs));
    return `<rect class="${why === undefined ? "healthy" : "unhealthy"}" x="${fixed(xOf(atMs))}" y="${y + 4}" width="${width}" height="${HEALTH_HEIGHT - 4}"><title>${title}</title></rect>`;
  });
  return label(LEFT - 8, y + HEALTH_HEIGHT - 1, "health", "end") + parts.join("");
}

function rateCurve(name: string, samples: readonly Sample[], xOf: Scale, y: number): string {
  const maxRate = Math.max(1, ...samples.map(({ answered }) => answered));
  const baselineY = y + RATE_HEIGHT;
  const bars = samples.map(({ atMs, answered, failed }, index) => {
    const untilMs = samples[index + 1]?.atMs ?? atMs + 1_000;
    const [x, width] = [fixed(xOf(atMs)), fixed(Math.max(0.5, xOf(untilMs) - xOf(atMs) - 0.4))];
    const height = (answered / maxRate) * RATE_HEIGHT;
    const bar = `<rect class="bar" x="${x}" y="${fixed(baselineY - height)}" width="${width}" height="${fixed(height)}"><title>${formatClock(atMs)}: ${answered} completed, ${failed} failed</title></rect>`;
    const mark = `<rect class="failed" x="${x}" y="${baselineY + 1.5}" width="${width}" height="3"><title>${failed} failed</title></rect>`;
    return failed === 0 ? bar : bar + mark;
  });
  return [
    `<text class="title" x="${LEFT}" y="${y - 7}">${name}: completed operations per second</text>`,
    label(LEFT - 8, y + 8, `${maxRate}`, "end"),
    label(LEFT - 8, baselineY, "0", "end"),
    ...bars,
    `<line class="axis" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${baselineY}" y2="${baselineY}"/>`,
  ].join("");
}

/** Plots latency on a logarithmic scale: the median as a line and the maximum as dots. */
function latencyCurves(samples: readonly Sample[], xOf: Scale, y: number): string {
  const span = Math.log(MAX_LATENCY_MS / MIN_LATENCY_MS);
  const yOf = (ms: number): number => {
    const clampedMs = Math.min(Math.max(ms, MIN_LATENCY_MS), MAX_LATENCY_MS);
    return y + LATENCY_HEIGHT * (1 - Math.log(clampedMs / MIN_LATENCY_MS) / span);
  };
  const lines = LATENCY_GRID.map(([ms, text]) => {
    const at = fixed(yOf(ms));
    return `<line class="grid" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${at}" y2="${at}"/>${label(LEFT - 8, yOf(ms) + 3.5, text, "end")}`;
  });
  const nonEmptySamples = samples.filter(({ answered }) => answered > 0);
  // Break the line where no operation completed.
  const path = samples.map(({ atMs, answered, medianMs }, index) => {
    if (answered === 0) return "";
    const isFirst = (samples[index - 1]?.answered ?? 0) === 0;
    return `${isFirst ? "M" : "L"}${fixed(xOf(atMs + 500))},${fixed(yOf(medianMs))}`;
  });
  const dots = nonEmptySamples.map(({ atMs, slowestMs }) => {
    const title = `${formatClock(atMs)}: max latency ${Math.round(slowestMs)} ms`;
    return `<circle class="slowest" cx="${fixed(xOf(atMs + 500))}" cy="${fixed(yOf(slowestMs))}" r="1.8"><title>${title}</title></circle>`;
  });
  return `${lines.join("")}<path class="median" d="${path.join("")}"/>${dots.join("")}`;
}

function ticks(
  endMs: number,
  xOf: Scale,
  { top, bottom }: { top: number; bottom: number },
): string[] {
  const stepS = TICKS_S.find((each) => endMs / 1_000 / each <= MAX_TICKS) ?? 7_200;
  const count = Math.floor(endMs / 1_000 / stepS) + 1;
  return Array.from({ length: count }, (_, index) => {
    const x = xOf(index * stepS * 1_000);
    const line = `<line class="grid" x1="${fixed(x)}" x2="${fixed(x)}" y1="${top}" y2="${bottom}"/>`;
    return line + label(x, bottom + 14, formatClock(index * stepS * 1_000), "middle");
  });
}

/** Plots the longest wait per kind of fault and protocol, with a line at the target. */
function waitsChart({ kinds }: ChaosReport): string {
  const { width, row, left, right, top, bottom } = WAITS;
  const plottedKinds = kinds.filter(({ waitsMs }) => waitsMs !== undefined);
  const longest = Math.max(WAIT_TARGET_MS * 1.1, ...plottedKinds.map(longestWait));
  const xOf: Scale = (ms) => left + (ms / longest) * (width - left - right);
  const baselineY = top + row * plottedKinds.length;
  const rows = plottedKinds.map((summary, index) => {
    const { kind, waitsMs } = summary;
    const waitMs = longestWait(summary);
    const y = top + row * (index + 0.5);
    const tone = missesTarget(summary) ? "poor" : "good";
    return [
      label(left - 10, y + 4, escapeHtml(kind), "end"),
      `<line class="link ${tone}" x1="${left}" x2="${fixed(xOf(waitMs))}" y1="${y}" y2="${y}"/>`,
      `<circle class="dot ${tone}" cx="${fixed(xOf(waitMs))}" cy="${y}" r="5"/>`,
      ...PROTOCOLS.map(
        (each) =>
          `<circle class="ring" cx="${fixed(xOf(waitsMs?.[each] ?? 0))}" cy="${y}" r="4"><title>${each}</title></circle>`,
      ),
      label(width, y + 4, formatSeconds(waitMs), "end", "ratio"),
    ].join("");
  });
  const target = fixed(xOf(WAIT_TARGET_MS));
  return svg(width, baselineY + bottom, "Longest wait for a write, by kind of fault", [
    `<line class="ideal" x1="${target}" x2="${target}" y1="${top}" y2="${baselineY}"/>`,
    label(xOf(WAIT_TARGET_MS), baselineY + 14, `target ${formatSeconds(WAIT_TARGET_MS)}`, "middle"),
    ...rows,
  ]);
}

/** Formats 83500 as "1:23". */
function formatClock(ms: number): string {
  const seconds = Math.floor(ms / 1_000);
  return `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
}
