import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { findCause } from "../../../../monitor/controller/stats/progress.ts";
import {
  changeRemaining,
  createTracker,
  ETA_AFTER_MS,
  sampleTracker,
  type Tracker,
  trackerStatus,
} from "../../../../monitor/controller/stats/progress-tracker.ts";
import {
  next,
  osdMap,
  pg,
  withDown,
  withOsd,
  withOut,
  withoutPool,
  withPool,
  withReweight,
} from "./stats-fixture.ts";

const FOUND = { isGrowth: false };

/** Works through 1,000 units at `perSecond`, in bursts every `everyMs`. */
function run(everyMs: number, untilMs: number, perSecond = 10): Tracker {
  const tracker = createTracker(0);
  changeRemaining(tracker, 1_000, FOUND, 0);
  for (let nowMs = 50; nowMs <= untilMs; nowMs += 50) {
    if (nowMs % everyMs === 0) {
      changeRemaining(tracker, (-perSecond * everyMs) / 1000, FOUND, nowMs);
    }
    sampleTracker(tracker, nowMs);
  }
  return tracker;
}

describe("a completion time estimate", () => {
  test("is accurate from the start for steady work", () => {
    const { etaMs, perSecond, fraction } = trackerStatus(run(100, 6_000));
    expect(perSecond).toBeCloseTo(10);
    expect(etaMs).toBe(94_000);
    expect(fraction).toBeCloseTo(0.06);
  });

  test("stays close for bursty work", () => {
    for (let nowMs = 40_000; nowMs <= 50_000; nowMs += 1_000) {
      const { etaMs = 0 } = trackerStatus(run(5_000, nowMs));
      const left = 1_000 - 10 * Math.floor(nowMs / 5_000) * 5;
      expect(etaMs / (left * 100)).toBeGreaterThan(0.8);
      expect(etaMs / (left * 100)).toBeLessThan(1.25);
    }
  });

  test.each([
    ["before the rate is known", run(100, ETA_AFTER_MS - 50)],
    ["without progress", run(1_000_000, 20_000)],
    ["beyond a year", run(1_000, 10_000, 0.00001)],
    ["when all is done", run(1_000, 100_000)],
  ])("is not given %s", (_, tracker) => {
    expect(trackerStatus(tracker).etaMs).toBeUndefined();
  });
});

/** Completes `perSecond` units at the end of each second. Returns the end time. */
function runFor(tracker: Tracker, fromMs: number, seconds: number, perSecond: number): number {
  const untilMs = fromMs + 1_000 * seconds;
  for (let nowMs = fromMs + 1_000; nowMs <= untilMs; nowMs += 1_000) {
    changeRemaining(tracker, -perSecond, FOUND, nowMs);
    sampleTracker(tracker, nowMs);
  }
  return untilMs;
}

describe("a completion time estimate with stalls", () => {
  test("ignores the initial wait", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 1_000, FOUND, 0);
    const movesMs = runFor(tracker, 0, 60, 0);
    runFor(tracker, movesMs, 5, 10);
    expect(trackerStatus(tracker).etaMs).toBe(95_000);
  });

  test("follows a change of rate within 15 seconds", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 10_000, FOUND, 0);
    const slowMs = runFor(tracker, 0, 60, 100);
    runFor(tracker, slowMs, 15, 10);
    expect(trackerStatus(tracker).perSecond).toBeLessThan(50);
  });

  test("grows during a stall and is then withdrawn", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 101, FOUND, 0);
    let nowMs = runFor(tracker, 0, 10, 10);
    const estimates = [trackerStatus(tracker).etaMs ?? 0];
    for (let step = 0; step < 2; step++) {
      nowMs = runFor(tracker, nowMs, 10, 0);
      estimates.push(trackerStatus(tracker).etaMs ?? 0);
    }
    expect(estimates).toEqual(estimates.toSorted((left, right) => left - right));
    runFor(tracker, nowMs, 10, 0);
    expect(trackerStatus(tracker)).toMatchObject({ perSecond: 0, etaMs: undefined });
  });
});

describe("the total amount of work", () => {
  test("includes the work found before any progress", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 5, FOUND, 0);
    changeRemaining(tracker, 7, FOUND, 1);
    expect(trackerStatus(tracker)).toMatchObject({ total: 12, grown: 0, done: 0 });
  });

  test("records growth if work is found later", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 10, FOUND, 0);
    changeRemaining(tracker, -5, FOUND, 1);
    changeRemaining(tracker, 10, FOUND, 2);
    expect(trackerStatus(tracker)).toMatchObject({
      total: 20,
      grown: 10,
      done: 5,
      fraction: 0.25,
    });
  });

  test("records growth if known work increases", () => {
    const tracker = createTracker(0);
    changeRemaining(tracker, 10, FOUND, 0);
    changeRemaining(tracker, 1, { isGrowth: true }, 1);
    expect(trackerStatus(tracker)).toMatchObject({ total: 11, grown: 1 });
  });
});

