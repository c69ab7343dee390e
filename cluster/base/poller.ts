import type { Clock, Timer } from "./clock.ts";

export interface PollerOptions {
  /** Subscribes to wakeups, and returns a function that unsubscribes. */
  readonly listen?: (wake: () => void) => () => void;
  readonly intervalMs: number;
  readonly poll: () => Promise<void>;
  /** Called if `poll` throws, which stops the poller. */
  readonly onFailure: (error: unknown) => void;
}

/** Runs `poll` periodically and after each wakeup, one call at a time. */
export class Poller {
  readonly #clock: Clock;
  readonly #options: PollerOptions;
  readonly #stopListening: (() => void) | undefined;
  /** Undefined while a poll is running. */
  #timer: Timer | undefined;
  #isWoken = false;
  isStopped = false;

  constructor(clock: Clock, options: PollerOptions) {
    this.#clock = clock;
    this.#options = options;
    this.#stopListening = options.listen?.(this.wake);
    this.#timer = clock.after(options.intervalMs, this.wake);
  }

  stop(): void {
    this.isStopped = true;
    this.#timer?.cancel();
    this.#stopListening?.();
  }

  readonly wake = (): void => {
    this.#isWoken = true;
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#timer = undefined;
    this.#run().catch((error: unknown) => {
      if (this.isStopped) return;
      this.stop();
      this.#options.onFailure(error);
    });
  };

  async #run(): Promise<void> {
    const { poll, intervalMs } = this.#options;
    while (this.#isWoken && !this.isStopped) {
      this.#isWoken = false;
      await poll();
    }
    if (!this.isStopped) this.#timer = this.#clock.after(intervalMs, this.wake);
  }
}
