import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { type PgStateName, pgState } from "../../../../cluster/map/pg-state.ts";
import { MAX_PROGRESS_EVENTS, type ProgressEvent } from "../../../../cluster/message/query.ts";
import type { PgSummary } from "../../../../monitor/controller/stats/pg-stats.ts";
import {
  createProgress,
  FINISH_DELAY_MS,
  FINISHED_KEPT_MS,
  GLOBAL_TITLE,
  listProgressEvents,
  MAX_ACTIVE_EVENTS,
  MAX_FINISHED_EVENTS,
  OPEN_TIMEOUT_MS,
  type Progress,
  syncProgress,
  tickProgress,
  updateRemainingWork,
} from "../../../../monitor/controller/stats/progress.ts";
import {
  next,
  osdMap,
  pg,
  withDown,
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
  return {
    pgCount,
    states: counts,
    sums,
    copies: 0,
    unreportedCount,
    pools: new Map(),
  };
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

const OUT = { title: "Rebalancing after osd.1 marked out" };
const IN = { title: "Rebalancing after osd.1 marked in" };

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

describe("work that waits for a down OSD", () => {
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

describe("limits", () => {
  test("on active events evict an event without work, or else the oldest event", () => {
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

  test("on finished events evict the oldest", () => {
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
        for (const { number, tracker } of progress.tasks) {
          const mine = works.filter(({ task }) => task.number === number);
          expect(tracker.remaining).toBe(
            mine.reduce((sum, { replicaCount }) => sum + replicaCount, 0),
          );
          expect(tracker.total - tracker.remaining).toBeGreaterThanOrEqual(done.get(number) ?? 0);
          done.set(number, tracker.total - tracker.remaining);
        }
        expect(works.every(({ task }) => progress.tasks.includes(task))).toBe(true);
      }
    }),
    { numRuns: 300 },
  );
});
