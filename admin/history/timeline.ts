/**
 * Decides which snapshots of a volume or file system to take, keep and restore (invariant H7).
 * These are pure functions, and the callers perform the I/O.
 *
 * - A "point" is a snapshot in the history, and the "period" is how far back the history must
 *   reach.
 * - The "horizon" of an age is the time before which a point is certainly older than that age, even
 *   if a clock has been wrong (invariant H1).
 * - "Thinning" drops points so that older ones are further apart. It works in "tiers" of age. Each
 *   tier keeps one point per "slot" of time, and has slots twice as long as the tier before it.
 */
import { assert } from "../../cluster/base/assert.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { findHorizon, type HistoryClock } from "../../cluster/coordination/history-clock.ts";

const MIN_INTERVAL_MS = 5_000;
const MAX_INTERVAL_MS = 15 * 60_000;
/** A period of seven days has this many intervals of 15 minutes. */
const INTERVALS_PER_PERIOD = 672;
const MIN_POINTS_PER_PERIOD = 7;
/** The minimum of `computeNormalGap`. It allows for slow runs if the interval is only seconds. */
const MIN_NORMAL_GAP_MS = 30_000;
/** Thinning keeps this many snapshots for each doubling of their age. */
const POINTS_PER_TIER = 6;
export const MAX_SCHEDULED_POINTS = 100;

/** A snapshot in the history. It stands for all times until the next one. */
export interface HistoryPoint {
  readonly atMs: number;
  /** False if a restore or a removal took it, which exempts it from thinning. */
  readonly isScheduled: boolean;
}

export interface Timeline<Point extends HistoryPoint = HistoryPoint> {
  readonly periodMs: number;
  readonly removedAtMs?: number | undefined;
  /** In order of creation. After a step of the clock, that is not the order of their times. */
  readonly points: readonly Point[];
}

/** The reasons for a longer interval. */
interface Slowdown {
  readonly isNearlyFull: boolean;
  /** How many times the budget doubles the interval (invariant H19). */
  readonly doublings?: number | undefined;
}

export interface PlanInput extends Slowdown {
  readonly historyClock: HistoryClock;
  /** The OSDs' time (invariant G20). */
  readonly time: { readonly wallMs: number; readonly earliestMs: number };
}

/** Returns the usual time between snapshots, which is also the interval of the job. */
export function computeInterval(periodMs: number): number {
  return Math.min(Math.max(MIN_INTERVAL_MS, periodMs / INTERVALS_PER_PERIOD), MAX_INTERVAL_MS);
}

/**
 * Returns the time between snapshots after a slowdown. Even then it is at most a day, because a
 * snapshot can expire only once it has a successor (invariant H14).
 */
export function computeCurrentInterval(periodMs: number, slowdown: Slowdown): number {
  const { isNearlyFull, doublings = 0 } = slowdown;
  const usualMs = computeInterval(periodMs);
  const sparseMs = Math.max(usualMs, Math.min(DAY_MS, periodMs / MIN_POINTS_PER_PERIOD));
  return Math.round(isNearlyFull ? sparseMs : Math.min(sparseMs, usualMs * 2 ** doublings));
}

/** Returns the longest time that a working schedule leaves between the snapshots of some age. */
export function computeNormalGap(periodMs: number, ageMs: number): number {
  const slotMs = listSlots(periodMs).findLast((each) => each * POINTS_PER_TIER < ageMs) ?? 0;
  return Math.max(MIN_NORMAL_GAP_MS, 2 * computeInterval(periodMs) + slotMs);
}

/** Returns the time between the snapshots that each tier of thinning keeps. */
function listSlots(periodMs: number): number[] {
  const slots = [];
  for (let ms = 2 * computeInterval(periodMs); ms * POINTS_PER_TIER < periodMs; ms *= 2)
    slots.push(ms);
  return slots;
}

