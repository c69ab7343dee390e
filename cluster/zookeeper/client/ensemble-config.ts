/** A client's view of /zookeeper/config: the servers of the ensemble and their client addresses. */
import { decodeUtf8Lossy } from "../../base/bytes.ts";
import { parseConnectString } from "./connect-string.ts";

export const CONFIG_PATH = "/zookeeper/config";

const MAX_SERVERS = 255;
const MAX_PORT = 65_535;
const WILDCARD_HOSTS = ["0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]"];

export interface EnsembleServer {
  readonly id: number;
  readonly isObserver: boolean;
  /** `host:port`, or undefined if the server line has no valid client address. */
  readonly address: string | undefined;
}

export interface EnsembleConfig {
  /** 0 if the ensemble has never been reconfigured. */
  readonly version: number;
  readonly servers: readonly EnsembleServer[];
}

/** Skips lines that it does not understand. */
export function readEnsembleConfig(data: Uint8Array): EnsembleConfig {
  const servers: EnsembleServer[] = [];
  let version = 0;
  for (const line of decodeUtf8Lossy(data).split("\n", MAX_SERVERS + 1)) {
    const [key = "", value = ""] = line.split("=");
    if (key === "version" && /^[0-9a-f]{1,14}$/.test(value)) version = Number.parseInt(value, 16);
    const id = /^server\.(\d{1,10})$/.exec(key)?.[1];
    if (id === undefined) continue;
    const [peer = "", client = ""] = value.split(";");
    const isObserver = peer.endsWith(":observer");
    servers.push({ id: Number(id), isObserver, address: clientAddress(peer, client) });
  }
  return { version, servers };
}

/** A server that listens on all interfaces is reached at its peer host. */
function clientAddress(peer: string, client: string): string | undefined {
  const [, host, port] = /^(\[[0-9a-fA-F:.]+\]|[\w.-]+):(\d{1,5})$/.exec(client) ?? [];
  if (host === undefined || Number(port) === 0 || Number(port) > MAX_PORT) return undefined;
  if (!WILDCARD_HOSTS.includes(host)) return `${host}:${port}`;
  const peerHost = /^(\[[0-9a-fA-F:.]+\]|[\w.-]+):/.exec(peer)?.[1];
  return peerHost && `${peerHost}:${port}`;
}

/**
 * Returns the servers of a reconfigured ensemble, if all have a client address. Otherwise the
 * caller's own list is the better one.
 */
export function reconfiguredServers({
  version,
  servers,
}: EnsembleConfig): (EnsembleServer & { readonly address: string })[] | undefined {
  const usable = servers.flatMap(({ address, ...rest }) => (address ? [{ address, ...rest }] : []));
  return version !== 0 && usable.length > 0 && usable.length === servers.length
    ? usable
    : undefined;
}

/** Returns the client addresses of the current members, or else those of the connect string. */
export function listEnsembleServers(
  { ensemble }: { readonly ensemble: EnsembleConfig },
  connectString: string,
): readonly string[] {
  const members = reconfiguredServers(ensemble)?.map(({ address }) => address);
  return members ?? parseConnectString(connectString).servers;
}
