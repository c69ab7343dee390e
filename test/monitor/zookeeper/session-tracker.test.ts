import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { SessionTracker } from "../../../monitor/zookeeper/session-tracker.ts";

function tracker(...timeouts: number[]): SessionTracker {
  const sessions = new SessionTracker();
  sessions.reset(
    timeouts.map((timeoutMs, index) => ({ id: index + 1, timeoutMs })),
    0,
  );
  return sessions;
}

test("a session expires once, when a quorum confirms a heartbeat sent after its deadline", () => {
  const sessions = tracker(100, 200);
  expect(sessions.takeExpired(100)).toEqual([]);
  expect(sessions.takeExpired(101)).toEqual([1]);
  expect(sessions.takeExpired(150)).toEqual([]);
  expect(sessions.takeExpired(1000)).toEqual([2]);
});

test("a touch restarts the timeout", () => {
  const sessions = tracker(100, 100);
  sessions.touchAll([1, 99], 80);
  expect(sessions.takeExpired(150)).toEqual([2]);
  expect(sessions.takeExpired(181)).toEqual([1]);
});

test("a new leader gives every session a full timeout", () => {
  const sessions = tracker(100);
  sessions.reset([{ id: 1, timeoutMs: 100 }], 90);
  expect(sessions.takeExpired(150)).toEqual([]);
  expect(sessions.takeExpired(191)).toEqual([1]);
});

test("a touch never shortens an extended deadline", () => {
  const sessions = tracker(100);
  sessions.delay(5000);
  sessions.touch(1, 10);
  expect(sessions.takeExpired(5_100)).toEqual([]);
  expect(sessions.takeExpired(5_101)).toEqual([1]);
});

describe("cancelExpiry", () => {
  test("lets takeExpired return the session again", () => {
    const sessions = tracker(100);
    expect(sessions.takeExpired(101)).toEqual([1]);
    sessions.cancelExpiry(1);
    sessions.cancelExpiry(1);
    expect(sessions.takeExpired(102)).toEqual([1]);
    expect(sessions.takeExpired(103)).toEqual([]);
  });

  test("ignores a session that has closed", () => {
    const sessions = tracker(100);
    sessions.close(1);
    sessions.cancelExpiry(1);
    expect(sessions.takeExpired(1000)).toEqual([]);
    expect(sessions.count).toBe(0);
  });
});

test("a reattached session gets its new timeout, shorter or longer", () => {
  const sessions = tracker(100, 100);
  sessions.open(1, 10, 50);
  sessions.open(2, 500, 50);
  expect(sessions.takeExpired(61)).toEqual([1]);
  expect(sessions.takeExpired(500)).toEqual([]);
  expect(sessions.deadlines()).toEqual([
    { session: 1, deadlineMs: 60 },
    { session: 2, deadlineMs: 550 },
  ]);
});

test("a session that reattaches while expiring is tracked again", () => {
  const sessions = tracker(100);
  expect(sessions.takeExpired(101)).toEqual([1]);
  sessions.open(1, 100, 110);
  expect(sessions.takeExpired(210)).toEqual([]);
  expect(sessions.takeExpired(211)).toEqual([1]);
});

test("the tracker matches a scan of all deadlines", async () => {
  const id = fc.integer({ min: 1, max: 5 });
  const event = fc.oneof(
    fc.record({
      type: fc.constant("open" as const),
      id,
      timeoutMs: fc.integer({ min: 1, max: 50 }),
    }),
    fc.record({ type: fc.constant("touch" as const), id }),
    fc.record({ type: fc.constant("close" as const), id }),
    fc.record({ type: fc.constant("delay" as const), lateMs: fc.integer({ min: 0, max: 30 }) }),
    fc.record({ type: fc.constant("round" as const) }),
  );
  const run = fc.array(fc.tuple(fc.integer({ min: 0, max: 20 }), event), { maxLength: 80 });
  await fc.assert(
    fc.property(run, (events) => {
      const sessions = new SessionTracker();
      const model = new Map<number, { deadline: number; timeout: number; isExpiring: boolean }>();
      let nowMs = 0;
      for (const [elapsedMs, step] of events) {
        nowMs += elapsedMs;
        if (step.type === "open") {
          sessions.open(step.id, step.timeoutMs, nowMs);
          const deadline = nowMs + step.timeoutMs;
          model.set(step.id, { deadline, timeout: step.timeoutMs, isExpiring: false });
        } else if (step.type === "touch") {
          sessions.touch(step.id, nowMs);
          const tracked = model.get(step.id);
          if (tracked !== undefined) {
            tracked.deadline = Math.max(tracked.deadline, nowMs + tracked.timeout);
          }
        } else if (step.type === "close") {
          sessions.close(step.id);
          model.delete(step.id);
        } else if (step.type === "delay") {
          sessions.delay(step.lateMs);
          for (const tracked of model.values()) tracked.deadline += step.lateMs;
        } else {
          const expected: number[] = [];
          for (const [each, tracked] of model) {
            if (tracked.isExpiring || tracked.deadline >= nowMs) continue;
            tracked.isExpiring = true;
            expected.push(each);
          }
          expect(sessions.takeExpired(nowMs).sort()).toEqual(expected.sort());
        }
      }
    }),
    { numRuns: 2_000 },
  );
});
