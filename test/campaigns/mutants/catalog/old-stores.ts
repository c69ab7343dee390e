/** Mutants of the refusal of OSD directories that this build cannot read (invariant C12). */
import type { Mutant } from "../mutant.ts";

const TEST = "test/osd/daemon/baseline.test.ts";

export const OLD_STORE_MUTANTS: readonly Mutant[] = [
  {
    name: "old-stores/opens-extent-database",
    invariant: "C12: a store with a single extent database is refused.",
    file: "osd/daemon/baseline.ts",
    find: 'names.includes("extent")',
    replace: 'names.includes("")',
    killedBy: { test: TEST, title: "is refused unchanged" },
  },
  {
    name: "old-stores/opens-segment-files",
    invariant: "C12: a store with segment files is refused.",
    file: "osd/daemon/baseline.ts",
    find: 'names.includes("segments")',
    replace: 'names.includes("")',
    killedBy: { test: TEST, title: "is refused unchanged" },
  },
  {
    name: "old-stores/opens-mixed-partitions",
    invariant: "C12: a store with partitions that were converted from segment files is refused.",
    file: "osd/daemon/baseline.ts",
    find: "MIXED_PARTITION_NAME.test(name)",
    replace: "MIXED_PARTITION_NAME.test(name.slice(0, 1))",
    killedBy: { test: TEST, title: "is refused unchanged" },
  },
  {
    name: "old-stores/starts-unchecked",
    invariant: "C12: an OSD checks its directory before it changes a byte.",
    file: "osd/daemon/directory-disk.ts",
    find: "await requireBaseline(directory);",
    replace: "void requireBaseline;",
    killedBy: { test: TEST, title: "is refused unchanged" },
  },
  {
    name: "old-stores/keeps-format-3",
    invariant: "D17: an OSD records format 4 before its first bulk-loaded table.",
    file: "osd/daemon/directory-disk.ts",
    find: "return await upgradeFormat(directory, BULK_LOAD_FORMAT);",
    replace: "return await upgradeFormat(directory, BULK_LOAD_FORMAT - 1);",
    killedBy: { test: TEST, title: "never got a map" },
  },
];
