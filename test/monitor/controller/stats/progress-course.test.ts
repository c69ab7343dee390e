import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type Course,
  changeRemaining,
  courseFigures,
  createCourse,
  ETA_AFTER_MS,
  sampleCourse,
} from "../../../../monitor/controller/stats/progress-course.ts";

const FOUND = { isGrowth: false };

/** `perSecond` of 1,000, done every `everyMs` in one go. */
function run(everyMs: number, untilMs: number, perSecond = 10): Course {
  const course = createCourse(0);
  changeRemaining(course, 1_000, FOUND, 0);
  for (let nowMs = 50; nowMs <= untilMs; nowMs += 50) {
    if (nowMs % everyMs === 0) {
      changeRemaining(course, (-perSecond * everyMs) / 1000, FOUND, nowMs);
    }
    sampleCourse(course, nowMs);
  }
  return course;
}

describe("an estimate", () => {
  test("of steady work is right from the first one on", () => {
    const { etaMs, perSecond, fraction } = courseFigures(run(100, 6_000));
    expect(perSecond).toBeCloseTo(10);
    expect(etaMs).toBe(94_000);
    expect(fraction).toBeCloseTo(0.06);
  });

  test("of work that is done in bursts stays near", () => {
    for (let nowMs = 40_000; nowMs <= 50_000; nowMs += 1_000) {
      const { etaMs = 0 } = courseFigures(run(5_000, nowMs));
      const left = 1_000 - 10 * Math.floor(nowMs / 5_000) * 5;
      expect(etaMs / (left * 100)).toBeGreaterThan(0.8);
      expect(etaMs / (left * 100)).toBeLessThan(1.25);
    }
  });

  test.each([
    ["before it is known how fast it goes", run(100, ETA_AFTER_MS - 50)],
    ["while nothing is done", run(1_000_000, 20_000)],
    ["beyond a year", run(1_000, 10_000, 0.00001)],
    ["when all is done", run(1_000, 100_000)],
  ])("is not given %s", (_, course) => {
    expect(courseFigures(course).etaMs).toBeUndefined();
  });
});

/** How it goes on with so much done at the end of each second. */
function goOn(course: Course, fromMs: number, seconds: number, perSecond: number): number {
  const untilMs = fromMs + 1_000 * seconds;
  for (let nowMs = fromMs + 1_000; nowMs <= untilMs; nowMs += 1_000) {
    changeRemaining(course, -perSecond, FOUND, nowMs);
    sampleCourse(course, nowMs);
  }
  return untilMs;
}

describe("an estimate of work that does not go on all the time", () => {
  test("is of how it goes since it moves, however long it had to wait", () => {
    const course = createCourse(0);
    changeRemaining(course, 1_000, FOUND, 0);
    const movesMs = goOn(course, 0, 60, 0);
    goOn(course, movesMs, 5, 10);
    expect(courseFigures(course).etaMs).toBe(95_000);
  });

  test("follows a change of pace within some ten seconds", () => {
    const course = createCourse(0);
    changeRemaining(course, 10_000, FOUND, 0);
    const slowMs = goOn(course, 0, 60, 100);
    goOn(course, slowMs, 15, 10);
    expect(courseFigures(course).perSecond).toBeLessThan(50);
  });

  test("gets longer while nothing is done, and ends when that lasts", () => {
    const course = createCourse(0);
    changeRemaining(course, 101, FOUND, 0);
    let nowMs = goOn(course, 0, 10, 10);
    const estimates = [courseFigures(course).etaMs ?? 0];
    for (let step = 0; step < 2; step++) {
      nowMs = goOn(course, nowMs, 10, 0);
      estimates.push(courseFigures(course).etaMs ?? 0);
    }
    expect(estimates).toEqual(estimates.toSorted((left, right) => left - right));
    goOn(course, nowMs, 10, 0);
    expect(courseFigures(course)).toMatchObject({ perSecond: 0, etaMs: undefined });
  });
});

describe("the total", () => {
  test("is what is found before anything is done", () => {
    const course = createCourse(0);
    changeRemaining(course, 5, FOUND, 0);
    changeRemaining(course, 7, FOUND, 1);
    expect(courseFigures(course)).toMatchObject({ total: 12, grown: 0, done: 0 });
  });

  test("says that it grew if something is found later", () => {
    const course = createCourse(0);
    changeRemaining(course, 10, FOUND, 0);
    changeRemaining(course, -5, FOUND, 1);
    changeRemaining(course, 10, FOUND, 2);
    expect(courseFigures(course)).toMatchObject({
      total: 20,
      grown: 10,
      done: 5,
      fraction: 0.25,
    });
  });

  test("says that it grew if what was found turned out to be more", () => {
    const course = createCourse(0);
    changeRemaining(course, 10, FOUND, 0);
    changeRemaining(course, 1, { isGrowth: true }, 1);
    expect(courseFigures(course)).toMatchObject({ total: 11, grown: 1 });
  });
});

test("what is done never gets less, and a share falls only with growth", () => {
  const change = fc.record({ amount: fc.integer({ min: -20, max: 20 }), isGrowth: fc.boolean() });
  fc.assert(
    fc.property(fc.array(change), (changes) => {
      const course = createCourse(0);
      let before = courseFigures(course);
      for (const { amount, isGrowth } of changes) {
        changeRemaining(course, Math.max(amount, -course.remaining), { isGrowth }, 0);
        const now = courseFigures(course);
        expect(now.done).toBeGreaterThanOrEqual(before.done);
        if (now.fraction < before.fraction) expect(now.grown).toBeGreaterThan(before.grown);
        before = now;
      }
    }),
  );
});

test("it has nothing to do from the moment on at which the last was done", () => {
  const course = createCourse(0);
  changeRemaining(course, 0, FOUND, 1);
  expect(course.idleMs).toBeUndefined();
  changeRemaining(course, 3, FOUND, 2);
  changeRemaining(course, -3, FOUND, 3);
  changeRemaining(course, 0, FOUND, 4);
  expect(course.idleMs).toBe(3);
  changeRemaining(course, 1, FOUND, 5);
  expect(course.idleMs).toBeUndefined();
});

test("sums that are no longer exact do not go below nothing", () => {
  const course = createCourse(0);
  changeRemaining(course, 2 ** 53, FOUND, 0);
  changeRemaining(course, 1, FOUND, 0);
  changeRemaining(course, -(2 ** 53), FOUND, 0);
  changeRemaining(course, -1, FOUND, 0);
  expect(course.remaining).toBe(0);
});
