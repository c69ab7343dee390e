/** Connects a command to the OSDs through the cluster client. */

import type { Command } from "commander";
import { ClusterClient } from "../../client/cluster-client.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { createClientMessenger } from "../../cluster/coordination/client-messenger.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { parseDuration } from "../args/parsers.ts";
import { type ClusterSession, withCluster } from "./coordinator.ts";
import { addQueryOptions, type MapFlags } from "./latest-map.ts";

/** Default request timeout, about twice the time needed to fail over from a dead OSD. */
const TIMEOUT_MS = 30_000;

export interface OsdFlags extends MapFlags {
  readonly timeout?: number;
}

export function addOsdOptions(command: Command): Command {
  return addQueryOptions(command).option(
    "--timeout <duration>",
    "how long to wait for an OSD (default: 30s)",
    parseDuration,
  );
}

export interface OsdAccess {
  readonly zookeeper: ClusterSession["client"];
  readonly keyring: ClusterSession["keyring"];
  readonly client: ClusterClient;
  /** The map at the start of the command. */
  readonly map: OsdMap;
  readonly timeoutMs: number;
}

export async function withOsds<T>(
  flags: OsdFlags,
  body: (access: OsdAccess) => Promise<T>,
): Promise<T> {
  return await withCluster(flags, async (session) => {
    const { client: zookeeper, keyring } = session;
    const map = await readLatestMap(zookeeper);
    const timeoutMs = flags.timeout ?? TIMEOUT_MS;
    try {
      return await withClusterClient(session, (client) =>
        body({ zookeeper, keyring, client, map, timeoutMs }),
      );
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const hint = "Run kelp health --detail to diagnose the cluster.";
      throw errorWithHint("TIMEOUT", error.message, hint, error);
    }
  });
}

export async function withClusterClient<T>(
  { client: zookeeper, keyring }: Pick<ClusterSession, "client" | "keyring">,
  body: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  let onFailure: (error: unknown) => void = () => {};
  const failed = new Promise<never>((_, reject) => {
    onFailure = reject;
  });
  const client = new ClusterClient({
    client: zookeeper,
    clock: realClock,
    log: SILENT_LOG,
    attach: (handler) => createClientMessenger(keyring, { registry: clientRegistry, handler }),
    onFailure,
  });
  try {
    return await Promise.race([body(client), failed]);
  } finally {
    await client.close();
  }
}
