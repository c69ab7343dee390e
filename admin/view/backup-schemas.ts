/** The admin API's responses about off-site backups. */
import { count, json, optionalText, text, timeMs, type View } from "./json-schema.ts";

/**
 * `newestMs` is the time of the newest complete backup, and `provenMs` that of the last restore
 * test. `error` is the error of the last attempt.
 */
const outcome = {
  newestMs: json.optional(timeMs),
  provenMs: json.optional(timeMs),
  error: optionalText,
};

export const backupScheduleView = json.object({
  target: json.string({ description: "REMOTE/BUCKET[/PREFIX]" }),
  intervalMs: count,
  keepMs: count,
  verifyMs: count,
  excluded: json.array(text),
  isKeySaved: json.boolean(),
  ...json.partial({
    included: json.array(text),
    coversAll: json.boolean({ description: "Whether buckets and file systems are backed up." }),
    isLocked: json.boolean(),
    bytes: json.integer({ description: "The size of the covered data. Only in response to PUT." }),
  }),
});

export const backupStatusView = json.object({
  schedule: json.optional(backupScheduleView),
  running: json.optional(json.string({ description: "What is being backed up now." })),
  problems: json.array(text),
  risks: json.optional(json.array(text, { description: "What an intruder could do." })),
  state: json.object(outcome),
  volumes: json.array(
    json.object({ name: text, size: count, isExcluded: json.boolean(), ...outcome }),
  ),
});
export type BackupStatusView = View<typeof backupStatusView>;

const keptBackup = json.object({
  id: count,
  createdMs: timeMs,
  size: count,
  isPinned: json.boolean({ description: "It is the last backup before a loss." }),
  followsLoss: json.boolean(),
  doubt: json.optional(json.enum(["unverified", "suspect"])),
  command: json.optional(json.string({ description: "Restores a copy under a new name." })),
});
export type KeptBackupView = View<typeof keptBackup>;
export const keptBackupsView = json.object({
  backups: json.array(keptBackup, { description: "Newest first." }),
  problems: json.array(text),
});
