/**
 * The time for which a PG has the same members. Whatever was begun in it ends with it: peering, recovery, writes that are not
 * acknowledged yet. Work is written as a straight line that looks, after each wait, whether its interval still lasts.
 */
import type { Clock } from "../../../cluster/base/clock.ts";
import type { Epoch } from "../../../cluster/base/ids.ts";
import { membersOf, type PgSituation } from "../../../cluster/map/pg-interval.ts";

/** No error of anybody: it ends work that has lost its point. */
export class IntervalOver extends Error {
  override readonly name = "IntervalOver";
}

export class Interval {
  readonly since: Epoch;
  readonly situation: PgSituation;
  readonly #clock: Clock;
  readonly #beganMs: number;
  readonly #ending = new Set<() => void>();
  /** Asked far too often to ask the signal. */
  #isOver = false;
  readonly #abort = new AbortController();

  constructor(since: Epoch, situation: PgSituation, clock: Clock) {
    this.since = since;
    this.situation = situation;
    this.#clock = clock;
    this.#beganMs = clock.nowMs();
  }

  get ageMs(): number {
    return this.#clock.nowMs() - this.#beganMs;
  }

  /** With too few members it takes no writes, and no copy gets ahead of others by having been in it. */
  get hasEnoughMembers(): boolean {
    const { acting, minSize } = this.situation;
    return membersOf(acting).length >= minSize;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Aborted when it ends, with IntervalOver as the reason. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  end(): void {
    this.#isOver = true;
    this.#abort.abort(this.#over());
    for (const callback of this.#ending) callback();
    this.#ending.clear();
  }

  /** Called once, when it ends. The returned function takes that back. */
  whenOver(callback: () => void): () => void {
    if (this.isOver) callback();
    else this.#ending.add(callback);
    return () => this.#ending.delete(callback);
  }

  /** Throws IntervalOver. */
  check(): void {
    if (this.isOver) throw this.#over();
  }

  /** What comes of something, unless the interval ends first: then IntervalOver. */
  until<T>(result: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const forget = this.whenOver(() => reject(this.#over()));
      result.then(resolve, reject).finally(forget);
    });
  }

  pause(durationMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(durationMs, () => {
        forget();
        resolve();
      });
      const forget = this.whenOver(() => {
        timer.cancel();
        reject(this.#over());
      });
    });
  }

  #over(): IntervalOver {
    return new IntervalOver(`the interval from epoch ${this.since} on is over`);
  }
}
