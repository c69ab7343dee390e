import type { Timer } from "../../cluster/base/clock.ts";
import type { BlockEnvironment } from "./environment.ts";

export interface RecordPollerOptions {
  /** The name of the volume. */
  readonly name: string;
  readonly intervalMs: number;
  readonly poll: () => Promise<void>;
  /** Called if `poll` throws, which stops the poller. */
  readonly onFailure: (error: unknown) => void;
}

/** Runs `poll` periodically and after each wakeup for the volume, one call at a time. */
export class RecordPoller {
  readonly #environment: BlockEnvironment;
  readonly #options: RecordPollerOptions;
  readonly #stopListening: () => void;
  /** Undefined while a poll is running. */
  #timer: Timer | undefined;
  #isWoken = false;
  isStopped = false;

  constructor(environment: BlockEnvironment, options: RecordPollerOptions) {
    this.#environment = environment;
    this.#options = options;
    this.#stopListening = environment.wakeups.listen(options.name, this.#wake);
    this.#timer = environment.clock.after(options.intervalMs, this.#wake);
  }

  stop(): void {
    this.isStopped = true;
    this.#timer?.cancel();
    this.#stopListening();
  }

  readonly #wake = (): void => {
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
    if (!this.isStopped) this.#timer = this.#environment.clock.after(intervalMs, this.#wake);
  }
}
