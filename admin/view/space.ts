/** The views and labels of the space report (`kelp df`), which the CLI and the dashboard share. */
import { formatBytes, formatQuantity } from "../../cluster/base/format.ts";
import { count, json, optionalFlag, text, type View } from "./json-schema.ts";
import type { VolumeUsage } from "./volume-schemas.ts";

/** The parts of the disk usage, each with its label and an explanation. */
export const SPACE_PARTS = {
  buckets: ["Buckets", "live data and versions"],
  volumes: ["Volumes", "live data and snapshots"],
  fileSystems: ["File systems", "live data, snapshots and metadata"],
  history: ["History", "earlier data that can be restored"],
  uploads: ["Unfinished uploads", "if unknown, they count for buckets"],
  garbage: ["Garbage", "deleted S3 data that awaits collection"],
  indexes: ["Bucket indexes", "keys and metadata"],
  otherPools: ["Other pools", "raw objects, and snapshots of the znode tree"],
  redundancy: ["Redundancy", "further replicas and parity of all the above"],
  compaction: ["Awaiting compaction", "deleted data on the OSDs"],
  journals: ["Journals", "one for each OSD, at its full size"],
  ballast: ["Ballast", "released when a disk is full"],
  unattributed: ["Unattributed", "the rest; sparse data can make it negative"],
} as const;
export type PartName = keyof typeof SPACE_PARTS;

export const SIZE_LABELS = {
  liveBytes: "Live data",
  versionBytes: "Versions",
  snapshotBytes: "Snapshots",
  historyBytes: "History",
  uploadBytes: "Uploads",
  totalBytes: "Total",
} as const;
export type SizeName = keyof typeof SIZE_LABELS;
export const SIZE_NAMES = Object.keys(SIZE_LABELS) as SizeName[];

const forEachSize = <T>(value: T) =>
  Object.fromEntries(SIZE_NAMES.map((name) => [name, value])) as Record<SizeName, T>;
export const NO_SIZES = forEachSize(0);

const sizesView = json.object(
  { ...json.partial(forEachSize(count)), isEstimate: optionalFlag },
  { description: "Without redundancy. A size is omitted if it is unknown." },
);
export type Sizes = View<typeof sizesView>;

const entryView = json.object({ target: text, isRemoved: optionalFlag, ...sizesView.properties });
export type SpaceEntry = View<typeof entryView>;

export const breakdownView = json.object({
  entries: json.array(entryView, { description: "The largest entries, in descending order." }),
  total: sizesView,
  isComplete: json.boolean({ description: "False if even the total lacks some entries." }),
});
export type Breakdown = View<typeof breakdownView>;

export const partView = json.object({
  name: json.enum(Object.keys(SPACE_PARTS) as PartName[]),
  bytes: json.optional(json.integer({ description: "Omitted if it is unknown." })),
  isEstimate: optionalFlag,
});
export type SpacePart = View<typeof partView>;

export function formatSize(bytes: number | undefined, isEstimate = false): string {
  if (bytes === undefined) return "unknown";
  const prefix = isEstimate && bytes !== 0 ? "~" : "";
  return `${prefix}${bytes < 0 ? "-" : ""}${formatBytes(Math.abs(bytes))}`;
}

export function describeSilentOsds(count: number): string | undefined {
  return count > 0 ? `without the unknown usage of ${formatQuantity(count, "OSD")}` : undefined;
}

/** Whether some entries or sizes are unknown, so that a scan would add to the report. */
export function needsScan({ total, isComplete }: Breakdown): boolean {
  return !isComplete || SIZE_NAMES.some((name) => total[name] === undefined);
}

/** Returns the columns that are not zero throughout, and the rows including the total. */
export function layOutBreakdown({ entries, total, isComplete }: Breakdown) {
  const sum = { target: isComplete ? "(all)" : "(all measured)", ...total };
  const rows: readonly SpaceEntry[] = entries.length > 1 ? [...entries, sum] : entries;
  const columns = SIZE_NAMES.filter((name) => name === "totalBytes" || total[name] !== 0);
  return { columns, rows };
}

/** Data that clones share counts for their parent, as its live data or its snapshots. */
export function splitVolumeUsage(usage: Omit<VolumeUsage, "removedAncestors">) {
  const { totalBytes, historyBytes, views } = usage;
  const liveBytes = views.find(({ snapshot }) => snapshot === undefined)?.referencedBytes ?? 0;
  const snapshotBytes = Math.max(0, totalBytes - liveBytes - historyBytes);
  return { ...NO_SIZES, liveBytes, snapshotBytes, historyBytes, totalBytes, isEstimate: true };
}
