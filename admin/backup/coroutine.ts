import { assert } from "../../cluster/base/assert.ts";
import { Latch } from "../../cluster/base/waiters.ts";

/**
 * - "new": the body has not started.
 * - "running": the owner waits in `resume`.
 * - "paused": the body waits in `pause`.
 * - "ended": the body has returned or thrown, or the owner has cancelled it.
 */
type CoroutineState = "new" | "running" | "paused" | "ended";

/** An async function that runs only while its owner waits in `resume` or `cancel`. */
export class Coroutine {
  readonly #body: (pause: () => Promise<void>) => Promise<void>;
  readonly #cancellation = new AbortController();
  #state: CoroutineState = "new";
  /** Wakes the owner. Each `resume` replaces it. */
  #paused = new Latch();
  /** Wakes the body. Each `pause` replaces it. */
  #resumed = new Latch();
  /** Undefined until the body starts. */
  #ended: Promise<void> | undefined;

  constructor(body: (pause: () => Promise<void>) => Promise<void>) {
    this.#body = body;
  }

  /** Runs the body until it pauses, ends or throws. The coroutine must be new or paused. */
  resume(): Promise<"paused" | "ended"> {
    const state = this.#state;
    assert(state === "new" || state === "paused", `cannot resume a coroutine in state ${state}`);
    this.#state = "running";
    this.#paused = new Latch();
    this.#resumed.release();
    this.#ended ??= this.#runBody();
    return Promise.race([
      this.#paused.released.then(() => "paused" as const),
      this.#ended.then(() => "ended" as const),
    ]);
  }

  /** Makes `pause` throw, and waits until the body has cleaned up. The body must not be running. */
  async cancel(reason: unknown): Promise<void> {
    assert(this.#state !== "running", "cannot cancel a running coroutine");
    this.#state = "ended";
    this.#cancellation.abort(reason);
    this.#resumed.release();
    await Promise.allSettled([this.#ended]);
  }

  async #runBody(): Promise<void> {
    try {
      await this.#body(() => this.#pause());
    } finally {
      this.#state = "ended";
    }
  }

  async #pause(): Promise<void> {
    // A cancelled body that pauses again would never be resumed.
    this.#cancellation.signal.throwIfAborted();
    assert(this.#state === "running", `cannot pause a coroutine in state ${this.#state}`);
    this.#state = "paused";
    this.#resumed = new Latch();
    this.#paused.release();
    await this.#resumed.released;
    this.#cancellation.signal.throwIfAborted();
  }
}
