import type { Mutant } from "../mutant.ts";

export const COLLECTOR_MUTANTS: readonly Mutant[] = [
  {
    name: "collector/discards-pending-deletes",
    invariant: "G1: a shard of a deleted bucket remains until its stripes are deleted.",
    file: "osd/class/bucket-index/shards.ts",
    find: "counts.rows > 0",
    replace: "counts.rows < 0",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "a shard stays until" },
  },
  {
    name: "collector/skips-grace-period",
    invariant: "G7: deleted stripes are kept for a grace period that covers short reads.",
    file: "gateway/store/collector.ts",
    find: "Math.max(DELETE_AGE_MS,",
    replace: "Math.max(0,",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "a reader gets all of an object" },
  },
  {
    name: "collector/ignores-long-reads",
    invariant: "G7: deleted stripes are kept while a registered reader needs them.",
    file: "gateway/store/collector.ts",
    find: "await unreadAfterMs(options)",
    replace: "0",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "a reader that takes longer" },
  },
  {
    name: "collector/abandoned-intent-renewed",
    invariant: "An upload cannot renew an intent that the collector has consumed.",
    file: "osd/class/bucket-index/shards.ts",
    find: 'if (isAgain && before === undefined) refuse(context, "NO_INTENT", id);',
    replace: "",
    killedBy: {
      test: "test/osd/class/bucket-index/collection.test.ts",
      title: "stripes are committed once, and never after they were given up (G4)",
    },
  },
  {
    name: "collector/moved-intent-abandoned",
    invariant: "A shard never abandons an intent that a split has moved away.",
    file: "osd/class/bucket-index/collection.ts",
    find: "seen.filter((row) => shard.has(positionOfRow(row)))",
    replace: "seen",
    killedBy: {
      test: "test/osd/class/bucket-index/collection.test.ts",
      title: "what moves to another shard while it is collected is left to that one",
    },
  },
  {
    name: "collector/filling-shard-collected",
    invariant: "The collector skips a shard that a split is still filling.",
    file: "osd/class/bucket-index/collection.ts",
    find: 'if (header.state === "filling") refuse(context, "BUSY");',
    replace: "",
    killedBy: {
      test: "test/gateway/store/splitter.test.ts",
      title: "what is committed while a split was left half done is not taken for given up",
    },
  },
  {
    name: "collector/split-target-removed",
    invariant: "The collector keeps the target shard of a split in progress.",
    file: "gateway/store/collector.ts",
    find: "if (other.header.split?.target === object) return;",
    replace: "",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "of a split that was given up nothing is left, even if its bucket is deleted",
    },
  },
  {
    name: "collector/live-bucket-dismantled",
    invariant: "A failed DeleteBucket does not make the bucket's uploads garbage.",
    file: "gateway/store/gone-bucket.ts",
    find: "stored === undefined || decode(bucketRecord, stored).id !== id",
    replace: "true",
    killedBy: {
      test: "test/gateway/store/gone-bucket.test.ts",
      title: "a bucket is gone when its record is, and not when somebody was about to remove it",
    },
  },
];
