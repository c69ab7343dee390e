/**
 * A peering interval: a run of epochs in which a PG's mapping does not change.
 *
 * All work started in an interval (peering, recovery, unacknowledged writes) is cancelled when it
 * ends. That work is sequential async code, which must check after each await that the interval is
 * still current.
 */

import type { Clock } from "../../../cluster/base/clock.ts";
import type { Epoch } from "../../../cluster/base/ids.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { minActiveSize } from "../state/past-intervals.ts";

/** Cancels work whose interval has ended. It does not indicate a failure. */
export class IntervalEnded extends Error {
  override readonly name = "IntervalEnded";
}

export class Interval {
  /** The first epoch of the interval (same_interval_since). */
  readonly since: Epoch;
  readonly mapping: PgMapping;
  readonly #clock: Clock;
  readonly #startedAtMs: number;
  readonly #endCallbacks = new Set<() => void>();
  /** Mirrors `signal.aborted`, which is too slow for the hot path. */
  #hasEnded = false;
  readonly #abort = new AbortController();

  constructor(since: Epoch, mapping: PgMapping, clock: Clock) {
    this.since = since;
    this.mapping = mapping;
    this.#clock = clock;
    this.#startedAtMs = clock.nowMs();
  }

  get ageMs(): number {
    return this.#clock.nowMs() - this.#startedAtMs;
  }

  /** Whether the PG has enough members to serve reads and to advance `lastIntervalStarted`. */
  get canActivate(): boolean {
    return membersOf(this.mapping.acting).length >= minActiveSize(this.mapping);
  }

  /** Whether the PG has enough members to accept writes. */
  get hasMinSize(): boolean {
    return membersOf(this.mapping.acting).length >= this.mapping.minSize;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Aborted with an IntervalEnded reason when the interval ends. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  end(): void {
    this.#hasEnded = true;
    this.#abort.abort(this.#endedError());
    for (const callback of this.#endCallbacks) callback();
    this.#endCallbacks.clear();
  }

  /** Calls `callback` once when the interval ends. Returns a function that unregisters it. */
  onEnd(callback: () => void): () => void {
    if (this.hasEnded) callback();
    else this.#endCallbacks.add(callback);
    return () => this.#endCallbacks.delete(callback);
  }

  throwIfEnded(): void {
    if (this.hasEnded) throw this.#endedError();
  }

  /** Settles like `result`, or rejects with IntervalEnded if the interval ends first. */
  waitFor<T>(result: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const unregister = this.onEnd(() => reject(this.#endedError()));
      result.then(resolve, reject).finally(unregister);
    });
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(durationMs, () => {
        unregister();
        resolve();
      });
      const unregister = this.onEnd(() => {
        timer.cancel();
        reject(this.#endedError());
      });
    });
  }

  #endedError(): IntervalEnded {
    return new IntervalEnded(`the interval that started in epoch ${this.since} has ended`);
  }
}
