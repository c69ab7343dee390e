/**
 * The lock of a *staging* file system, which a restore fills from a backup and then copies from.
 *
 * The restore holds the lock throughout. A backup run that can take the lock therefore treats the
 * file system as abandoned, and deletes it (invariant P25).
 */
import { RESTORE_LOCKS_PATH } from "../../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";

/** Marks the origin's name, in which no user can put a space. */
export const STAGING_SUFFIX = " (staging)";

export const isStaging = ({ origin }: FileSystemRecord) => origin?.name.endsWith(STAGING_SUFFIX);

export type LockAttempt<T> =
  { readonly type: "busy" } | { readonly type: "done"; readonly result: T };

/** The locks that each client holds or is taking. A znode names only the session, not the caller. */
const claimedPaths = new WeakMap<ZooKeeperClient, Set<string>>();

/**
 * Runs `task` under the lock of all names that start with the same `restore-DIGEST`, unless another
 * caller, in any session, holds it. `tryWithLock` would leave a persistent znode for each digest.
 */
export async function tryWithStagingLock<T>(
  client: ZooKeeperClient,
  name: string,
  task: () => Promise<T>,
): Promise<LockAttempt<T>> {
  const nameUpToDigest = name.split("-", 2).join("-");
  const path = childPath(RESTORE_LOCKS_PATH, nameUpToDigest);
  const claimed = claimedPaths.get(client) ?? new Set();
  if (claimed.has(path)) return { type: "busy" };
  claimedPaths.set(client, claimed.add(path));
  try {
    return await tryWithZnode(client, path, task);
  } finally {
    claimed.delete(path);
  }
}

/** Excludes other sessions only. */
async function tryWithZnode<T>(
  client: ZooKeeperClient,
  path: string,
  task: () => Promise<T>,
): Promise<LockAttempt<T>> {
  const lock = await withRetries(client, async () => {
    await ensurePath(client, RESTORE_LOCKS_PATH);
    // An existing znode may be this session's own, from a create whose response was lost.
    await ignoreError("NODEEXISTS", client.create(path, undefined, { mode: "EPHEMERAL" }));
    return await client.exists(path);
  });
  if (lock === undefined || lock.ephemeralOwner !== client.sessionId) return { type: "busy" };
  try {
    return { type: "done", result: await task() };
  } finally {
    // Do not retry the delete: it could remove the next holder's lock. If it fails, the lock ends
    // with the session.
    await client.delete(path).catch(() => {});
  }
}
