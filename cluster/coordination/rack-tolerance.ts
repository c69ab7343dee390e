/** Whether a rack may fail, as lines of text. The active controller writes it (invariant C36). */
import { equalBytes } from "../base/bytes.ts";
import type { ClusterStatus } from "../message/query.ts";
import { encode, list, optional, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { RACK_TOLERANCE_PATH } from "./paths.ts";

const MAX_LINES = 16;
/** `provenEpoch` is set if the lines claim that a rack may fail. Each command has its own line. */
export const rackTolerance = versioned(
  1,
  record({ lines: list(str, { max: MAX_LINES }), provenEpoch: optional(u53) }),
);
export type RackTolerance = TypeOf<typeof rackTolerance>;

export async function readRackTolerance(client: ZooKeeperClient, status: ClusterStatus) {
  const node = await readNode(client, RACK_TOLERANCE_PATH);
  const { lines = [], provenEpoch } = (node && tryDecode(rackTolerance, node.data)) ?? {};
  if (provenEpoch === undefined) return lines;
  if (!status.tolerance?.service.hosts) return [];
  return provenEpoch === status.epoch ? lines : [`as of epoch ${provenEpoch}: ${lines[0]}`];
}

export function writeRackTolerance(client: ZooKeeperClient, { lines, provenEpoch }: RackTolerance) {
  const data = encode(rackTolerance, { lines: lines.slice(0, MAX_LINES), provenEpoch });
  const isCurrent = (old?: Uint8Array) => (old ? equalBytes(old, data) : lines.length === 0);
  return updateNode(client, RACK_TOLERANCE_PATH, (old) => (isCurrent(old) ? undefined : data));
}
