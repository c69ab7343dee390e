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
];
