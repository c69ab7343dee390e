import type { Mutant } from "../mutant.ts";

const TREE = "test/admin/backup/tree.slow.test.ts";
const LOCKS = "test/admin/backup/locks.slow.test.ts";
const REMOTES = "test/gateway/remotes/remote.test.ts";

export const BACKUP_VAULT_MUTANTS: readonly Mutant[] = [
  {
    name: "backup/lost-node-skipped",
    invariant: "B19: An unreadable node appears as a gap.",
    file: "admin/backup/tree.ts",
    find: "if (items === undefined || !fitsBounds(items, bounds))",
    replace: "if (items === undefined) return;\n    if (!fitsBounds(items, bounds))",
    killedBy: { test: TREE, title: "the loss of any object fails a restore" },
  },
  {
    name: "backup/scope-ignored",
    invariant: "B20: Values are compared only within a scope.",
    file: "admin/backup/writer.ts",
    find: "base?.tree?.scope === scope",
    replace: "base?.tree",
    killedBy: { test: TREE, title: "unless its scope has changed" },
  },
  {
    name: "backup/lost-pack-reused",
    invariant: "B20: A tree reuses only intact chunks.",
    file: "admin/backup/chunk-heap.ts",
    find: "isIntact ? size : 0",
    replace: "isIntact ? size : size",
    killedBy: { test: TREE, title: "the loss of any object fails a restore" },
  },
  {
    name: "backup/lock-not-extended",
    invariant: "B22: A shared chunk is locked for each backup's retention.",
    file: "admin/backup/locks.ts",
    find: "untilMs > minMs",
    replace: "untilMs > minMs - this.#keepMs",
    killedBy: { test: LOCKS, title: "extends a shared chunk" },
  },
  {
    name: "backup/refused-lock-counts",
    invariant: "B22: A backup counts only once it is locked.",
    file: "admin/backup/locks.ts",
    find: "(await this.#store.readLock(name, versionId)) >= untilMs",
    replace: "untilMs > 0",
    killedBy: { test: LOCKS, title: "if a lock is refused" },
  },
  {
    name: "backup/forged-version-locked",
    invariant: "B22: The locked version is the one that the index records.",
    file: "admin/backup/locks.ts",
    find: "(etags.get(name) ?? etag) === etag",
    replace: "etag",
    killedBy: { test: LOCKS, title: "a chunk was replaced" },
  },
  {
    name: "backup/any-date-trusted",
    invariant: "B22: One wrong clock cannot lock data for years.",
    file: "admin/backup/s3-store.ts",
    find: "<= MAX_CLOCK_SKEW_MS",
    replace: "<= MAX_CLOCK_SKEW_MS * Infinity",
    killedBy: { test: LOCKS, title: "locks nothing if" },
  },
  {
    name: "backup/inventory-pruned-early",
    invariant: "B22: A newer version does not expire a good one.",
    file: "admin/backup/locks.ts",
    find: "successor.modifiedMs < expiredMs",
    replace: "expiredMs > 0",
    killedBy: { test: LOCKS, title: "pruning keeps good versions" },
  },
  {
    name: "backup/later-version-restored",
    invariant: "B23: A restore ignores versions after its time.",
    file: "admin/backup/as-of.ts",
    find: "modifiedMs < this.#timeMs",
    replace: "this.#timeMs > 0",
    killedBy: { test: LOCKS, title: "survives an intruder" },
  },
  {
    name: "backup/forged-chunk-restored",
    invariant: "B11: A chunk must have the hash in its name.",
    file: "admin/backup/repository.ts",
    find: "data && matches(data)",
    replace: "data",
    killedBy: { test: LOCKS, title: "skips forged chunks" },
  },
  {
    name: "backup/overwritten-manifest-restored",
    invariant: "B23: A restore refuses a manifest whose versions differ.",
    file: "admin/backup/as-of.ts",
    find: "!this.#allowsConflicts",
    replace: "this.#allowsConflicts",
    killedBy: { test: LOCKS, title: "refuses an overwritten manifest" },
  },
  {
    name: "backup/hidden-key-redirected",
    invariant: "B22: A gateway cannot send the backups' key to another server.",
    file: "gateway/remotes/remote-store.ts",
    find: "[name, url, ca]",
    replace: "[name, url.length, ca]",
    killedBy: { test: REMOTES, title: "nor redirect a hidden key" },
  },
];
