/** Connects a command to the OSDs through the cluster client. */

import type { ClusterClient } from "../../client/cluster-client.ts";
import { withClusterClient } from "../../client/service-connection.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseDuration } from "../args/parsers.ts";
import { optionGroup } from "../args/subcommand.ts";
import { type ClusterSession, withCluster } from "./coordinator.ts";
import { addQueryOptions, type MapFlags } from "./latest-map.ts";

/** Default request timeout, about twice the time needed to fail over from a dead OSD. */
const TIMEOUT_MS = 30_000;

export interface OsdFlags extends MapFlags {
  readonly timeout?: number;
}

export const addOsdOptions = optionGroup((command) =>
  addQueryOptions(command).option(
    "--timeout <duration>",
    "how long to wait for an OSD (default: 30s)",
    parseDuration,
  ),
);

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
