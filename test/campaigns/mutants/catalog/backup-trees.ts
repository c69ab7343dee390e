import type { Mutant } from "../mutant.ts";

const FILES = "test/admin/backup/files/files.slow.test.ts";

export const BACKUP_TREES_MUTANTS: readonly Mutant[] = [
  {
    name: "backup/change-ignored",
    invariant: "B25: A changed inode is read again.",
    file: "admin/backup/files/source.ts",
    find: "change: changeOf(inode)",
    replace: "change: BigInt.asUintN(64, inode.mtimeNs)",
    killedBy: { test: FILES, title: "rereads only changed inodes" },
  },
  {
    name: "backup/lost-inode-omitted",
    invariant: "B25: A lost inode is a flawed item.",
    file: "admin/backup/files/source.ts",
    find: "count < inodeCount",
    replace: "count < 0",
    killedBy: { test: FILES, title: "flags lost" },
  },
  {
    name: "backup/lost-extent-omitted",
    invariant: "B25: A lost extent is a flawed item.",
    file: "admin/backup/files/source.ts",
    find: "total < usedBytes || ",
    replace: "",
    killedBy: { test: FILES, title: "flags lost" },
  },
  {
    name: "backup/lost-extent-is-hole",
    invariant: "B25: A lost extent does not read as zeros.",
    file: "admin/backup/files/loader.ts",
    find: "usedBytes, hasLostExtents });",
    replace: "usedBytes });",
    killedBy: { test: FILES, title: "flags lost" },
  },
  {
    name: "backup/lost-names-deleted",
    invariant: "B25: A restore does not delete the files whose entries are lost.",
    file: "admin/backup/files/loader.ts",
    find: "parent, hasLostEntries }",
    replace: "parent }",
    killedBy: { test: FILES, title: "deletes nothing" },
  },
  {
    name: "backup/local-extent-trusted",
    invariant: "B25: An extent from the destination has the backup's digest.",
    file: "admin/backup/files/local-copies.ts",
    find: " && repository.digest(data, directory) === digest",
    replace: "",
    killedBy: { test: FILES, title: "downloads only differing extents" },
  },
  {
    name: "backup/restore-not-fenced",
    invariant: "B25: A restore fences its predecessor.",
    file: "admin/backup/files/fill.ts",
    find: "seen.owner ? await blocklist(seen.owner.client) : ",
    replace: "",
    killedBy: { test: FILES, title: "fences" },
  },
  {
    name: "backup/incomplete-files-opened",
    invariant: "B25: No server opens a file system during its restore.",
    file: "fs/catalog/record.ts",
    find: " && !isRestoring(entry)",
    replace: "",
    killedBy: { test: FILES, title: "resumes after a crash" },
  },
  {
    name: "backup/staging-lock-ignored",
    invariant: "B25: A backup run removes no staging file system that is in use.",
    file: "admin/backup/files/staging.ts",
    find: " || lock.ephemeralOwner !== client.sessionId",
    replace: "",
    killedBy: { test: "test/admin/backup/files/staging.test.ts", title: "excludes other sessions" },
  },
];
