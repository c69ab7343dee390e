import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import type { PgMapping } from "../../../../cluster/map/pg-interval.ts";
import {
  addPastInterval,
  buildPriorSet,
  findLostOsds,
  type PriorSet,
  toPastInterval,
} from "../../../../osd/pg/state/past-intervals.ts";
import { MAX_PAST_INTERVALS, type PastInterval } from "../../../../osd/pg/state/pg-info.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { osdIds } from "../../../cluster/map/placement-fixture.ts";

const OSDS = 6;
const TREE = { racks: 1, hosts: OSDS, osds: 1 };
const NEVER = { lastIntervalStarted: epoch(0), lastIntervalClean: epoch(0) };

const interval = (first: number, last: number, ...acting: number[]): PastInterval => ({
  first: epoch(first),
  last: epoch(last),
  acting: osdIds(acting),
  primary: osdId(acting[0] ?? 0),
});

/** Builds a map with overrides for some OSDs. The others have been up since epoch 1. */
function mapOf(overrides: Readonly<Record<number, Partial<OsdInfo>>>): OsdMap {
  return buildOsdMap(TREE, { osd: (id) => overrides[id] ?? {} });
}

function sorted({ probe, blockedBy }: PriorSet): {
  probe: number[];
  blockedBy: number[];
} {
  return { probe: [...probe].sort(), blockedBy: [...blockedBy].sort() };
}

const DOWN = { up: false };
const MAP = mapOf({});

describe("an interval may have accepted writes", () => {
  const mappingOf = (acting: readonly number[]): PgMapping => {
    const set = {
      osds: osdIds(acting),
      primary: acting.length === 0 ? undefined : osdId(acting[0] ?? 0),
    };
    return { up: set, acting: set, size: 3, minSize: 2, pgNum: 8, upFrom: [] };
  };

  test.each([
    ["if up_thru was recorded for its primary", [1, 2], 7, [1, 2]],
    ["unless up_thru is older than the interval", [1, 2], 6, undefined],
    ["unless it was below min_size", [1], 7, undefined],
    ["unless its acting set was empty", [], 7, undefined],
  ])("%s", (_, acting, upThru, members) => {
    const last = mapOf({ 1: { upThru: epoch(upThru) } });
    const written = toPastInterval(last, mappingOf(acting), epoch(7));
    expect(written).toEqual(members && { ...interval(7, last.epoch, ...members) });
  });
});

