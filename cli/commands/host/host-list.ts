/**
 * The cluster's hosts. A host is known by the name that its OSDs and its agent report. Monitors
 * report no host name, so they are matched by address.
 */
import { lookup } from "node:dns/promises";
import { networkInterfaces } from "node:os";
import {
  formatBytes,
  formatPercent,
  formatQuantity,
  sanitize,
} from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  readAgents,
  requestAgent,
} from "../../../cluster/coordination/agent-requests.ts";
import { type HostRole, readJoinedHosts } from "../../../cluster/coordination/host-store.ts";
import { type MonitorAddress, readMonitors } from "../../../cluster/coordination/monitor-list.ts";
import { readRegistrations } from "../../../cluster/coordination/registration.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { isLoopbackHost } from "../../../cluster/net/tcp.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { formatList } from "../../../monitor/controller/commands/format.ts";
import type { ControllerSession } from "../../connect/controller.ts";
import type { ClusterSession } from "../../connect/coordinator.ts";
import { type Cell, formatTable, RIGHT, type TableOptions } from "../../output/table.ts";
import { storeUsage } from "../osd/osd-df.ts";

const AGENT_PROBE_TIMEOUT_MS = 3_000;

export interface Host {
  readonly name: string;
  /** The IP addresses or DNS names of its OSDs and its agent. */
  readonly addresses: readonly string[];
  /** Excludes destroyed OSDs. */
  readonly osds: readonly OsdId[];
  readonly monitors: readonly MonitorAddress[];
  /** The running gateways. */
  readonly gateways: readonly string[];
  readonly hasAgent: boolean;
}

/** Returns the hosts in the order of their names. */
export async function readHosts(session: ClusterSession, map: OsdMap): Promise<Host[]> {
  const { client } = session;
  const agents = await readAgents(client);
  const gateways = await readRegistrations(client, "gateway");
  const { monitors } = await withRetries(client, () => readMonitors(session));
  const drafts = new Map<string, { addresses: Set<string>; osds: OsdId[] }>();
  const add = (name: string, address = "") => {
    const draft = drafts.get(name) ?? { addresses: new Set(), osds: [] };
    if (address !== "") draft.addresses.add(hostPartOf(address));
    drafts.set(name, draft);
    return draft;
  };
  for (const [name, { address }] of agents) add(name, address);
  for (const [osd, { host, address, destroyed }] of map.osds) {
    if (host !== "" && !destroyed) add(host, address).osds.push(osd);
  }
  for (const name of map.maintenance) add(name);
  const findOwner = await createOwnerLookup(drafts);
  const monitorHosts = await Promise.all(monitors.map(({ address }) => findOwner(address)));
  const gatewayHosts = await Promise.all(
    [...gateways.values()].map(({ host, address }) =>
      drafts.has(host) ? host : findOwner(address),
    ),
  );
  return [...drafts]
    .map(([name, { addresses, osds }]) => ({
      name,
      addresses: [...addresses],
      osds: osds.toSorted((left, right) => left - right),
      monitors: monitors.filter((_, index) => monitorHosts[index] === name),
      gateways: [...gateways.keys()].filter((_, index) => gatewayHosts[index] === name),
      hasAgent: agents.has(name),
    }))
    .sort((left, right) => left.name.localeCompare(right.name, "en", { numeric: true }));
}

/** Throws an OperationError if there is no such host. */
export function requireHost(hosts: readonly Host[], name: string): Host {
  const host = hosts.find((candidate) => candidate.name === name);
  if (host !== undefined) return host;
  const names = formatList(hosts.map((known) => sanitize(known.name)));
  const hint = hosts.length === 0 ? "The cluster has no hosts." : `Hosts: ${names}`;
  throw errorWithHint("REJECTED", `host ${sanitize(name)} does not exist`, hint);
}

/**
 * Returns a function that finds the host of a `host:port` address. An address that several hosts
 * share, as the simulated hosts of `kelp up` do, belongs to none of them.
 */
async function createOwnerLookup(
  hosts: ReadonlyMap<string, { readonly addresses: ReadonlySet<string> }>,
): Promise<(address: string) => Promise<string | undefined>> {
  const resolved = await Promise.all(
    [...hosts].map(async ([name, { addresses }]) => {
      const aliases = await Promise.all([...addresses].map(listAliases));
      return { name, aliases: [name, ...aliases.flat()] };
    }),
  );
  return async (address) => {
    const host = hostPartOf(address);
    const wanted = [...(await listAliases(host)), ...(isLoopbackHost(host) ? listLocalIps() : [])];
    const owners = resolved.filter(({ aliases }) => aliases.some((each) => wanted.includes(each)));
    return owners.length === 1 ? owners[0]?.name : undefined;
  };
}

