/** Estimates how long a backup or a restore will still take. */
import { formatDuration } from "../../cluster/base/format.ts";

const MIN_WINDOW_MS = 10_000;

/**
 * Uses the recent rate instead of the average, because a resumed backup skips ahead at first. The
 * rate is measured from the older of two samples, which are taken at least one window apart.
 */
export class ProgressEstimate {
  fraction = 0;
  /** Such as "about 3h 20m left", or empty while the rate is unknown. */
  label = "";
  readonly #startMs: number;
  #older: { readonly atMs: number; readonly fraction: number } | undefined;
  #newer: { readonly atMs: number; readonly fraction: number };

  constructor(nowMs: number) {
    this.#startMs = nowMs;
    this.#newer = { atMs: nowMs, fraction: 0 };
  }

  /** `done` is the completed fraction, from 0 to 1. */
  update(done: number, nowMs: number): void {
    // Never move backwards. A backup runs in slices, and each slice reports from 0 again until it
    // reaches the position at which the previous one stopped.
    const fraction = Math.min(1, Math.max(this.fraction, done));
    this.fraction = fraction;
    // The window grows, so that it comes to include the time spent waiting for other backups.
    const windowMs = Math.max(MIN_WINDOW_MS, (nowMs - this.#startMs) / 4);
    if (nowMs - this.#newer.atMs >= windowMs) {
      this.#older = this.#newer;
      this.#newer = { atMs: nowMs, fraction };
    }
    const older = this.#older ?? { atMs: nowMs, fraction };
    const leftMs = ((1 - fraction) * (nowMs - older.atMs)) / (fraction - older.fraction);
    // Without progress since the older sample, the division yields NaN or Infinity.
    const isKnown = leftMs >= 1_000 && leftMs < Number.MAX_SAFE_INTEGER;
    this.label = isKnown ? `about ${formatDuration(leftMs)} left` : "";
  }
}
