/**
 * ZooKeeper's fair lock recipe, used as a workload. The lock is held until it is released or the
 * session ends.
 */

import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { Latch } from "../../../../cluster/base/waiters.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { childPath, nameOf } from "../../../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../../../cluster/zookeeper/recipe/ensure-path.ts";
import {
  createProtectedNode,
  deleteIfExists,
  deleteProtectedNode,
  sortBySequence,
} from "../../../../cluster/zookeeper/recipe/protected-node.ts";
import { withRetries } from "../../../../cluster/zookeeper/recipe/retry.ts";

export interface LockOptions {
  readonly client: ZooKeeperClient;
  /** Parent of the znodes of the holder and the waiters. */
  readonly path: string;
  /** Random ID, unique to this attempt. */
  readonly id: string;
  /** Waits forever by default. */
  readonly timeoutMs?: number;
}

export interface HeldLock {
  readonly path: string;
  release(): Promise<void>;
}

/** Rejects with TIMEOUT or a server error, and then leaves the queue. */
export async function acquireLock(options: LockOptions): Promise<HeldLock> {
  const { client, path: directory, id, timeoutMs } = options;
  const cancelled = new Latch();
  const timer =
    timeoutMs === undefined ? undefined : client.clock.after(timeoutMs, cancelled.release);
  const attempt = waitForLock(options, cancelled);
  try {
    const path = await Promise.race([attempt, cancelled.released]);
    if (path !== undefined) return { path, release: () => deleteIfExists(client, path) };
    throw new ClusterError("TIMEOUT", `lock ${directory}: timed out after ${timeoutMs} ms`);
  } catch (error) {
    cancelled.release();
    // A leftover znode would block other clients until this session ends.
    attempt
      .catch(() => {})
      .then(() => deleteProtectedNode(client, { directory, id }))
      .catch(() => {});
    throw error;
  } finally {
    timer?.cancel();
  }
}

/** Returns the path of the lock's znode, or undefined if the wait was cancelled. */
async function waitForLock(
  { client, path: directory, id }: LockOptions,
  cancelled: Latch,
): Promise<string | undefined> {
  await withRetries(client, () => ensurePath(client, directory));
  if (cancelled.isReleased) return undefined;
  const ownPath = await createProtectedNode(client, { directory, id, data: EMPTY_BYTES });
  while (!cancelled.isReleased) {
    const changed = new Latch();
    const isFirst = await withRetries(client, () =>
      checkPredecessor(client, { directory, ownPath }, changed),
    );
    if (isFirst) return ownPath;
    await Promise.race([changed.released, cancelled.released]);
  }
  return undefined;
}

/** Returns true if `ownPath` is first. Otherwise releases `changed` when its predecessor is deleted. */
async function checkPredecessor(
  client: ZooKeeperClient,
  { directory, ownPath }: { directory: string; ownPath: string },
  changed: Latch,
): Promise<boolean> {
  const { children } = await client.getChildren(directory);
  const contenders = sortBySequence(children);
  const position = contenders.indexOf(nameOf(ownPath));
  if (position < 0)
    throw new ClusterError("CANCELLED", `lock ${directory}: ${ownPath} was deleted`);
  const predecessor = contenders[position - 1];
  if (predecessor === undefined) return true;
  const watch = changed.release;
  const stat = await client.exists(childPath(directory, predecessor), { watch });
  if (stat === undefined) changed.release();
  return false;
}
