/**
 * Makes the monitors' server lines follow the addresses in the host records. A server line is a
 * monitor's entry in the ZooKeeper configuration, `server.ID=...`, where ID is its host's ID.
 */

import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import type { HostRecord } from "../../cluster/coordination/host-store.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { parseServerLine } from "../../monitor/config/ensemble-config.ts";
import { serverLineOf } from "../layout/daemons.ts";

/**
 * Returns the server lines with the hosts' addresses. `moved` has the lines that changed. If
 * `hosts` has an ID twice, the first entry counts.
 */
export function relocateServers(
  config: Uint8Array,
  hosts: readonly Pick<HostRecord, "id" | "address">[],
) {
  const stored = decodeUtf8Lossy(config)
    .split("\n")
    .filter((line) => line.startsWith("server."));
  const lines = stored.map((line) => {
    const server = parseServerLine(line);
    if ("problem" in server) return line;
    const host = hosts.find(({ id }) => id === server.id);
    const hasMoved = host && host.address !== server.addresses[0]?.host;
    return hasMoved ? serverLineOf(`mon.${host.id}`, host.address) : line;
  });
  return { lines, moved: lines.filter((line) => !stored.includes(line)) };
}

/**
 * Tries to store all lines in one change, and then each line alone. Stops at the first success, and
 * returns whether there was one. Some lines may therefore remain for a later call.
 *
 * The leader accepts a line only if its monitor listens there (invariant M10). Swapped addresses
 * must change together, but a monitor that is down must not hold up the others.
 */
export async function storeServerLines(
  client: ZooKeeperClient,
  lines: readonly string[],
  curConfigId: number,
): Promise<boolean> {
  const allThenEach = new Set([lines.join(), ...lines]);
  for (const joiningServers of allThenEach) {
    const edits = { joiningServers, leavingServers: undefined, newMembers: undefined };
    const change = client.reconfigure({ ...edits, curConfigId });
    const result = await ignoreError("NEWCONFIGNOQUORUM", ignoreError("BADARGUMENTS", change));
    if (result) return true;
  }
  return false;
}
