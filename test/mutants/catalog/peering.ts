import type { Mutant } from "../mutant.ts";

export const PEERING_MUTANTS: readonly Mutant[] = [
  {
    name: "peering/skips-lease-wait",
    invariant: "O2: a new primary waits for the previous primary's lease to expire.",
    file: "osd/pg/leader.ts",
    find: "await interval.pause(leftMs);",
    replace: "await interval.pause(0);",
    killedBy: { test: "test/sim/osd-rules.test.ts", title: "O2:" },
  },
  {
    name: "peering/ignores-past-intervals",
    invariant: "Peering queries a survivor of every interval that may have accepted writes.",
    file: "osd/pg/peering.ts",
    find: "intervals: copy.info.pastIntervals",
    replace: "intervals: []",
    killedBy: { test: "test/sim/osd-history-rules.test.ts", title: "waits for the one OSD" },
  },
  {
    name: "peering/activation-acked-before-sync",
    invariant: "A replica confirms activation only when the new interval is durable.",
    file: "osd/pg/follower.ts",
    find: "await this.#writer.write([copy.set(changes)]);",
    replace: "void this.#writer.write([copy.set(changes)]);",
    killedBy: { scenario: "cluster", seed: 1 },
  },
  {
    name: "peering/trusts-half-removed-copy",
    invariant: "O6: a PG copy is marked incomplete before its objects are removed.",
    file: "osd/pg/pg.ts",
    find: "await this.#writer.write(this.copy.reset(NOTHING));",
    replace: "await this.#writer.write([]);",
    killedBy: { test: "test/sim/osd-rules.test.ts", title: "half of a copy" },
  },
  {
    name: "peering/wiped-osd-is-survivor",
    invariant: "C6: an OSD that lost its disk is not a survivor of earlier intervals.",
    file: "osd/pg/past-intervals.ts",
    find: "info.born <= first",
    replace: "true",
    killedBy: { test: "test/sim/osd-history-rules.test.ts", title: "C6:" },
  },
  {
    name: "peering/recreates-existing-pg",
    invariant: "C7: an OSD creates a PG only while the map lists it as creating.",
    file: "osd/pgs.ts",
    find: "of pgEntries(map.creating)",
    replace:
      "of [...pgEntries(map.creating), ...[...map.pools.keys()].map((pool) => [{ pool, seed: 0 }] as const)]",
    killedBy: { test: "test/sim/osd-history-rules.test.ts", title: "do not know the PG" },
  },
  {
    name: "peering/ignores-map-gap",
    invariant: "C7: an OSD that missed trimmed map epochs treats its PGs as outdated.",
    file: "osd/pgs.ts",
    find: "before.epoch > 0;",
    replace: "before.epoch < 0;",
    killedBy: { test: "test/sim/osd-history-rules.test.ts", title: "epochs are missing" },
  },
];
