/** Finds a cluster's processes and their coordinator sessions. */
import { readFileSync } from "node:fs";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { LocalKelp } from "../load/local-kelp.ts";
import { processesWith } from "../load/processes.ts";

/** `command` is a part of the command line, whose arguments are separated by NUL. */
export function findDaemon(kelp: LocalKelp, command: string, { child = false } = {}): number {
  const own = processesWith(kelp.directory);
  const pid = assertDefined(
    processesWith(command).find((each) => own.includes(each)),
    command,
  );
  return child
    ? Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1"), 10)
    : pid;
}

/** Returns the sessions that own an ephemeral znode. Every daemon registers with one. */
export async function listSessions(client: ZooKeeperClient, path = "/kelp"): Promise<string[]> {
  const stat = await client.exists(path);
  if (!stat?.numChildren) return stat?.ephemeralOwner ? [String(stat.ephemeralOwner)] : [];
  const { children } = await client.getChildren(path);
  const nested = await Promise.all(children.map((name) => listSessions(client, `${path}/${name}`)));
  return [...new Set(nested.flat())];
}
