import { setTimeout as delay } from "node:timers/promises";

/** Generous, because it only determines how long a failing test takes. */
export const DEFAULT_TIMEOUT_MS = 60_000;

export interface WaitOptions {
  readonly timeoutMs?: number | undefined;
  readonly intervalMs?: number;
  /** Describes the current state, for the timeout error. */
  readonly details?: () => string;
}

/** Polls `probe` and returns its first result that is neither undefined nor false. */
export async function waitFor<T>(
  description: string,
  probe: () => T | false | undefined | Promise<T | false | undefined>,
  { timeoutMs = DEFAULT_TIMEOUT_MS, intervalMs = 10, details }: WaitOptions = {},
): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const result = await probe();
    if (result !== undefined && result !== false) return result;
    if (performance.now() > deadlineMs) {
      const suffix = details === undefined ? "" : `: ${details()}`;
      throw new Error(`timed out after ${timeoutMs} ms waiting until ${description}${suffix}`);
    }
    await delay(intervalMs);
  }
}
