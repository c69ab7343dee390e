/** Reads many znodes with bounded concurrency. */
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath, parentOf } from "../zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";

/** Maximum reads in flight. Map znodes are at most 256 KiB, so this is at most 8 MiB. */
const MAX_CONCURRENT_READS = 32;

/** Returns the data of all `paths` in order, or undefined if any is missing. */
export async function readAllNodes(
  client: ZooKeeperClient,
  paths: readonly string[],
): Promise<Uint8Array[] | undefined> {
  const all: Uint8Array[] = [];
  for (let from = 0; from < paths.length; from += MAX_CONCURRENT_READS) {
    const window = await readExistingNodes(client, paths.slice(from, from + MAX_CONCURRENT_READS));
    for (const data of window) {
      if (data === undefined) return undefined;
      all.push(data);
    }
  }
  return all;
}

/** Returns the current data of a znode's children, sorted by name. A missing znode has none. */
export function readChildNodes(
  client: ZooKeeperClient,
  path: string,
): Promise<Map<string, Uint8Array>> {
  return withRetries(client, async () => {
    await client.sync(parentOf(path));
    const listing = await ignoreError("NONODE", client.getChildren(path));
    const names = listing?.children.toSorted() ?? [];
    const paths = names.map((name) => childPath(path, name));
    const nodes = await readExistingNodes(client, paths);
    return new Map(names.flatMap((name, index) => (nodes[index] ? [[name, nodes[index]]] : [])));
  });
}

/** Returns the data of all `paths` in order, with undefined for each missing znode. */
export async function readExistingNodes(
  client: ZooKeeperClient,
  paths: readonly string[],
): Promise<(Uint8Array | undefined)[]> {
  const all: (Uint8Array | undefined)[] = [];
  for (let from = 0; from < paths.length; from += MAX_CONCURRENT_READS) {
    const reads = paths.slice(from, from + MAX_CONCURRENT_READS).map(async (path) => {
      return (await ignoreError("NONODE", client.getData(path)))?.data;
    });
    all.push(...(await Promise.all(reads)));
  }
  return all;
}
