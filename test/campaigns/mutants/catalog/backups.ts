import type { Mutant } from "../mutant.ts";

const test = "test/admin/backup/backups.slow.test.ts";

export const BACKUP_MUTANTS: readonly Mutant[] = [
  {
    name: "backup/changed-object-reused",
    invariant: "B11: A backup does not reuse an object that has changed on the remote.",
    file: "admin/repository/writer.ts",
    find: "listed.get(name) === etag",
    replace: "listed.has(name)",
    killedBy: { test, title: "detects and repairs a chunk" },
  },
  {
    name: "backup/garbage-reused",
    invariant: "B12: A backup never refers to an object that its predecessor has dropped.",
    file: "admin/repository/writer.ts",
    find: "numberOf(name) > (base?.backup.id ?? 0)",
    replace: "numberOf(name) > 0",
    killedBy: { test, title: "survives deletions that arrive after the next backup" },
  },
  {
    name: "backup/scrub-stands-still",
    invariant: "B11: Consecutive backups verify every chunk that they reuse.",
    file: "admin/repository/writer.ts",
    find: "(scrubCycle && hasScrubbed ? 1 : 0)",
    replace: "0",
    killedBy: { test, title: "finds and repairs silent corruption" },
  },
  {
    name: "backup/unconfirmed-base-pruned",
    invariant: "B12: Only a manifest whose writer kept the lock decides what is pruned.",
    file: "admin/repository/writer.ts",
    find: " || !isBaseConfirmed",
    replace: "",
    killedBy: { test, title: "frees a full remote" },
  },
  {
    name: "backup/rollback-unnoticed",
    invariant: "A10: A catalog that has missed a backup starts a new timeline.",
    file: "admin/repository/rollback-marker.ts",
    find: " && Buffer.from(value).includes(Buffer.from(remote))",
    replace: "",
    killedBy: { test, title: "from before a rollback" },
  },
  {
    name: "backup/catalog-repair-ignored",
    invariant: "A10: A backup trusts no object name from before a catalog repair.",
    file: "admin/backup/subjects/volume-images.ts",
    find: "[repair?.layer, ",
    replace: "[undefined, ",
    killedBy: { test, title: "after a catalog repair" },
  },
  {
    name: "backup/retention-shortened",
    invariant: "A11: A backup keeps the retention that it was made with.",
    file: "admin/repository/writer.ts",
    find: "Math.max(keepMs, retention.keepMs)",
    replace: "retention.keepMs",
    killedBy: { test, title: "outlasts a shorter one" },
  },
  {
    name: "backup/sequencer-reused",
    invariant: "A10: Notification sequencers follow the clock.",
    file: "osd/class/bucket-index/events.ts",
    find: "nextSequence(true)",
    replace: "nextSequence()",
    killedBy: { test: "test/gateway/jobs/notifier.test.ts", title: "after a rollback" },
  },
];
