import type { Mutant } from "../mutant.ts";

export const CHECKSUMMED_STORE_MUTANTS: readonly Mutant[] = [
  {
    name: "checksummed-store/ignores-checksum",
    invariant: "A corrupt row is never returned.",
    file: "cluster/kv/row-checksum.ts",
    find: "isValid ? value : undefined",
    replace: "isValid ? value : value",
    killedBy: { test: "test/sim/invariants/store.long.test.ts", title: "from bit rot on disk" },
  },
  {
    name: "checksummed-store/ignores-lost-batch",
    invariant: "A store that has lost a synced batch does not open.",
    file: "cluster/kv/checksummed-store.ts",
    find: "if (problem !== undefined) throw",
    replace: 'if (problem === "") throw',
    killedBy: {
      test: "test/sim/invariants/store.long.test.ts",
      title: "is noticed at the next open",
    },
  },
];
