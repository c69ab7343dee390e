import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import type { PgMapping } from "../../../../cluster/map/pg-interval.ts";
import {
  chooseActing,
  chooseFinalActing,
  findAuthoritativeOsd,
  findBestSurvivor,
} from "../../../../osd/pg/peering/authoritative-log.ts";
import {
  EMPTY_PG_INFO,
  NOTHING_BACKFILLED,
  type PgInfo,
} from "../../../../osd/pg/state/pg-info.ts";
import { osdIds } from "../../../cluster/map/placement-fixture.ts";
import { v } from "../entries.ts";

interface InfoSpec {
  /** Log tail and head. */
  readonly log?: readonly [tail: string, head: string];
  readonly started?: number;
  readonly historyStarted?: number;
  readonly isComplete?: boolean;
}

const EMPTY: InfoSpec = { isComplete: false, log: ["0'0", "0'0"] };

function infosOf(specs: Readonly<Record<number, InfoSpec>>): Map<OsdId, PgInfo> {
  return new Map(
    Object.entries(specs).map(([osd, spec]) => {
      const {
        log = ["1'0", "1'5"],
        started = 5,
        historyStarted = started,
        isComplete = true,
      } = spec;
      const info: PgInfo = {
        ...EMPTY_PG_INFO,
        logTail: v(log[0]),
        lastUpdate: v(log[1]),
        lastIntervalStarted: epoch(started),
        history: { lastIntervalStarted: epoch(historyStarted), lastIntervalClean: epoch(0) },
        lastBackfill: isComplete ? undefined : NOTHING_BACKFILLED,
      };
      return [osdId(Number(osd)), info] as const;
    }),
  );
}

test.each<readonly [string, Readonly<Record<number, InfoSpec>>, number | undefined]>([
  [
    "from the latest started interval, even if another is longer",
    { 1: { started: 4, log: ["1'0", "4'9"] }, 2: {} },
    2,
  ],
  ["the one with the newest head", { 1: {}, 2: { log: ["1'0", "1'6"] } }, 2],
  [
    "the one whose head has the latest epoch",
    { 1: { log: ["1'0", "1'9"] }, 2: { log: ["1'0", "2'6"] } },
    2,
  ],
  ["the longest one if the heads are equal", { 0: { log: ["1'3", "1'5"] }, 2: {} }, 2],
  ["the primary's own if all else is equal", { 0: {}, 1: {}, 2: {} }, 0],
  ["that of a complete OSD (O6)", { 1: { isComplete: false, log: ["1'0", "1'9"] }, 2: {} }, 2],
  [
    "unknown if a history names a later interval",
    { 1: { isComplete: false, historyStarted: 6 }, 2: {} },
    undefined,
  ],
  ["unknown if no OSD is complete", { 1: { isComplete: false } }, undefined],
])("the authoritative log is %s", (_, specs, authoritativeOsd) => {
  expect(findAuthoritativeOsd(infosOf(specs), osdId(0))).toBe(authoritativeOsd);
});

test.each<readonly [string, Readonly<Record<number, InfoSpec>>, number]>([
  [
    "the newest one from which a complete OSD can recover",
    { 1: { isComplete: false, log: ["1'4", "1'9"] }, 2: { started: 4 } },
    1,
  ],
  [
    "a complete OSD's if no newer log overlaps it",
    { 1: { isComplete: false, log: ["1'7", "1'9"] }, 2: { started: 4 } },
    2,
  ],
  ["the newest one if no OSD is complete", { 1: { isComplete: false }, 0: EMPTY }, 1],
])("after OSDs are marked lost, the authoritative log is %s", (_, specs, survivor) => {
  expect(findBestSurvivor(infosOf(specs), osdId(0))).toBe(survivor);
});

function mappingOf(up: readonly number[], acting: readonly number[], primary = up[0]): PgMapping {
  const setOf = (osds: readonly number[], first = osds[0]) => ({
    osds: osdIds(osds),
    primary: first === undefined ? undefined : osdId(first),
  });
  const pool = { size: 3, minSize: 2, pgNum: 8 };
  return { up: setOf(up, primary), acting: setOf(acting), ...pool, hashBits: 0, upFrom: [] };
}

