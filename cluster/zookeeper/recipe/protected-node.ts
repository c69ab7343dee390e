/**
 * Idempotent creation of an ephemeral sequential znode, like Curator's protected mode. The response
 * to a create can be lost, so the name includes a random owner ID, and each attempt syncs and looks
 * for that ID before it creates a znode.
 *
 *   /election/n-5f0c9a-0000000012
 */
import { assert } from "../../base/assert.ts";
import { isClusterError } from "../../base/error.ts";
import type { ZooKeeperClient } from "../client/client.ts";
import { isZooKeeperError } from "../protocol/errors.ts";
import { childPath, sequenceOf } from "../protocol/path.ts";
import { ensurePath } from "./ensure-path.ts";
import { delayRetry, ignoreError, isTransient, withRetries } from "./retry.ts";

const SEQUENCE_PATTERN = /^(?:\d{10}|-\d{9,10})$/;
const ID_PATTERN = /^[A-Za-z0-9_.-]{1,64}$/;
const RELEASE_WAIT_MS = 5_000;

export interface ProtectedNode {
  readonly directory: string;
  /** Must be unique: two owners with the same ID would delete each other's znodes. */
  readonly id: string;
  readonly data: Uint8Array;
}

/** Returns the path of the owner's znode, creating it if necessary. */
export function createProtectedNode(client: ZooKeeperClient, node: ProtectedNode): Promise<string> {
  const { directory, id, data } = node;
  const prefix = prefixOf(id);
  return withRetries(client, async () => {
    await client.sync(directory);
    const found = await findOwnNode(client, directory, prefix);
    if (found !== undefined) return found;
    const path = childPath(directory, prefix);
    return (await client.create(path, data, { mode: "EPHEMERAL_SEQUENTIAL" })).path;
  });
}

function prefixOf(id: string): string {
  assert(ID_PATTERN.test(id), `invalid owner ID "${id}"`);
  return `n-${id}-`;
}

async function findOwnNode(
  client: ZooKeeperClient,
  directory: string,
  prefix: string,
): Promise<string | undefined> {
  const { children } = await client.getChildren(directory);
  const names = children.filter(
    (name) => name.startsWith(prefix) && SEQUENCE_PATTERN.test(name.slice(prefix.length)),
  );
  let ownPath: string | undefined;
  for (const path of names.map((name) => childPath(directory, name))) {
    const stat = await client.exists(path);
    if (stat?.ephemeralOwner === client.sessionId) ownPath = path;
    // Left by an earlier session. Delete it instead of waiting for that session to expire.
    else if (stat !== undefined) await ignoreError("NONODE", client.delete(path));
  }
  return ownPath;
}

/** Sorts names by sequence number, dropping those without one. */
export function sortBySequence(names: readonly string[]): string[] {
  return names
    .map((name) => ({ name, sequence: sequenceOf(name) }))
    .filter(({ sequence }) => sequence !== undefined)
    .toSorted((left, right) => Number(left.sequence) - Number(right.sequence))
    .map(({ name }) => name);
}

/** Deletes a znode, retrying transient errors. Succeeds if it does not exist. */
export async function deleteIfExists(client: ZooKeeperClient, path: string): Promise<void> {
  await withRetries(client, () => ignoreError("NONODE", client.delete(path)));
}

/**
 * Deletes the owner's znode, whose creation may or may not have succeeded. Retries until the znode
 * no longer exists or the session has ended.
 */
export async function deleteProtectedNode(
  client: ZooKeeperClient,
  { directory, id }: Omit<ProtectedNode, "data">,
): Promise<void> {
  for (;;) {
    try {
      await client.sync(directory);
      const ownPath = await findOwnNode(client, directory, prefixOf(id));
      if (ownPath !== undefined) await ignoreError("NONODE", client.delete(ownPath));
      return;
    } catch (error) {
      if (isZooKeeperError(error, "SESSIONEXPIRED") || isZooKeeperError(error, "NONODE")) return;
      const isUnreachable = isClusterError(error, "UNREACHABLE");
      if (!isTransient(error) && !isUnreachable) throw error;
      await delayRetry(client, error);
    }
  }
}

/** Runs `task` while holding a lock. Returns undefined without running it if the lock is taken. */
export async function tryWithLock<T>(
  client: ZooKeeperClient,
  lock: Omit<ProtectedNode, "data">,
  task: () => Promise<T>,
): Promise<T | undefined> {
  await ensurePath(client, lock.directory);
  try {
    const path = await createProtectedNode(client, { ...lock, data: new Uint8Array() });
    const [first] = sortBySequence((await client.getChildren(lock.directory)).children);
    return path.endsWith(`/${first}`) ? await task() : undefined;
  } finally {
    // Without a quorum, the release continues in the background, because the session may survive.
    await new Promise<void>((resolve, reject) => {
      const timer = client.clock.after(RELEASE_WAIT_MS, resolve);
      void deleteProtectedNode(client, lock)
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }
}
