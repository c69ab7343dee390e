import type { Mutant } from "../mutant.ts";

export const CHECKSUMMED_STORE_MUTANTS: readonly Mutant[] = [
  {
    name: "checksummed-store/ignores-checksum",
    invariant: "A corrupt record is never returned.",
    file: "cluster/kv/record-checksum.ts",
    find: "isValid ? value : undefined",
    replace: "isValid ? value : value",
    killedBy: { test: "test/sim/invariants/store.test.ts", title: "from bit rot on disk" },
  },
  {
    name: "checksummed-store/ignores-lost-batch",
    invariant: "A store that has lost a synced batch does not open.",
    file: "cluster/kv/checksummed-store.ts",
    find: "if (problem !== undefined) throw",
    replace: 'if (problem === "") throw',
    killedBy: {
      test: "test/sim/invariants/store.test.ts",
      title: "is noticed at the next open",
    },
  },
  {
    name: "guard/absence-trusted",
    invariant: "A hidden record is not reported as absent.",
    file: "cluster/kv/guarded-store.ts",
    find: "return value === guard;",
    replace: "return value === undefined;",
    killedBy: { test: "test/cluster/kv/guarded-store.test.ts", title: "a hidden record" },
  },
  {
    name: "guard/stale-value-trusted",
    invariant: "An overwritten value is never returned.",
    file: "cluster/kv/guarded-store.ts",
    find: "guard[index]) return false;",
    replace: "guard[index]) return true;",
    killedBy: { test: "test/cluster/kv/guarded-store.test.ts", title: "a stale record" },
  },
  {
    name: "guard/redo-skipped",
    invariant: "A crash between the two databases is not damage.",
    file: "cluster/kv/guarded-store.ts",
    find: "applied.sequence + 1)",
    replace: "applied.sequence - 1)",
    killedBy: { test: "test/cluster/kv/guarded-store.test.ts", title: "a crash between" },
  },
  {
    name: "guard/rebuilt-implicitly",
    invariant: "Lost guards are an error.",
    file: "cluster/kv/guarded-store.ts",
    find: "redo === undefined && !applied",
    replace: "!applied",
    killedBy: { test: "test/cluster/kv/guarded-store.test.ts", title: "without its guards" },
  },
];
