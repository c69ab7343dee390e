import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { MAX_PROGRESS_EVENTS, type ProgressEvent } from "../../../cluster/message/query.ts";
import type { PgSummary } from "../../../controller/stats/pg-stats.ts";
import {
  changeRemaining,
  createProgress,
  createTracker,
  ETA_AFTER_MS,
  FINISH_DELAY_MS,
  FINISHED_KEPT_MS,
  findCause,
  GLOBAL_TITLE,
  listProgressEvents,
  MAX_ACTIVE_EVENTS,
  MAX_FINISHED_EVENTS,
  OPEN_TIMEOUT_MS,
  type Progress,
  sampleTracker,
  syncProgress,
  type Tracker,
  tickProgress,
  trackerStatus,
  updateRemainingWork,
} from "../../../controller/stats/progress.ts";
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

const MAP = osdMap({ pools: { 1: {}, 2: {} } });

function summary(
  states: readonly (readonly [readonly PgStateName[], number])[],
  unreportedCount = 0,
): PgSummary {
  const counts = new Map(states.map(([names, count]) => [pgState(...names), count]));
  const pgCount = states.reduce((sum, [, count]) => sum + count, 0);
  const sums = { objects: 0, bytes: 0, degraded: 0, misplaced: 0, unfound: 0, scrubErrors: 0 };
  return { pgCount, states: counts, sums, copies: 0, unreportedCount, pools: new Map() };
}

const CLEAN = summary([[["active", "clean"], 16]]);

let progress: Progress;
let map: OsdMap;
beforeEach(() => {
  progress = createProgress();
  map = MAP;
});

function publish(after: OsdMap, nowMs = 0): number {
  const published = next(after);
  syncProgress(progress, { before: map, after: published }, nowMs);
  map = published;
  return published.epoch;
}

/** Reports the remaining work per PG. */
function sendReport(
  work: Readonly<Record<string, number>>,
  nowMs = 0,
  at: number = map.epoch,
): void {
  const reports = Object.entries(work).map(([text, replicaCount]) => {
    return { pg: pg(text), epoch: epoch(at), replicaCount };
  });
  updateRemainingWork(progress, reports, nowMs);
}

function tick(nowMs: number, pgs: PgSummary = CLEAN): void {
  tickProgress(progress, pgs, nowMs);
}

function listedEvents(nowMs = 0): (Partial<ProgressEvent> & { title: string })[] {
  return listProgressEvents(progress, nowMs).map(({ title, done, total, finishedAgoMs }) => ({
    title,
    done,
    total,
    ...(finishedAgoMs !== undefined && { finishedAgoMs }),
  }));
}

const OUT = { title: "Rebalancing: osd.1 marked out" };
const IN = { title: "Rebalancing: osd.1 marked in" };

describe("a progress event", () => {
  test("appears only once a PG reports work", () => {
    publish(withOut(map, 1));
    expect(listedEvents()).toEqual([]);
    sendReport({ "1.0": 6, "1.1": 4 });
    sendReport({ "1.0": 3 });
    expect(listedEvents()).toEqual([{ ...OUT, done: 3, total: 10 }]);
  });

  test("is dropped if its epoch moves nothing", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 0 });
    tick(OPEN_TIMEOUT_MS - 1);
    expect(progress.tasks.length).toBe(1);
    tick(OPEN_TIMEOUT_MS);
    expect(progress.tasks.length).toBe(0);
  });

  test("finishes after being idle for FINISH_DELAY_MS and is then kept for an hour", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 6 }, 100);
    sendReport({ "1.0": 0 }, 1_000);
    tick(1_000 + FINISH_DELAY_MS - 1);
    expect(listedEvents(1_000)).toEqual([{ ...OUT, done: 6, total: 6 }]);
    tick(1_000 + FINISH_DELAY_MS);
    expect(listProgressEvents(progress, 9_000)).toMatchObject([
      { ...OUT, done: 6, total: 6, fraction: 1, startedAgoMs: 9_000, finishedAgoMs: 8_000 },
    ]);
    expect(progress.tasks).toEqual([]);
    tick(1_000 + FINISHED_KEPT_MS - 1);
    expect(listedEvents().length).toBe(1);
    tick(1_000 + FINISHED_KEPT_MS);
    expect(listedEvents()).toEqual([]);
  });

  test("continues, with a larger total, if new work arrives within FINISH_DELAY_MS", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 6 });
    sendReport({ "1.0": 0 }, 1_000);
    sendReport({ "1.1": 2 }, 2_000);
    tick(1_000 + FINISH_DELAY_MS);
    expect(listProgressEvents(progress, 0)).toMatchObject([
      { ...OUT, done: 6, total: 8, grown: 2 },
    ]);
  });

  test("is not assigned new work long after it has gone idle", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 6 }, 1);
    sendReport({ "1.1": 1 }, OPEN_TIMEOUT_MS);
    expect(listedEvents()).toMatchObject([{ total: 7 }]);
    sendReport({ "1.0": 0, "1.1": 0 }, OPEN_TIMEOUT_MS);
    sendReport({ "1.2": 1 }, OPEN_TIMEOUT_MS + 1);
    expect(listedEvents()).toMatchObject([{ total: 7, done: 7 }]);
  });
});

