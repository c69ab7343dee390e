/**
 * The names and views of history that the CLI, the admin API and the dashboard share.
 *
 * History keeps the earlier data of a subject (a bucket, a volume or a file system) for a period,
 * so that it can be restored. A target names a subject, or a path in one.
 */
import { formatBytes, formatCount, formatDuration } from "../../cluster/base/format.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { count, json, optionalText, text, timeMs, type View } from "./json-schema.ts";

export const HISTORY_KINDS = ["bucket", "volume", "fs"] as const;
export type HistoryKind = (typeof HISTORY_KINDS)[number];

const SCHEMES = { bucket: "s3://", volume: "volume:", fs: "fs:" };
const OUTCOMES = ["restored", "deleted", "unchanged", "failed"] as const;
export const TARGET_SYNTAX = "s3://BUCKET[/KEY], volume:NAME or fs:NAME[/PATH]";
export const PATH_HINT =
  "End a folder in a bucket with a slash. To see what is kept, run kelp history.";

/** Parses TARGET_SYNTAX, or throws a usage error. `path` is empty for a whole subject. */
export function parseTarget(target: string) {
  const kind = HISTORY_KINDS.find((each) => target.startsWith(SCHEMES[each]));
  const rest = kind ? target.slice(SCHEMES[kind].length) : "";
  const [, name, path = ""] = /^([^/]{1,400})(?:\/(.*))?$/s.exec(rest) ?? [];
  const isPathInVolume = kind === "volume" && path !== "";
  if (kind && name && !isPathInVolume) return { kind, name, path };
  throw usageError(`expected ${TARGET_SYNTAX}, but got ${JSON.stringify(target)}`);
}

export function formatTarget(target: { kind: HistoryKind; name: string; path?: string }): string {
  return SCHEMES[target.kind] + target.name + (target.path ? `/${target.path}` : "");
}

/** Includes the milliseconds, because a rounded time can select the previous state. */
export function formatInstant(wallMs: number): string {
  return new Date(wallMs).toISOString();
}

export function formatPeriod(periodMs = 0): string {
  return periodMs === 0 ? "off" : formatDuration(periodMs);
}

/** Formats a period and a space budget. A period of 0 means off, and a budget of 0 the default. */
export function formatSettings(input: { [K in "periodMs" | "budgetBytes"]?: number | undefined }) {
  const { periodMs, budgetBytes } = input;
  if (budgetBytes === undefined) return formatPeriod(periodMs);
  const budget = budgetBytes ? `a budget of ${formatBytes(budgetBytes)}` : "the default budget";
  return periodMs === undefined ? budget : `${formatPeriod(periodMs)}, with ${budget}`;
}

export function formatOutcomes(report: RestoreView): string {
  const counts = OUTCOMES.map((outcome) => `${formatCount(report[outcome])} ${outcome}`);
  return `${counts[0]} (${formatBytes(report.bytes)}), ${counts.slice(1).join(", ")}`;
}

export function formatItem({ outcome, path, problem }: RestoreView["items"][number]): string {
  return `${outcome.padEnd(9)}${path || "/"}${problem ? `: ${problem}` : ""}`;
}

export const subjectView = json.object({
  target: text,
  periodMs: count,
  ...json.partial({ sinceMs: timeMs, removedAtMs: timeMs, bytes: count }),
  budgetBytes: json.optional(count),
  intervalMs: json.optional(json.integer({ description: "The current time between snapshots." })),
  problem: json.optional(json.string({ description: "Why `sinceMs` or `bytes` is unknown." })),
});
export type SubjectView = View<typeof subjectView>;

const pastEntry = json.object({
  key: text,
  size: json.optional(json.integer({ description: "Omitted for a folder." })),
  change: json.optional(json.enum(["changed", "deleted"], { description: "Since that time." })),
});
export type PastEntry = View<typeof pastEntry>;
export const pastPageView = json.object({ entries: json.array(pastEntry), next: optionalText });
export type PastPage = View<typeof pastPageView>;

const restorePoint = json.object({
  atMs: timeMs,
  size: json.optional(
    json.integer({ description: "In a snapshot. Omitted if the path did not exist." }),
  ),
  undoes: json.optional(
    json.object(
      { firstKey: text, keyCount: count, lastMs: timeMs },
      { description: "The overwrites and deletions in a bucket that began just after `atMs`." },
    ),
  ),
});
export type RestorePoint = View<typeof restorePoint>;
export const timelineView = json.object({
  points: json.array(restorePoint, { description: "Newest first." }),
  isComplete: json.boolean({ description: "False if the path has too many changes to list." }),
});
export type TimelineView = View<typeof timelineView>;

const restoredItem = { path: text, outcome: json.enum(OUTCOMES), problem: optionalText };
export const restoreView = json.object({
  ...{ restored: count, deleted: count, unchanged: count, failed: count, bytes: count },
  destination: text,
  usedMs: timeMs,
  undoMs: json.optional(timeMs),
  items: json.array(json.object({ ...restoredItem, bytes: count }), { description: "A sample." }),
  notes: json.array(text),
  warnings: json.array(text, { description: "If there are any, the restore needs `confirm`." }),
});
export type RestoreView = View<typeof restoreView>;

export const runningRestoreView = json.object({
  id: text,
  userId: text,
  accessKey: json.optional(json.string({ description: "The key that has started it, if any." })),
  target: json.string({ description: "Without its path, as is `destination`." }),
  destination: text,
  deletesNewer: json.boolean(),
  isDryRun: json.boolean(),
  startedMs: timeMs,
});
export type RunningRestoreView = View<typeof runningRestoreView>;
