import { expect, test } from "vitest";
import {
  computeCurrentInterval,
  computeInterval,
  computeNormalGap,
  type HistoryPoint,
  MAX_SCHEDULED_POINTS,
  planHistory,
} from "../../../admin/history/timeline.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { advanceClock, NEW_CLOCK } from "../../../cluster/coordination/history-clock.ts";

const periodMs = 7 * DAY_MS;
const INTERVAL_MS = computeInterval(periodMs);
const onDays = (...days: number[]) =>
  days.map((day) => ({ atMs: day * DAY_MS, isScheduled: true }));

function at(wallMs: number, runningMs = wallMs) {
  const historyClock = advanceClock(advanceClock(NEW_CLOCK, 0, 0), runningMs, wallMs);
  return { historyClock, time: { wallMs, earliestMs: wallMs }, isNearlyFull: false };
}

function runSchedule(endMs: number, inputAt: (wallMs: number) => ReturnType<typeof at>) {
  let points: HistoryPoint[] = [];
  for (let atMs = 0; atMs <= endMs; atMs += INTERVAL_MS) {
    const { dropped, isDue } = planHistory({ periodMs, points }, inputAt(atMs));
    points = points.filter((each) => !dropped.includes(each));
    if (isDue) points.push({ atMs, isScheduled: atMs !== 4 * DAY_MS });
  }
  return points;
}

test("a snapshot expires only once its successor is older than the period", () => {
  const timeline = { periodMs, points: onDays(1, 20) };
  expect(planHistory(timeline, at(26 * DAY_MS)).dropped).toEqual([]);
  expect(planHistory(timeline, at(99 * DAY_MS)).dropped).toEqual(onDays(1));
});

test("a step of the clock expires nothing", () => {
  const timeline = { periodMs, points: onDays(10, 11), removedAtMs: 11 * DAY_MS };
  expect(planHistory(timeline, at(99 * DAY_MS, 12 * DAY_MS)).dropped).toEqual([]);
  expect(planHistory(timeline, { ...at(99 * DAY_MS), time: at(0).time }).dropped).toEqual([]);
  expect(planHistory(timeline, at(19 * DAY_MS)).dropped).toHaveLength(2);
});

test("a nearly full pool gets a snapshot each day, so that old ones expire", () => {
  const points = runSchedule(20 * DAY_MS, (wallMs) => ({ ...at(wallMs), isNearlyFull: true }));
  expect(points).toEqual(onDays(12, 13, 14, 15, 16, 17, 18, 19, 20));
});

test.each([
  [DAY_MS, DAY_MS / 7],
  [365 * DAY_MS, DAY_MS],
])("with a period of %d ms, a nearly full pool waits %d ms", (periodMs, waitMs) => {
  const isDue = (wallMs: number) =>
    planHistory({ periodMs, points: onDays(0) }, { ...at(wallMs), isNearlyFull: true }).isDue;
  expect([isDue(0.9 * waitMs), isDue(waitMs)]).toEqual([false, true]);
});

test("the budget doubles the interval, up to a day or a seventh of the period", () => {
  const minutesOf = (periodMs: number, doublings: number) =>
    computeCurrentInterval(periodMs, { isNearlyFull: false, doublings }) / 60_000;
  expect([0, 1, 2, 7].map((each) => minutesOf(30 * DAY_MS, each))).toEqual([15, 30, 60, 1_440]);
  expect(minutesOf(70 * 60_000, 7)).toBe(10);
});

test("an exceeded budget drops no snapshot earlier, and history still expires", () => {
  const attackMs = 8 * DAY_MS;
  const attacked = (wallMs: number) => ({ ...at(wallMs), doublings: wallMs > attackMs ? 7 : 0 });
  for (const endMs of [8.1 * DAY_MS, 10 * DAY_MS]) {
    const usual = runSchedule(endMs, at).filter(({ atMs }) => atMs <= attackMs);
    expect(runSchedule(endMs, attacked)).toEqual(expect.arrayContaining(usual));
  }
  expect(runSchedule(17 * DAY_MS, attacked)).toEqual(onDays(9, 10, 11, 12, 13, 14, 15, 16, 17));
});

test("the gaps that thinning leaves are normal", () => {
  const endMs = 10 * DAY_MS;
  const times = runSchedule(endMs, at).map(({ atMs }) => atMs);
  for (const [index, atMs] of times.entries())
    expect(atMs - (times[index - 1] ?? atMs)).toBeLessThan(
      computeNormalGap(periodMs, endMs - atMs),
    );
});

test("thinning keeps gaps proportional to age, and keeps the snapshots of restores", () => {
  const endMs = 10 * DAY_MS;
  const times = runSchedule(endMs, at).map(({ atMs }) => atMs);
  expect(times.length).toBeLessThan(60);
  expect(times[0]).toBeLessThanOrEqual(endMs - periodMs);
  expect(times).toContain(4 * DAY_MS);
  for (const [index, atMs] of times.entries())
    expect((times[index + 1] ?? endMs) - atMs).toBeLessThanOrEqual(
      Math.max(INTERVAL_MS, (endMs - atMs) / 5),
    );
});

test("the number of snapshots is bounded while the history clock stands still", () => {
  const points = runSchedule(3 * DAY_MS, (wallMs) => at(wallMs, 0));
  expect(points).toHaveLength(MAX_SCHEDULED_POINTS);
  expect(points[0]?.atMs).toBe(0);
});
