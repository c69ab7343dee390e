/** The overview of which buckets, volumes, file systems and cluster state have an off-site copy. */
import { formatBytes, formatPercent } from "../../cluster/base/format.ts";
import { backupScheduleView } from "./backup-schemas.ts";
import { count, json, optionalText, text, type View } from "./json-schema.ts";

/** Most urgent first. */
export const PROTECTION_STATES = [
  "behind",
  "unknown",
  "unprotected",
  "partial",
  "pending",
  "excluded",
  "replicated",
  "protected",
  "replica",
] as const;

const item = json.object({
  name: text,
  state: json.enum(PROTECTION_STATES),
  ageMs: json.optional(json.integer({ description: "The copy has every change older than this." })),
  proofAgeMs: json.optional(json.integer({ description: "Since a restore test last passed." })),
  detail: text,
});
export type ProtectionItem = View<typeof item>;

export const protectionView = json.object({
  error: json.optional(json.string({ description: "Why the schedule could not be read." })),
  schedule: json.optional(backupScheduleView),
  running: optionalText,
  problems: json.array(text),
  risks: json.optional(json.array(text)),
  restore: json.optional(
    json.object(
      {
        bytes: json.integer({
          description: "The data in the newest backups. Clones share theirs.",
        }),
        capacityBytes: json.optional(json.integer({ description: "What this cluster can store." })),
      },
      {
        description:
          "The approximate space that a restore of everything needs, before replication.",
      },
    ),
  ),
  groups: json.array(
    json.object({
      kind: json.enum(["cluster", "bucket", "volume", "file system"]),
      total: count,
      atRisk: json.integer({
        description: "The items that lack a current copy, unless they are excluded.",
      }),
      items: json.array(item, { description: "The most urgent items." }),
    }),
  ),
});
export type ProtectionView = View<typeof protectionView>;

/**
 * Converts the name of a series (the backups of one subject) to the name that `kelp restore`
 * accepts. Only the series of volumes are named without a prefix such as "s3://".
 */
export function seriesToTarget(name: string): string {
  return name.includes(":") ? name : `volume:${name}`;
}

/** Says whether the backups would fit into a cluster like this one. */
export function describeRestoreSpace({ restore }: Pick<ProtectionView, "restore">): string[] {
  if (restore === undefined) return [];
  const { bytes, capacityBytes } = restore;
  const need = `Restoring the finished backups needs about ${formatBytes(bytes)} before replication`;
  if (!capacityBytes) return [`${need}.`];
  const part = bytes > capacityBytes ? "more than" : `${formatPercent(bytes / capacityBytes)} of`;
  return [`${need}, which is ${part} this cluster's ${formatBytes(capacityBytes)}.`];
}

/** Says what the schedule leaves out, and whether the backups are locked. */
export function listScheduleNotes(view: Pick<ProtectionView, "schedule" | "risks">): string[] {
  const { schedule, risks } = view;
  if (schedule === undefined) return [];
  const { coversAll, excluded, included, isLocked } = schedule;
  const notes: string[] = [];
  if (!coversAll) notes.push("To add buckets and file systems, repeat kelp backup enable.");
  if (excluded.length > 0) notes.push(`Excluded: ${excluded.map(seriesToTarget).join(", ")}.`);
  if (included?.length) notes.push(`Also included: ${included.join(", ")}.`);
  notes.push(`New backups are ${isLocked ? "" : "not "}under object lock.`);
  // Undefined risks are unknown, so only an empty list allows this claim.
  if (risks?.length === 0) notes.push("This cluster's key for the remote cannot delete them.");
  return notes;
}
