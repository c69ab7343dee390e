/** Costs that grow with the stored data, and the shortcuts that avoid them. */
import type { Mutant } from "../mutant.ts";

const LARGE_CHECK = { test: "test/gateway/check/stripe-listing.test.ts", title: "a large check" };

export const GROWTH_MUTANTS: readonly Mutant[] = [
  {
    name: "growth/range-reads-whole-omap",
    invariant: "The cost of a request does not grow with the stored data.",
    file: "osd/store/omap-store.ts",
    find: "await this.#meta.getRange({ ...keys, limit: range.limit })",
    replace: "(await this.#meta.getRange(keys)).slice(0, range.limit)",
    killedBy: { test: "test/sim/cluster/growth.test.ts", title: "no cost per item doubles" },
  },
  {
    name: "growth/check-looks-up-every-stripe",
    invariant: "A large check reads the metadata of stripes in order.",
    file: "gateway/check/versions.ts",
    find: "await this.#scan.isListed?.(address, size)",
    replace: "size < 0",
    killedBy: LARGE_CHECK,
  },
  {
    name: "growth/listing-confirms-any-size",
    invariant: "A check finds a truncated stripe.",
    file: "gateway/check/stripe-listing.ts",
    find: "  return xxh64(",
    replace: "  size = 0;\n  return xxh64(",
    killedBy: LARGE_CHECK,
  },
  {
    name: "growth/listing-outlives-pass",
    invariant: "A pass of a check finds all damage that precedes it.",
    file: "gateway/check/checker.ts",
    find: "this.#stripes = new StripeListing();",
    replace: "",
    killedBy: LARGE_CHECK,
  },
  {
    name: "growth/scans-retain-pages",
    invariant: "The memory of a long series of scans stays small.",
    file: "cluster/kv/level-store.ts",
    find: "lastPage = page;",
    replace: "lastPage = [];",
    killedBy: { test: "test/cluster/kv/level-memory.test.ts", title: "last page" },
  },
  {
    name: "growth/scrub-opens-every-object",
    invariant: "A shallow scrub reads heads in batches.",
    file: "osd/pg/scrub/scrub.ts",
    find: "scanner.readHeads(listed)",
    replace: "scanner.readHeads([])",
    killedBy: {
      test: "test/osd/pg/scrub/shallow-scrub.test.ts",
      title: "only if a head is corrupt",
    },
  },
];
