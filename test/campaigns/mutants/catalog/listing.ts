import type { Mutant } from "../mutant.ts";

const scenario = "listings";
const test = "test/osd/pg/listing.test.ts";

export const LISTING_MUTANTS: readonly Mutant[] = [
  {
    name: "listing/scans-before-recovery-is-durable",
    invariant: "O17: a listing includes an object that has just been recovered.",
    file: "osd/pg/client-operations.ts",
    find: "writer.untilSubmittedDurable(), ",
    replace: "writer.hasQueued, ",
    killedBy: { test, title: "includes a recovered object" },
  },
  {
    name: "listing/scans-before-replacement-is-durable",
    invariant: "O17: a listing includes a lost object that is being overwritten.",
    file: "osd/pg/client-operations.ts",
    find: ", replication.untilAllCommitted()]",
    replace: ", replication.committedNumber]",
    killedBy: { test, title: "whose replacement" },
  },
  {
    name: "listing/marks-before-recovery-is-durable",
    invariant: "O17: a listing by mark includes an object that has just been recovered.",
    file: "osd/pg/client-operations.ts",
    find: "objectsWithin(await this.#snapshotMissing(), range)",
    replace: "local.missing.within(range)",
    killedBy: { test, title: "includes a recovered object" },
  },
  {
    name: "listing/reads-missing-set-after-scan",
    invariant: "O17: a listing includes an object that is recovered during its scan.",
    file: "osd/pg/client-operations.ts",
    find: "const missing = [...local.missing];",
    replace: "const missing = local.missing;",
    killedBy: { test, title: "recovered during the scan" },
  },
  {
    name: "listing/trusts-second-scan",
    invariant: "O17: a listing repairs the corrupt heads of a repeated scan too.",
    file: "osd/pg/client-operations.ts",
    find: "round < MAX_LISTING_REPAIRS",
    replace: "round < Math.min(1, MAX_LISTING_REPAIRS)",
    killedBy: { test, title: "resurfaces during" },
  },
  {
    name: "listing/backfill-before-recovery-is-durable",
    invariant: "O17: backfill copies an object that has just been recovered.",
    file: "osd/pg/recovery/backfill.ts",
    find: "await writer.untilSubmittedDurable();",
    replace: "void writer.untilSubmittedDurable();",
    killedBy: { test, title: "backfill copies" },
  },
  {
    name: "listing/lists-undecided-object",
    invariant: "O17: a listing waits for the vote on a deleted object that a scrub has marked.",
    file: "osd/pg/client-operations.ts",
    find: "if (![...missing, ...corrupt]",
    replace: "if (round > 0 || ![...missing, ...corrupt]",
    killedBy: { scenario, seed: 7 },
  },
  {
    name: "listing/ends-at-short-page",
    invariant: "O17: a page that a repair has shortened is not the last.",
    file: "osd/pg/client-operations.ts",
    find: "(until === range.until ? undefined : until)",
    replace: "(until && undefined)",
    killedBy: { scenario, seed: 2 },
  },
  {
    name: "listing/repeats-after-split",
    invariant: "O17: a cursor also applies to the children of its PG.",
    file: "client/list-page.ts",
    find: "start = end;",
    replace: "[start, pgCursor] = [end, undefined];",
    killedBy: { scenario, seed: 13 },
  },
  {
    name: "listing/skips-child-pg",
    invariant: "O17: a page is requested again if its PG has split meanwhile.",
    file: "client/list-page.ts",
    find: "if (pgNum() !== queriedPgNum) continue;",
    replace: "",
    killedBy: { scenario, seed: 5 },
  },
];
