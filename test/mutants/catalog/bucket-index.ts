import type { Mutant } from "../mutant.ts";

export const BUCKET_INDEX_MUTANTS: readonly Mutant[] = [
  {
    name: "bucket-index/ignores-configuration",
    invariant: "G1: every shard applies the bucket's versioning state.",
    file: "osd/class/bucket-index/shards.ts",
    find: "generation <= header.generation",
    replace: "generation >= header.generation",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "keeps the version before" },
  },
  {
    name: "bucket-index/accepts-moved-key",
    invariant: "G3: a shard rejects writes to keys that have moved to another shard.",
    file: "osd/class/bucket-index/shard.ts",
    find: "= openForKey(context, mutation);",
    replace: "= new KeyRows(openShard(context, mutation.bucket), positionOfKey(mutation.key));",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "a key that has moved" },
  },
  {
    name: "bucket-index/split-skips-last-changes",
    invariant: "G3: a split copies every change made before the shard was frozen.",
    file: "gateway/store/splitter.ts",
    find: "await copyChanges(ask, moving, { from: copied, leaves: 0 });",
    replace: "",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "while a shard is copied" },
  },
  {
    name: "bucket-index/commits-without-intent",
    invariant: "G4: stripes that the collector has abandoned cannot be committed.",
    file: "osd/class/bucket-index/objects.ts",
    find: 'refuse(rows.shard.context, "NO_INTENT", id);',
    replace: "return;",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "G4:" },
  },
  {
    name: "bucket-index/expires-replacement",
    invariant: "G6: lifecycle deletes only the version that it evaluated.",
    file: "osd/class/bucket-index/expiration.ts",
    find: 'versions.find({ type: "sequence", sequence })',
    replace: 'versions.find({ type: "current" })',
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "G6:" },
  },
  {
    name: "bucket-index/sequence-reused-after-split",
    invariant: "A new shard never reuses a version sequence number of its parent.",
    file: "osd/class/bucket-index/splitting.ts",
    find: "shard.header.sequence = Math.max(shard.header.sequence, sequence);",
    replace: "",
    killedBy: {
      test: "test/osd/class/bucket-index/splitting.test.ts",
      title: "continues the version sequence",
    },
  },
  {
    name: "bucket-index/split-key-change-not-logged",
    invariant: "A split copies concurrent changes to the first key that moves.",
    file: "osd/class/bucket-index/shard.ts",
    find: "split.at) < 0) return;",
    replace: "split.at) <= 0) return;",
    killedBy: {
      test: "test/osd/class/bucket-index/splitting.test.ts",
      title: "clients that go on while a shard is split lose nothing, and counters stay exact",
    },
  },
  {
    name: "bucket-index/stale-configuration-applied",
    invariant: "A delayed settings update never replaces a newer one.",
    file: "osd/class/bucket-index/shards.ts",
    find: "generation <= header.generation",
    replace: "generation === header.generation",
    killedBy: {
      test: "test/osd/class/bucket-index/key-versions.test.ts",
      title: "a delayed settings update",
    },
  },
  {
    name: "bucket-index/closing-shard-accepts-writes",
    invariant: "A bucket that is being deleted accepts no new objects.",
    file: "osd/class/bucket-index/shard.ts",
    find: 'if (state === "closing") refuse(context, "CLOSING");',
    replace: "",
    killedBy: {
      test: "test/osd/class/bucket-index/key-versions.test.ts",
      title: "DeleteBucket has closed",
    },
  },
  {
    name: "bucket-index/null-version-forgotten",
    invariant: "Deleting a noncurrent version leaves the null version addressable.",
    file: "osd/class/bucket-index/key-versions.ts",
    find: "version.isNull ? undefined : entry.nullSequence",
    replace: "undefined",
    killedBy: {
      test: "test/osd/class/bucket-index/key-versions.test.ts",
      title: "leaves the null version addressable",
    },
  },
];