/** Returns the host and its IP addresses. A name that does not resolve has no addresses. */
async function listAliases(host: string): Promise<string[]> {
  const found = await lookup(host, { all: true }).catch(() => []);
  return [host, ...found.map(({ address }) => address)];
}

function listLocalIps(): string[] {
  const entries = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return entries.filter(({ internal }) => !internal).map(({ address }) => address);
}

/** Unlike `parseAddress`, accepts any text that a daemon may have reported. */
function hostPartOf(address: string): string {
  const [first = ""] = address.split(",");
  return first.slice(0, first.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1") || "unknown";
}

export interface HostReport extends Host {
  readonly state: "maintenance" | "down" | "degraded" | "draining" | "drained" | "up";
  readonly upOsdCount: number;
  readonly dataBytes: number;
  /** The utilization of the host's fullest disk. Undefined if no OSD has reported one. */
  readonly utilization: number | undefined;
  /** The roles that the host has joined with. Undefined if it was set up in another way. */
  readonly roles: readonly HostRole[] | undefined;
  /** The daemons that the agent of a joined host is failing to run; "agent" if the agent is down. */
  readonly failedDaemons: readonly string[];
}

async function listFailedDaemons(agent: AgentEndpoint): Promise<string[]> {
  const response = await requestAgent(agent, { type: "queryDaemons" }, AGENT_PROBE_TIMEOUT_MS);
  if (response?.type !== "daemons") return ["agent"];
  return response.daemons.flatMap(({ name, isRunning }) => (isRunning ? [] : [sanitize(name)]));
}

export async function readHostReports(controller: ControllerSession): Promise<HostReport[]> {
  const map = await controller.map();
  const { df } = await controller.request({ type: "queryOsdDf" }, "osdDf");
  const rowsByOsd = new Map(df.rows.map((row) => [row.osd, row]));
  const { client, keyring } = controller.session;
  const [joined, agents] = [await readJoinedHosts(client), await readAgents(client)];
  const reports = (await readHosts(controller.session, map)).map(async (host) => {
    const roles = joined.get(host.name)?.roles;
    const agent = roles && agents.get(host.name);
    const failedDaemons = agent ? await listFailedDaemons({ ...agent, keyring }) : [];
    const isAgentDown = failedDaemons.includes("agent");
    const rows = host.osds.flatMap((osd) => rowsByOsd.get(osd) ?? []);
    const reported = rows.filter(({ isHeard }) => isHeard).map(({ utilization }) => utilization);
    return {
      ...host,
      roles,
      failedDaemons,
      hasAgent: host.hasAgent && !isAgentDown,
      state: map.maintenance.has(host.name)
        ? ("maintenance" as const)
        : deriveState(rows, isAgentDown),
      upOsdCount: rows.filter(({ isUp }) => isUp).length,
      dataBytes: rows.reduce((bytes, row) => bytes + storeUsage(row), 0),
      utilization: reported.length === 0 ? undefined : Math.max(...reported),
    };
  });
  return await Promise.all(reports);
}

function deriveState(osds: readonly OsdDfRow[], isAgentDown: boolean): HostReport["state"] {
  if (osds.length === 0) return isAgentDown ? "down" : "up";
  if (osds.every(({ isUp }) => !isUp)) return "down";
  if (osds.some(({ isUp }) => !isUp)) return "degraded";
  if (osds.some(({ reweight }) => reweight > 0)) return "up";
  return osds.some(({ pgCount }) => pgCount > 0) ? "draining" : "drained";
}

const MAX_WIDTH = 80;
const COLUMNS = [
  { title: "HOST" },
  { title: "ADDRESS" },
  { title: "STATE" },
  { title: "OSDS UP", ...RIGHT },
  { title: "DATA", ...RIGHT },
  { title: "%USED", ...RIGHT },
  { title: "DAEMONS" },
];

export function formatHosts(hosts: readonly HostReport[], terminal: TableOptions): string[] {
  const rows = hosts.map((host): Cell[] => {
    const { state, gateways, utilization } = host;
    const daemons = [
      ...host.failedDaemons.map((name) => `${name} down`),
      ...host.monitors.map(({ name }) => name),
      ...(gateways.length > 0 ? [formatQuantity(gateways.length, "gateway")] : []),
      ...(host.hasAgent ? ["agent"] : []),
    ];
    return [
      host.name,
      host.addresses[0] ?? "-",
      { text: state, style: state === "up" ? "good" : state === "down" ? "bad" : "warning" },
      `${host.upOsdCount}/${host.osds.length}`,
      formatBytes(host.dataBytes),
      utilization === undefined ? "-" : formatPercent(utilization),
      daemons.join(", ") || "-",
    ];
  });
  const maxWidth = Math.min(terminal.maxWidth || MAX_WIDTH, MAX_WIDTH);
  return formatTable(COLUMNS, rows, { ...terminal, maxWidth });
}
