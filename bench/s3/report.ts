/** Renders the results of the S3 comparison as Markdown tables and an SVG chart. */

import { figure } from "../placement/figure.ts";
import { median, spread } from "../placement/statistics.ts";
import { workloadName } from "../s3-load/load-generator.ts";
import { markdownTable } from "../support/markdown.ts";
import { type Round, type S3Results, SIZES, type WorkloadRounds } from "./rounds.ts";
import { SIDES, type Side } from "./sides.ts";
import { evaluateTarget, type Ratio } from "./targets.ts";

export const CHART_FILE = "benchmarks-s3.svg";

const isServer = ({ kind }: Side): boolean => kind !== "floor";

/** The floor is a baseline for developers, so the published comparison leaves it out. */
export function omitFloors({ sides, workloads, failures }: S3Results): S3Results {
  return {
    sides: sides.filter(isServer),
    workloads: workloads.map(({ workload, rounds }) => ({
      workload,
      rounds: new Map([...rounds].filter(([side]) => isServer(side))),
    })),
    failures,
  };
}

export function formatS3Section(results: S3Results): string {
  const { sides, failures } = results;
  const { roundCount, readMs, writeMs } = SIZES.full;
  const absent = Object.values(SIDES).filter((side) => isServer(side) && !sides.includes(side));
  const notes = [
    ...absent.map(({ title }) => `${title} was not measured.`),
    ...failures.map((failure) => `Failed: ${failure.split("\n")[0]}`),
  ];
  const setUps = sides.map(({ title, program, setUp }) => [
    [title, program?.findVersion()].filter(Boolean).join(" "),
    setUp,
  ]);
  const withSpread = (values: number[]) =>
    `${figure(median(values))} (${spread(values).map(figure).join("–")})`;
  return [
    `![Requests per second for each workload and system](${CHART_FILE})`,
    `After a warm-up, each system ran each workload for ${roundCount} rounds of ${writeMs / 1_000} s (${readMs / 1_000} s for reads). ` +
      "Concurrency is 16, except 4 for 4 MiB objects\nand 1 for listings. " +
      "Reads are served from memory, since they cover at most 64 MiB. The systems do not all give " +
      "the same\ndurability guarantees:",
    markdownTable(["System", "Setup"], setUps),
    ...(notes.length === 0 ? [] : [notes.map((note) => `- ${note}`).join("\n")]),
    "### Requests per second",
    formatField(results, "perSecond", withSpread),
    "### 99th percentile latency in ms",
    formatField(results, "p99Ms"),
    "### CPU time per request in ms",
    "Summed over all daemons, including up to a second of background work after each round of writes.",
    formatField(results, "cpuMs"),
  ].join("\n\n");
}

function formatField(
  { sides, workloads }: S3Results,
  field: keyof Round,
  format = (values: number[]) => figure(median(values)),
): string {
  const rows = workloads.map(({ workload, rounds }) => [
    workloadName(workload),
    ...sides.map((side) => {
      const values = rounds.get(side)?.map((round) => round[field]);
      return values === undefined ? "–" : format(values);
    }),
  ]);
  return markdownTable(["", ...sides.map(({ title }) => title)], rows, "right");
}

export function formatTargets({ sides, workloads }: S3Results): string {
  const formatRatio = ({ other, value, atLeast }: Ratio) =>
    `${figure(value)} x ${other.title} (target ${atLeast})`;
  const rows = sides
    .filter(({ kind }) => kind === "kelp")
    .flatMap((kelp) =>
      workloads.map((measured) => {
        const { ratios, floorRatio, verdict } = evaluateTarget(measured, kelp);
        return [
          kelp.title,
          workloadName(measured.workload),
          ratios.map(formatRatio).join("; ") || "–",
          floorRatio === undefined ? "–" : formatRatio(floorRatio),
          verdict === "missed" ? "**missed**" : verdict,
        ];
      }),
    );
  return markdownTable(["System", "Workload", "Throughput", "Alternative", "Result"], rows);
}

const COLORS = { kelp: "#1a7f5a", peer: "#4c72b0", reference: "#a9bcdb", floor: "#b8b8b8" };
const PANEL = { width: 400, labelWidth: 90, barWidth: 240, rowHeight: 17, columns: 2 };

/** Draws one bar chart per workload, each with its own scale. */
export function drawS3Chart({ sides, workloads }: S3Results): string {
  const panelHeight = (sides.length + 2) * PANEL.rowHeight;
  const width = PANEL.columns * PANEL.width;
  const height = Math.ceil(workloads.length / PANEL.columns) * panelHeight + PANEL.rowHeight;
  const panels = workloads.flatMap((measured, index) => {
    const x = (index % PANEL.columns) * PANEL.width;
    const y = Math.floor(index / PANEL.columns) * panelHeight + 1.5 * PANEL.rowHeight;
    return [`<g transform="translate(${x} ${y})">`, ...drawPanel(measured), "</g>"];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="sans-serif" font-size="12">`,
    "<title>S3 requests per second</title>",
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    ...panels,
    "</svg>\n",
  ].join("\n");
}

function drawPanel({ workload, rounds }: WorkloadRounds): string[] {
  const { labelWidth, barWidth, rowHeight } = PANEL;
  const rates = [...rounds].map(([side, all]): [Side, number] => [
    side,
    median(all.map(({ perSecond }) => perSecond)),
  ]);
  const highest = Math.max(...rates.map(([, rate]) => rate));
  const bars = rates.flatMap(([{ title, kind }, rate], row) => {
    const y = (row + 1) * rowHeight;
    const length = Math.round((barWidth * rate) / highest);
    return [
      `<text x="${labelWidth - 6}" y="${y}" text-anchor="end">${title}</text>`,
      `<rect x="${labelWidth}" y="${y - 11}" width="${length}" height="13" fill="${COLORS[kind]}"/>`,
      `<text x="${labelWidth + length + 5}" y="${y}">${figure(rate)}/s</text>`,
    ];
  });
  return [`<text x="${labelWidth}" font-weight="bold">${workloadName(workload)}</text>`, ...bars];
}
