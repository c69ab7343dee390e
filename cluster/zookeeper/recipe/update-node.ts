/** Linearizable reads and read-modify-writes of one znode. */
import type { ZooKeeperClient } from "../client/client.ts";
import { isZooKeeperError } from "../protocol/errors.ts";
import { ignoreError, withRetries } from "./retry.ts";

export type NodeContents = Awaited<ReturnType<ZooKeeperClient["getData"]>>;

/** Returns undefined if the znode does not exist. */
export function readNode(client: ZooKeeperClient, path: string) {
  return withRetries(client, async () => {
    await client.sync(path);
    return await ignoreError("NONODE", client.getData(path));
  });
}

/**
 * Stores the result of `change`. Undefined leaves the znode as it is, and null deletes it. `change`
 * runs again after a concurrent or unconfirmed write.
 */
export function updateNode(
  client: ZooKeeperClient,
  path: string,
  change: (
    data: Uint8Array | undefined,
    node: NodeContents | undefined,
  ) => Uint8Array | null | undefined | Promise<Uint8Array | null | undefined>,
): Promise<void> {
  return withRetries(client, async () => {
    for (;;) {
      const node = await readNode(client, path);
      const data = await change(node?.data, node);
      if (data === undefined) return;
      try {
        if (data === null) {
          if (node !== undefined) await client.delete(path, node.stat.version);
          return;
        }
        if (node === undefined) await client.create(path, data);
        else await client.setData(path, data, node.stat.version);
        return;
      } catch (error) {
        const conflicts = node ? (["BADVERSION", "NONODE"] as const) : (["NODEEXISTS"] as const);
        if (!conflicts.some((code) => isZooKeeperError(error, code))) throw error;
      }
    }
  });
}
