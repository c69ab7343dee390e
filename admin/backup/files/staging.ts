/** A restore locks its staging file system, so one without a lock is abandoned (invariant P25). */
import { RESTORE_LOCKS_PATH } from "../../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";

/** Marks the origin's name, in which no user can put a space. */
export const STAGING_SUFFIX = " (staging)";

export const isStaging = ({ origin }: FileSystemRecord) => origin?.name.endsWith(STAGING_SUFFIX);

/**
 * Locks all names that start with the same `restore-DIGEST`. Returns undefined if another session
 * holds the lock. `tryWithLock` would leave a persistent znode behind for each digest.
 */
export async function tryWithStagingLock<T>(
  client: ZooKeeperClient,
  name: string,
  task: () => Promise<T>,
): Promise<T | undefined> {
  const path = childPath(RESTORE_LOCKS_PATH, name.split("-", 2).join("-"));
  const lock = await withRetries(client, async () => {
    await ensurePath(client, RESTORE_LOCKS_PATH);
    await ignoreError("NODEEXISTS", client.create(path, undefined, { mode: "EPHEMERAL" }));
    return await client.exists(path);
  });
  if (lock === undefined || lock.ephemeralOwner !== client.sessionId) return undefined;
  // A retry could delete a successor's lock. After a failure, the lock ends with the session.
  return await task().finally(() => client.delete(path).catch(() => {}));
}
