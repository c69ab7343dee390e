/** How much can be stored so that a failed disk can be rebuilt. The active controller writes it. */
import { f64, optional, str, type TypeOf, tryDecode } from "../wire/codec.ts";
import { extendedRecord } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode } from "../zookeeper/recipe/update-node.ts";
import { REBUILD_LIMIT_PATH } from "./paths.ts";

/**
 * `lastNearDay` is set once the limit is announced: the last day on which usage was near or above it.
 * `spaceLimit` names the hosts or disks that limit the usable space, and needs the feature "release-0-4".
 */
export const rebuildLimit = extendedRecord(
  { bytes: optional(f64), lastNearDay: optional(f64) },
  { spaceLimit: optional(str) },
);
type RebuildLimit = TypeOf<typeof rebuildLimit>;

export async function readRebuildLimit(client: ZooKeeperClient): Promise<RebuildLimit> {
  const node = await readNode(client, REBUILD_LIMIT_PATH);
  return (node && tryDecode(rebuildLimit, node.data)) ?? {};
}
