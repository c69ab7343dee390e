/** Renders the results of the S3 comparison as Markdown tables and an SVG chart. */

import { figure } from "../placement/figure.ts";
import { median, spread } from "../placement/statistics.ts";
import { workloadName } from "../s3-load/load-generator.ts";
import { markdownTable } from "../support/markdown.ts";
import {
  HOSTS_WORKING_SET_MIB,
  MAX_TURN_MIB,
  type Round,
  type S3Results,
  SIZES,
  type WorkloadRounds,
} from "./rounds.ts";
import { SIDES, type Side } from "./sides.ts";
import { compareWithTargets, evaluateTarget } from "./targets.ts";
import { WORKLOADS, workloadTitle } from "./workloads.ts";

export const CHART_FILE = "benchmarks-s3.svg";

type Field = Exclude<keyof Round, "sentPerByte">;

const isServer = (side: Side): boolean => side !== SIDES.baseline;

/** The baseline, the variants and the limited links are for developers, so they are not published. */
export function selectPublished({ sides, workloads, failures }: S3Results): S3Results {
  return {
    sides: sides.filter(isServer),
    workloads: workloads
      .filter(({ workload }) => workload.variant === undefined && workload.links === undefined)
      .map(({ workload, rounds }) => ({
        workload,
        rounds: new Map([...rounds].filter(([side]) => isServer(side))),
      })),
    failures,
  };
}

export function formatS3Section(results: S3Results): string {
  const { sides, failures } = results;
  const { roundCount, roundMs, warmUpFactor, peerWarmUpFactor } = SIZES.full;
  const [small, medium, large] = (["put-4k", "put-64k", "put-4m"] as const).map((name) =>
    figure(WORKLOADS[name].warmUpCount * warmUpFactor),
  );
  const peerNote =
    peerWarmUpFactor === warmUpFactor
      ? ""
      : ` The other systems have no JIT compiler, and got ${Math.round((100 * peerWarmUpFactor) / warmUpFactor)} % as many.`;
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
    `Each workload began with a warm-up of ${small} requests of 4 KiB, ${medium} of 64 KiB, or ${large} large ones or listings.${peerNote}`,
    `Each system then ran ${roundCount} rounds of ${roundMs / 1_000} s, or of ${MAX_TURN_MIB} MiB of uploads if that took less time. ` +
      "Concurrency is 16, except 4 for 4 MiB objects\nand 1 for listings. " +
      `Reads are verified, and served from memory, since they cover at most ${HOSTS_WORKING_SET_MIB} MiB.`,
    "**Only Kelp and the MinIO cluster use TLS and a network namespace per host.** The others use plain HTTP on loopback, which costs less,\n" +
      "so compare them with `kelp up`. The durability guarantees differ too:",
    markdownTable(["System", "Setup"], setUps),
    ...(notes.length === 0 ? [] : [notes.map((note) => `- ${note}`).join("\n")]),
    "### Requests per second",
    formatField(results, "perSecond", withSpread),
    "### 99th percentile latency in ms",
    formatField(results, "p99Ms"),
    "### CPU time per request in ms",
    "Summed over all daemons, including their background work after each round.",
    formatField(results, "cpuMs"),
  ].join("\n\n");
}

function formatField(
  { sides, workloads }: S3Results,
  field: Field,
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

/** Has one row per workload, with the rate and CPU time of each side. */
export function formatTargets({ sides, workloads }: S3Results): string {
  const formatRounds = (rounds?: readonly Round[]) => {
    if (rounds === undefined) return "–";
    const format = (field: Field) => figure(median(rounds.map((round) => round[field])));
    return `${format("perSecond")} (${format("cpuMs")})`;
  };
  const rows = workloads.map((measured) => [
    workloadTitle(measured.workload),
    ...sides.map((side) => formatRounds(measured.rounds.get(side))),
    compareWithTargets(measured)
      .filter(({ atLeast, atMost }) => atLeast ?? atMost)
      .map(({ value, atLeast, atMost }) => `${figure(value)} (${atLeast ?? `≤ ${atMost}`})`)
      .join(", "),
    evaluateTarget(measured),
  ]);
  const titles = sides.map(({ title }) => title);
  return markdownTable(["Per second (CPU ms)", ...titles, "Ratios (targets)", "Result"], rows);
}

const COLORS = { kelp: "#1a7f5a", peer: "#4c72b0", reference: "#a9bcdb" };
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
