/**
 * A discrete-event scheduler with virtual time. Events run one at a time, in time order and FIFO at
 * equal times. All simulated code runs inside an event, so a run is determined by its seed.
 *
 * Times are in milliseconds, rounded up to a multiple of 2^-20 ms (about 1 ns). Doubles represent
 * these values and their sums exactly for about 100 days. Rounding up guarantees that a callback
 * never sees a time before the one it asked for.
 *
 * Simulated code may use promises. Each event runs in its own setImmediate, so the microtask queue
 * drains between events; the immediates are queued in bursts to amortize the event loop overhead.
 * Real I/O and real timers are not allowed, because they complete at nondeterministic points.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { Timer } from "../../../cluster/base/clock.ts";
import { Heap } from "../../../cluster/base/heap.ts";

const EVENTS_PER_BURST = 128;
const STEPS_PER_MS = 0x10_0000;

/** Rounds up to the scheduler's resolution. */
export function roundUpMs(timeMs: number): number {
  return Math.ceil(timeMs * STEPS_PER_MS) / STEPS_PER_MS;
}

interface ScheduledEvent {
  readonly timeMs: number;
  readonly sequence: number;
  /** Undefined once cancelled. */
  callback: (() => void) | undefined;
}

export class Scheduler {
  readonly #heap = new Heap<ScheduledEvent>(
    (left, right) =>
      left.timeMs < right.timeMs ||
      (left.timeMs === right.timeMs && left.sequence < right.sequence),
  );
  #nextSequence = 0;
  #nowMs = 0;
  #eventCount = 0;

  get nowMs(): number {
    return this.#nowMs;
  }

  get eventCount(): number {
    return this.#eventCount;
  }

  /** Schedules a callback. A time in the past is treated as the current time. */
  at(timeMs: number, callback: () => void): Timer {
    assert(!Number.isNaN(timeMs), "cannot schedule an event at time NaN");
    const event: ScheduledEvent = {
      timeMs: Math.max(roundUpMs(timeMs), this.#nowMs),
      sequence: this.#nextSequence++,
      callback,
    };
    this.#heap.push(event);
    return {
      cancel: () => {
        event.callback = undefined;
      },
    };
  }

  after(delayMs: number, callback: () => void): Timer {
    return this.at(this.#nowMs + roundUpMs(Math.max(0, delayMs)), callback);
  }

  /**
   * Runs events until `until()` returns true ("done"), the next event is after `endMs` ("limit"),
   * or no events remain ("idle"). The last two advance time to `endMs`. Rejects if an event throws.
   */
  run(until: () => boolean, endMs: number): Promise<"done" | "limit" | "idle"> {
    const limitMs = roundUpMs(endMs);
    return new Promise((resolve, reject) => {
      let outcome: "done" | "limit" | "idle" | "failed" | undefined;
      const runOneEvent = (): void => {
        if (outcome !== undefined) return;
        try {
          outcome = until() ? "done" : this.#runNext(limitMs);
          if (outcome !== undefined) resolve(outcome);
        } catch (error) {
          outcome = "failed";
          reject(error);
        }
      };
      const burst = (): void => {
        for (let count = 1; count < EVENTS_PER_BURST; count++) setImmediate(runOneEvent);
        setImmediate(() => {
          runOneEvent();
          if (outcome === undefined) burst();
        });
      };
      burst();
    });
  }

  /** Runs the next event and returns undefined, or returns the reason for stopping. */
  #runNext(limitMs: number): "limit" | "idle" | undefined {
    for (;;) {
      const next = this.#heap.peek();
      if (next === undefined || next.timeMs > limitMs) {
        if (Number.isFinite(limitMs)) this.#nowMs = Math.max(this.#nowMs, limitMs);
        return next === undefined ? "idle" : "limit";
      }
      this.#heap.pop();
      if (next.callback === undefined) continue;
      this.#nowMs = next.timeMs;
      this.#eventCount += 1;
      next.callback();
      return undefined;
    }
  }
}
