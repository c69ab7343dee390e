import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DAY_MS, HOUR_MS } from "../../../cluster/base/units.ts";
import {
  advanceClock,
  findHorizon,
  NEW_CLOCK,
} from "../../../cluster/coordination/history-clock.ts";

const START_MS = Date.UTC(2026, 0);
const STARTED = advanceClock(NEW_CLOCK, 0, START_MS);
const TWO_DAYS = advanceClock(STARTED, 2 * DAY_MS, START_MS + 2 * DAY_MS);
/** The clock ignores a smaller step. */
const TOLERANCE_MS = 1_000;

test("the horizon follows a steady clock once a period has passed", () => {
  expect(findHorizon(NEW_CLOCK, DAY_MS)).toBe(0);
  expect(findHorizon(TWO_DAYS, 3 * DAY_MS)).toBe(0);
  expect(findHorizon(TWO_DAYS, DAY_MS)).toBe(START_MS + DAY_MS);
});

test("a step forward counts only after a period", () => {
  const wrongMs = START_MS + 365 * DAY_MS;
  const stepped = advanceClock(TWO_DAYS, 0, wrongMs);
  expect(findHorizon(stepped, DAY_MS)).toBe(START_MS + DAY_MS);
  expect(findHorizon(advanceClock(stepped, DAY_MS, wrongMs + DAY_MS), DAY_MS)).toBe(wrongMs);
});

test.each([1, 300])("a step back protects its timestamps through %d later steps", (count) => {
  let clock = advanceClock(TWO_DAYS, 0, 5_000);
  for (let step = 0; step < count; step++)
    clock = advanceClock(clock, 0, START_MS + step * HOUR_MS);
  expect(findHorizon(clock, DAY_MS)).toBeLessThanOrEqual(5_000);
  expect(clock.steps.length).toBeLessThanOrEqual(256);
});

test("no timestamp expires early under any steps, and all expire once the clock is steady", async () => {
  const tick = fc.record({
    beforeMs: fc.nat(HOUR_MS),
    stepMs: fc.oneof(
      fc.constant(0),
      fc.integer({ min: -2_000, max: 2_000 }),
      fc.integer(),
      fc.constantFrom(-START_MS, START_MS),
    ),
    afterMs: fc.nat(HOUR_MS),
  });
  const ticks = fc.array(tick, { maxLength: 300, size: "max" });
  const property = fc.property(ticks, fc.integer({ min: 1, max: 20 * DAY_MS }), (all, periodMs) => {
    let [clock, wallMs] = [STARTED, START_MS];
    const stamps: { runningMs: number; wallMs: number }[] = [];
    for (const { beforeMs, stepMs, afterMs } of all) {
      const steppedMs = Math.max(0, wallMs + beforeMs + stepMs);
      stamps.push(
        { runningMs: clock.runningMs, wallMs },
        { runningMs: clock.runningMs + beforeMs, wallMs: steppedMs },
      );
      wallMs = steppedMs + afterMs;
      clock = advanceClock(clock, beforeMs + afterMs, wallMs);
      const [startMs, horizonMs] = [clock.runningMs - periodMs, findHorizon(clock, periodMs)];
      if (
        stamps.some((stamp) => stamp.runningMs > startMs && stamp.wallMs + TOLERANCE_MS < horizonMs)
      )
        return false;
    }
    const steady = advanceClock(clock, periodMs, wallMs + periodMs);
    return Math.abs(findHorizon(steady, periodMs) - wallMs) <= TOLERANCE_MS;
  });
  await fc.assert(property);
});
