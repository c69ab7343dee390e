import { setTimeout as delay } from "node:timers/promises";

/** Rejects after `limitMs`. The work is not cancelled, and its result is then ignored. */
export async function withTimeout<T>(limitMs: number, work: Promise<T>): Promise<T> {
  const timer = new AbortController();
  const timeout = delay(limitMs, undefined, { signal: timer.signal }).then(() => {
    throw new Error(`timed out after ${limitMs / 1_000} s`);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    timer.abort();
    timeout.catch(() => {});
  }
}
