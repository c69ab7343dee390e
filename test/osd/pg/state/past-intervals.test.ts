import * as fc from "fast-check";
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

/** Builds a map with overrides for anyOsd OSDs. The others have been up since epoch 1. */
function mapOf(overrides: Readonly<Record<number, Partial<OsdInfo>>>): OsdMap {
  return buildOsdMap(TREE, { osd: (id) => overrides[id] ?? {} });
}

function sorted({ probe, blockedBy }: PriorSet) {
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
    return { up: set, acting: set, size: 3, minSize: 2, pgNum: 8, hashBits: 0, upFrom: [] };
  };

  test.each([
    ["if up_thru was recorded for its primary", [1, 2], 7, [1, 2]],
    ["unless up_thru is older than the interval", [1, 2], 6, undefined],
    ["unless it was below min_size", [1], 7, undefined],
    ["unless its acting set was empty", [], 7, undefined],
  ])("%s", (_, acting, upThru, members) => {
    const last = mapOf({ 1: { upThru: epoch(upThru) } });
    const pastInterval = toPastInterval(last, mappingOf(acting), epoch(7));
    expect(pastInterval).toEqual(members && { ...interval(7, last.epoch, ...members) });
  });
});

describe("the prior set", () => {
  const priorSetOf = (
    overrides: Parameters<typeof mapOf>[0],
    intervals: readonly PastInterval[],
    started = 0,
  ) => {
    const history = { ...NEVER, lastIntervalStarted: epoch(started) };
    return sorted(buildPriorSet({ map: mapOf(overrides), history, intervals }));
  };

  test("needs a survivor of every interval", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(priorSetOf({ 2: DOWN }, intervals)).toEqual({ probe: [1, 3], blockedBy: [] });
    expect(priorSetOf({ 1: DOWN, 2: DOWN }, intervals)).toEqual({ probe: [3], blockedBy: [1, 2] });
  });

  test("ignores intervals before lastIntervalStarted", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(priorSetOf({ 1: DOWN, 2: DOWN }, intervals, 7)).toEqual({ probe: [3], blockedBy: [] });
  });

  const NEW_STORE = { born: epoch(9) };
  const LOST = { ...DOWN, lostAt: epoch(9) };

  // Each case lists the states of the OSDs, the interval's members, `probe` and `blockedBy`.
  test.each<[string, Parameters<typeof mapOf>[0], number[], number[], number[]]>([
    [
      "does not count a new store as a survivor (O28)",
      { 1: NEW_STORE, 2: DOWN },
      [1, 2],
      [],
      [1, 2],
    ],
    ["does not probe an OSD with a new store (O28)", { 1: NEW_STORE }, [1, 2], [2], []],
    ["waits for the other members when one is lost", { 1: LOST, 2: DOWN }, [1, 2], [], [2]],
    ["does not wait when all members are lost", { 1: LOST, 2: LOST }, [1, 2], [], []],
    ["treats an OSD that was removed from the map as lost", { 2: DOWN }, [OSDS, 2], [], [2]],
    ["includes a lost OSD that comes back", { 1: { ...LOST, up: true }, 2: DOWN }, [1, 2], [1], []],
    ["ignores a loss from before the interval", { 1: { ...LOST, lostAt: epoch(4) } }, [1], [], [1]],
  ])("%s", (_, osds, members, probe, blockedBy) => {
    expect(priorSetOf(osds, [interval(5, 6, ...members)])).toEqual({ probe, blockedBy });
  });
});

test("findLostOsds reports whether any member is lost and which others are down", () => {
  const lost = { ...DOWN, lostAt: epoch(9) };
  const intervals = [interval(3, 4, 3), interval(5, 6, 1, 2)];
  const lostOsds = (osds: Parameters<typeof mapOf>[0]) =>
    findLostOsds({ map: mapOf(osds), history: NEVER, intervals });
  expect(lostOsds({})).toEqual({ hasLostOsd: false, down: new Set() });
  expect(lostOsds({ 1: lost })).toEqual({ hasLostOsd: true, down: new Set() });
  expect(lostOsds({ 1: lost, 3: DOWN })).toEqual({ hasLostOsd: true, down: new Set([3]) });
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
  let merged: readonly PastInterval[] = [interval(1, 1, 0, 1)];
  let now = 1;
  for (const acting of actingSetsOf([0, 1, 2, 3, 4, 5]).filter(({ length }) => length > 2)) {
    now += 1;
    merged = addPastInterval(merged, NEVER, interval(now, now, ...acting), MAP);
  }
  expect([now, merged.length]).toEqual([1921, MAX_PAST_INTERVALS]);
  const map = mapOf({ 0: DOWN, 1: DOWN });
  const { blockedBy } = sorted(buildPriorSet({ map, history: NEVER, intervals: merged }));
  expect(blockedBy).toEqual([0, 1]);
});

test("merging intervals keeps the list short and preserves the prior set", async () => {
  const anyOsd = fc.nat(OSDS - 1);
  const step = fc.record({
    acting: fc.uniqueArray(anyOsd, { minLength: 1, maxLength: 2 }),
    isStarted: fc.boolean(),
    /** Applied between this interval and the next. */
    wipedOsd: fc.option(anyOsd, { freq: 3 }),
    lost: fc.option(anyOsd, { freq: 3 }),
  });
  const ups = fc.array(fc.boolean(), { minLength: OSDS, maxLength: OSDS });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), ups, (steps, isUp) => {
      const osds = new Map(MAP.osds);
      const change = (osd: number | null, overrides: Partial<OsdInfo>): void => {
        const info = osds.get(osdId(osd ?? 0)) as OsdInfo;
        if (osd !== null) osds.set(osdId(osd), { ...info, ...overrides });
      };
      let history = NEVER;
      let merged: readonly PastInterval[] = [];
      const all: PastInterval[] = [];
      for (const [index, { acting, isStarted, wipedOsd, lost }] of steps.entries()) {
        const now = 2 * index + 1;
        const added = interval(now, now, ...acting);
        if (isStarted) history = { ...history, lastIntervalStarted: added.first };
        merged = addPastInterval(merged, history, added, { osds });
        all.push(added);
        change(wipedOsd, { born: epoch(now + 1) });
        change(lost, { lostAt: epoch(now + 1) });
      }
      for (const [osd, up] of isUp.entries()) change(osd, { up });
      const map = { ...MAP, osds };
      const [short, long] = [merged, all].map((intervals) =>
        sorted(buildPriorSet({ map, history, intervals })),
      );
      expect(short?.blockedBy).toEqual(long?.blockedBy);
      expect(short?.probe).toEqual(expect.arrayContaining(long?.probe ?? []));
    }),
    { numRuns: 500 },
  );
  let merged: readonly PastInterval[] = [];
  for (let now = 1; now < 1_000; now++) {
    merged = addPastInterval(merged, NEVER, interval(now, now, now % 3, (now + 1) % 3), MAP);
  }
  expect(merged).toHaveLength(3);
});