test("completed work never decreases, and the completed fraction falls only if the total grows", () => {
  const change = fc.record({ amount: fc.integer({ min: -20, max: 20 }), isGrowth: fc.boolean() });
  fc.assert(
    fc.property(fc.array(change), (changes) => {
      const tracker = createTracker(0);
      let before = trackerStatus(tracker);
      for (const { amount, isGrowth } of changes) {
        changeRemaining(tracker, Math.max(amount, -tracker.remaining), { isGrowth }, 0);
        const now = trackerStatus(tracker);
        expect(now.done).toBeGreaterThanOrEqual(before.done);
        if (now.fraction < before.fraction) expect(now.grown).toBeGreaterThan(before.grown);
        before = now;
      }
    }),
  );
});

test("the idle time is when the remaining work reached 0", () => {
  const tracker = createTracker(0);
  changeRemaining(tracker, 0, FOUND, 1);
  expect(tracker.idleMs).toBeUndefined();
  changeRemaining(tracker, 3, FOUND, 2);
  changeRemaining(tracker, -3, FOUND, 3);
  changeRemaining(tracker, 0, FOUND, 4);
  expect(tracker.idleMs).toBe(3);
  changeRemaining(tracker, 1, FOUND, 5);
  expect(tracker.idleMs).toBeUndefined();
});

test("inexact sums never make the remaining work negative", () => {
  const tracker = createTracker(0);
  changeRemaining(tracker, 2 ** 53, FOUND, 0);
  changeRemaining(tracker, 1, FOUND, 0);
  changeRemaining(tracker, -(2 ** 53), FOUND, 0);
  changeRemaining(tracker, -1, FOUND, 0);
  expect(tracker.remaining).toBe(0);
});

describe("findCause", () => {
  const MAP = osdMap({ tree: { racks: 1, hosts: 6, osds: 1 }, pools: { 1: { name: "a" } } });
  const OUT = withOut(MAP, 1, 2);

  function settings(map: OsdMap, size: number): OsdMap {
    return withPool(map, 1, { name: "a", size });
  }

  test.each<[string, OsdMap, OsdMap, string | undefined]>([
    ["an OSD out", MAP, withOut(MAP, 3), "Rebalancing after osd.3 marked out"],
    ["two OSDs out", MAP, OUT, "Rebalancing after osd.1, osd.2 marked out"],
    [
      "many OSDs out",
      MAP,
      withOut(MAP, 0, 1, 2, 3, 4),
      "Rebalancing after osd.0, osd.1, osd.2 and 2 more marked out",
    ],
    ["an OSD in", OUT, withReweight(OUT, 1, { weight: 5 }), "Rebalancing after osd.1 marked in"],
    ["a reweight", MAP, withReweight(MAP, 4, { weight: 5 }), "Rebalancing after osd.4 reweighted"],
    [
      "one out and one in",
      OUT,
      withOut(withReweight(OUT, 1, { weight: 5 }), 5),
      "Rebalancing after osd.5 marked out, osd.1 marked in",
    ],
    [
      "a purged OSD",
      MAP,
      { ...MAP, reweights: new Map([...MAP.reweights].filter(([osd]) => osd !== 3)) },
      "Rebalancing after osd.3 marked out",
    ],
    [
      "a CRUSH change",
      MAP,
      { ...MAP, crush: { ...MAP.crush } },
      "Rebalancing after the CRUSH map changed",
    ],
    ["a pool resize", MAP, settings(MAP, 2), "Rebalancing after pool 'a' resized to 2"],
    [
      "upmaps",
      MAP,
      { ...MAP, pgUpmapItems: pgTable([[pg("1.0"), [{ from: osdId(0), to: osdId(1) }]]]) },
      "Balancing with upmaps",
    ],
  ])("%s opens an event", (_, before, after, title) => {
    expect(findCause(before, next(after))).toEqual({ title });
  });

  test("an OSD going down opens a hidden task", () => {
    expect(findCause(MAP, next(withDown(MAP, 2)))).toEqual({ title: undefined });
  });

  test.each<[string, OsdMap, OsdMap]>([
    ["nothing", MAP, MAP],
    ["an OSD that comes up", withDown(MAP, 2), MAP],
    ["up_thru", MAP, withOsd(MAP, 1, { upThru: MAP.epoch })],
    ["a primary affinity change", MAP, withReweight(MAP, 1, { primaryAffinity: 5 })],
    ["flags", MAP, { ...MAP, flags: new Set(["noout"]) }],
    ["a pool rename", MAP, withPool(MAP, 1, { name: "b" })],
    ["a new pool", MAP, withPool(MAP, 2)],
    ["a pool deletion", MAP, withoutPool(MAP, 1)],
    ["pg_temp", MAP, { ...MAP, pgTemp: new Map([[poolId(1), new Map([[0, [osdId(1)]]])]]) }],
    ["the first CRUSH map", EMPTY_MAP, { ...EMPTY_MAP, crush: MAP.crush }],
  ])("%s opens no event", (_, before, after) => {
    expect(findCause(before, before === after ? after : next(after))).toBeUndefined();
  });
});