describe("concurrent progress events", () => {
  test("are tracked separately by PG", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 6, "1.1": 6 });
    publish(withReweight(map, 1, { weight: 9 }));
    sendReport({ "2.0": 5 });
    sendReport({ "1.0": 0, "2.0": 4 });
    expect(listedEvents()).toEqual([
      { ...OUT, done: 6, total: 12 },
      { ...IN, done: 1, total: 5 },
    ]);
  });

  test("are assigned work according to the epoch of the PG report", () => {
    const first = publish(withOut(map, 1));
    publish(withReweight(map, 1, { weight: 9 }));
    sendReport({ "1.0": 6 }, 0, first);
    sendReport({ "1.1": 6 }, 0, first - 1);
    expect(listedEvents()).toEqual([{ ...OUT, done: 0, total: 6 }]);
  });
});

describe("recovery that is blocked by a down OSD", () => {
  test("is not shown and not added to an active event", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 6 });
    publish(withDown(map, 2));
    sendReport({ "1.1": 9 });
    expect(listedEvents()).toEqual([{ ...OUT, done: 0, total: 6 }]);
    tick(OPEN_TIMEOUT_MS + 1);
    sendReport({ "1.2": 9 }, OPEN_TIMEOUT_MS + 1);
    expect(listedEvents()).toEqual([{ ...OUT, done: 0, total: 6 }]);
  });

  test("becomes an event when the OSD is marked out", () => {
    publish(withDown(map, 1));
    sendReport({ "1.0": 6, "1.1": 4 });
    expect(listedEvents()).toEqual([]);
    publish(withOut(map, 1));
    sendReport({ "1.0": 5, "1.1": 4 });
    expect(listedEvents()).toEqual([{ ...OUT, done: 0, total: 9 }]);
  });

  test("uses one hidden task for any number of down OSDs", () => {
    for (const osd of [0, 1, 2]) publish(withDown(map, osd));
    expect(progress.tasks.length).toBe(1);
    expect(progress.tasks[0]?.epoch).toBe(MAP.epoch + 1);
  });
});

describe("the global progress event", () => {
  const half = summary([
    [["active", "clean"], 8],
    [["active", "degraded"], 8],
  ]);

  test("counts PGs that are not clean, and ends when all are", () => {
    tick(0, half);
    tick(
      1_000,
      summary([
        [["active", "clean"], 14],
        [["active"], 2],
      ]),
    );
    expect(listedEvents()).toEqual([{ title: GLOBAL_TITLE, done: 6, total: 8 }]);
    tick(2_000);
    tick(2_000 + FINISH_DELAY_MS);
    expect(listedEvents(9_000)).toEqual([
      { title: GLOBAL_TITLE, done: 8, total: 8, finishedAgoMs: 7_000 },
    ]);
  });

  test("increases its total when more PGs become unclean", () => {
    tick(0, half);
    tick(1_000, summary([[["active"], 16]]));
    expect(listProgressEvents(progress, 0)).toMatchObject([{ total: 16, grown: 8, done: 0 }]);
  });

  test("does not start until every PG has reported", () => {
    tick(0, summary([[[], 16]], 16));
    expect(listedEvents()).toEqual([]);
  });
});

test("the work of a deleted pool counts as done", () => {
  publish(withOut(map, 1));
  sendReport({ "1.0": 6, "2.0": 4 });
  publish(withoutPool(map, 1));
  expect(listedEvents()).toEqual([{ ...OUT, done: 6, total: 10 }]);
  sendReport({ "2.0": 0 });
  tick(FINISH_DELAY_MS);
  expect(progress.tasks).toEqual([]);
  expect(progress.work.size).toBe(0);
});

