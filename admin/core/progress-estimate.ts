import { formatDuration } from "../../cluster/base/format.ts";

const MIN_WINDOW_MS = 10_000;

/** Estimates the time remaining from the recent rate, because a resumed backup skips ahead at first. */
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

  update(done: number, nowMs: number): void {
    // Each slice of a tree counts from 0 until it reaches its cursor.
    const fraction = Math.min(1, Math.max(this.fraction, done));
    this.fraction = fraction;
    // The window grows, so that it comes to include the turns of other backups.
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
