/**
 * The clocks of the year. They run with the scheduler, and `skip` advances them by hours. The daemons
 * see that as a pause of all hosts (invariant R6), after which each overdue timer fires once. So no
 * period is shortened, but the heartbeats of quiet time cost nothing.
 */
import { type Clock, sleep, type Timer } from "../../../cluster/base/clock.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import type { Scheduler } from "../engine/scheduler.ts";

const MONITOR_TICK_MS = 500;
/** The daemons run for at least this long after a skip. */
const CATCH_UP_MS = 1_000;
/** Much longer than a round trip, so no message is in flight after such a silence. */
const SILENCE_MS = 4;
/** Work that takes longer is probably waiting for a daemon that is down. */
const MAX_SETTLE_MS = 120_000;

interface PendingTimer {
  readonly dueMs: number;
  readonly fire: () => void;
  event: Timer;
}

/** A monotonic clock that can be advanced. It counts whole milliseconds, which stay exact. */
class Timeline {
  readonly #scheduler: Scheduler;
  readonly #timers = new Set<PendingTimer>();
  #skippedMs = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  readonly nowMs = (): number => Math.floor(this.#scheduler.nowMs) + this.#skippedMs;

  readonly after: Clock["after"] = (delayMs, callback) => {
    const dueMs = this.nowMs() + Math.ceil(Math.max(0, delayMs));
    const fire = (): void => {
      this.#timers.delete(timer);
      callback();
    };
    const timer = { dueMs, fire, event: this.#scheduler.at(dueMs - this.#skippedMs, fire) };
    this.#timers.add(timer);
    return {
      cancel: () => {
        this.#timers.delete(timer);
        timer.event.cancel();
      },
    };
  };

  advance(durationMs: number): void {
    this.#skippedMs += Math.round(durationMs);
    for (const timer of [...this.#timers].sort((left, right) => left.dueMs - right.dueMs)) {
      timer.event.cancel();
      timer.event = this.#scheduler.at(timer.dueMs - this.#skippedMs, timer.fire);
    }
  }
}

export class SkippingTime {
  readonly clock: Clock;
  /**
   * Its wall time skips, but its monotonic time advances only by a tick.
   * After a pause, a monitor would close every connection (invariant M7).
   */
  readonly monitorClock: Clock;
  readonly #scheduler: Scheduler;
  readonly #skipping: Timeline;
  readonly #steady: Timeline;
  readonly #work = new Set<AbortSignal>();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
    this.#skipping = new Timeline(scheduler);
    this.#steady = new Timeline(scheduler);
    const wallMs = () => WALL_START_MS + this.#skipping.nowMs();
    const soon: Clock["soon"] = (callback) => void scheduler.after(0, callback);
    this.clock = { wallMs, soon, nowMs: this.#skipping.nowMs, after: this.#skipping.after };
    this.monitorClock = { wallMs, soon, nowMs: this.#steady.nowMs, after: this.#steady.after };
  }

  /** Lets the time pass with all its heartbeats. */
  wait(durationMs: number): Promise<void> {
    return sleep(this.clock, durationMs);
  }

  /**
   * Waits for a quiet instant, advances the time, and waits for the work that has become due. A job
   * that sleeps for longer than CATCH_UP_MS continues after the next skip.
   */
  async skip(durationMs: number): Promise<void> {
    await this.#settle();
    // A monitor reads the wall clock only on a tick.
    this.#steady.advance(MONITOR_TICK_MS);
    this.#skipping.advance(durationMs);
    await this.wait(CATCH_UP_MS);
    await this.#settle();
  }

  /** Makes `skip` wait for the work, even while it sleeps, unless `signal` aborts. */
  async track<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
    this.#work.add(signal);
    try {
      return await work;
    } finally {
      this.#work.delete(signal);
    }
  }

  async #settle(): Promise<void> {
    for (let waitedMs = 0; waitedMs < MAX_SETTLE_MS; waitedMs += SILENCE_MS) {
      const eventsBefore = this.#scheduler.eventCount;
      await this.wait(SILENCE_MS);
      const wasSilent = this.#scheduler.eventCount === eventsBefore + 1;
      if (wasSilent && [...this.#work].every(({ aborted }) => aborted)) return;
    }
  }
}
