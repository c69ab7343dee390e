/** The overview of what has an off-site copy. */
import { backupScheduleView } from "./backup-schemas.ts";
import { count, json, optionalText, text, type View } from "./json-schema.ts";

/** Most urgent first. */
export const PROTECTION_STATES = [
  "behind",
  "unknown",
  "unprotected",
  "partial",
  "manual",
  "protected",
  "replica",
] as const;

const item = json.object({
  name: text,
  state: json.enum(PROTECTION_STATES),
  ageMs: json.optional(json.integer({ description: "The copy has every change older than this." })),
  detail: text,
});
export type ProtectionItem = View<typeof item>;

export const protectionView = json.object({
  error: json.optional(json.string({ description: "Why the schedule could not be read." })),
  schedule: json.optional(backupScheduleView),
  running: optionalText,
  problems: json.array(text),
  groups: json.array(
    json.object({
      kind: json.enum(["cluster", "bucket", "volume", "file system"]),
      total: count,
      atRisk: json.integer({ description: "The items that are neither protected nor replicas." }),
      items: json.array(item, { description: "The most urgent items." }),
    }),
  ),
});
export type ProtectionView = View<typeof protectionView>;
