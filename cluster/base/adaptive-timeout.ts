/**
 * A failure detector's timeout, which backs off while its peer is slow (invariant R16).
 *
 * The caller reports how long a peer was silent before it turned out to be alive. A delay above half
 * of the timeout doubles it, so most false suspicions are avoided before they occur. A dead peer
 * causes no report, so it does not lengthen the timeout.
 */

/** The timeout halves after this long without a delay that needs it. */
export const TIMEOUT_RECOVERY_MS = 60_000;

export class AdaptiveTimeout {
  readonly minMs: number;
  readonly maxMs: number;
  #neededMs: number;
  #neededAtMs = Number.NEGATIVE_INFINITY;

  constructor(minMs: number, maxMs: number) {
    this.minMs = minMs;
    this.maxMs = maxMs;
    this.#neededMs = minMs;
  }

  currentMs(nowMs: number): number {
    const halvings = Math.floor((nowMs - this.#neededAtMs) / TIMEOUT_RECOVERY_MS);
    return Math.max(this.minMs, this.#neededMs / 2 ** halvings);
  }

  /** A delay above the maximum was an outage, which no timeout would have covered. */
  observe(delayMs: number, nowMs: number): void {
    if (delayMs <= this.minMs / 2 || delayMs > this.maxMs) return;
    const currentMs = this.currentMs(nowMs);
    if (delayMs <= currentMs / 4) return;
    this.#neededMs = delayMs > currentMs / 2 ? Math.min(2 * currentMs, this.maxMs) : currentMs;
    this.#neededAtMs = nowMs;
  }
}
