import type { Mutant } from "../mutant.ts";

const LEVEL_TEST = "test/cluster/kv/level-repair.test.ts";
const STORE_TEST = "test/osd/store/damaged-files.long.test.ts";

export const DISK_MUTANTS: readonly Mutant[] = [
  {
    name: "disk/creates-missing-database",
    invariant: "R8: an OSD that has an ID creates no part of its store.",
    file: "osd/daemon/osd-disk.ts",
    find: "create: osd === undefined",
    replace: "create: true",
    killedBy: { test: STORE_TEST, title: "does not create a missing extent" },
  },
  {
    name: "disk/opens-without-log",
    invariant: "R8: the log that the manifest names must exist.",
    file: "cluster/kv/level-manifest.ts",
    find: "!names.has(log)",
    replace: "false",
    killedBy: { test: LEVEL_TEST, title: "is refused without" },
  },
  {
    name: "disk/repairs-truncated-manifest",
    invariant: "R8: tables that a truncated manifest omits are not deleted.",
    file: "cluster/kv/level-repair.ts",
    find: "!hasUnlisted || isExplained",
    replace: "missing.length > 0",
    killedBy: { test: LEVEL_TEST, title: "has lost any number of records" },
  },
  {
    name: "disk/fsck-opens-original",
    invariant: "R8: fsck changes nothing.",
    file: "osd/store/offline-store.ts",
    find: "copy ?? options",
    replace: "options",
    killedBy: { test: STORE_TEST, title: "change no byte" },
  },
  {
    name: "disk/repairs-without-counting",
    invariant: "R9: a repair is recorded before it drops records.",
    file: "cluster/kv/level-store.ts",
    find: "await beforeRepair?.(problem);",
    replace: "beforeRepair?.(problem).catch(() => {});",
    killedBy: { test: LEVEL_TEST, title: "cannot be recorded" },
  },
  {
    name: "disk/repairs-without-witnesses",
    invariant: "R9: metadata is dropped only if witnesses reveal the loss.",
    file: "osd/store/level-object-store.ts",
    find: "hasWitness || this.#options.verifyAll",
    replace: "true",
    killedBy: { test: STORE_TEST, title: "without witnesses" },
  },
  {
    name: "disk/ignores-commit-mark",
    invariant: "R9: a damaged committed entry is not taken for a torn one.",
    file: "osd/store/journal.ts",
    find: "file.commitMark ?? 0",
    replace: "0",
    killedBy: { test: STORE_TEST, title: "not taken for a torn write" },
  },
  {
    name: "disk/full-replica-stays-silent",
    invariant: "R10: an OSD tells its peers as soon as it reaches its limit.",
    file: "osd/daemon/failsafe.ts",
    find: "this.#isFull && !wasFull",
    replace: "false",
    killedBy: { test: "test/osd/daemon/failsafe.test.ts", title: "stops near the limit" },
  },
  {
    name: "disk/recovers-onto-full-osd",
    invariant: "R10: recovery does not fill a disk.",
    file: "osd/pg/recovery/recovery.ts",
    find: "host.isFailsafeFull(osd)",
    replace: "false",
    killedBy: {
      test: "test/osd/pg/recovery/backfill.test.ts",
      title: "Recovery waits for a target",
    },
  },
  {
 name: "disk/accepts-outdated-metadata-device", invariant: "R14: a store opens only with its current metadata device.", file: "osd/store/metadata-device.ts", find: "accepted.includes(await readGenerationText(metadata))", replace: "accepted.length > 0", killedBy: { test: "test/osd/store/metadata-device.long.test.ts", title: "outdated copy" } },
  {
 name: "disk/fills-metadata-device", invariant: "R10: the limit applies to both devices.", file: "osd/daemon/failsafe.ts", find: "Math.min(bytes,", replace: "Math.max(bytes,", killedBy: { test: "test/osd/daemon/failsafe.test.ts", title: "metadata device" } },
  {
 name: "disk/skips-deferred-index-checks", invariant: "R9: every metadata table's index is verified after a start.", file: "cluster/kv/level-repair.ts", find: "this.#deferredTables.push(table);", replace: "", killedBy: { test: "test/cluster/kv/level-repair.test.ts", title: "in the background" } },
];
