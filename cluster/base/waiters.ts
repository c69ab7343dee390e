import type { Clock } from "./clock.ts";

/** Condition variable. A cancelled wait is removed at once, so repeated waits do not leak. */
export class Waiters {
  readonly #callbacks = new Set<() => void>();

  get count(): number {
    return this.#callbacks.size;
  }

  /** Resolves at the next `wakeAll`, or when the signal aborts. */
  wait(signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const resume = (): void => {
        this.#callbacks.delete(resume);
        signal?.removeEventListener("abort", resume);
        resolve();
      };
      this.#callbacks.add(resume);
      signal?.addEventListener("abort", resume);
    });
  }

  /** Resolves at the next `wakeAll`, or after `durationMs` plus up to 25% of timer slack. */
  waitWithTimeout(clock: Clock, durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        this.#callbacks.delete(resume);
        timer.cancel();
        resolve();
      };
      const timer = clock.after(durationMs, resume, durationMs / 4);
      this.#callbacks.add(resume);
    });
  }

  wakeAll(): void {
    for (const resume of [...this.#callbacks]) resume();
  }
}

/** One-shot latch. Releasing it more than once has no further effect. */
export class Latch {
  #resolve: () => void = () => {};
  isReleased = false;
  readonly released = new Promise<void>((resolve) => {
    this.#resolve = resolve;
  });

  /** Bound, so that it can be passed as a listener. */
  readonly release = (): void => {
    this.isReleased = true;
    this.#resolve();
  };
}

/** A counting semaphore that serves waiters in order. */
export class Semaphore {
  readonly #waiters: (() => void)[] = [];
  #available: number;

  constructor(count: number) {
    this.#available = count;
  }

  async acquire(): Promise<void> {
    if (this.#available > 0) this.#available -= 1;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  release(): void {
    const next = this.#waiters.shift();
    if (next === undefined) this.#available += 1;
    else next();
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    await this.acquire();
    try {
      return await task();
    } finally {
      this.release();
    }
  }
}

/** Runs tasks one at a time, in order. A failed task does not affect later ones. */
export class SerialQueue {
  /** Resolves when all tasks submitted so far have ended. */
  drained: Promise<unknown> = Promise.resolve();

  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.drained.then(task);
    this.drained = result.catch(() => undefined);
    return result;
  }
}

/** Sleeps until the time has passed or the signal aborts. */
export function pause(clock: Clock, durationMs: number, signal: AbortSignal): Promise<void> {
  return new Wakeup(clock).wait(durationMs, signal);
}

/** An auto-reset event for one waiter. If it is set between two waits, the next one returns at once. */
export class Wakeup {
  readonly #clock: Clock;
  readonly #waiters = new Waiters();
  #isSet = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isSet(): boolean {
    return this.#isSet;
  }

  set(): void {
    this.#isSet = true;
    this.#waiters.wakeAll();
  }

  async wait(timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (!this.#isSet) {
      const timer = this.#clock.after(Math.max(0, timeoutMs), () => this.set());
      await this.#waiters.wait(signal);
      timer.cancel();
    }
    this.#isSet = false;
  }
}
