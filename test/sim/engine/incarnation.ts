/**
 * One run of a process, from start to crash, and its clock.
 *
 * Every entry into the process's code (timers, messages, promise continuations) goes through `run`.
 * Callbacks are dropped after a crash. While the process is stopped they are deferred, and they run
 * in order when it resumes.
 *
 * The monotonic clock has an arbitrary origin and drifts, and the wall clock can jump. This exposes
 * code that compares times from different clocks.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { BoundedQueue } from "../../../cluster/base/bounded-queue.ts";
import type { Clock, Timer } from "../../../cluster/base/clock.ts";
import { roundUpMs, type Scheduler } from "./scheduler.ts";

export interface ClockSkew {
  /** Value of the monotonic clock at the start of the simulation. */
  readonly startMs: number;
  /** Rate error in parts per million. A positive value makes the clock run fast. */
  readonly driftPpm: number;
  /** Offset of the wall clock from true time. */
  readonly wallOffsetMs: number;
}

/** Every simulation starts at 2025-01-01T00:00:00Z. */
export const WALL_START_MS = 1_735_689_600_000;
/**
 * Maximum callbacks queued for a stopped process. A correct run stays below it, because the send
 * queues of peers are bounded.
 */
const MAX_DEFERRED_CALLBACKS = 1_000_000;

export class Incarnation implements Clock {
  wallOffsetMs: number;
  readonly #scheduler: Scheduler;
  readonly #startMs: number;
  readonly #rate: number;
  readonly #onError: (error: unknown) => void;
  readonly #deferred = new BoundedQueue<() => void>(MAX_DEFERRED_CALLBACKS);
  #isAlive = true;
  #isStopped = false;
  #isDraining = false;

  /** `onError` receives exceptions thrown by the process's code. */
  constructor(options: {
    scheduler: Scheduler;
    skew: ClockSkew;
    onError: (error: unknown) => void;
  }) {
    this.#scheduler = options.scheduler;
    this.#startMs = options.skew.startMs;
    this.#rate = 1 + options.skew.driftPpm / 1e6;
    this.wallOffsetMs = options.skew.wallOffsetMs;
    this.#onError = options.onError;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  run(callback: () => void): void {
    if (!this.#isAlive) return;
    if (!this.#isStopped && this.#deferred.size === 0) this.#runNow(callback);
    else
      assert(
        this.#deferred.push(callback),
        `more than ${MAX_DEFERRED_CALLBACKS} callbacks deferred for a stopped process`,
      );
  }

  /** Like `run`, but returns the result. Never settles if the process is killed first. */
  call<T>(callback: () => T | Promise<T>): T | Promise<T> {
    if (this.#isAlive && !this.#isStopped && this.#deferred.size === 0) return callback();
    return new Promise((resolve) => this.run(() => resolve(callback())));
  }

  /** Returns a promise that settles like `promise`, but only while the process is running. */
  bindPromise<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      promise.then(
        (value) => this.run(() => resolve(value)),
        (error: unknown) => this.run(() => reject(error)),
      );
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  resume(): void {
    this.#isStopped = false;
    if (!this.#isDraining) this.#drainDeferred();
  }

  kill(): void {
    this.#isAlive = false;
    this.#deferred.clear();
  }

  nowMs(): number {
    return this.#startMs + roundUpMs(this.#scheduler.nowMs * this.#rate);
  }

  wallMs(): number {
    return WALL_START_MS + this.#scheduler.nowMs + this.wallOffsetMs;
  }

  after(delayMs: number, callback: () => void): Timer {
    const dueAtMs = this.nowMs() + roundUpMs(Math.max(0, delayMs));
    let isCancelled = false;
    // Both the scheduler and nowMs round up, so the timer never fires early on this clock.
    // Otherwise the process could re-arm it forever without advancing time.
    const timer = this.#scheduler.at((dueAtMs - this.#startMs) / this.#rate, () => {
      this.run(() => {
        if (!isCancelled) callback();
      });
    });
    return {
      cancel: () => {
        isCancelled = true;
        timer.cancel();
      },
    };
  }

  soon(callback: () => void): void {
    this.#scheduler.after(0, () => this.run(callback));
  }

  /** Runs one deferred callback per event. New callbacks queue behind the deferred ones. */
  #drainDeferred(): void {
    this.#isDraining = this.#deferred.size > 0;
    if (!this.#isDraining) return;
    this.#scheduler.after(0, () => {
      const callback = this.#isStopped ? undefined : this.#deferred.shift();
      if (callback !== undefined) this.#runNow(callback);
      if (this.#isStopped) this.#isDraining = false;
      else this.#drainDeferred();
    });
  }

  #runNow(callback: () => void): void {
    try {
      callback();
    } catch (error) {
      this.#onError(error);
    }
  }
}
