import type { Mutant } from "../mutant.ts";

export const SEALED_STORE_MUTANTS: readonly Mutant[] = [
  {
    name: "sealed-store/ignores-checksum",
    invariant: "A corrupt row is never returned.",
    file: "cluster/kv/row-checksum.ts",
    find: "isSound ? value : undefined",
    replace: "isSound ? value : value",
    killedBy: { test: "test/sim/store-rules.test.ts", title: "rotten on the platter" },
  },
  {
    name: "sealed-store/ignores-lost-batch",
    invariant: "A store that has lost a synced batch does not open.",
    file: "cluster/kv/checksummed-store.ts",
    find: "if (flaw !== undefined) throw",
    replace: 'if (flaw === "") throw',
    killedBy: { test: "test/sim/store-rules.test.ts", title: "is noticed at the next open" },
  },
];
