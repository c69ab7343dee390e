import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import type { PgSituation } from "../../../../cluster/map/pg-interval.ts";
import {
  forfeitOf,
  type PriorSet,
  priorSet,
  withInterval,
  writtenInterval,
} from "../../../../osd/pg/state/past-intervals.ts";
import { PAST_INTERVALS_MAX, type PastInterval } from "../../../../osd/pg/state/pg-info.ts";
import { osdMapWorld } from "../../../cluster/map/osd-map-world.ts";
import { osdIds } from "../../../cluster/map/world.ts";

const OSDS = 6;
const TREE = { racks: 1, hosts: OSDS, osds: 1 };
const NEVER = { started: epoch(0), clean: epoch(0) };

const interval = (first: number, last: number, ...acting: number[]): PastInterval => ({
  first: epoch(first),
  last: epoch(last),
  acting: osdIds(acting),
  primary: osdId(acting[0] ?? 0),
});

/** What is different about some OSDs; the others are up and have been since epoch 1. */
function mapOf(different: Readonly<Record<number, Partial<OsdInfo>>>): OsdMap {
  return osdMapWorld(TREE, { osd: (id) => different[id] ?? {} });
}

function shown({ asked, awaited }: PriorSet): { asked: number[]; awaited: number[] } {
  return { asked: [...asked].sort(), awaited: [...awaited].sort() };
}

const DOWN = { up: false };
const WORLD = mapOf({});

describe("an interval counts as written to", () => {
  const situation = (acting: readonly number[]): PgSituation => {
    const set = {
      osds: osdIds(acting),
      primary: acting.length === 0 ? undefined : osdId(acting[0] ?? 0),
    };
    return { up: set, acting: set, size: 3, minSize: 2, pgNum: 8, upFrom: [] };
  };

  test.each([
    ["when its primary was known to be alive in it", [1, 2], 7, [1, 2]],
    ["not when its primary never was", [1, 2], 6, undefined],
    ["not with fewer members than a write needs", [1], 7, undefined],
    ["not without any", [], 7, undefined],
  ])("%s", (_, acting, upThru, members) => {
    const last = mapOf({ 1: { upThru: epoch(upThru) } });
    const written = writtenInterval(last, situation(acting), epoch(7));
    expect(written).toEqual(members && { ...interval(7, last.epoch, ...members) });
  });
});

