import { Latch } from "../../cluster/base/waiters.ts";

/** An async function that runs only while its owner waits in `resume`. */
export class Coroutine {
  readonly #body: (pause: () => Promise<void>) => Promise<void>;
  readonly #cancellation = new AbortController();
  #paused = new Latch();
  #resumed = new Latch();
  #ended: Promise<void> | undefined;

  constructor(body: (pause: () => Promise<void>) => Promise<void>) {
    this.#body = body;
  }

  /** Runs the body until it pauses, ends or throws. */
  resume(): Promise<"paused" | "ended"> {
    this.#paused = new Latch();
    this.#resumed.release();
    this.#ended ??= this.#body(() => this.#pause());
    return Promise.race([
      this.#paused.released.then(() => "paused" as const),
      this.#ended.then(() => "ended" as const),
    ]);
  }

  /** Makes `pause` throw, and waits until the body has cleaned up. */
  async cancel(reason: unknown): Promise<void> {
    this.#cancellation.abort(reason);
    this.#resumed.release();
    await Promise.allSettled([this.#ended]);
  }

  async #pause(): Promise<void> {
    this.#resumed = new Latch();
    this.#paused.release();
    await this.#resumed.released;
    this.#cancellation.signal.throwIfAborted();
  }
}
