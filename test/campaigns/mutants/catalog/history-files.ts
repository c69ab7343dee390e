import type { Mutant } from "../mutant.ts";

const restore = (title: string) => ({ test: "test/fs/snapshots/restore.test.ts", title });
const removal = (title: string) => ({ test: "test/fs/catalog/removed.test.ts", title });

export const FILE_HISTORY_MUTANTS: readonly Mutant[] = [
  {
    name: "history-files/trusts-mtime",
    invariant: "H9: equal attributes do not prove equal data.",
    file: "fs/snapshots/tree-copier.ts",
    find: "this.#options.isExclusive ?",
    replace: "this.#options ?",
    killedBy: restore("forged mtime"),
  },
  {
    name: "history-files/writes-into-other-file",
    invariant: "H9: a restore writes only into the original file or its own copy.",
    file: "fs/snapshots/tree-copier.ts",
    find: "current?.ino === inode.ino &&",
    replace: 'current?.type === "file" &&',
    killedBy: restore("taken the name"),
  },
  {
    name: "history-files/deletes-directory",
    invariant: "H9: newer files stay unless the caller asks to delete them.",
    file: "fs/snapshots/tree-copier.ts",
    find: "if (!this.#options.deletesNewer)",
    replace: "if (!this.#options)",
    killedBy: restore("newer files stay"),
  },
  {
    name: "history-files/skips-hard-link",
    invariant: "H9: a restore skips only unchanged directories.",
    file: "fs/snapshots/restore.ts",
    find: "inode.nlink > 1 || ",
    replace: "",
    killedBy: restore("each of its hard links"),
  },
  {
    name: "history-files/exports-removed",
    invariant: "H10: a removed file system is not exported.",
    file: "fs/server/served-export.ts",
    find: " && this.#record.removedAtMs === undefined",
    replace: "",
    killedBy: removal("not exported"),
  },
  {
    name: "history-files/revives-handles",
    invariant: "H10: old handles do not come back.",
    file: "fs/catalog/file-systems.ts",
    find: "const secret = this.#environment.randomBytes(SECRET_SIZE);",
    replace: "const { secret } = record;",
    killedBy: removal("without its clients"),
  },
  {
    name: "history-files/revives-grants",
    invariant: "H10: old grants do not come back.",
    file: "fs/catalog/file-systems.ts",
    find: "{ grants, provisioner,",
    replace: "{ provisioner,",
    killedBy: removal("without its clients"),
  },
  {
    name: "history-files/duplicates-record",
    invariant: "H10: a file system has one record.",
    file: "fs/check/catalog.ts",
    find: "if (outdated) transaction.delete(outdated.name);",
    replace: "",
    killedBy: removal("leaves one record"),
  },
  {
    name: "history-files/crowded-out",
    invariant: "H10: named snapshots cannot stop the schedule.",
    file: "fs/core/snapshots.ts",
    find: "named < snapshots.length",
    replace: "named < 0",
    killedBy: { test: "test/fs/core/snapshots.test.ts", title: "leave room for history" },
  },
];