describe("the limit", () => {
  test("on active events evicts an event without work, or else the oldest event", () => {
    publish(withOut(map, 1));
    sendReport({ "1.0": 3 });
    for (let at = 0; at < MAX_ACTIVE_EVENTS; at++)
      publish(withReweight(map, 2, { weight: 10 + at }));
    expect(progress.tasks.length).toBe(MAX_ACTIVE_EVENTS);
    expect(listedEvents()).toEqual([{ ...OUT, done: 0, total: 3 }]);
    // Give every event work, so that the oldest must be evicted.
    progress = createProgress();
    map = withPool(map, 1, { pgNum: 200 });
    for (let at = 0; at <= MAX_ACTIVE_EVENTS; at++) {
      publish(withReweight(map, 2, { weight: 100 + at }));
      sendReport({ [`1.${at.toString(16)}`]: 1 });
    }
    expect(progress.tasks.length).toBe(MAX_ACTIVE_EVENTS);
    expect([...progress.work.values()].map((work) => work.size)).toEqual([MAX_ACTIVE_EVENTS]);
  });

  test("on finished events evicts the oldest", () => {
    for (let at = 0; at < MAX_FINISHED_EVENTS + 5; at++) {
      publish(withReweight(map, 2, { weight: 10 + at }));
      sendReport({ "1.0": 1 });
      sendReport({ "1.0": 0 }, at);
      tick(at + FINISH_DELAY_MS);
    }
    const finished = listProgressEvents(progress, 100_000);
    expect(finished.length).toBe(MAX_FINISHED_EVENTS);
    expect(finished[0]?.id).toBe(`${MAX_FINISHED_EVENTS + 5}`);
    expect(MAX_ACTIVE_EVENTS + MAX_FINISHED_EVENTS + 1).toBeLessThanOrEqual(MAX_PROGRESS_EVENTS);
  });
});

test("an event's remaining work is the sum over its PGs, and completed work never decreases", () => {
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.dictionary(fc.constantFrom("1.0", "1.1", "2.0", "2.1"), fc.nat(9)) },
    { weight: 1, arbitrary: fc.constantFrom("out", "in", "down", "delete", "tick") },
  );
  fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      progress = createProgress();
      map = MAP;
      const done = new Map<number, number>();
      for (const [at, one] of steps.entries()) {
        if (typeof one === "object") sendReport(one, at * 2_000);
        else if (one === "out") publish(withOut(map, 1), at * 2_000);
        else if (one === "in") publish(withReweight(map, 1, { weight: 1 + at }), at * 2_000);
        else if (one === "down") publish(withDown(map, at % 4), at * 2_000);
        else if (one === "delete") publish(withoutPool(map, 2), at * 2_000);
        else tick(at * 2_000);
        const works = [...progress.work.values()].flatMap((work) => [...work.values()]);
        for (const { id, tracker } of progress.tasks) {
          const taskWork = works.filter(({ task }) => task.id === id);
          expect(tracker.remaining).toBe(
            taskWork.reduce((sum, { replicaCount }) => sum + replicaCount, 0),
          );
          expect(tracker.total - tracker.remaining).toBeGreaterThanOrEqual(done.get(id) ?? 0);
          done.set(id, tracker.total - tracker.remaining);
        }
        expect(works.every(({ task }) => progress.tasks.includes(task))).toBe(true);
      }
    }),
    { numRuns: 300 },
  );
});

const NOT_GROWTH = { isGrowth: false };

/** Works through 1,000 units at `perSecond`, in bursts every `everyMs`. */
function run(everyMs: number, untilMs: number, perSecond = 10): Tracker {
  const tracker = createTracker(0);
  changeRemaining(tracker, 1_000, NOT_GROWTH, 0);
  for (let nowMs = 50; nowMs <= untilMs; nowMs += 50) {
    if (nowMs % everyMs === 0) {
      changeRemaining(tracker, (-perSecond * everyMs) / 1000, NOT_GROWTH, nowMs);
    }
    sampleTracker(tracker, nowMs);
  }
  return tracker;
}

let tracker: Tracker;

beforeEach(() => {
  tracker = createTracker(0);
});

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
      const remaining = 1_000 - 10 * Math.floor(nowMs / 5_000) * 5;
      expect(etaMs / (remaining * 100)).toBeGreaterThan(0.8);
      expect(etaMs / (remaining * 100)).toBeLessThan(1.25);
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
function runFor(fromMs: number, seconds: number, perSecond: number): number {
  const untilMs = fromMs + 1_000 * seconds;
  for (let nowMs = fromMs + 1_000; nowMs <= untilMs; nowMs += 1_000) {
    changeRemaining(tracker, -perSecond, NOT_GROWTH, nowMs);
    sampleTracker(tracker, nowMs);
  }
  return untilMs;
}

