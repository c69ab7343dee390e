import { asyncProperty, assert as check, integer, nat, record } from "fast-check";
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
  const seen: string[] = [];
  const note = (text: string) => () => {
    seen.push(`${scheduler.nowMs} ${text}`);
  };
  const settle = () => scheduler.run(() => false, 1e9);
  return { scheduler, incarnation, errors, seen, note, settle };
}

describe("a killed incarnation", () => {
  test("runs no timers, callbacks or promise continuations", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    incarnation.after(10, note("timer"));
    scheduler.at(5, () => {
      incarnation.soon(note("soon"));
      incarnation.kill();
    });
    const late = new Promise<void>((resolve) => scheduler.at(7, resolve));
    void incarnation.gate(late).then(note("promise"));
    scheduler.at(8, () => incarnation.run(note("arrival")));
    scheduler.at(9, () => void incarnation.call(note("call")));
    await settle();
    expect(seen).toEqual([]);
  });

  test("drops callbacks deferred by a pause", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    incarnation.stop();
    incarnation.run(note("arrival"));
    scheduler.at(1, () => incarnation.kill());
    scheduler.at(2, () => incarnation.resume());
    await settle();
    expect(seen).toEqual([]);
  });
});

describe("a stopped incarnation", () => {
  test("runs deferred callbacks in order on resume, before new ones", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    scheduler.at(100, () => incarnation.resume());
    scheduler.at(100, () => incarnation.run(note("third")));
    incarnation.stop();
    incarnation.after(10, note("first"));
    scheduler.at(20, () => incarnation.run(note("second")));
    await settle();
    expect(seen).toEqual(["100 first", "100 second", "100 third"]);
  });

  test("defers promise results and calls until it resumes", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    incarnation.stop();
    const early = new Promise<void>((resolve) => scheduler.at(1, resolve));
    void incarnation.gate(early).then(note("promise"));
    void Promise.resolve(incarnation.call(() => "result")).then((text) => note(text)());
    void incarnation.gate(Promise.reject(new Error("x"))).catch(note("rejection"));
    scheduler.at(50, () => incarnation.resume());
    await settle();
    expect(seen).toEqual(["50 result", "50 rejection", "50 promise"]);
  });

  test("can be stopped again while draining deferred callbacks", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    incarnation.stop();
    incarnation.run(note("first"));
    incarnation.run(() => incarnation.stop());
    incarnation.run(note("second"));
    scheduler.at(10, () => incarnation.resume());
    scheduler.at(20, () => incarnation.resume());
    await settle();
    expect(seen).toEqual(["10 first", "20 second"]);
  });

  test("skips a deferred timer that has been cancelled", async () => {
    const { scheduler, incarnation, seen, note, settle } = createFixture();
    incarnation.stop();
    incarnation.run(() => timer.cancel());
    const timer = incarnation.after(1, note("timer"));
    scheduler.at(10, () => incarnation.resume());
    await settle();
    expect(seen).toEqual([]);
  });
});

describe("an incarnation's clock", () => {
  test("applies offset and drift, and never fires a timer early", async () => {
    const skews = record({ startMs: nat(1_000_000), driftPpm: integer({ min: -5000, max: 5000 }) });
    await check(
      asyncProperty(skews, integer({ min: 1, max: 100_000 }), async (skew, delay) => {
        const { scheduler, incarnation, settle } = createFixture({ ...EXACT, ...skew });
        expect(incarnation.nowMs()).toBe(skew.startMs);
        const delayMs = delay / 7;
        const dueMs = incarnation.nowMs() + delayMs;
        const fired: number[] = [];
        incarnation.after(delayMs, () => fired.push(incarnation.nowMs(), scheduler.nowMs));
        await settle();
        expect(fired).toHaveLength(2);
        const [shownMs = 0, trueMs = 0] = fired;
        expect(shownMs).toBeGreaterThanOrEqual(dueMs);
        expect(shownMs).toBeLessThan(dueMs + 3 * STEP_MS);
        expect(trueMs).toBeCloseTo(delayMs / (1 + skew.driftPpm / 1e6), 5);
        expect([Number.isInteger(shownMs / STEP_MS), Number.isInteger(trueMs / STEP_MS)]).toEqual([
          true,
          true,
        ]);
      }),
      { numRuns: 50 },
    );
  });

  test("wall-clock jumps do not affect the monotonic clock", async () => {
    const { scheduler, incarnation, seen, settle } = createFixture({ ...EXACT, wallOffsetMs: 5 });
    const before = incarnation.wallMs();
    incarnation.wallOffsetMs = -1_000;
    expect(incarnation.wallMs() - before).toBe(-1_005);
    expect(incarnation.nowMs()).toBe(0);
    scheduler.at(7, () => seen.push(String(incarnation.wallMs() - before)));
    await settle();
    expect(seen).toEqual(["-998"]);
  });
});

test("reports an exception and keeps running later callbacks", async () => {
  const { incarnation, errors, seen, note, settle } = createFixture();
  incarnation.soon(() => {
    throw new Error("broken");
  });
  incarnation.soon(note("next"));
  await settle();
  expect(errors).toEqual([new Error("broken")]);
  expect(seen).toEqual(["0 next"]);
});
