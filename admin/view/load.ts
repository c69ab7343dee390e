/**
 * The views and labels of the cluster's load, which the CLI and the dashboard share.
 *
 * `Top` lists the bottlenecks and the busiest consumers of a period. A `Span` is a time range that
 * a chart highlights, such as an incident or a rebuild.
 */
import { formatBytes, formatCount, formatPercent } from "../../cluster/base/format.ts";
import {
  CONSUMER_KINDS,
  type ConsumerKind,
  MARK_KINDS,
  PROTOCOLS,
  type Protocol,
  type Usage,
} from "../../cluster/message/load.ts";
import { json, optionalText, text, timeMs, type View } from "./json-schema.ts";

export const CHART_RANGES = ["hour", "day", "month", "year"] as const;
export type ChartRange = (typeof CHART_RANGES)[number];

export const PROTOCOL_LABELS: Record<Protocol, string> = {
  s3: "S3",
  swift: "Swift",
  nbd: "NBD",
  iscsi: "iSCSI",
  nfs: "NFS",
};

export const CONSUMER_LABELS: Record<ConsumerKind, string> = {
  user: "User",
  client: "Client",
  bucket: "Bucket",
  volume: "Volume",
  fs: "File system",
  background: "Background",
};

const rates = { requestsPerSecond: json.number(), bytesPerSecond: json.number() };

const protocolView = json.object({
  name: json.enum(PROTOCOLS),
  ...rates,
  errorsPerSecond: json.number(),
  p50Ms: json.optional(json.number()),
  p99Ms: json.optional(json.number()),
});
export type ProtocolView = View<typeof protocolView>;

const consumerView = json.object({
  kind: json.enum(CONSUMER_KINDS),
  name: text,
  ...rates,
  share: json.number(),
});
export type ConsumerView = View<typeof consumerView>;

export const topView = json.object({
  fromMs: timeMs,
  untilMs: timeMs,
  seconds: json.integer({ description: "The part of the period that was recorded." }),
  findings: json.array(
    json.object({ id: text, text, advice: optionalText, fromMs: timeMs, seconds: json.integer() }),
    { description: "The bottlenecks and busiest consumers of the period, longest first." },
  ),
  protocols: json.array(protocolView),
  consumers: json.array(consumerView, { description: "The busiest of each kind." }),
  problem: optionalText,
});
export type Top = View<typeof topView>;

const seriesView = json.object({
  metric: json.string({ description: "For example, p99Ms or cpu." }),
  subject: json.string({ description: "A protocol or an OSD, or empty." }),
  values: json.raw<readonly (number | null)[]>({
    type: "array",
    items: { type: ["number", "null"] },
    description: "One for each step. Null is a gap.",
  }),
});
export type Series = View<typeof seriesView>;

const spanView = json.object({
  kind: json.enum(MARK_KINDS),
  text,
  fromMs: timeMs,
  untilMs: timeMs,
});
export type Span = View<typeof spanView>;

export const chartsView = json.object({
  fromMs: timeMs,
  untilMs: timeMs,
  stepMs: json.integer(),
  series: json.array(seriesView),
  marks: json.array(spanView),
  hosts: json.array(text),
  problem: json.optional(json.string({ description: "Why earlier values may be missing." })),
});
export type Charts = View<typeof chartsView>;

export const formatByteRate = (bytes: number): string => `${formatBytes(bytes)}/s`;
export const formatRate = (count: number): string => `${formatCount(count)}/s`;

export function formatLatency(latencyMs: number | undefined): string {
  return latencyMs === undefined ? "-" : `${formatCount(latencyMs)} ms`;
}

export function formatUsage({ requests, bytes }: Usage, seconds: number): string {
  return `${formatCount(requests / seconds)} requests/s, ${formatByteRate(bytes / seconds)}`;
}

/** The sentence for a period without findings. */
export function describeQuiet({ seconds }: Top): string {
  if (seconds === 0) return "No load has been recorded for this period.";
  return "No bottleneck: no disk, link or CPU is saturated by the cluster's load.";
}

/** Each column has a title, and formats one row. The last ones are numeric. */
export const PROTOCOL_COLUMNS: readonly [string, (row: ProtocolView) => string][] = [
  ["Protocol", ({ name }) => PROTOCOL_LABELS[name]],
  ["Requests", (row) => formatRate(row.requestsPerSecond)],
  ["Data", (row) => formatByteRate(row.bytesPerSecond)],
  ["Errors", (row) => formatRate(row.errorsPerSecond)],
  ["Median", ({ p50Ms }) => formatLatency(p50Ms)],
  ["99th percentile", ({ p99Ms }) => formatLatency(p99Ms)],
];

export const CONSUMER_COLUMNS: readonly [string, (row: ConsumerView) => string][] = [
  ["Share", ({ share }) => formatPercent(share)],
  ["Requests", (row) => formatRate(row.requestsPerSecond)],
  ["Data", (row) => formatByteRate(row.bytesPerSecond)],
];
