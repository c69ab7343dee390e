/** Recursive znode operations: listing, deleting and drawing a subtree. */

import { formatQuantity } from "../../../cluster/base/format.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import { ignoreError } from "../../../cluster/zookeeper/recipe/retry.ts";

/** Maximum requests in flight. */
const MAX_REQUESTS_IN_FLIGHT = 200;
/** Maximum passes to delete a subtree if another client keeps creating children in it. */
const MAX_DELETE_ROUNDS = 5;

/**
 * Lists `path` and its descendants, parents first. Rejects with NONODE if `path` does not exist.
 */
export async function listSubtree(client: ZooKeeperClient, path: string): Promise<string[]> {
  const { children } = await client.getChildren(path);
  const paths = [path, ...children.map((name) => childPath(path, name))];
  for (let from = 1; from < paths.length;) {
    const window = paths.slice(from, from + MAX_REQUESTS_IN_FLIGHT);
    from += window.length;
    const listings = await Promise.all(
      window.map((parent) => ignoreError("NONODE", client.getChildren(parent))),
    );
    for (const [index, listing] of listings.entries()) {
      const parent = window[index] ?? path;
      for (const name of listing?.children ?? []) paths.push(childPath(parent, name));
    }
  }
  return paths;
}

/**
 * Returns the number of znodes deleted. Not atomic: a failure leaves the subtree partly deleted.
 */
export async function deleteAll(client: ZooKeeperClient, path: string): Promise<number> {
  let count = 0;
  for (let round = 1; ; round++) {
    const { deleted, failure } = await deleteOnce(client, path);
    count += deleted;
    if (failure === undefined) return count;
    if (!isZooKeeperError(failure, "NOTEMPTY") || round === MAX_DELETE_ROUNDS) throw failure;
  }
}

async function deleteOnce(
  client: ZooKeeperClient,
  path: string,
): Promise<{ deleted: number; failure?: unknown }> {
  const paths = await listSubtree(client, path);
  let deleted = 0;
  // A session's requests execute in FIFO order, so children are deleted before their parents.
  for (let end = paths.length; end > 0; end -= MAX_REQUESTS_IN_FLIGHT) {
    const window = paths.slice(Math.max(0, end - MAX_REQUESTS_IN_FLIGHT), end).toReversed();
    const outcomes = await Promise.allSettled(window.map((each) => client.delete(each)));
    for (const outcome of outcomes) if (outcome.status === "fulfilled") deleted += 1;
    const reasons = outcomes.flatMap((outcome) =>
      outcome.status === "rejected" ? [outcome.reason] : [],
    );
    const failure = reasons.find((reason) => !isZooKeeperError(reason, "NONODE"));
    if (failure !== undefined) return { deleted, failure };
  }
  return { deleted };
}

/** Default depth limit. Every output line passes through one generator per level. */
const MAX_DEPTH = 1000;
/** Maximum requests in flight per level of the tree. */
const TREE_WINDOW = 64;

export interface TreeOptions {
  readonly client: ZooKeeperClient;
  readonly path: string;
  /** Maximum number of levels below `path`. */
  readonly depth?: number | undefined;
}

/**
 * Draws the subtree as it is read. Rejects with NONODE if `path` does not exist. A descendant that
 * is deleted concurrently is drawn without children.
 */
export async function* drawTree({ client, path, depth }: TreeOptions): AsyncGenerator<string> {
  const { children } = await client.getChildren(path);
  const counts = { nodes: 1 };
  yield `${path}\n`;
  yield* drawBranches({ client, path, names: children, indent: "", counts }, depth ?? MAX_DEPTH);
  yield `\n${formatQuantity(counts.nodes, "node")}\n`;
}

interface Branch {
  readonly client: ZooKeeperClient;
  readonly path: string;
  readonly names: readonly string[];
  readonly indent: string;
  readonly counts: { nodes: number };
}

async function* drawBranches(branch: Branch, depth: number): AsyncGenerator<string> {
  const { client, path, indent, counts } = branch;
  if (depth <= 0) {
    if (branch.names.length > 0) yield `${indent}└─ … ${branch.names.length} more below\n`;
    return;
  }
  const names = branch.names.toSorted();
  for (let from = 0; from < names.length; from += TREE_WINDOW) {
    const window = names.slice(from, from + TREE_WINDOW);
    const listings = await Promise.all(
      window.map((name) => ignoreError("NONODE", client.getChildren(childPath(path, name)))),
    );
    for (const [index, name] of window.entries()) {
      const isLast = from + index === names.length - 1;
      counts.nodes += 1;
      yield `${indent}${isLast ? "└─" : "├─"} ${name}\n`;
      const below = {
        client,
        path: childPath(path, name),
        names: listings[index]?.children ?? [],
        indent: `${indent}${isLast ? "   " : "│  "}`,
        counts,
      };
      yield* drawBranches(below, depth - 1);
    }
  }
}
