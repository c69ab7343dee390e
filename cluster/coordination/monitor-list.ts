/** Lists the servers of a cluster's coordinator: its monitors, or an external ZooKeeper. */
import type { Keyring } from "../auth/keyring.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { parseConnectString } from "../zookeeper/client/connect-string.ts";
import { readEnsembleConfig } from "../zookeeper/client/ensemble-config.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";

export interface CoordinatorSession {
  readonly client: ZooKeeperClient;
  /** The connect string. */
  readonly coordinator: string;
  readonly keyring: Keyring;
}

export interface MonitorAddress {
  /** "mon.1", or "mon.ADDRESS" if the server ID is unknown. */
  readonly name: string;
  readonly address: string;
  readonly isObserver: boolean;
}

export interface MonitorList {
  readonly monitors: readonly MonitorAddress[];
  /** The number of voters whose client address is unknown. */
  readonly unlistedCount: number;
}

/** Uses /zookeeper/config if the connect string may be outdated or is incomplete. */
export async function readMonitors(session: CoordinatorSession): Promise<MonitorList> {
  const { client, coordinator, keyring } = session;
  const data = await ignoreError("NOAUTH", ignoreError("NONODE", client.getConfig()));
  const { version, servers } = readEnsembleConfig(data ?? new Uint8Array());
  const seeds = parseConnectString(coordinator).servers;
  const configured = servers.flatMap(({ address }) => address ?? []);
  // Apache ZooKeeper's server lines name its plaintext ports, which a TLS client cannot use.
  const isUsable =
    configured.length === servers.length && typeof keyring.tls.coordinator !== "object";
  const isBetter = configured.length > (version === 0 ? seeds.length : 0);
  const monitors = (isUsable && isBetter ? configured : seeds).map((address) => {
    const server = servers.find((member) => member.address === address);
    const isObserver = server?.isObserver === true;
    return { name: `mon.${server?.id ?? address}`, address, isObserver };
  });
  const countVoters = (list: readonly { readonly isObserver: boolean }[]): number =>
    list.filter(({ isObserver }) => !isObserver).length;
  return { monitors, unlistedCount: Math.max(0, countVoters(servers) - countVoters(monitors)) };
}