describe("the prior set", () => {
  const priorSetOf = (
    overrides: Parameters<typeof mapOf>[0],
    intervals: readonly PastInterval[],
    started = 0,
  ): ReturnType<typeof sorted> =>
    sorted(
      buildPriorSet({
        map: mapOf(overrides),
        history: { ...NEVER, lastIntervalStarted: epoch(started) },
        intervals,
      }),
    );

  test("needs a survivor of every interval", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(priorSetOf({ 2: DOWN }, intervals)).toEqual({ probe: [1, 3], blockedBy: [] });
    expect(priorSetOf({ 1: DOWN, 2: DOWN }, intervals)).toEqual({ probe: [3], blockedBy: [1, 2] });
  });

  test("ignores intervals before lastIntervalStarted", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(priorSetOf({ 1: DOWN, 2: DOWN }, intervals, 7)).toEqual({ probe: [3], blockedBy: [] });
  });

  test("does not count an OSD with a new store as a survivor (C6)", () => {
    const newStore = { born: epoch(9) };
    expect(priorSetOf({ 1: newStore, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({
      probe: [],
      blockedBy: [1, 2],
    });
    expect(priorSetOf({ 1: newStore }, [interval(5, 6, 1, 2)])).toEqual({
      probe: [2],
      blockedBy: [],
    });
  });

  test("still waits for the other members when one is marked lost", () => {
    const lost = { ...DOWN, lostAt: epoch(9) };
    expect(priorSetOf({ 1: lost, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({
      probe: [],
      blockedBy: [2],
    });
    expect(priorSetOf({ 1: lost, 2: lost }, [interval(5, 6, 1, 2)])).toEqual({
      probe: [],
      blockedBy: [],
    });
    // An OSD that was removed from the map also counts as lost.
    expect(priorSetOf({ 2: DOWN }, [interval(5, 6, OSDS, 2)])).toEqual({
      probe: [],
      blockedBy: [2],
    });
  });

  test("includes a lost OSD that comes back", () => {
    const lost = { lostAt: epoch(9) };
    expect(priorSetOf({ 1: lost, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({
      probe: [1],
      blockedBy: [],
    });
  });

  test("waits for an OSD that was marked lost only before the interval", () => {
    const lost = { ...DOWN, lostAt: epoch(4) };
    expect(priorSetOf({ 1: lost }, [interval(5, 6, 1)])).toEqual({ probe: [], blockedBy: [1] });
  });
});

test("findLostOsds reports whether any member is lost and which others are down", () => {
  const lost = { ...DOWN, lostAt: epoch(9) };
  const intervals = [interval(3, 4, 3), interval(5, 6, 1, 2)];
  const lostOsds = (osds: Parameters<typeof mapOf>[0]) =>
    findLostOsds({ map: mapOf(osds), history: NEVER, intervals });
  expect(lostOsds({})).toEqual({ hasLost: false, down: new Set() });
  expect(lostOsds({ 1: lost })).toEqual({ hasLost: true, down: new Set() });
  expect(lostOsds({ 1: lost, 3: DOWN })).toEqual({ hasLost: true, down: new Set([3]) });
});

test("intervals before the PG was last clean are dropped", () => {
  const known = [interval(1, 2, 1), interval(3, 4, 2)];
  const history = { lastIntervalStarted: epoch(4), lastIntervalClean: epoch(4) };
  const added = interval(5, 5, 3);
  expect(addPastInterval(known, history, added, mapOf({}))).toEqual([known[1], added]);
});

/** Returns all permutations of all non-empty subsets. */
function actingSetsOf(members: readonly number[]): number[][] {
  return members.flatMap((first) => {
    const others = actingSetsOf(members.filter((member) => member !== first));
    return [[first], ...others.map((rest) => [first, ...rest])];
  });
}

test("a down PG stays down when its past intervals exceed the size limit", () => {
  let kept: readonly PastInterval[] = [interval(1, 1, 0, 1)];
  let now = 1;
  for (const acting of actingSetsOf([0, 1, 2, 3, 4, 5]).filter(({ length }) => length > 2)) {
    now += 1;
    kept = addPastInterval(kept, NEVER, interval(now, now, ...acting), MAP);
  }
  expect([now, kept.length]).toEqual([1921, MAX_PAST_INTERVALS]);
  const map = mapOf({ 0: DOWN, 1: DOWN });
  const { blockedBy } = sorted(buildPriorSet({ map, history: NEVER, intervals: kept }));
  expect(blockedBy).toEqual([0, 1]);
});

test("merging intervals keeps the list short and preserves the prior set", () => {
  const some = fc.nat(OSDS - 1);
  const step = fc.record({
    acting: fc.uniqueArray(some, { minLength: 1, maxLength: 2 }),
    isStarted: fc.boolean(),
    /** Applied between this interval and the next. */
    emptied: fc.option(some, { freq: 3 }),
    lost: fc.option(some, { freq: 3 }),
  });
  const ups = fc.array(fc.boolean(), { minLength: OSDS, maxLength: OSDS });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), ups, (steps, isUp) => {
      const osds = new Map(MAP.osds);
      const change = (osd: number | null, given: Partial<OsdInfo>): void => {
        const info = osds.get(osdId(osd ?? 0)) as OsdInfo;
        if (osd !== null) osds.set(osdId(osd), { ...info, ...given });
      };
      let history = NEVER;
      let kept: readonly PastInterval[] = [];
      const all: PastInterval[] = [];
      for (const [index, { acting, isStarted, emptied, lost }] of steps.entries()) {
        const now = 2 * index + 1;
        const added = interval(now, now, ...acting);
        if (isStarted) history = { ...history, lastIntervalStarted: added.first };
        kept = addPastInterval(kept, history, added, { osds });
        all.push(added);
        change(emptied, { born: epoch(now + 1) });
        change(lost, { lostAt: epoch(now + 1) });
      }
      for (const [osd, up] of isUp.entries()) change(osd, { up });
      const map = { ...MAP, osds };
      const [short, long] = [kept, all].map((intervals) =>
        sorted(buildPriorSet({ map, history, intervals })),
      );
      expect(short?.blockedBy).toEqual(long?.blockedBy);
      expect(short?.probe).toEqual(expect.arrayContaining(long?.probe ?? []));
    }),
    { numRuns: 500 },
  );
  let kept: readonly PastInterval[] = [];
  for (let now = 1; now < 1_000; now++) {
    kept = addPastInterval(kept, NEVER, interval(now, now, now % 3, (now + 1) % 3), MAP);
  }
  expect(kept).toHaveLength(3);
});
