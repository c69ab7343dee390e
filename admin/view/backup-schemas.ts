/** The views of off-site backups. */
import { count, json, optionalText, text, timeMs, type View } from "./json-schema.ts";

/** The time of the newest complete backup, and the error of the last attempt. */
const outcome = { newestMs: json.optional(timeMs), error: optionalText };

export const backupScheduleView = json.object({
  target: json.string({ description: "REMOTE/BUCKET[/PREFIX]" }),
  intervalMs: count,
  keepMs: count,
  verifyMs: count,
  excluded: json.array(text),
  isKeySaved: json.boolean(),
});

export const backupStatusView = json.object({
  schedule: json.optional(backupScheduleView),
  running: json.optional(json.string({ description: "What is being backed up now." })),
  problems: json.array(text),
  state: json.object(outcome),
  volumes: json.array(
    json.object({ name: text, size: count, isExcluded: json.boolean(), ...outcome }),
  ),
});
export type BackupStatusView = View<typeof backupStatusView>;
