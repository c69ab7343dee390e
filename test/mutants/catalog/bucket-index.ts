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
    invariant: "G3: a shard rejects keys that have moved to another shard.",
    file: "osd/class/bucket-index/shard.ts",
    find: 'if (!shard.has(position)) refuse(context, "ELSEWHERE");',
    replace: "",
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
    name: "bucket-index/ignores-delete-condition",
    invariant: "G6: lifecycle deletes only the version that it evaluated.",
    file: "osd/class/bucket-index/objects.ts",
    find: "checkRemoval(context, condition, target);",
    replace: "",
    killedBy: { test: "test/sim/gateway-rules.test.ts", title: "G6:" },
  },
];
