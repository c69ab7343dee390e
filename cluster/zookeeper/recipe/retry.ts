/** Retry helpers for idempotent operations. The client itself never retries (invariant M9). */

import { sleep } from "../../base/clock.ts";
import { isClusterError } from "../../base/error.ts";
import type { ZooKeeperClient } from "../client/client.ts";
import type { ErrorName } from "../protocol/errors.ts";
import { isZooKeeperError } from "../protocol/errors.ts";

/** Delay before retrying after a timeout or overload. */
const RETRY_DELAY_MS = 200;

const TRANSIENT_ERRORS: readonly ErrorName[] = [
  "CONNECTIONLOSS",
  "OPERATIONTIMEOUT",
  "REQUESTTIMEOUT",
  "SESSIONMOVED",
  "THROTTLEDOP",
];

/** Whether a retry may succeed. The failed request may or may not have taken effect. */
export function isTransient(error: unknown): boolean {
  return (
    isClusterError(error, "CONNECTION_LOST") ||
    isClusterError(error, "OVERLOADED") ||
    (isZooKeeperError(error) && TRANSIENT_ERRORS.includes(error.code))
  );
}

/**
 * Retries `attempt` on transient errors. UNREACHABLE, which means no connection for a whole session
 * timeout, is not retried.
 */
export async function withRetries<T>(
  client: ZooKeeperClient,
  attempt: () => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!isTransient(error)) throw error;
      await delayRetry(client, error);
    }
  }
}

/** Waits before a retry, except after CONNECTION_LOST: requests then queue until reconnected. */
export async function delayRetry({ clock }: ZooKeeperClient, error: unknown): Promise<void> {
  if (!isClusterError(error, "CONNECTION_LOST")) await sleep(clock, RETRY_DELAY_MS);
}

/** Resolves with `result`, or with undefined if it fails with `code`. */
export async function ignoreError<T>(code: ErrorName, result: Promise<T>): Promise<T | undefined> {
  try {
    return await result;
  } catch (error) {
    if (isZooKeeperError(error, code)) return undefined;
    throw error;
  }
}