describe("before a PG goes on", () => {
  const ask = (
    different: Parameters<typeof mapOf>[0],
    intervals: readonly PastInterval[],
    started = 0,
  ): ReturnType<typeof shown> =>
    shown(
      priorSet({
        map: mapOf(different),
        history: { ...NEVER, started: epoch(started) },
        intervals,
      }),
    );

  test("a survivor of every interval is asked", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(ask({ 2: DOWN }, intervals)).toEqual({ asked: [1, 3], awaited: [] });
    expect(ask({ 1: DOWN, 2: DOWN }, intervals)).toEqual({ asked: [3], awaited: [1, 2] });
  });

  test("nobody needs to hear of what was before the last active interval", () => {
    const intervals = [interval(5, 6, 1, 2), interval(7, 8, 2, 3)];
    expect(ask({ 1: DOWN, 2: DOWN }, intervals, 7)).toEqual({ asked: [3], awaited: [] });
  });

  test("an OSD that was emptied is no survivor, though it is up (C6)", () => {
    const reborn = { born: epoch(9) };
    expect(ask({ 1: reborn, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({
      asked: [],
      awaited: [1, 2],
    });
    expect(ask({ 1: reborn }, [interval(5, 6, 1, 2)])).toEqual({ asked: [2], awaited: [] });
  });

  test("giving up one member gives up nothing that another one has", () => {
    const lost = { ...DOWN, lostAt: epoch(9) };
    expect(ask({ 1: lost, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({ asked: [], awaited: [2] });
    expect(ask({ 1: lost, 2: lost }, [interval(5, 6, 1, 2)])).toEqual({ asked: [], awaited: [] });
    // An id that is gone was given up, too.
    expect(ask({ 2: DOWN }, [interval(5, 6, OSDS, 2)])).toEqual({ asked: [], awaited: [2] });
  });

  test("what was given up counts when it comes back all the same", () => {
    const lost = { lostAt: epoch(9) };
    expect(ask({ 1: lost, 2: DOWN }, [interval(5, 6, 1, 2)])).toEqual({ asked: [1], awaited: [] });
  });

  test("an OSD that was given up before an interval has to come back for that", () => {
    const lost = { ...DOWN, lostAt: epoch(4) };
    expect(ask({ 1: lost }, [interval(5, 6, 1)])).toEqual({ asked: [], awaited: [1] });
  });
});

test("what had a PG is given up when an operator said so, and nobody else is away", () => {
  const lost = { ...DOWN, lostAt: epoch(9) };
  const intervals = [interval(3, 4, 3), interval(5, 6, 1, 2)];
  const forfeit = (osds: Parameters<typeof mapOf>[0]) =>
    forfeitOf({ map: mapOf(osds), history: NEVER, intervals });
  expect(forfeit({})).toEqual({ isGiven: false, away: new Set() });
  expect(forfeit({ 1: lost })).toEqual({ isGiven: true, away: new Set() });
  expect(forfeit({ 1: lost, 3: DOWN })).toEqual({ isGiven: true, away: new Set([3]) });
});

test("intervals before the PG was clean are forgotten", () => {
  const known = [interval(1, 2, 1), interval(3, 4, 2)];
  const history = { started: epoch(4), clean: epoch(4) };
  const added = interval(5, 5, 3);
  expect(withInterval(known, history, added, mapOf({}))).toEqual([known[1], added]);
});

/** Every order of every few of them. */
function castsOf(members: readonly number[]): number[][] {
  return members.flatMap((first) => {
    const others = castsOf(members.filter((member) => member !== first));
    return [[first], ...others.map((rest) => [first, ...rest])];
  });
}

test("however many others a PG has while it waits for somebody, it goes on waiting", () => {
  let kept: readonly PastInterval[] = [interval(1, 1, 0, 1)];
  let now = 1;
  for (const cast of castsOf([0, 1, 2, 3, 4, 5]).filter(({ length }) => length > 2)) {
    now += 1;
    kept = withInterval(kept, NEVER, interval(now, now, ...cast), WORLD);
  }
  expect([now, kept.length]).toEqual([1921, PAST_INTERVALS_MAX]);
  const map = mapOf({ 0: DOWN, 1: DOWN });
  const { awaited } = shown(priorSet({ map, history: NEVER, intervals: kept }));
  expect(awaited).toEqual([0, 1]);
});

test("however often a PG goes back and forth, its list stays short and says the same", () => {
  const some = fc.nat(OSDS - 1);
  const step = fc.record({
    acting: fc.uniqueArray(some, { minLength: 1, maxLength: 2 }),
    isStarted: fc.boolean(),
    /** Between this interval and the next one. */
    emptied: fc.option(some, { freq: 3 }),
    lost: fc.option(some, { freq: 3 }),
  });
  const ups = fc.array(fc.boolean(), { minLength: OSDS, maxLength: OSDS });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), ups, (steps, isUp) => {
      const osds = new Map(WORLD.osds);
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
        if (isStarted) history = { ...history, started: added.first };
        kept = withInterval(kept, history, added, { osds });
        all.push(added);
        change(emptied, { born: epoch(now + 1) });
        change(lost, { lostAt: epoch(now + 1) });
      }
      for (const [osd, up] of isUp.entries()) change(osd, { up });
      const map = { ...WORLD, osds };
      const [short, long] = [kept, all].map((intervals) =>
        shown(priorSet({ map, history, intervals })),
      );
      expect(short?.awaited).toEqual(long?.awaited);
      expect(short?.asked).toEqual(expect.arrayContaining(long?.asked ?? []));
    }),
    { numRuns: 500 },
  );
  let kept: readonly PastInterval[] = [];
  for (let now = 1; now < 1_000; now++) {
    kept = withInterval(kept, NEVER, interval(now, now, now % 3, (now + 1) % 3), WORLD);
  }
  expect(kept).toHaveLength(3);
});
