/**
 * Injected source of time: cluster/runtime/real-clock.ts in production, virtual time in the
 * simulator. Pure state machines do not use it; they receive `nowMs` with each event.
 */
export interface Clock {
  /** Monotonic time in milliseconds, from an arbitrary origin. Use it for deadlines and leases. */
  nowMs(): number;
  /** Unix time in milliseconds. It may jump, so safety must not depend on it. */
  wallMs(): number;
  /**
   * Calls `callback` once, no earlier than `delayMs` from now. The call may be delayed by up to
   * `slackMs` to coalesce timers, which reduces the wakeups of an idle process.
   */
  after(delayMs: number, callback: () => void, slackMs?: number): Timer;
  /** Calls `callback` in a later event loop iteration, after pending work, like `setImmediate`. */
  soon(callback: () => void): void;
}

export interface Timer {
  cancel(): void;
}

/** The largest difference between the wall clocks of two daemons that the cluster tolerates. */
export const MAX_CLOCK_SKEW_MS = 60_000;

/** Timer lateness above which the process is considered to have stalled (invariant R6). */
export const STALL_THRESHOLD_MS = 200;

/**
 * Periodic work that is due on a multiple of this time shares one wakeup. The real clock's beats
 * are the same in all processes of a host, and timers with slack prefer them.
 */
export const BEAT_MS = 1_024;

/** Returns the first beat after `nowMs`. Unlike `nowMs + BEAT_MS`, it does not drift. */
export function nextBeatMs(nowMs: number): number {
  return (Math.floor(nowMs / BEAT_MS) + 1) * BEAT_MS;
}

export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve));
}

/** Returns `firstMs` for retry 0, and twice as much for each further retry, up to `maxMs`. */
export function exponentialBackoffMs(retry: number, firstMs: number, maxMs: number): number {
  return Math.min(firstMs * 2 ** retry, maxMs);
}

/** Lets pending I/O and timers run. */
export function yieldTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/** Resolves with undefined if the work takes longer. The work itself continues. */
export function withDeadline<T>(
  work: Promise<T>,
  timeoutMs: number,
  clock: Clock,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(timeoutMs, () => resolve(undefined));
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}
