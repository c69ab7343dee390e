/** The server list in /zookeeper/config, and the edits that a `reconfig` request makes to it. */

import { formatAddress } from "../../cluster/net/address.ts";
import { formatServer, parseServer, parseServerId, type ServerLine } from "./zoo-cfg-server.ts";

/** Maximum servers after a change, including observers. */
export const MAX_SERVERS = 64;
const MAX_LINE_LENGTH = 1_024;
const HOST_NAME = /^[\w.-]+$/;
const IPV6_ADDRESS = /^[0-9a-fA-F:.]+$/;

/** The fields of a `reconfig` request. Each is a comma-separated list. */
export interface ServerEdits {
  readonly joiningServers?: string | undefined;
  readonly leavingServers?: string | undefined;
  /** Replaces all servers. The other fields are then ignored. */
  readonly newMembers?: string | undefined;
}

export interface EditProblem {
  readonly problem: string;
}

export function formatEnsembleConfig(servers: readonly ServerLine[], version: number): string {
  const lines = sortById(servers).map((server) => `server.${server.id}=${formatServer(server)}`);
  return [...lines, `version=${version.toString(16)}`].join("\n");
}

/** Parses the output of `formatEnsembleConfig`. */
export function parseEnsembleConfig(config: string): ServerLine[] {
  return splitList(config).flatMap((line) => {
    const server = parseServerLine(line);
    return "problem" in server ? [] : [server];
  });
}

export function idsWithRole(servers: readonly ServerLine[], role: ServerLine["role"]): number[] {
  return servers.filter((server) => server.role === role).map(({ id }) => id);
}

/** The address at which other monitors connect to the server. */
export function peerAddressOf({ addresses: [address] }: ServerLine): string {
  return address === undefined ? "" : formatAddress(address.host, address.peerPort);
}

export function isWildcardHost(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

/** Returns the new servers in id order. As in ZooKeeper, a joining server replaces its old line. */
export function editServers(
  current: readonly ServerLine[],
  { joiningServers = "", leavingServers = "", newMembers }: ServerEdits,
): ServerLine[] | EditProblem {
  const isIncremental = newMembers === undefined;
  const servers = new Map(isIncremental ? current.map((server) => [server.id, server]) : []);
  for (const text of isIncremental ? splitList(leavingServers) : []) {
    const id = parseServerId(text);
    if (id === undefined) return { problem: `invalid server id "${text.slice(0, 100)}"` };
    servers.delete(id);
  }
  for (const line of splitList(newMembers ?? joiningServers)) {
    // A bulk change may be the edited contents of /zookeeper/config.
    if (!isIncremental && line.startsWith("version=")) continue;
    const server = parseServerLine(line);
    if ("problem" in server) return server;
    if (isIncremental && server.client === undefined)
      return { problem: `server.${server.id} has no client port; append ;[host:]port` };
    servers.set(server.id, server);
  }
  const result = sortById([...servers.values()]);
  const problem = findProblem(result);
  return problem === undefined ? result : { problem };
}

/** Parses `server.N=...`. As in ZooKeeper, the prefix `server.` is optional. */
export function parseServerLine(line: string): ServerLine | EditProblem {
  const [key = "", value, ...more] = line.split("=");
  const id = parseServerId(key.trim().replace(/^server\./, ""));
  if (id === undefined || value === undefined || more.length > 0 || line.length > MAX_LINE_LENGTH)
    return { problem: `invalid server line "${line.slice(0, 100)}"; expected server.N=...` };
  const server = parseServer(id, value);
  return "problem" in server ? { problem: `server.${id} ${server.problem}` } : server;
}

function findProblem(servers: readonly ServerLine[]): string | undefined {
  if (servers.length > MAX_SERVERS)
    return `${servers.length} servers exceed the limit of ${MAX_SERVERS}`;
  if (idsWithRole(servers, "participant").length === 0) return "cannot remove the last participant";
  const owners = new Map<string, number>();
  for (const server of servers) {
    const { id, addresses, client, role } = server;
    const peerHosts = addresses.map(({ host }) => host);
    // Other hosts cannot dial a wildcard address, so a participant with one could cost the quorum.
    const invalidHost =
      peerHosts.find(
        (host) => !isValidHost(host) || (role === "participant" && isWildcardHost(host)),
      ) ?? (client === undefined || isValidHost(client.host) ? undefined : client.host);
    if (invalidHost !== undefined)
      return `server.${id} has the invalid host "${invalidHost}"; use its name or IP address`;
    const used = [peerAddressOf(server)];
    if (client !== undefined) {
      const host = isWildcardHost(client.host) ? peerHosts[0] : client.host;
      used.push(formatAddress(host ?? "", client.port));
    }
    for (const address of used) {
      const owner = owners.get(address);
      if (owner !== undefined) return `server.${owner} and server.${id} both use ${address}`;
      owners.set(address, id);
    }
  }
  return undefined;
}

function isValidHost(host: string): boolean {
  return HOST_NAME.test(host) || IPV6_ADDRESS.test(host);
}

function splitList(text: string): string[] {
  return text
    .split(/[,\n]/)
    .map((item) => item.trim())
    .filter((item) => item !== "");
}

function sortById(servers: readonly ServerLine[]): ServerLine[] {
  return servers.toSorted((left, right) => left.id - right.id);
}
