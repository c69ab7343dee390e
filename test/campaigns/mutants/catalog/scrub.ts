import type { Mutant } from "../mutant.ts";

const deep = "test/osd/pg/scrub/deep-scrub.test.ts";
const scanner = "test/osd/store/store-scanner.test.ts";

export const SCRUB_MUTANTS: readonly Mutant[] = [
  {
    name: "scrub/damage-not-recorded",
    invariant: "O22: verification marks the PG of a damaged extent.",
    file: "osd/daemon/disk-verifier.ts",
    find: "if (damaged) await",
    replace: "if (damaged && next) await",
    killedBy: { test: deep, title: "periodic deep scrub repairs corrupt data" },
  },
  {
    name: "scrub/pass-used-twice",
    invariant: "O22: each periodic deep scrub needs a new pass.",
    file: "osd/daemon/disk-verifier.ts",
    find: "Math.min(maxAgeMs,",
    replace: "Math.max(maxAgeMs,",
    killedBy: { test: deep, title: "delays deep scrubs" },
  },
  {
    name: "scrub/pass-from-the-future",
    invariant: "O22: a time in the future proves nothing.",
    file: "osd/daemon/disk-verifier.ts",
    find: "ageMs < 0 ? Number.POSITIVE_INFINITY : ageMs",
    replace: "ageMs",
    killedBy: { test: deep, title: "a clock that was ahead" },
  },
  {
    name: "scrub/new-extent-skipped",
    invariant: "O22: a scrub reads the extents that are newer than the pass.",
    file: "osd/store/store-scanner.ts",
    find: "number < verifyFrom",
    replace: "number <= verifyFrom",
    killedBy: { test: deep, title: "newer than the pass" },
  },
  {
    name: "scrub/suspect-copy-trusted",
    invariant: "O22: a copy with known damage is read in full.",
    file: "osd/pg/scrub/scrub.ts",
    find: "isSuspect(damage) ? 0",
    replace: "isSuspect(damage) && !isDeep ? 0",
    killedBy: { test: deep, title: "has not heard of it" },
  },
  {
    name: "scrub/push-counts-as-verified",
    invariant: "O22: a pass ends below the extents of unfinished pushes.",
    file: "osd/store/store-scanner.ts",
    find: ", ...this.temporaries.values()",
    replace: "",
    killedBy: { test: scanner, title: "unfinished push" },
  },
  {
    name: "scrub/deleted-extent-is-damage",
    invariant: "O22: a deleted extent is not damage.",
    file: "osd/store/store-scanner.ts",
    find: "this.#window?.set(number, undefined)",
    replace: "void number",
    killedBy: { test: scanner, title: "neither deleted nor moved" },
  },
  {
    name: "scrub/recheck-clears-corruption",
    invariant: "O23: equal checksums do not clear a corrupt copy.",
    file: "osd/pg/scrub/scrub.ts",
    find: "found.filter(hasCorruptCopy)",
    replace: "confirmed.filter(hasCorruptCopy)",
    killedBy: { test: deep, title: "requested deep scrub repairs corrupt data" },
  },
  {
    name: "scrub/only-first-omap-page",
    invariant: "O23: every page of an omap is compared.",
    file: "osd/pg/scrub/scrub.ts",
    find: "omapFrom = omapPage?.until",
    replace: "omapFrom = undefined",
    killedBy: { test: deep, title: "requested deep scrub repairs an extra omap key" },
  },
  {
    name: "scrub/busy-omap-read-under-lock",
    invariant: "O23: a write in flight does not make a scrub read with writes blocked.",
    file: "osd/pg/scrub/scrub.ts",
    find: "found?.length ? await recheck()",
    replace: "found?.some(hasCorruptCopy) ? await recheck()",
    killedBy: { test: deep, title: "writes neither wait" },
  },
];
