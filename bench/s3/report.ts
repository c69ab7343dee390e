/** Renders the results of the S3 comparison as Markdown tables and SVG charts. */

import { ratesOf } from "../load/turns.ts";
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

type Field = Exclude<keyof Round, "sentPerByte">;

/** Systems of equal redundancy. A table or chart never mixes two groups. */
interface Group {
  readonly title: string;
  readonly note: string;
  readonly chartFile: string;
  /** Bytes stored per byte of a large object. */
  readonly redundancy: number;
  readonly sideNames: readonly (keyof typeof SIDES)[];
}

const GROUPS: readonly Group[] = [
  {
    title: "Three copies",
    note:
      "**Only Kelp uses TLS and a network namespace per host.** The others use plain HTTP on loopback, which costs less,\n" +
      "so compare them with `kelp up`. The durability guarantees differ too.",
    chartFile: "benchmarks-s3.svg",
    redundancy: 3,
    sideNames: ["kelp", "local", "rgw", "garage", "seaweedfs"],
  },
  {
    title: "Erasure code 2+2",
    note: "Both systems use TLS and a network namespace per host.",
    chartFile: "benchmarks-s3-erasure.svg",
    redundancy: 2,
    sideNames: ["kelp4", "minio4"],
  },
];

/** The default of BENCH_SIDES in a run that publishes. The baseline appears only in the terminal. */
export const PUBLISHED_SIDES = [...GROUPS.flatMap(({ sideNames }) => sideNames), "baseline"].join();

/** The variants and the limited links are for developers, so they are not published. */
function selectGroup({ sides, workloads, failures }: S3Results, { sideNames }: Group): S3Results {
  const members = sideNames.map((name): Side => SIDES[name]);
  return {
    sides: members.filter((side) => sides.includes(side)),
    workloads: workloads
      .filter(({ workload }) => workload.variant === undefined && workload.links === undefined)
      .map((measured) => ({
        ...measured,
        rounds: new Map([...measured.rounds].filter(([side]) => members.includes(side))),
      })),
    failures,
  };
}

export function formatS3Section(results: S3Results): string {
  const { roundCount, roundMs, warmUpFactor, peerWarmUpFactor } = SIZES.full;
  const [small, medium, large] = (["put-4k", "put-64k", "put-4m"] as const).map((name) =>
    figure(WORKLOADS[name].warmUpCount * warmUpFactor),
  );
  const peerNote =
    peerWarmUpFactor === warmUpFactor
      ? ""
      : ` The other systems have no JIT compiler, and got ${Math.round((100 * peerWarmUpFactor) / warmUpFactor)} % as many.`;
  const absent = GROUPS.flatMap(({ sideNames }) => sideNames.map((name) => SIDES[name])).filter(
    (side) => !results.sides.includes(side),
  );
  const notes = [
    ...absent.map(({ title }) => `${title} was not measured.`),
    ...results.failures.map((failure) => `Failed: ${failure.split("\n")[0]}`),
  ];
  return [
    `Each workload began with a warm-up of ${small} requests of 4 KiB, ${medium} of 64 KiB, or ${large} large ones or listings.${peerNote}`,
    `Each system then ran ${roundCount} rounds of ${roundMs / 1_000} s, or of ${MAX_TURN_MIB} MiB of uploads if that took less time. ` +
      "Concurrency is 16, except 4 for 4 MiB objects\nand 1 for listings. " +
      `Reads are verified, and served from memory, since they cover at most ${HOSTS_WORKING_SET_MIB} MiB.\n` +
      "CPU time is summed over all daemons, and includes their background work after each round.",
    "**All hosts share one disk,** so it receives every copy or fragment of an upload. The rate written to the disk is the upload rate\n" +
      "times the redundancy, and excludes journals and metadata. The disk alone was measured in the same rounds, with four writers that\n" +
      "each append 4 MiB at a time to a file, using synced direct I/O.",
    ...(notes.length === 0 ? [] : [notes.map((note) => `- ${note}`).join("\n")]),
    ...GROUPS.flatMap((group) => formatGroup(selectGroup(results, group), group)),
  ].join("\n\n");
}

function formatGroup(results: S3Results, { title, note, chartFile, redundancy }: Group): string[] {
  if (results.sides.length === 0) return [];
  const setUps = results.sides.map(({ title, program, setUp }) => [
    [title, program?.findVersion()].filter(Boolean).join(" "),
    setUp,
  ]);
  return [
    `### ${title}`,
    `![Requests per second for each workload and system](${chartFile})`,
    note,
    markdownTable(["System", "Setup"], setUps),
    formatField(results, "Requests per second", "perSecond", formatWithSpread),
    ...formatDiskRates(results, redundancy),
    formatField(results, "99th percentile latency in ms", "p99Ms"),
    formatField(results, "CPU time per request in ms", "cpuMs"),
  ];
}

function formatWithSpread(values: readonly number[]): string {
  return `${figure(median(values))} (${spread(values).map(figure).join("–")})`;
}

function formatField(
  { sides, workloads }: S3Results,
  caption: string,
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
  return markdownTable([caption, ...sides.map(({ title }) => title)], rows, "right");
}

/** Returns a table for each workload in which the disk was measured. */
function formatDiskRates({ sides, workloads }: S3Results, redundancy: number): string[] {
  return workloads.flatMap(({ workload, rounds, diskRates }) => {
    if (diskRates === undefined) return [];
    const toMiB = (perSecond: number) => (perSecond * workload.size) / (1 << 20);
    const formatSides = (factor: number) =>
      sides.map((side) =>
        rounds.has(side) ? figure(factor * toMiB(median(ratesOf(rounds.get(side))))) : "–",
      );
    const titles = sides.map(({ title }) => title);
    const rows = [
      ["Uploaded", ...formatSides(1), "–"],
      ["Written to the disk", ...formatSides(redundancy), formatWithSpread(diskRates.map(toMiB))],
    ];
    const caption = `${workloadName(workload)} in MiB/s`;
    return markdownTable([caption, ...titles, "The disk alone"], rows, "right");
  });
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

/** Returns the chart of each group, by its file name. */
export function drawS3Charts(results: S3Results): Map<string, string> {
  return new Map(GROUPS.map((group) => [group.chartFile, drawChart(selectGroup(results, group))]));
}

/** Draws one bar chart per workload, each with its own scale. */
function drawChart({ sides, workloads }: S3Results): string {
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
