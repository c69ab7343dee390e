import { assert as check, integer, nat, property, record } from "fast-check";
import { describe, expect, test } from "vitest";
import { type ClockSkew, Incarnation } from "./incarnation.ts";
import { Scheduler } from "./scheduler.ts";

/** Resolution of virtual time. */
const STEP_MS = 2 ** -20;
const EXACT: ClockSkew = { startMs: 0, driftPpm: 0, wallOffsetMs: 0 };

function createFixture(skew: ClockSkew = EXACT) {
  const scheduler = new Scheduler();
  const errors: unknown[] = [];
  const incarnation = new Incarnation({ scheduler, skew, onError: (error) => errors.push(error) });
  const events: string[] = [];
  const logEvent = (text: string) => () => {
    events.push(`${scheduler.nowMs} ${text}`);
  };
  const settle = () => scheduler.run(() => false, 1e9);
  return { scheduler, incarnation, errors, events, logEvent, settle };
}

describe("a killed incarnation", () => {
  test("runs no timers, callbacks or promise continuations", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    incarnation.after(10, logEvent("timer"));
    scheduler.at(5, () => {
      incarnation.soon(logEvent("soon"));
      incarnation.kill();
    });
    const late = new Promise<void>((resolve) => scheduler.at(7, resolve));
    void incarnation.bindPromise(late).then(logEvent("promise"));
    scheduler.at(8, () => incarnation.run(logEvent("arrival")));
    scheduler.at(9, () => void incarnation.call(logEvent("call")));
    await settle();
    expect(events).toEqual([]);
  });

  test("drops callbacks deferred by a pause", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    incarnation.stop();
    incarnation.run(logEvent("arrival"));
    scheduler.at(1, () => incarnation.kill());
    scheduler.at(2, () => incarnation.resume());
    await settle();
    expect(events).toEqual([]);
  });
});

describe("a stopped incarnation", () => {
  test("runs deferred callbacks in order on resume, before new ones", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    scheduler.at(100, () => incarnation.resume());
    scheduler.at(100, () => incarnation.run(logEvent("third")));
    incarnation.stop();
    incarnation.after(10, logEvent("first"));
    scheduler.at(20, () => incarnation.run(logEvent("second")));
    await settle();
    expect(events).toEqual(["100 first", "100 second", "100 third"]);
  });

  test("defers promise results and calls until it resumes", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    incarnation.stop();
    const early = new Promise<void>((resolve) => scheduler.at(1, resolve));
    void incarnation.bindPromise(early).then(logEvent("promise"));
    void Promise.resolve(incarnation.call(() => "result")).then((text) => logEvent(text)());
    void incarnation.bindPromise(Promise.reject(new Error("x"))).catch(logEvent("rejection"));
    scheduler.at(50, () => incarnation.resume());
    await settle();
    expect(events).toEqual(["50 result", "50 rejection", "50 promise"]);
  });

  test("can be stopped again while draining deferred callbacks", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    incarnation.stop();
    incarnation.run(logEvent("first"));
    incarnation.run(() => incarnation.stop());
    incarnation.run(logEvent("second"));
    scheduler.at(10, () => incarnation.resume());
    scheduler.at(20, () => incarnation.resume());
    await settle();
    expect(events).toEqual(["10 first", "20 second"]);
  });

  test("skips a deferred timer that has been cancelled", async () => {
    const { scheduler, incarnation, events, logEvent, settle } = createFixture();
    incarnation.stop();
    incarnation.run(() => timer.cancel());
    const timer = incarnation.after(1, logEvent("timer"));
    scheduler.at(10, () => incarnation.resume());
    await settle();
    expect(events).toEqual([]);
  });
});

describe("an incarnation's clock", () => {
  test("applies offset and drift, and never fires a timer early", async () => {
    const skews = record({ startMs: nat(1_000_000), driftPpm: integer({ min: -5000, max: 5000 }) });
    await check(
      property(skews, integer({ min: 1, max: 100_000 }), async (skew, delay) => {
        const { scheduler, incarnation, settle } = createFixture({ ...EXACT, ...skew });
        expect(incarnation.nowMs()).toBe(skew.startMs);
        const delayMs = delay / 7;
        const dueAtMs = incarnation.nowMs() + delayMs;
        const firedAtMs: number[] = [];
        incarnation.after(delayMs, () => firedAtMs.push(incarnation.nowMs(), scheduler.nowMs));
        await settle();
        expect(firedAtMs).toHaveLength(2);
        const [localMs = 0, trueMs = 0] = firedAtMs;
        expect(localMs).toBeGreaterThanOrEqual(dueAtMs);
        expect(localMs).toBeLessThan(dueAtMs + 3 * STEP_MS);
        expect(trueMs).toBeCloseTo(delayMs / (1 + skew.driftPpm / 1e6), 5);
        expect([Number.isInteger(localMs / STEP_MS), Number.isInteger(trueMs / STEP_MS)]).toEqual([
          true,
          true,
        ]);
      }),
      { numRuns: 50 },
    );
  });

  test("wall-clock jumps do not affect the monotonic clock", async () => {
    const { scheduler, incarnation, events, settle } = createFixture({ ...EXACT, wallOffsetMs: 5 });
    const before = incarnation.wallMs();
    incarnation.wallOffsetMs = -1_000;
    expect(incarnation.wallMs() - before).toBe(-1_005);
    expect(incarnation.nowMs()).toBe(0);
    scheduler.at(7, () => events.push(String(incarnation.wallMs() - before)));
    await settle();
    expect(events).toEqual(["-998"]);
  });
});

test("reports an exception and keeps running later callbacks", async () => {
  const { incarnation, errors, events, logEvent, settle } = createFixture();
  incarnation.soon(() => {
    throw new Error("broken");
  });
  incarnation.soon(logEvent("next"));
  await settle();
  expect(errors).toEqual([new Error("broken")]);
  expect(events).toEqual(["0 next"]);
});
