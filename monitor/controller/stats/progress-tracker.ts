/** Tracks the total, remaining work and rate of one progress event, and estimates its end. */
import type { ProgressEvent } from "../../../cluster/message/query.ts";

const SAMPLE_MS = 1_000;
/** Time constant of the rate's moving average. PGs finish in bursts. */
const SMOOTHING_MS = 15_000;
/** After a stall of this length, the rate estimate starts over. */
const STALL_MS = 30_000;
/** No estimate is given until there has been progress for this long. */
export const ETA_AFTER_MS = 3_000;
const MAX_ETA_MS = 365 * 24 * 3_600_000;

export interface Tracker {
  readonly startedMs: number;
  total: number;
  remaining: number;
  /** Growth of the total: work that was discovered after the initial total was established. */
  grown: number;
  perSecond: number;
  /** The times of the first and the latest progress. Excludes the initial wait for peering. */
  moving: { readonly sinceMs: number; untilMs: number } | undefined;
  sampledMs: number;
  sampledDone: number;
  /**
   * When the remaining work reached 0. Undefined while work remains, or if there has been none yet.
   */
  idleMs: number | undefined;
}

export function createTracker(nowMs: number): Tracker {
  return {
    startedMs: nowMs,
    total: 0,
    remaining: 0,
    grown: 0,
    perSecond: 0,
    moving: undefined,
    sampledMs: nowMs,
    sampledDone: 0,
    idleMs: undefined,
  };
}

/**
 * Adds `change` to the remaining work. Work found before any progress is part of the initial total,
 * unless `isGrowth` is set.
 */
export function changeRemaining(
  tracker: Tracker,
  change: number,
  { isGrowth }: { readonly isGrowth: boolean },
  nowMs: number,
): void {
  if (change > 0) {
    if (isGrowth || tracker.total > tracker.remaining) tracker.grown += change;
    tracker.total += change;
  }
  // Absurdly large reports can make the sums inexact, so clamp instead of asserting.
  tracker.remaining = Math.max(0, tracker.remaining + change);
  if (tracker.remaining > 0) tracker.idleMs = undefined;
  else if (tracker.total > 0) tracker.idleMs ??= nowMs;
}

/** Call this on every tick. */
export function sampleTracker(tracker: Tracker, nowMs: number): void {
  const elapsedMs = nowMs - tracker.sampledMs;
  if (elapsedMs < SAMPLE_MS) return;
  const done = tracker.total - tracker.remaining;
  if (done > tracker.sampledDone) {
    tracker.moving ??= { sinceMs: tracker.sampledMs, untilMs: nowMs };
    tracker.moving.untilMs = nowMs;
  } else if (tracker.moving !== undefined && nowMs - tracker.moving.untilMs >= STALL_MS) {
    tracker.moving = undefined;
    tracker.perSecond = 0;
  }
  if (tracker.moving !== undefined) {
    const latest = ((done - tracker.sampledDone) * 1000) / elapsedMs;
    tracker.perSecond += smoothingWeight(elapsedMs) * (latest - tracker.perSecond);
  }
  tracker.sampledMs = nowMs;
  tracker.sampledDone = done;
}

export function trackerStatus(
  tracker: Tracker,
): Pick<ProgressEvent, "done" | "total" | "grown" | "fraction" | "perSecond" | "etaMs"> {
  const { moving, sampledMs, total, remaining, grown } = tracker;
  const done = total - remaining;
  // Correct the bias of a moving average that starts at 0.
  const progressDurationMs = moving === undefined ? 0 : sampledMs - moving.sinceMs;
  const weight = smoothingWeight(progressDurationMs);
  const perSecond = weight > 0 ? tracker.perSecond / weight : 0;
  const hasEstimate = remaining > 0 && progressDurationMs >= ETA_AFTER_MS && perSecond > 0;
  const etaMs = hasEstimate ? Math.round((1000 * remaining) / perSecond) : undefined;
  return {
    done,
    total,
    grown,
    fraction: total === 0 ? 0 : done / total,
    perSecond,
    etaMs: etaMs === undefined || etaMs > MAX_ETA_MS ? undefined : etaMs,
  };
}

function smoothingWeight(elapsedMs: number): number {
  return 1 - Math.exp(-elapsedMs / SMOOTHING_MS);
}
