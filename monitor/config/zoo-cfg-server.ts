/**
 * Parses `server.N=host:peer:election[:role][;[host:]client]`. Multiple `host:peer:election`
 * addresses are separated by "|", and IPv6 addresses are bracketed. Kelp listens only on the peer
 * port; the election port is kept because operators and tools compare these lines.
 */

export interface ServerAddress {
  readonly host: string;
  readonly peerPort: number;
  readonly electionPort: number;
}

export type ServerRole = "participant" | "observer";

export interface ServerLine {
  readonly id: number;
  readonly addresses: readonly ServerAddress[];
  readonly role: ServerRole;
  /** The optional client address, `;[host:]port`. */
  readonly client: { readonly host: string; readonly port: number } | undefined;
  /** The original value. */
  readonly text: string;
}

/** A parse error and its offset within the value. */
export interface ServerProblem {
  readonly problem: string;
  readonly offset: number;
}

const MAX_SERVER_ID = 2 ** 31 - 1;
const SYNTAX_HINT = "expected host:peer-port:election-port[:participant][;[host:]client-port]";

export function parseServerId(text: string): number | undefined {
  const id = /^\d{1,10}$/.test(text) ? Number(text) : -1;
  return id >= 0 && id <= MAX_SERVER_ID ? id : undefined;
}

export function parseServer(id: number, text: string): ServerLine | ServerProblem {
  const [servers = "", client, ...more] = text.split(";");
  if (more.length > 0) return { problem: `has more than one ";"; ${SYNTAX_HINT}`, offset: 0 };
  const addresses: ServerAddress[] = [];
  let role: ServerRole | undefined;
  let offset = 0;
  for (const part of servers.split("|")) {
    const parsed = parseAddressPart(part);
    if ("problem" in parsed) return { problem: parsed.problem, offset: offset + parsed.offset };
    if (role !== undefined && parsed.role !== undefined && parsed.role !== role) {
      return { problem: "has two roles; use the same role for every address", offset };
    }
    role ??= parsed.role;
    addresses.push(parsed.address);
    offset += part.length + 1;
  }
  const clientOffset = servers.length + 1;
  const clientAddress = client === undefined ? undefined : parseClient(client);
  if (clientAddress !== undefined && "problem" in clientAddress) {
    return { problem: clientAddress.problem, offset: clientOffset };
  }
  return { id, addresses, role: role ?? "participant", client: clientAddress, text };
}

/**
 * Formats a server as ZooKeeper does in `conf` and /zookeeper/config, with explicit role and client
 * host.
 */
export function formatServer({
  addresses,
  role,
  client,
}: Pick<ServerLine, "addresses" | "role" | "client">): string {
  const bracketed = (host: string): string => (host.includes(":") ? `[${host}]` : host);
  const servers = addresses.map(
    ({ host, peerPort, electionPort }) => `${bracketed(host)}:${peerPort}:${electionPort}`,
  );
  const clients = client === undefined ? "" : `;${bracketed(client.host)}:${client.port}`;
  return `${servers.join("|")}:${role}${clients}`;
}

function parseAddressPart(
  text: string,
): { address: ServerAddress; role: ServerRole | undefined } | ServerProblem {
  const split = splitHost(text.trim());
  if (split === undefined) return { problem: `has "[" without "]"; ${SYNTAX_HINT}`, offset: 0 };
  const [peer, election, role, ...more] = split.rest;
  if (split.host === "") return { problem: `has no host; ${SYNTAX_HINT}`, offset: 0 };
  if (peer === undefined || election === undefined || more.length > 0) {
    return { problem: `does not have two ports; ${SYNTAX_HINT}`, offset: 0 };
  }
  const peerPort = parsePort(peer);
  const electionPort = parsePort(election);
  if (peerPort === undefined) return portProblem(peer, text);
  if (electionPort === undefined) return portProblem(election, text);
  if (peerPort === electionPort) {
    return { problem: "uses one port twice; peer and election port must differ", offset: 0 };
  }
  const normalizedRole = role?.trim().toLowerCase();
  if (
    normalizedRole !== undefined &&
    normalizedRole !== "participant" &&
    normalizedRole !== "observer"
  ) {
    const offset = text.length - (role?.length ?? 0);
    return { problem: `has an invalid role "${role}"; expected participant or observer`, offset };
  }
  return { address: { host: split.host, peerPort, electionPort }, role: normalizedRole };
}

function parseClient(text: string): { host: string; port: number } | { problem: string } {
  const split = splitHost(text.trim());
  if (split === undefined) return { problem: `has "[" without "]"; expected ;[host:]port` };
  const [host, portText, ...more] =
    split.rest.length === 0 ? ["0.0.0.0", split.host] : [split.host, ...split.rest];
  const port = parsePort(portText ?? "");
  if (port === undefined || host === "" || host === undefined || more.length > 0) {
    return { problem: `has an invalid client address "${text}"; expected ;[host:]port` };
  }
  return { host, port };
}

/** Splits off the host, removing any brackets, from the colon-separated fields after it. */
function splitHost(text: string): { host: string; rest: string[] } | undefined {
  if (!text.startsWith("[")) {
    const [host = "", ...rest] = text.split(":");
    return { host, rest };
  }
  const end = text.indexOf("]");
  if (end < 0) return undefined;
  const rest = text.slice(end + 1);
  return { host: text.slice(1, end), rest: rest === "" ? [] : rest.slice(1).split(":") };
}

export function parsePort(text: string): number | undefined {
  const port = /^\d{1,5}$/.test(text.trim()) ? Number(text) : 0;
  return port >= 1 && port <= 65_535 ? port : undefined;
}

function portProblem(port: string, text: string): ServerProblem {
  const problem = `has an invalid port "${port}"; expected a number from 1 to 65535`;
  return { problem, offset: Math.max(0, text.indexOf(port)) };
}
