import type { Mutant } from "../mutant.ts";

const DESTINATION = "test/admin/backup/extract/destination.test.ts";

export const BACKUP_EXTRACT_MUTANTS: readonly Mutant[] = [
  {
    name: "extract/parent-name-kept",
    invariant: "P36: No name leads out of the destination.",
    file: "admin/backup/extract/names.ts",
    find: ' || name === ".."',
    replace: "",
    killedBy: { test: "test/admin/backup/extract/names.test.ts", title: "a path of its own" },
  },
  {
    name: "extract/symlink-followed",
    invariant: "P36: No symbolic link is followed.",
    file: "admin/backup/extract/destination.ts",
    find: "else if (!stats.isDirectory())",
    replace: "else if (stats.isFile())",
    killedBy: { test: DESTINATION, title: "follows no symbolic link" },
  },
  {
    name: "extract/checkpoint-after-loss",
    invariant: "P36: A damaged file never gets its final name.",
    file: "admin/backup/extract/destination.ts",
    find: "if (isDamaged || unsyncedBytes",
    replace: "if (unsyncedBytes",
    killedBy: { test: DESTINATION, title: "does not forget the damage" },
  },
];
