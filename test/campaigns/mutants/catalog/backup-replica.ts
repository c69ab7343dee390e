import type { Mutant } from "../mutant.ts";

const REPLICA = "test/gateway/s3/handlers/replica.test.ts";
const REPAIR = "test/gateway/check/data-repair.test.ts";
const UNLISTED = "test/gateway/replication/unlisted.test.ts";

export const BACKUP_REPLICA_MUTANTS: readonly Mutant[] = [
  {
    name: "backup-replica/grant-weakens-retention",
    invariant: "X48: the default retention is a minimum.",
    file: "gateway/s3/handlers/replica.ts",
    find: "!hasFullControl(call)",
    replace: "hasFullControl(call)",
    killedBy: { test: REPLICA, title: "cannot weaken" },
  },
  {
    name: "backup-replica/released-hold-unlocks",
    invariant: "X48: the default retention follows a legal hold.",
    file: "gateway/service/copied-state.ts",
    find: "lock?.hasLegalHold === false",
    replace: "lock === undefined",
    killedBy: { test: REPLICA, title: "releasing its hold" },
  },
  {
    name: "backup-replica/grant-prolongs-retention",
    invariant: "X48: a grant's retention has a maximum.",
    file: "gateway/s3/handlers/replica.ts",
    find: "lock: granted",
    replace: "lock",
    killedBy: { test: REPLICA, title: "cannot prolong" },
  },
  {
    name: "backup-replica/grant-promotes",
    invariant: "X48: a grant cannot make a replica a source.",
    file: "gateway/service/sites.ts",
    find: 'mayConfigure || bucket.settings.has("replication")',
    replace: 'mayConfigure || bucket.settings.has("site")',
    killedBy: { test: REPLICA, title: "cannot promote" },
  },
  {
    name: "backup-replica/grant-exhausts-terms",
    invariant: "X48: a grant leaves terms for a failback.",
    file: "gateway/service/sites.ts",
    find: "MAX_TERM >> 1",
    replace: "MAX_TERM",
    killedBy: { test: REPLICA, title: "use up the terms" },
  },
  {
    name: "backup-replica/repair-ignores-etag",
    invariant: "X49: a repair verifies the ETag.",
    file: "gateway/check/data-repair.ts",
    find: "etag !== version.etag",
    replace: "false",
    killedBy: { test: REPAIR, title: "stores nothing" },
  },
  {
    name: "backup-replica/repair-trusts-second-read",
    invariant: "X49: only verified plaintext is encrypted.",
    file: "gateway/check/data-repair.ts",
    find: "digests.set(piece, digest);",
    replace: "",
    killedBy: { test: REPAIR, title: "stores nothing" },
  },
  {
    name: "backup-replica/repair-without-digest",
    invariant: "X49: only a backup is accepted without an ETag.",
    file: "gateway/check/data-repair.ts",
    find: "? !isBackup :",
    replace: "? false :",
    killedBy: { test: REPAIR, title: "opaque ETag" },
  },
  {
    name: "backup-replica/hidden-copy-completes",
    invariant: "X38: a copy that the target does not list fails.",
    file: "gateway/replication/unlisted.ts",
    find: "suspects.push(parent)",
    replace: "suspects.push()",
    killedBy: { test: UNLISTED, title: "at once" },
  },
  {
    name: "backup-replica/scrub-accepts-hidden-copy",
    invariant: "X38: a HEAD response does not prove that a copy is listed.",
    file: "gateway/replication/unlisted.ts",
    find: "parent)) return true",
    replace: "parent)) return false",
    killedBy: { test: UNLISTED, title: "only the target" },
  },
];
