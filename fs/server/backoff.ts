const MIN_RETRY_MS = 1_000;
const MAX_RETRY_MS = 30_000;

/** Spaces the attempts to start a tenure or open a file system, which can add blocklist entries. */
export class Backoff {
  retryAtMs = Number.NEGATIVE_INFINITY;
  #delayMs = MIN_RETRY_MS;
  #startedAtMs = Number.POSITIVE_INFINITY;

  onAttempt(nowMs: number): void {
    this.retryAtMs = nowMs + this.#delayMs;
    this.#delayMs = Math.min(this.#delayMs * 2, MAX_RETRY_MS);
    this.#startedAtMs = Number.POSITIVE_INFINITY;
  }

  onStarted(nowMs: number): void {
    this.#startedAtMs = nowMs;
  }

  /** A start is not enough to end the backoff, because every checkpoint may fail afterwards. */
  onEnd(nowMs: number, error: unknown): void {
    if (error === undefined || nowMs - this.#startedAtMs >= MAX_RETRY_MS) this.reset();
  }

  reset(): void {
    this.retryAtMs = Number.NEGATIVE_INFINITY;
    this.#delayMs = MIN_RETRY_MS;
  }
}
