/** Estimates the rate and the end of a recovery from its remaining work. */

/** The minimum time constant of the rate's moving average. PGs finish in bursts. */
const SMOOTHING_MS = 15_000;
/** A long recovery is averaged over this part of its duration, so that its estimate is steady. */
const SMOOTHING_SHARE = 0.1;
/** After a stall of this length, the rate estimate starts over. */
export const STALL_MS = 30_000;
/** No estimate is given until there has been progress for this long. */
const ETA_AFTER_MS = 2_000;
const MAX_ETA_MS = 365 * 24 * 3_600_000;

export interface Tracker {
  /** The sum of all decreases of `remaining`. */
  done: number;
  remaining: number;
  perSecond: number;
  /**
   * The times of the first and the latest progress. Undefined during the initial wait for peering,
   * and after a stall.
   */
  activePeriod: { readonly startedAtMs: number; lastProgressAtMs: number } | undefined;
  sampledAtMs: number;
}

export function createTracker(nowMs: number): Tracker {
  return { done: 0, remaining: 0, perSecond: 0, activePeriod: undefined, sampledAtMs: nowMs };
}

export function sampleTracker(tracker: Tracker, remaining: number, nowMs: number): void {
  const elapsedMs = Math.max(1, nowMs - tracker.sampledAtMs);
  const completed = Math.max(0, tracker.remaining - remaining);
  if (completed > 0) {
    tracker.activePeriod ??= { startedAtMs: tracker.sampledAtMs, lastProgressAtMs: nowMs };
    tracker.activePeriod.lastProgressAtMs = nowMs;
  } else if (
    tracker.activePeriod !== undefined &&
    nowMs - tracker.activePeriod.lastProgressAtMs >= STALL_MS
  ) {
    tracker.activePeriod = undefined;
    tracker.perSecond = 0;
  }
  if (tracker.activePeriod !== undefined) {
    const latest = (completed * 1000) / elapsedMs;
    const activeMs = nowMs - tracker.activePeriod.startedAtMs;
    const windowMs = Math.min(activeMs, Math.max(SMOOTHING_MS, activeMs * SMOOTHING_SHARE));
    tracker.perSecond += Math.min(1, elapsedMs / windowMs) * (latest - tracker.perSecond);
  }
  tracker.sampledAtMs = nowMs;
  tracker.remaining = remaining;
  tracker.done += completed;
}

export function estimateTimeLeftMs(tracker: Tracker): number | undefined {
  const { activePeriod, sampledAtMs, remaining, perSecond } = tracker;
  const progressDurationMs =
    activePeriod === undefined ? 0 : sampledAtMs - activePeriod.startedAtMs;
  const hasEstimate = remaining > 0 && progressDurationMs >= ETA_AFTER_MS && perSecond > 0;
  const etaMs = hasEstimate ? Math.round((1000 * remaining) / perSecond) : undefined;
  return etaMs === undefined || etaMs > MAX_ETA_MS ? undefined : etaMs;
}