/** Returns the points to drop, and whether to take a snapshot if the data has changed. */
export function planHistory<Point extends HistoryPoint>(
  { periodMs, removedAtMs, points }: Timeline<Point>,
  { historyClock, time, ...slowdown }: PlanInput,
): { isDue: boolean; dropped: readonly Point[] } {
  const horizonOf = (ageMs: number) =>
    Math.min(findHorizon(historyClock, ageMs), time.earliestMs - ageMs);
  const horizonMs = horizonOf(periodMs);
  const hasRemovalExpired = removedAtMs !== undefined && removedAtMs < horizonMs;
  if (periodMs === 0 || hasRemovalExpired) return { isDue: false, dropped: points };

  // The last point before the horizon stays, because it stands for the start of the period.
  const base = points.findLastIndex(({ atMs }) => atMs < horizonMs);
  const isInPeriod = ({ atMs }: Point) => atMs >= horizonMs && atMs <= time.wallMs;
  // After a step of the clock, a point that was created before `base` can still be in the period.
  let kept = points.filter((point, index) => index >= base || isInPeriod(point));
  for (const slotMs of listSlots(periodMs))
    kept = thinTier(kept, slotMs, horizonOf(slotMs * POINTS_PER_TIER));
  kept = limitScheduled(kept);
  assert(kept.at(-1) === points.at(-1), "the latest snapshot must not be dropped");

  // Runs are one usual interval apart, so half of that allows for their jitter.
  const waitMs = computeCurrentInterval(periodMs, slowdown) - computeInterval(periodMs) / 2;
  const latest = points.at(-1);
  const isRecent = latest !== undefined && Math.abs(time.wallMs - latest.atMs) < waitMs;
  const isDue = removedAtMs === undefined && !isRecent;
  return { isDue, dropped: points.filter((each) => !kept.includes(each)) };
}

/**
 * Drops each scheduled point whose successor is in the same slot and is dated before `tierMs`. A
 * slot thus keeps its last point, whose data may have stayed current for much longer than the slot.
 */
function thinTier<Point extends HistoryPoint>(
  points: Point[],
  slotMs: number,
  tierMs: number,
): Point[] {
  const slotOf = (atMs: number) => Math.floor(atMs / slotMs);
  const thinned = listThinnable(points).filter(
    ({ point, untilMs }) => untilMs < tierMs && slotOf(point.atMs) === slotOf(untilMs),
  );
  return points.filter((each) => !thinned.some(({ point }) => point === each));
}

/**
 * Drops the points that cover the least time, until there is room for one more scheduled point.
 * This bounds the history while the clocks are wrong, when nothing ages or is thinned.
 */
function limitScheduled<Point extends HistoryPoint>(points: Point[]): Point[] {
  let kept = points;
  while (kept.filter(({ isScheduled }) => isScheduled).length >= MAX_SCHEDULED_POINTS) {
    const [shortest] = listThinnable(kept).sort((left, right) => left.spanMs - right.spanMs);
    kept = kept.filter((each) => each !== shortest?.point);
  }
  return kept;
}

/** Returns the scheduled points between the first and the last, with the time that each covers. */
function listThinnable<Point extends HistoryPoint>(points: readonly Point[]) {
  return points.flatMap((point, index) => {
    const untilMs = points[index + 1]?.atMs;
    if (index === 0 || untilMs === undefined || !point.isScheduled) return [];
    return { point, untilMs, spanMs: Math.abs(untilMs - point.atMs) };
  });
}

/** Returns the points that no restore to `untilMs` or later would use. */
export function selectPurged<Point extends HistoryPoint>(
  { points, removedAtMs = Infinity }: Timeline<Point>,
  untilMs: number,
): Point[] {
  const endOf = (index: number) => points[index + 1]?.atMs ?? removedAtMs;
  return points.filter(({ atMs }, index) => atMs <= untilMs && endOf(index) <= untilMs);
}

/** Returns the first and the last time that the purged points stand for. */
export function rangeOfPurged({ points, removedAtMs }: Timeline, purged: readonly HistoryPoint[]) {
  const next = points[points.findLastIndex((each) => purged.includes(each)) + 1];
  return { fromMs: purged[0]?.atMs, untilMs: (next?.atMs ?? Infinity) - 1, removedAtMs };
}

/**
 * Returns the latest point up to `atMs` in the timelines of one name, which belong to its current
 * and removed holders. Throws with the reason BEFORE_HISTORY if there is none.
 */
export function choosePoint<T extends Timeline>(
  title: string,
  timelines: readonly T[],
  atMs: number,
): { timeline: T; point: T["points"][number] } {
  const all = timelines
    .flatMap((timeline) => timeline.points.map((point) => ({ timeline, point })))
    .sort((left, right) => left.point.atMs - right.point.atMs);
  const chosen = all.findLast(({ point }) => point.atMs <= atMs);
  if (chosen !== undefined) return chosen;
  const limit = all[0] ? ` before ${new Date(all[0].point.atMs).toISOString()}` : "";
  const reason = "BEFORE_HISTORY";
  throw new OperationError("REJECTED", `${title} has no history${limit}`, { reason });
}
