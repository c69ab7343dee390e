import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { BEAT_MS, nextBeatMs, sleep } from "../../../cluster/base/clock.ts";
import { afterMicrotasks } from "../../../cluster/runtime/after-microtasks.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

const DAY_MS = 86_400_000;

describe("timers", () => {
  beforeEach(() => {
    vi.useFakeTimers();
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  // Columns: the delay, the last time at which it must not have fired, and the time it is due.
  test.each([
    [0, -1, 0],
    [1, 0, 1],
    [1.5, 1, 2],
    [50, 49, 50],
    [2 ** 31 - 1, 2 ** 31 - 2, 2 ** 31 - 1],
    [2 ** 31, 2 ** 31 - 1, 2 ** 31],
    [90 * DAY_MS, 90 * DAY_MS - 1, 90 * DAY_MS],
  ])("after %d ms calls back once, no earlier", (delayMs, tooEarlyMs, dueMs) => {
    const callback = vi.fn();
    realClock.after(delayMs, callback);
    if (tooEarlyMs >= 0) vi.advanceTimersByTime(tooEarlyMs);
    expect(callback).not.toHaveBeenCalled();
    vi.advanceTimersByTime(dueMs - Math.max(0, tooEarlyMs));
    expect(callback).toHaveBeenCalledTimes(1);
    vi.advanceTimersByTime(DAY_MS);
    expect(callback).toHaveBeenCalledTimes(1);
  });

  test("timers with slack are coalesced", () => {
    const firedAtMs: number[] = [];
    const startMs = realClock.nowMs();
    for (const delayMs of [50, 51, 52, 53, 54]) {
      realClock.after(delayMs, () => firedAtMs.push(realClock.nowMs() - startMs), 100);
    }
    for (let ms = 0; ms < 200; ms++) vi.advanceTimersByTime(1);
    expect(firedAtMs).toHaveLength(5);
    expect(Math.min(...firedAtMs)).toBeGreaterThanOrEqual(50);
    expect(Math.max(...firedAtMs)).toBeLessThanOrEqual(156);
    // Two wakeups if the first timer's aligned time is before the last timer is due.
    expect(new Set(firedAtMs).size).toBeLessThanOrEqual(2);
  });

  test("a timer for a beat fires with the timers that have the most slack", () => {
    vi.advanceTimersByTime(nextBeatMs(realClock.nowMs()) + 100 - realClock.nowMs());
    const firedAtMs: number[] = [];
    const record = () => firedAtMs.push(realClock.nowMs());
    realClock.after(nextBeatMs(realClock.nowMs()) - realClock.nowMs(), record, 50);
    realClock.after(1, record, BEAT_MS);
    for (let ms = 0; ms < BEAT_MS; ms++) vi.advanceTimersByTime(1);
    expect(firedAtMs).toEqual([firedAtMs[0], firedAtMs[0]]);
  });

  test("an infinite delay never fires", () => {
    const callback = vi.fn();
    realClock.after(Number.POSITIVE_INFINITY, callback);
    vi.advanceTimersByTime(100 * DAY_MS);
    expect(callback).not.toHaveBeenCalled();
  });

  test.each([
    ["before the first wait", 1_000, 0],
    ["in a later wait of a long delay", 90 * DAY_MS, 60 * DAY_MS],
  ])("a timer cancelled %s never calls back", (_when, delayMs, cancelledAfterMs) => {
    const callback = vi.fn();
    const timer = realClock.after(delayMs, callback);
    vi.advanceTimersByTime(cancelledAfterMs);
    timer.cancel();
    vi.advanceTimersByTime(2 * delayMs);
    expect(callback).not.toHaveBeenCalled();
    expect(vi.getTimerCount()).toBe(0);
  });
});

describe("real time", () => {
  test("nowMs advances by at least a timer's delay", async () => {
    const startMs = realClock.nowMs();
    await sleep(realClock, 3);
    expect(realClock.nowMs() - startMs).toBeGreaterThanOrEqual(3);
  });

  test("soon runs after pending microtasks", async () => {
    const order: string[] = [];
    const done = new Promise<void>((resolve) => {
      realClock.soon(() => {
        order.push("soon");
        resolve();
      });
    });
    const settled = Promise.resolve().then(() => order.push("promise"));
    order.push("this turn");
    await Promise.all([done, settled]);
    expect(order).toEqual(["this turn", "promise", "soon"]);
  });
});

describe("afterMicrotasks", () => {
  test("runs after all microtasks and before the next event loop iteration", async () => {
    const events: string[] = [];
    const chain = async (): Promise<void> => {
      for (let step = 0; step < 10; step++) await undefined;
      events.push("promises");
    };
    const turn = (): void => {
      setImmediate(() => events.push("next turn"));
      afterMicrotasks(() => events.push("end"));
      void chain();
    };
    const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
    // Once from a macrotask, and once from a microtask.
    setImmediate(turn);
    for (let count = 0; count < 3; count++) await nextTurn();
    turn();
    for (let count = 0; count < 3; count++) await nextTurn();
    const once = ["promises", "end", "next turn"];
    expect(events).toEqual([...once, ...once]);
  });
});
