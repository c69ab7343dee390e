import { pause } from "../../cluster/base/waiters.ts";
import type { StateOptions } from "./types.ts";

export const TICK_MS = 1_000;

/**
 * Measures the time in which this server could answer calls. Leases and the grace period use it, so
 * a pause of the process or a lapse of the tenure's lease costs clients at most one tick.
 */
export class ServiceClock {
  readonly #options: StateOptions;
  #completedMs = 0;
  #tickStartMs = Number.POSITIVE_INFINITY;

  constructor(options: StateOptions) {
    this.#options = options;
  }

  nowMs(): number {
    const elapsedMs = this.#options.clock.nowMs() - this.#tickStartMs;
    return this.#completedMs + Math.max(0, Math.min(elapsedMs, TICK_MS));
  }

  async run(onTick: () => void, signal: AbortSignal): Promise<void> {
    const { clock, store } = this.#options;
    while (!signal.aborted) {
      const hasLease = await store.waitForLease()?.catch(() => false);
      if (hasLease !== false && !signal.aborted) {
        this.#completedMs = this.nowMs();
        this.#tickStartMs = clock.nowMs();
        onTick();
      }
      await pause(clock, TICK_MS, signal);
    }
  }
}
