import type { Mutant } from "../mutant.ts";

const test = "test/gateway/replication/replicator.test.ts";

export const REPLICATOR_MUTANTS: readonly Mutant[] = [
  {
    name: "replicator/replaced-target-keeps-epoch",
    invariant: "G38: a re-created target gets every version again.",
    file: "gateway/replication/bucket-stream.ts",
    find: "current.generation + 1",
    replace: "replication.epoch",
    killedBy: { test, title: "refills a target" },
  },
  {
    name: "replicator/null-version-accepted",
    invariant: "G38: a write that created no version does not count as a copy.",
    file: "gateway/replication/plain-target.ts",
    find: 'id === "null"',
    replace: 'id === ""',
    killedBy: { test, title: "stores without versioning" },
  },
  {
    name: "replicator/any-success-acknowledges",
    invariant: "G38: only the target's own response acknowledges a copy.",
    file: "gateway/replication/kelp-target.ts",
    find: "checkAcknowledged(response);",
    replace: "",
    killedBy: { test, title: "for an acknowledgment" },
  },
  {
    name: "replicator/old-version-stays-current",
    invariant: "G39: the newest copy ends up as the current version.",
    file: "gateway/replication/sender.ts",
    find: "{ isChecked: false }",
    replace: "{ isChecked: true }",
    killedBy: { test, title: "without making it current" },
  },
  {
    name: "replicator/lease-never-expires",
    invariant: "G39: one gateway sends at a time.",
    file: "gateway/replication/replicator.ts",
    find: "clock.nowMs() + LEASE_MS",
    replace: "clock.nowMs() + 100 * LEASE_MS",
    killedBy: { test, title: "loses its lease" },
  },
  {
    name: "replicator/restored-version-stays-hidden",
    invariant: "G35: a restored version becomes current on a plain target.",
    file: "gateway/replication/plain-target.ts",
    find: "!version.isCurrent",
    replace: "version.size > 0",
    killedBy: { test, title: "undoing a put" },
  },
  {
    name: "replicator/scrub-fights-lifecycle",
    invariant: "G38: a scrub does not restore what the target has expired.",
    file: "gateway/replication/scrub.ts",
    find: "days * dayMs",
    replace: "(days + 99) * dayMs",
    killedBy: { test, title: "cannot have expired" },
  },
  {
    name: "replicator/scrub-skips-history",
    invariant: "G38: a scrub restores lost noncurrent versions.",
    file: "gateway/replication/scrub.ts",
    find: "days * dayMs",
    replace: "Math.min(days, 0) * dayMs",
    killedBy: { test, title: "restores lost versions" },
  },
  {
    name: "replicator/noncurrent-witness",
    invariant: "G38: an expired version does not look like a replaced target.",
    file: "gateway/replication/bucket-stream.ts",
    find: "!isCurrent ||",
    replace: "isCurrent === undefined ||",
    killedBy: { test, title: "cannot have expired" },
  },
];