describe("a completion time estimate with stalls", () => {
  test("ignores the initial wait", () => {
    changeRemaining(tracker, 1_000, NOT_GROWTH, 0);
    const startMs = runFor(0, 60, 0);
    runFor(startMs, 5, 10);
    expect(trackerStatus(tracker).etaMs).toBe(95_000);
  });

  test("follows a change of rate within 15 seconds", () => {
    changeRemaining(tracker, 10_000, NOT_GROWTH, 0);
    const slowMs = runFor(0, 60, 100);
    runFor(slowMs, 15, 10);
    expect(trackerStatus(tracker).perSecond).toBeLessThan(50);
  });

  test("grows during a stall and is then withdrawn", () => {
    changeRemaining(tracker, 101, NOT_GROWTH, 0);
    let nowMs = runFor(0, 10, 10);
    const estimates = [trackerStatus(tracker).etaMs ?? 0];
    for (let step = 0; step < 2; step++) {
      nowMs = runFor(nowMs, 10, 0);
      estimates.push(trackerStatus(tracker).etaMs ?? 0);
    }
    expect(estimates).toEqual(estimates.toSorted((left, right) => left - right));
    runFor(nowMs, 10, 0);
    expect(trackerStatus(tracker)).toMatchObject({ perSecond: 0, etaMs: undefined });
  });
});

describe("the total amount of work", () => {
  test("includes the work found before any progress", () => {
    changeRemaining(tracker, 5, NOT_GROWTH, 0);
    changeRemaining(tracker, 7, NOT_GROWTH, 1);
    expect(trackerStatus(tracker)).toMatchObject({ total: 12, grown: 0, done: 0 });
  });

  test("records growth if work is found later", () => {
    changeRemaining(tracker, 10, NOT_GROWTH, 0);
    changeRemaining(tracker, -5, NOT_GROWTH, 1);
    changeRemaining(tracker, 10, NOT_GROWTH, 2);
    expect(trackerStatus(tracker)).toMatchObject({ total: 20, grown: 10, done: 5, fraction: 0.25 });
  });

  test("records growth if known work increases", () => {
    changeRemaining(tracker, 10, NOT_GROWTH, 0);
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

test("a tracker records when the remaining work reached 0", () => {
  changeRemaining(tracker, 0, NOT_GROWTH, 1);
  expect(tracker.finishedAtMs).toBeUndefined();
  changeRemaining(tracker, 3, NOT_GROWTH, 2);
  changeRemaining(tracker, -3, NOT_GROWTH, 3);
  changeRemaining(tracker, 0, NOT_GROWTH, 4);
  expect(tracker.finishedAtMs).toBe(3);
  changeRemaining(tracker, 1, NOT_GROWTH, 5);
  expect(tracker.finishedAtMs).toBeUndefined();
});

test("inexact sums never make the remaining work negative", () => {
  changeRemaining(tracker, 2 ** 53, NOT_GROWTH, 0);
  changeRemaining(tracker, 1, NOT_GROWTH, 0);
  changeRemaining(tracker, -(2 ** 53), NOT_GROWTH, 0);
  changeRemaining(tracker, -1, NOT_GROWTH, 0);
  expect(tracker.remaining).toBe(0);
});

describe("findCause", () => {
  const MAP = osdMap({ tree: { racks: 1, hosts: 6, osds: 1 }, pools: { 1: { name: "a" } } });
  const OUT = withOut(MAP, 1, 2);

  const PURGED = { ...MAP, reweights: new Map([...MAP.reweights].filter(([osd]) => osd !== 3)) };
  const BACK_IN = withReweight(OUT, 1, { weight: 5 });

  test.each<[string, OsdMap, OsdMap]>([
    ["osd.3 marked out", MAP, withOut(MAP, 3)],
    ["osd.3 marked out", MAP, PURGED],
    ["osd.1, osd.2 marked out", MAP, OUT],
    ["osd.0, osd.1, osd.2 and 2 more marked out", MAP, withOut(MAP, 0, 1, 2, 3, 4)],
    ["osd.1 marked in", OUT, BACK_IN],
    ["osd.4 reweighted", MAP, withReweight(MAP, 4, { weight: 5 })],
    ["osd.5 marked out, osd.1 marked in", OUT, withOut(BACK_IN, 5)],
    ["CRUSH map changed", MAP, { ...MAP, crush: { ...MAP.crush } }],
    ["pool 'a' resized to 2", MAP, withPool(MAP, 1, { name: "a", size: 2 })],
  ])("opens the event 'Rebalancing: %s'", (cause, before, after) => {
    expect(findCause(before, next(after))).toEqual({ title: `Rebalancing: ${cause}` });
  });

  test("new upmaps open an event", () => {
    const pgUpmapItems = pgTable([[pg("1.0"), [{ from: osdId(0), to: osdId(1) }]]]);
    expect(findCause(MAP, next({ ...MAP, pgUpmapItems }))).toEqual({
      title: "Balancing with upmaps",
    });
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
