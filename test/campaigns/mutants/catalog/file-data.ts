import type { Mutant } from "../mutant.ts";

const inodes = (title: string) => ({ test: "test/fs/core/inodes.test.ts", title });
const sparse = (title: string) => ({ test: "test/fs/core/sparse-files.test.ts", title });
const readAhead = (title: string) => ({ test: "test/fs/core/read-ahead.test.ts", title });
const check = (title: string) => ({ test: "test/fs/check/check.test.ts", title });

export const FILE_DATA_MUTANTS: readonly Mutant[] = [
  {
    name: "file-data/open-file-deleted",
    invariant: "F12: Removing an open file keeps its inode.",
    file: "fs/core/inodes.ts",
    find: 'type === "file" && limits.isRetained(ino)',
    replace: 'type === "fifo" && limits.isRetained(ino)',
    killedBy: inodes("stays usable"),
  },
  {
    name: "file-data/open-orphan-released",
    invariant: "F12: A removed file is deleted only when no client retains it.",
    file: "fs/core/object-allocator.ts",
    find: "!this.#options.isRetained(ino) && ",
    replace: "",
    killedBy: inodes("opened again"),
  },
  {
    name: "file-data/orphan-not-recorded",
    invariant: "F12: A successor deletes the removed files that are no longer open.",
    file: "fs/core/inodes.ts",
    find: "transaction.put(ORPHAN_TABLE, ino, MARKER);",
    replace: "",
    killedBy: inodes("deleted after a crash"),
  },
  {
    name: "file-data/linked-orphan-deleted",
    invariant: "F12: A file that has a name is never deleted.",
    file: "fs/core/inodes.ts",
    find: "inode?.nlink === 0",
    replace: "inode !== undefined",
    killedBy: check("directory has reverted"),
  },
  {
    name: "file-data/removed-file-in-lost-and-found",
    invariant: "F12: A removed open file is not damage.",
    file: "fs/check/metadata.ts",
    find: 'type === "file" && nlink === 0',
    replace: 'type === "file" && nlink < 0',
    killedBy: check("gives no name"),
  },
  {
    name: "file-data/seek-skips-lost-extents",
    invariant: "F8: A seek does not report lost extents as holes.",
    file: "fs/core/extents.ts",
    find: "hasLostExtents || ",
    replace: "",
    killedBy: check("a seek does not skip"),
  },
  {
    name: "file-data/seek-invents-hole",
    invariant: "F4: A seek never reports data as a hole.",
    file: "fs/core/extents.ts",
    find: "offset !== next || offset === size",
    replace: "true",
    killedBy: sparse("crosses more extents"),
  },
  {
    name: "file-data/deallocation-stops-early",
    invariant: "F4: A deallocation releases every extent in its range.",
    file: "fs/core/file-data.ts",
    find: "if (next === undefined) return outcome;",
    replace: "if (next !== 0) return outcome;",
    killedBy: sparse("in batches"),
  },
  {
    name: "file-data/stale-read-ahead",
    invariant: "F14: A write drops the prefetched data of its object.",
    file: "fs/core/data-objects.ts",
    find: "this.#readAhead.drop(object);",
    replace: "",
    killedBy: readAhead("during a write"),
  },
  {
    name: "file-data/read-ahead-failure-returned",
    invariant: "F14: A failed prefetch does not fail a read.",
    file: "fs/core/read-ahead.ts",
    find: "read().catch(() => undefined)",
    replace: "read()",
    killedBy: readAhead("is invisible"),
  },
  {
    name: "file-data/shared-buffer-recycled",
    invariant: "F14: A buffer is not reused while another reply refers to it.",
    file: "fs/core/read-ahead.ts",
    find: " && length === prefetch.unreadBytes",
    replace: "",
    killedBy: readAhead("one reader"),
  },
];
