import type { Mutant } from "../mutant.ts";

export const PEERING_MUTANTS: readonly Mutant[] = [
  {
    name: "peering/skips-lease-wait",
    invariant: "O2: a new primary waits for the previous primary's lease to expire.",
    file: "osd/pg/primary.ts",
    find: "await interval.sleep(remainingMs);",
    replace: "await interval.sleep(0);",
    killedBy: { test: "test/sim/invariants/osd.test.ts", title: "O2:" },
  },
  {
    name: "peering/ignores-past-intervals",
    invariant: "Peering queries a survivor of every interval that may have accepted writes.",
    file: "osd/pg/peering/peering.ts",
    find: "intervals: local.info.pastIntervals",
    replace: "intervals: []",
    killedBy: { test: "test/sim/invariants/osd-peering.test.ts", title: "waits for the one OSD" },
  },
  {
    name: "peering/skips-survivor-that-fails",
    invariant: "C7: peering waits for a survivor that goes down before it responds.",
    file: "osd/pg/peering/peering.ts",
    find: " && !priorSet.probe.has(osd)",
    replace: "",
    killedBy: {
      test: "test/sim/invariants/osd-peering.test.ts",
      title: "while it is being queried",
    },
  },
  {
    name: "peering/skips-former-member-that-fails",
    invariant: "A PG with lost OSDs waits for a former member that goes down before it responds.",
    file: "osd/pg/peering/peering.ts",
    find: "if (findLostOsds(priorSetInput(context)).down.size > 0) continue;",
    replace: "",
    killedBy: { test: "test/osd/pg/peering/peering.test.ts", title: "while it is queried" },
  },
  {
    name: "peering/activation-acked-before-sync",
    invariant: "A replica confirms activation only when the new interval is durable.",
    file: "osd/pg/replica.ts",
    find: "await this.#writer.write([local.updateInfo(changes)]);",
    replace: "void this.#writer.write([local.updateInfo(changes)]);",
    killedBy: { scenario: "cluster", seed: 1 },
  },
  {
    name: "peering/trusts-half-removed-copy",
    invariant: "O6: a PG copy is marked incomplete before its objects are removed.",
    file: "osd/pg/pg.ts",
    find: "await this.#writer.write(this.local.reset(EMPTY_STATE));",
    replace: "await this.#writer.write([]);",
    killedBy: {
      test: "test/sim/invariants/osd.test.ts",
      title: "a half-removed PG is backfilled from scratch",
    },
  },
  {
    name: "peering/wiped-osd-is-survivor",
    invariant: "C6: an OSD that lost its disk is not a survivor of earlier intervals.",
    file: "osd/pg/state/past-intervals.ts",
    find: "info.born <= first",
    replace: "true",
    killedBy: { test: "test/sim/invariants/osd-peering.test.ts", title: "C6:" },
  },
  {
    name: "peering/recreates-existing-pg",
    invariant: "C7: an OSD creates a PG only while the map lists it as creating.",
    file: "osd/daemon/pg-registry.ts",
    find: "of pgEntries(map.creating)",
    replace:
      "of [...pgEntries(map.creating), ...[...map.pools.keys()].map((pool) => [{ pool, seed: 0 }] as const)]",
    killedBy: {
      test: "test/sim/invariants/osd-peering.test.ts",
      title: "three new OSDs wait for an OSD that has the PG",
    },
  },
  {
    name: "peering/ignores-map-gap",
    invariant: "C7: an OSD that missed trimmed map epochs treats its PGs as outdated.",
    file: "osd/daemon/pg-registry.ts",
    find: "before.epoch > 0;",
    replace: "before.epoch < 0;",
    killedBy: {
      test: "test/osd/pg/pg.test.ts",
      title: "an OSD with a gap in its map history (C7)",
    },
  },
  {
    name: "peering/stale-interval-log-wins",
    invariant: "The authoritative log comes from the last interval that went active.",
    file: "osd/pg/peering/authoritative-log.ts",
    find: "!isComplete(info) || info.lastIntervalStarted < latestStarted",
    replace: "!isComplete(info)",
    killedBy: {
      test: "test/osd/pg/peering/authoritative-log.test.ts",
      title: "from the latest started interval, even if another is longer",
    },
  },
  {
    name: "peering/divergent-write-kept",
    invariant: "An object changed by a divergent entry is recovered to its prior version.",
    file: "osd/pg/state/merge-log.ts",
    find: " else missing.set({ object, hash, need: prior, have: undefined, omapKeys: [] });",
    replace: "",
    killedBy: {
      test: "test/osd/pg/state/merge-log.test.ts",
      title: "makes the object's prior version missing",
    },
  },
  {
    name: "peering/min-size-interval-forgotten",
    invariant: "An interval with exactly min_size members may have accepted writes.",
    file: "osd/pg/state/past-intervals.ts",
    find: "members.length < minActiveSize",
    replace: "members.length <= minActiveSize",
    killedBy: {
      test: "test/osd/pg/state/past-intervals.test.ts",
      title: "if up_thru was recorded for its primary",
    },
  },
  {
    name: "peering/peer-leases-ignored",
    invariant: "A new primary waits for read leases that its peers granted to the old one.",
    file: "osd/pg/peering/peering.ts",
    find: "leasesExpireAtMs = Math.max(leasesExpireAtMs, host.clock.nowMs() + leaseRemainingMs);",
    replace: "",
    killedBy: {
      test: "test/osd/pg/peering/peering.test.ts",
      title: "serves no stale read when the OSDs that granted its lease have left the PG (O2)",
    },
  },
];
