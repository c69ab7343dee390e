/**
 * The time of every daemon and command in this process. It runs faster while the process is idle,
 * and `skip` advances it by hours. The daemons see that as a pause of all hosts (invariant R6), after
 * which each overdue timer fires once. So no period is shortened, but heartbeats cost nothing.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { onTestFinished } from "vitest";
import { type Clock, sleep } from "../../../cluster/base/clock.ts";
import { Heap } from "../../../cluster/base/heap.ts";
import { type Job, JobRunner } from "../../../cluster/jobs/job-runner.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

/** The time that passes in an idle millisecond. It stays well below STALL_THRESHOLD_MS. */
const IDLE_STEP_MS = 40;
const MONITOR_TICK_MS = 500;
const MAX_IDLE_UTILIZATION = 0.3;
/** A job that takes longer is probably waiting for a daemon that is down. */
const MAX_SETTLE_MS = 120_000;

interface PendingTimer {
  readonly dueMs: number;
  readonly sequence: number;
  callback: (() => void) | undefined;
}

/** Replaces properties until the test ends. A spy would record millions of calls. */
export function replace<T extends object>(target: T, changes: Partial<T>): void {
  const original = Object.fromEntries(
    Object.keys(changes).map((key) => [key, target[key as keyof T]]),
  );
  Object.assign(target, changes);
  onTestFinished(() => void Object.assign(target, original));
}

/** A monotonic clock that can be advanced. */
class Timeline {
  readonly #timers = new Heap<PendingTimer>(
    (a, b) => a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.sequence < b.sequence),
  );
  #sequence = 0;
  #offsetMs = 0;

  readonly nowMs = (): number => performance.now() + this.#offsetMs;

  readonly after: Clock["after"] = (delayMs, callback) => {
    const timer: PendingTimer = {
      dueMs: this.nowMs() + delayMs,
      sequence: this.#sequence++,
      callback,
    };
    if (delayMs < Infinity) this.#timers.push(timer);
    return { cancel: () => Object.assign(timer, { callback: undefined }) };
  };

  advance(durationMs: number): void {
    this.#offsetMs += durationMs;
    const nowMs = this.nowMs();
    while ((this.#timers.peek()?.dueMs ?? Infinity) <= nowMs) {
      const timer = this.#timers.pop();
      if (timer?.callback) setImmediate(() => timer.callback?.());
    }
  }
}

export class SkippingTime {
  /** Never skips. After a pause, a monitor would close every connection (invariant M7). */
  readonly monitorClock: Clock;
  readonly #skipping = new Timeline();
  readonly #steady = new Timeline();
  readonly #running = new Set<Promise<unknown>>();

  /** Takes over the clocks until the test ends. */
  constructor() {
    const steady = this.#steady;
    const { nowMs, after } = this.#skipping;
    const wallMs = () => Math.floor(performance.timeOrigin + nowMs());
    replace(realClock, { nowMs, wallMs, after });
    this.monitorClock = { ...realClock, nowMs: steady.nowMs, after: steady.after };
    replace(Date, { now: wallMs });
    const construct = (type: DateConstructor, args: unknown[]) =>
      Reflect.construct(type, args.length === 0 ? [wallMs()] : args);
    replace(globalThis, { Date: new Proxy(Date, { construct }) });
    this.#trackJobs();
    let last = performance.eventLoopUtilization();
    const pump = setInterval(() => {
      const previous = last;
      last = performance.eventLoopUtilization();
      const isIdle =
        performance.eventLoopUtilization(last, previous).utilization < MAX_IDLE_UTILIZATION;
      for (const each of [steady, this.#skipping]) each.advance(isIdle ? IDLE_STEP_MS : 0);
    }, 1);
    onTestFinished(() => clearInterval(pump));
  }

  /** Waits for the running jobs, advances the time, and waits for the jobs that have become due. */
  async skip(durationMs: number): Promise<void> {
    await this.#settle();
    // A monitor reads the wall clock only on a tick.
    this.#steady.advance(MONITOR_TICK_MS);
    this.#skipping.advance(durationMs);
    await sleep(realClock, 1);
    await this.#settle();
  }

  /** Makes `skip` wait for the work, unless `signal` aborts. */
  async track<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
    const forget = () => this.#running.delete(work);
    this.#running.add(work);
    signal.addEventListener("abort", forget);
    try {
      return await work;
    } finally {
      signal.removeEventListener("abort", forget);
      forget();
    }
  }

  async #settle(): Promise<void> {
    const endMs = realClock.nowMs() + MAX_SETTLE_MS;
    await nextTurn();
    while (this.#running.size > 0 && realClock.nowMs() < endMs) await sleep(realClock, 1);
  }

  #trackJobs(): void {
    const track = this.track.bind(this);
    const { start } = JobRunner.prototype;
    replace(JobRunner.prototype, {
      start(this: JobRunner, job, delayMs) {
        const run: Job["run"] = (signal, alerts) => track(job.run(signal, alerts), signal);
        // A job may be an instance of a class with private fields.
        const get = (target: Job, key: string) => (key === "run" ? run : Reflect.get(target, key));
        return start.call(this, new Proxy(job, { get }), delayMs);
      },
    });
  }
}
