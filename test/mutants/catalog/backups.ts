import type { Mutant } from "../mutant.ts";

const test = "test/admin/off-site/backups.test.ts";

export const BACKUP_MUTANTS: readonly Mutant[] = [
  {
    name: "backup/changed-object-reused",
    invariant: "B11: A backup does not reuse an object that has changed on the remote.",
    file: "admin/off-site/writer.ts",
    find: "listed.get(name) === etag",
    replace: "listed.has(name)",
    killedBy: { test, title: "detects and repairs a chunk" },
  },
  {
    name: "backup/garbage-reused",
    invariant: "B12: A backup never refers to an object that its predecessor has dropped.",
    file: "admin/off-site/writer.ts",
    find: "numberOf(name) > (base?.backup.id ?? 0)",
    replace: "numberOf(name) > 0",
    killedBy: { test, title: "survives deletions that arrive after the next backup" },
  },
  {
    name: "backup/scrub-stands-still",
    invariant: "B11: Consecutive backups verify every chunk that they reuse.",
    file: "admin/off-site/writer.ts",
    find: "(scrubCycle ? 1 : 0)",
    replace: "0",
    killedBy: { test, title: "finds and repairs silent corruption" },
  },
  {
    name: "backup/unconfirmed-base-pruned",
    invariant: "B12: Only a manifest whose writer kept the lock decides what is pruned.",
    file: "admin/off-site/writer.ts",
    find: " || !isBaseConfirmed",
    replace: "",
    killedBy: { test, title: "frees a full remote" },
  },
];
