/**
 * The restores that the admin API is running, on all monitors.
 *
 * Each restore has an ephemeral znode, and stops when that is deleted or changed. Cancelling a
 * restore or suspending its user deletes the znode. Watching the user alone would not be enough,
 * because the cache of users can miss a suspension that is lifted at once (invariant A18).
 */
import { equalBytes } from "../../cluster/base/bytes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { RUNNING_RESTORES_PATH } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import {
  bool,
  encode,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { OperationContext } from "./context.ts";

const runningRestore = versioned(
  1,
  record({
    id: str,
    userId: str,
    /** How the user signed in, as in `SignIn`. */
    method: str,
    source: str,
    /** Whether it runs with the role admin, which the same user's S3 key lacks (invariant A3). */
    isPrivileged: bool,
    /** Both are targets without their paths, which the role read-only must not see. */
    target: str,
    destination: str,
    deletesNewer: bool,
    isDryRun: bool,
    startedMs: u53,
  }),
);
export type RunningRestore = TypeOf<typeof runningRestore>;

const pathOf = (id: string) => childPath(RUNNING_RESTORES_PATH, id);

/**
 * Registers the restore while `body` runs. `body` gets a context whose signal aborts when the
 * restore is cancelled. That signal replaces any signal of `context`.
 */
export async function withRunningRestore<T>(
  context: OperationContext,
  restore: RunningRestore,
  body: (context: OperationContext) => Promise<T>,
): Promise<T> {
  // Until the upgrade to release 0.4 is finished, a restore runs without a znode.
  if (!(await context.map()).features.has("release-0-4")) return await body(context);
  const { session, caller } = context;
  const { client, log } = session;
  const path = pathOf(restore.id);
  const data = encode(runningRestore, restore);
  await withRetries(client, async () => {
    await ensurePath(client, RUNNING_RESTORES_PATH);
    await ignoreError("NODEEXISTS", client.create(path, data, { mode: "EPHEMERAL" }));
  });
  const cancelled = new AbortController();
  const reconciler: Reconciler = new Reconciler({
    client,
    async reconcile() {
      const node = await ignoreError("NONODE", client.getData(path, { watch: reconciler.trigger }));
      if (node !== undefined && equalBytes(node.data, data)) return;
      const message =
        "The restore was cancelled, or lost contact with the monitors. Its changes so far remain.";
      cancelled.abort(new OperationError("REJECTED", message, { reason: "Cancelled" }));
      reconciler.stop();
    },
    onFailure: (error) => cancelled.abort(error),
  });
  try {
    return await body(new OperationContext(session, { ...caller, signal: cancelled.signal }));
  } finally {
    reconciler.stop();
    // Not awaited, so that the restore's result is returned even without a quorum.
    stopRestore(client, restore.id).catch((error: unknown) =>
      log.warn(`cannot delete ${path}`, { error }),
    );
  }
}

/**
 * Returns the running restores, oldest first. A corrupt record is skipped, so that it cannot block
 * the revocation of a key. Its restore stops by itself, because its znode has changed.
 */
export async function readRunningRestores(client: ZooKeeperClient): Promise<RunningRestore[]> {
  const nodes = await readChildNodes(client, RUNNING_RESTORES_PATH);
  const restores = [...nodes.values()].flatMap((data) => tryDecode(runningRestore, data) ?? []);
  return restores.sort((left, right) => left.startedMs - right.startedMs);
}

/** Deletes the restore's znode. It does not wait for the restore to notice and stop. */
export async function stopRestore(client: ZooKeeperClient, id: string): Promise<void> {
  await withRetries(client, () => ignoreError("NONODE", client.delete(pathOf(id))));
}
