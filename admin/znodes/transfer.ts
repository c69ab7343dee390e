/** Helpers that `kelp znode export` and `kelp znode import` share. */

import type { RandomSource } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ROOT_PATH } from "../../cluster/zookeeper/protocol/path.ts";
import { delayRetry, isTransient } from "../../cluster/zookeeper/recipe/retry.ts";

/** Maximum znodes whose requests are in flight together. */
export const MAX_BATCH_ZNODES = 128;
/**
 * Retries are bounded, because a server disconnects a client each time that it sends an oversized
 * request, which looks like a transient error.
 */
const MAX_ATTEMPTS = 8;

/** The server's own subtree, with its membership and quotas. */
export const SYSTEM_PATH = "/zookeeper";

export interface TransferOptions {
  readonly client: ZooKeeperClient;
  readonly random: RandomSource;
  /** Whether a path, as the client sees it through its chroot, is in the server's own subtree. */
  readonly isSystemPath: (path: string) => boolean;
  readonly onProgress: (step: string, done: number, total: number) => void;
}

/** Whether `path` is `root` or one of its descendants. */
export function isInSubtree(path: string, root: string): boolean {
  return root === ROOT_PATH || path === root || path.startsWith(`${root}/`);
}

/**
 * Retries `attempt` after a transient error. A failed attempt may have been applied in part, so
 * `attempt` must be safe to repeat. A retry first syncs, so that it sees all earlier writes.
 */
export async function retry<T>(
  client: ZooKeeperClient,
  attempt: (isRetry: boolean) => Promise<T>,
): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      if (count > 1) await client.sync();
      return await attempt(count > 1);
    } catch (error) {
      if (!isTransient(error) || count === MAX_ATTEMPTS) throw error;
      await delayRetry(client, error);
    }
  }
}

/** Like `Promise.all`, but leaves no request in flight, and throws the earliest request's error. */
export async function settleAll<T>(requests: readonly Promise<T>[]): Promise<T[]> {
  return (await Promise.allSettled(requests)).map((outcome) => {
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
  });
}
