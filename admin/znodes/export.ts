/**
 * Reads a subtree for `kelp znode export`, with pipelined requests and parents before children.
 *
 * The export is not a point-in-time copy. Ephemeral znodes are skipped, as are znodes that are
 * deleted during the walk.
 */

import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { Acl } from "../../cluster/zookeeper/protocol/acl.ts";
import { isZooKeeperError, ZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { childPath, sequenceOf } from "../../cluster/zookeeper/protocol/path.ts";
import { type Stat, sequenceCounter } from "../../cluster/zookeeper/protocol/records.ts";
import type { ExportedZnode } from "./export-file.ts";
import { MAX_BATCH_ZNODES, retry, settleAll, type TransferOptions } from "./transfer.ts";

export interface ExportOptions extends TransferOptions {
  readonly root: string;
  /** Roots of the subtrees to leave out. */
  readonly excluded: ReadonlySet<string>;
}

export interface ExportCounts {
  znodes: number;
  dataBytes: number;
  skippedEphemerals: number;
}

type ReadResult =
  | { readonly type: "found"; readonly znode: ExportedZnode; readonly children: readonly string[] }
  | { readonly type: "ephemeral" }
  | { readonly type: "missing" };

/** Yields batches and updates `counts`. Throws if any persistent znode cannot be read in full. */
export async function* readTree(
  options: ExportOptions,
  counts: ExportCounts,
): AsyncGenerator<ExportedZnode[]> {
  const { client, root, onProgress } = options;
  // The total is only for the progress bar, and servers before ZooKeeper 3.6 cannot count.
  const total = 1 + (await client.countDescendants(root).catch(() => 0));
  await retry(client, () => client.sync());
  // A stack makes the walk depth-first, so it never holds a whole level of the tree.
  const pending = [root];
  while (pending.length > 0) {
    const paths = pending.splice(-MAX_BATCH_ZNODES);
    const results = await retry(client, () =>
      settleAll(paths.map((path) => readZnode(options, path))),
    );
    const batch: ExportedZnode[] = [];
    for (const result of results) {
      if (result.type === "found") {
        batch.push(result.znode);
        counts.dataBytes += result.znode.data?.byteLength ?? 0;
        for (const child of result.children) pending.push(child);
        continue;
      }
      // The root is alone in the first batch.
      if (paths[0] === root) throw rootError(root, result.type);
      if (result.type === "ephemeral") counts.skippedEphemerals += 1;
    }
    counts.znodes += batch.length;
    const done = counts.znodes + counts.skippedEphemerals;
    onProgress("exporting", done, Math.max(total, done + pending.length));
    yield batch;
  }
}

function rootError(path: string, type: "ephemeral" | "missing"): Error {
  if (type === "missing") return new ZooKeeperError("NONODE", { operation: "export", path });
  return new OperationError("FAILED", `cannot export ${path}: it is an ephemeral znode`);
}

async function readZnode(options: ExportOptions, path: string): Promise<ReadResult> {
  const { client, excluded, isSystemPath } = options;
  try {
    const [{ data }, { acl }, { children: names, stat }] = await Promise.all([
      client.getNullableData(path),
      client.getAcl(path),
      client.getChildren(path),
    ]);
    if (isEphemeral(stat)) return { type: "ephemeral" };
    if (acl.some(isMasked)) throw accessError(path, "its password hashes need ADMIN permission");
    const children = names
      .map((name) => childPath(path, name))
      .filter((child) => !excluded.has(child) && !isSystemPath(child));
    const counter = sequenceCounter(stat);
    const minCounter = nextUnusedSequence(children, counter);
    const znode = { path, data: data ?? undefined, acl, counter, minCounter };
    return { type: "found", znode, children };
  } catch (error) {
    if (isZooKeeperError(error, "NONODE")) return { type: "missing" };
    if (isZooKeeperError(error, "NOAUTH")) return await skipIfEphemeral(client, path);
    throw error;
  }
}

/**
 * Handles a znode that may not be read: skips it if it is ephemeral or gone, and otherwise throws.
 * Only older servers, such as ZooKeeper 3.8.0, show the Stat of such a znode.
 */
async function skipIfEphemeral(client: ZooKeeperClient, path: string): Promise<ReadResult> {
  try {
    const stat = await client.exists(path);
    if (stat === undefined) return { type: "missing" };
    if (isEphemeral(stat)) return { type: "ephemeral" };
  } catch (error) {
    if (!isZooKeeperError(error, "NOAUTH")) throw error;
  }
  throw accessError(path, "its ACL denies READ permission");
}

function isEphemeral({ ephemeralOwner }: Stat): boolean {
  return ephemeralOwner !== 0n;
}

/**
 * Whether the server has hidden the password hash of this ACL entry. Without ADMIN permission,
 * getACL returns "x" for each hash. An entry that was imported in that form would match no
 * password.
 */
export function isMasked({ id }: Acl): boolean {
  return id.scheme === "digest" && id.id.endsWith(":x");
}

/** Returns the lowest counter that is above the numbers of all sequential children. */
export function nextUnusedSequence(children: readonly string[], counter: number): number {
  let next = 0;
  for (const child of children) {
    const sequence = sequenceOf(child);
    // A number at or above the counter was not generated by the server. It may be a timestamp.
    if (sequence !== undefined && sequence < counter) next = Math.max(next, sequence + 1);
  }
  return next;
}

function accessError(path: string, reason: string): OperationError {
  const hint = `Pass credentials with --auth, or leave it out with --exclude ${path}.`;
  return errorWithHint("FAILED", `cannot export ${path}: ${reason}`, hint);
}