describe("chooseActing", () => {
  const choose = (
    specs: Readonly<Record<number, InfoSpec>>,
    authoritativeOsd: number,
    mapping: PgMapping,
  ) => chooseActing(infosOf(specs), osdId(authoritativeOsd), mapping);

  test("picks the up set if it can recover from the log", () => {
    const specs = { 1: {}, 2: { log: ["1'0", "1'2"] as const }, 3: {} };
    expect(choose(specs, 1, mappingOf([2, 1, 3], [1, 2, 3]))).toEqual({
      acting: [2, 1, 3],
      backfillTargets: [],
    });
  });

  test("makes a complete stray the primary if the authoritative OSD is incomplete", () => {
    const specs = { 1: { log: ["1'4", "1'9"] as const, isComplete: false }, 2: { started: 4 } };
    expect(findBestSurvivor(infosOf(specs), osdId(1))).toBe(1);
    expect(choose(specs, 1, mappingOf([1], [1]))).toEqual({ acting: [2], backfillTargets: [1] });
  });

  test("picks strays while the up set is backfilled", () => {
    const old = { log: ["1'0", "1'1"] as const };
    const specs = {
      1: { log: ["1'2", "1'5"] as const },
      2: old,
      4: { isComplete: false },
      5: {},
      6: {},
    };
    const mapping = mappingOf([4, 2, 3], [4, 2, 3]);
    expect(choose(specs, 1, mapping)).toEqual({ acting: [1, 5, 6], backfillTargets: [4, 2, 3] });
  });

  test("checks replicas against the primary's log tail, not the authoritative one", () => {
    const specs = {
      1: { log: ["1'4", "1'6"] as const },
      2: { log: ["1'1", "1'7"] as const },
      3: { log: ["1'1", "1'3"] as const },
    };
    const mapping = mappingOf([1, 2, 3], [1, 2, 3]);
    expect(choose(specs, 2, mapping)).toEqual({ acting: [1, 2], backfillTargets: [3] });
  });

  test("picks at most the pool size and prefers the current acting set", () => {
    const specs = { 1: {}, 5: {}, 6: {}, 7: {} };
    expect(choose(specs, 5, mappingOf([3, 1], [7, 6, 5]))).toEqual({
      acting: [7, 1, 6],
      backfillTargets: [3],
    });
  });
});

/** The controller rejects a larger pg_temp, and the PG would request it forever. */
test("chooseActing stays within the pool size when the primary is outside a usable up set", () => {
  const old = { log: ["1'2", "1'2"] as const };
  const specs = {
    0: { log: ["1'3", "1'3"] as const },
    1: { log: ["1'2", "1'3"] as const },
    4: old,
    5: old,
  };
  const choose = chooseActing(infosOf(specs), osdId(0), mappingOf([4, 5, 0], [1]));
  expect(choose).toEqual({ acting: [1, 4, 5], backfillTargets: [] });
});

test("chooseActing prefers a stray on a host without another copy", () => {
  const hasPlace = (osd: OsdId, others: readonly OsdId[]) =>
    others.every((other) => other >> 1 !== osd >> 1);
  const infos = infosOf({ 0: {}, 1: {}, 2: {}, 4: {} });
  const { acting } = chooseActing(infos, osdId(0), mappingOf([0, 2], [0, 2]), undefined, hasPlace);
  expect(acting).toEqual([0, 2, 4]);
});

test.each<readonly [string, PgMapping, readonly number[] | undefined]>([
  ["the up set is already acting", mappingOf([1, 2, 3], [1, 2, 3]), undefined],
  ["the up set has been backfilled", mappingOf([1, 2, 3], [4, 2, 3]), []],
  ["the up set is acting in a different order", mappingOf([1, 2, 3], [2, 1, 3]), []],
  ["an undersized up set is already padded", mappingOf([2, 1], [2, 1, 3]), undefined],
  ["an undersized up set needs padding", mappingOf([2, 1], [4, 3, 5]), [2, 1, 4]],
  ["an undersized up set has no OSD to pad it with", mappingOf([2, 1], [2, 1]), undefined],
  ["an undersized up set has a different primary", mappingOf([2, 1], [2, 1, 3], 1), [1, 2, 3]],
])("chooseFinalActing: %s", (_, mapping, pgTemp) => {
  expect(chooseFinalActing(mapping)).toEqual(pgTemp);
});
