import type { Mutant } from "../mutant.ts";

const PARTITION_TEST = "test/osd/blob/partitioned-blob-store.long.test.ts";

export const RECLAIM_MUTANTS: readonly Mutant[] = [
  {
    name: "reclaim/deletes-pinned-stripes",
    invariant: "G7: gc --now keeps the stripes that a read is using.",
    file: "gateway/store/collector.ts",
    find: "pinned.has(id)",
    replace: "pinned.has(id.slice(1))",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "keeps only the version that a GET is reading",
    },
  },
  {
    name: "reclaim/ignores-lookups",
    invariant: "G7: a gateway's report of its reads includes those still in index lookup.",
    file: "gateway/store/read-tracker.ts",
    find: "await Promise.all(lookups);",
    replace: "void Promise.all(lookups);",
    killedBy: {
      test: "test/gateway/jobs/read-survey.test.ts",
      title: "collects the current reads",
    },
  },
  {
    name: "reclaim/accepts-stale-response",
    invariant: "G7: only a response to the current survey counts.",
    file: "gateway/jobs/read-survey.ts",
    find: "requests.includes(id)",
    replace: "requests.includes(id) || pinned.length === 0",
    killedBy: { test: "test/gateway/jobs/read-survey.test.ts", title: "lost its session" },
  },
  {
    name: "reclaim/forgets-partitioned-gateway",
    invariant: "G7: the grace period applies while a live gateway is cut off from the monitors.",
    file: "gateway/jobs/read-survey.ts",
    find: "this.#placeholder = readers.beginPlaceholder();",
    replace: "this.#placeholder = undefined;",
    killedBy: { test: "test/gateway/jobs/read-survey.test.ts", title: "is never forgotten" },
  },
  {
    name: "reclaim/range-removal-bypasses-split",
    invariant: "G3: a split sees every change to the entries that it moves.",
    file: "osd/class/bucket-index/shard.ts",
    find: 'if (split.isFrozen) failWith(this.context, "BUSY");\n      //',
    replace: "//",
    killedBy: {
      test: "test/osd/class/bucket-index/uploads.test.ts",
      title: "never bypasses a split",
    },
  },
  {
    name: "reclaim/compacts-without-space",
    invariant: "A compaction starts only if its output fits on the disk.",
    file: "osd/store/compactor.ts",
    find: "outputBytes + SPARE_BYTES",
    replace: "Math.min(outputBytes, SPARE_BYTES)",
    killedBy: { test: "test/osd/store/compactor.long.test.ts", title: "postpones a compaction" },
  },
  {
    name: "reclaim/trusts-incomplete-index",
    invariant: "R13: the cleaner drops only blobs that are marked as deleted.",
    file: "osd/blob/partitioned-blob-store.ts",
    find: "entries.length === partition.entryCount",
    replace: "entries.length <= partition.entryCount",
    killedBy: { test: PARTITION_TEST, title: "loses no blob" },
  },
  {
    name: "reclaim/discards-committed-copy",
    invariant: "R13: a start completes a cleaning that the index has committed.",
    file: "osd/blob/partition-recovery.ts",
    find: "await renameDurably(this.#pathOf(entry), this.#pathOf(name));\n        names.add(name);",
    replace: "await removeDirectory(this.#pathOf(entry));",
    killedBy: { test: PARTITION_TEST, title: "a crash at any step" },
  },
  {
    name: "reclaim/trusts-flush",
    invariant: "R13: a copy replaces its sources only if its tables hold every blob.",
    file: "osd/blob/partition-writer.ts",
    find: "isComplete ? contents : undefined",
    replace: "isComplete ? contents : { ...contents }",
    killedBy: { test: PARTITION_TEST, title: "a flush that fails silently" },
  },
  {
    name: "reclaim/removes-partition-under-read",
    invariant: "R13: a partition is removed only after earlier reads have finished.",
    file: "osd/blob/partitioned-blob-store.ts",
    find: "await this.#readTracker.waitForEarlierReads();",
    replace: "void this.#readTracker.waitForEarlierReads();",
    killedBy: { test: PARTITION_TEST, title: "waits for a read" },
  },
  {
    name: "reclaim/partition-write-not-synced",
    invariant: "R3: a write to the active partition is synced.",
    file: "osd/blob/partitioned-blob-store.ts",
    find: "{ durable: true }",
    replace: "{ durable: false }",
    killedBy: { test: PARTITION_TEST, title: "syncs each write" },
  },
  {
    name: "reclaim/commits-before-stripes-are-stored",
    invariant: "G4: an upload commits only after all its stripes are stored.",
    file: "gateway/service/object-data.ts",
    find: "data.length > 0 && isPlentiful",
    replace: "isPlentiful",
    killedBy: {
      test: "test/gateway/service/object-data.test.ts",
      title: "returns only when all are stored",
    },
  },
];
