/**
 * Operations on hosts. A host is known by the name that its OSDs and its agent report. Monitors
 * report no host name, so they are matched by address.
 *
 * The *agent* is the process that runs a host's daemons. A *joined* host was added with
 * `kelp join`, and has a record that lists its roles. A *server* is a gateway, a block server or an
 * NFS server. The OSDs of a host in *maintenance* are not marked out while they are down.
 */
import { lookup } from "node:dns/promises";
import { networkInterfaces } from "node:os";
import { formatQuantity, sanitize } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  type AgentLocation,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../cluster/coordination/agent-requests.ts";
import { CredentialStore, readCredential } from "../../cluster/coordination/credential-store.ts";
import { addressReport, listHeld } from "../../cluster/coordination/floating-address.ts";
import { issueDaemonCredential } from "../../cluster/coordination/host-osds.ts";
import {
  AGENT_PORT,
  HOST_ROLES,
  type HostRole,
  readJoinedHosts,
  updateHost,
} from "../../cluster/coordination/host-store.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import { requireNoRotation } from "../../cluster/coordination/key-rotation.ts";
import { type MonitorAddress, readMonitors } from "../../cluster/coordination/monitor-list.ts";
import { joinNames, probeMember } from "../../cluster/coordination/monitor-probe.ts";
import { ADDRESS_PATH, SERVICE_ROLES, type ServiceRole } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { listHostOsds } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { type Command, FORCE_ADVICE } from "../../cluster/message/command.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import type { OsdDfRow } from "../../cluster/message/query.ts";
import { formatAddress, isLoopbackHost } from "../../cluster/net/address.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { formatList } from "../../controller/commands/format.ts";
import type { OperationContext, Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { requireCli } from "../core/safeguards.ts";
import { count, json, optionalFlag, type Shape, text } from "../view/json-schema.ts";
import { hostView } from "../view/schemas.ts";
import { previewDrain, startDrain } from "./drain.ts";
import { storeUsage } from "./osds.ts";

const AGENT_PROBE_TIMEOUT_MS = 3_000;
const PROBE_TIMEOUT_MS = 2_000;
/** Appears in `failedDaemons` if the agent itself does not respond. */
const AGENT_DAEMON = "agent";
const VOTING_MODES = ["leader", "follower", "standalone"];

export interface Host {
  readonly name: string;
  /** The IP addresses or DNS names of its OSDs and its agent. */
  readonly addresses: readonly string[];
  /** Excludes destroyed OSDs. */
  readonly osds: readonly OsdId[];
  readonly monitors: readonly MonitorAddress[];
  /** The kind of each running gateway, block and NFS server. */
  readonly servers: readonly ServiceRole[];
  readonly hasAgent: boolean;
}

export const listHosts = defineOperation({
  name: "host.list",
  summary: "List the hosts, their daemons and usage",
  allow: ["apiAdmin"],
  input: {},
  output: json.array(hostView),
  run: readHostReports,
  audit: "read-only",
});

/** For each server, true adds it, false removes it, and undefined leaves it as it is. */
const serverChanges = {
  host: text,
  gateway: optionalFlag,
  nbd: optionalFlag,
  nfs: optionalFlag,
  nfsListen: json.optional(text),
};

interface ServerChange {
  readonly role: ServiceRole;
  /** The name of the daemon and of its credential. */
  readonly name: string;
  readonly isWanted: boolean;
  readonly listen: string | undefined;
}

/**
 * A role is recorded before its credential is issued, and removed after the credential is revoked.
 * An interrupted change can therefore be repeated.
 */
export const setHostServers = defineOperation({
  name: "host.set",
  summary: "Add or remove the S3, block or NFS server of a joined host",
  allow: [],
  input: serverChanges,
  output: "internal",
  async run(context, input) {
    const { session } = context;
    await requireNoRotation(session, "change the servers of a host");
    const { address, agent, changes } = await planServers(context, input);
    for (const change of changes) {
      const { role, name, isWanted, listen } = change;
      await context.audit(`started ${isWanted ? "adding" : "removing"} server ${name}`);
      if (isWanted) {
        await recordRole(session, input.host, change);
        const credential = await issueDaemonCredential(session, role, input.host, [address]);
        await runAgentCommand(agent, { type: "addServer", role, listen, credential });
      } else {
        await runAgentCommand(agent, { type: "removeServer", role });
        await new CredentialStore(session).revoke(name);
        await recordRole(session, input.host, change);
      }
    }
    return {
      changes: changes.map(({ name, isWanted }) => `${isWanted ? "started" : "removed"} ${name}`),
    };
  },
  audit: (_, { changes }) => changes.join(", ") || undefined,
});

/** Adds the role to the host's record, or removes it, according to `isWanted`. */
function recordRole({ client }: Session, hostName: string, { role, isWanted }: ServerChange) {
  return updateHost(client, hostName, (host) => ({
    ...host,
    roles: HOST_ROLES.filter((each) => (each === role ? isWanted : host.roles.includes(each))),
  }));
}

/** Returns the changes that are needed. Throws if one of them is impossible. */
async function planServers(
  { session: { client, keyring, machine } }: OperationContext,
  { host: hostName, nfsListen, ...requested }: Shape<typeof serverChanges>,
) {
  const wanted = { ...requested };
  // A listen address implies the NFS server.
  if (nfsListen !== undefined) wanted.nfs ??= true;
  const roles = SERVICE_ROLES.filter((role) => wanted[role] !== undefined);
  if (roles.length === 0) throw usageError("nothing to change; name a server to add or remove");
  const host = (await readJoinedHosts(client)).get(hostName);
  if (host === undefined || host.isLeaving) {
    const problem = `host ${sanitize(hostName)} has not joined with kelp join, or is being removed`;
    throw errorWithHint("NOT_FOUND", problem, "List the hosts with kelp host ls.");
  }
  const agent = {
    keyring,
    machine,
    uuid: hostName,
    address: formatAddress(host.address, AGENT_PORT),
  };

  const response = await requestAgent(agent, { type: "queryDaemons" });
  if (response?.type !== "daemons")
    throw errorWithHint(
      "TIMEOUT",
      `no response from the agent of ${hostName}`,
      "Start it with kelp agent.",
    );
  const changes: ServerChange[] = [];
  for (const role of roles) {
    const name = `${role}.${hostName}`;
    const listen = role === "nfs" ? nfsListen : undefined;
    const isWanted = wanted[role] === true;
    const hasRole = host.roles.includes(role);
    const daemon = response.daemons.find((each) => each.name === name);
    const hasCredential = (await readCredential(client, name)) !== undefined;
    // An interrupted change can leave any subset of the role, the credential and the daemon.
    const isInstalled = hasRole || daemon !== undefined;
    const isRunning = hasRole && hasCredential && daemon?.isRunning === true;
    if (isWanted && isRunning && listen === undefined) continue;
    if (!isWanted && !isInstalled) continue;
    // Do not replace the credential: it belongs to a server that this host's agent does not run.
    if (hasCredential && !isInstalled)
      throw errorWithHint(
        "EXISTS",
        `credential "${name}" already exists`,
        "Stop its server, and revoke it first.",
      );
    if (isWanted) await runAgentCommand(agent, { type: "checkServer", role, listen });
    changes.push({ role, name, isWanted, listen });
  }
  return { address: host.address, agent, changes };
}

/**
 * Marks the host's OSDs out, and returns without waiting. The host may be down. A caller can use
 * `waitUntilDrained` to wait until the OSDs are safe to destroy.
 */
export const drainHost = defineOperation({
  name: "host.drain",
  summary: "Start moving all data off a host",
  allow: ["apiAdmin"],
  input: { host: text, reduceRedundancy: optionalFlag },
  output: json.object({ host: text, osds: json.array(count) }),
  async run(context, { host, reduceRedundancy }) {
    const osds = await requireOsds(context, host);
    await startDrain(context, { subject: `host ${host}`, host, osds, reduceRedundancy });
    return { host, osds };
  },
  async dryRun(context, { host, reduceRedundancy }) {
    const osds = await requireOsds(context, host);
    return (await previewDrain(context, { subject: `host ${host}`, host, osds, reduceRedundancy }))
      .impact;
  },
  audit: ({ host }) => `started draining host ${host}`,
});

export const cancelDrain = defineMapChange(
  "host.drain.cancel",
  "Mark a host's OSDs in again",
  async (context, { host }) => {
    const osds = await requireOsds(context, host);
    const map = await context.map();
    // On a running host, an OSD that is down has failed, and is out for that reason.
    const running = osds.filter((osd) => map.osds.get(osd)?.up);
    return { type: "osdIn", osds: running.length > 0 ? running : osds };
  },
);

/**
 * Only the monitors' quorum is checked here. The controller checks that the OSDs are ok to stop,
 * atomically with the change. Hosts that are already in maintenance count as stopped.
 */
export const enterMaintenance = defineMapChange(
  "host.maintenance.enter",
  "Keep a host's OSDs in while they are down",
  async (context, { host, force, confirm }) => {
    const found = await readHost(context, host);
    const map = await context.map();
    if (force || map.maintenance.has(host)) return { type: "maintenanceEnter", host };
    const risk = await whyMonitorsCannotStop(context.session, map, found);
    if (risk === undefined) {
      if (!confirm) requireWritable(map, found);
      return { type: "maintenanceEnter", host };
    }
    if ((await readHosts(context.session, map)).length === 1) {
      const problem = `${host} is the only host, so it needs no maintenance mode`;
      const hint = "Reboot or shut it down. That is safe, but clients have no service meanwhile.";
      throw errorWithHint("REJECTED", problem, hint);
    }
    throw new OperationError("REJECTED", `host ${host} is not ok to stop: ${risk}${FORCE_ADVICE}`);
  },
);

/** The controller allows a stop that leaves erasure-coded PGs readable, so this asks first. */
function requireWritable(map: OsdMap, { name, osds }: Host): void {
  const names = Array.from(map.erasureProfiles).flatMap(([pool, { k }]) => {
    const seeds = Array.from({ length: map.pools.get(pool)?.pgNum ?? 0 }, (_, seed) => seed);
    const isReadOnly = (seed: number): boolean => {
      const members = membersOf(placementOf(map).pgToActing({ pool, seed }));
      return members.length > k && members.filter((osd) => !osds.includes(osd)).length === k;
    };
    return seeds.some(isReadOnly) ? `"${map.poolSettings.get(pool)?.name}"` : [];
  });
  if (names.length === 0) return;
  const effect = `writes to pool ${names.join(", ")} will fail while ${name} is down`;
  throw new OperationError("UNCONFIRMED", `${effect}; kelp plan shows the layouts that avoid this`);
}

export const exitMaintenance = defineMapChange(
  "host.maintenance.exit",
  "End the maintenance of a host",
  async (context, { host }) => ({
    type: "maintenanceExit",
    host: (await readHost(context, host)).name,
  }),
);

/** Defines an operation on a host that amounts to one map command. */
function defineMapChange(
  name: string,
  summary: string,
  toCommand: (
    context: OperationContext,
    input: { host: string; force?: boolean | undefined; confirm?: boolean | undefined },
  ) => Promise<Command>,
) {
  return defineOperation({
    name,
    summary,
    allow: ["apiAdmin"],
    input: { host: text, force: optionalFlag, confirm: optionalFlag },
    output: json.object({ epoch: count, text }),
    async run(context, input) {
      if (input.force) requireCli(context, "force a change");
      const command = await toCommand(context, input);
      const { epoch, text } = await context.execute(command, input);
      // Announce this as a mute: maintenance suppresses the alerts about a host, so an intruder
      // could use it to hide.
      if (command.type === "maintenanceEnter" && context.caller.role === "apiAdmin")
        await context.announce("mute", `put host ${input.host} in maintenance`);
      return { epoch, text };
    },
    async dryRun(context, input) {
      const command = await toCommand(context, { ...input, confirm: true });
      return await context.preview({ commands: [command], force: input.force });
    },
    audit: "controller",
  });
}

async function readHost(context: OperationContext, name: string): Promise<Host> {
  return requireHost(await readHosts(context.session, await context.map()), name);
}

async function requireOsds(context: OperationContext, name: string): Promise<readonly OsdId[]> {
  const { osds } = await readHost(context, name);
  if (osds.length > 0) return osds;
  throw new OperationError("REJECTED", `host ${name} has no OSDs`);
}

/** Returns the hosts in the order of their names. */
export async function readHosts(session: Session, map: OsdMap): Promise<Host[]> {
  const { client } = session;
  const agents = await readAgents(client);
  const { monitors } = await withRetries(client, () => readMonitors(session));
  const drafts = collectHosts(agents, map);
  const findOwner = await createOwnerLookup(drafts, session.machine);
  const monitorHosts = await Promise.all(monitors.map(({ address }) => findOwner(address)));
  const servers: { role: ServiceRole; owner: string | undefined }[] = [];
  for (const role of SERVICE_ROLES) {
    for (const { host, address } of (await readRegistrations(client, role)).values()) {
      servers.push({ role, owner: drafts.has(host) ? host : await findOwner(address) });
    }
  }
  return [...drafts]
    .map(([name, { addresses, osds }]) => ({
      name,
      addresses: [...addresses],
      osds: osds.toSorted((left, right) => left - right),
      monitors: monitors.filter((_, index) => monitorHosts[index] === name),
      servers: servers.flatMap(({ role, owner }) => (owner === name ? role : [])),
      hasAgent: agents.has(name),
    }))
    .sort((left, right) => left.name.localeCompare(right.name, "en", { numeric: true }));
}

/** Returns the addresses and OSDs of each host that has an agent or an OSD, or is in maintenance. */
function collectHosts(agents: ReadonlyMap<string, AgentLocation>, map: OsdMap) {
  const hosts = new Map<string, { addresses: Set<string>; osds: OsdId[] }>();
  const add = (name: string, address = "", osd?: OsdId): void => {
    const host = hosts.get(name) ?? { addresses: new Set(), osds: [] };
    if (address !== "") host.addresses.add(hostPartOf(address));
    if (osd !== undefined) host.osds.push(osd);
    hosts.set(name, host);
  };
  for (const [name, { address }] of agents) add(name, address);
  for (const [osd, { host, address, destroyed }] of map.osds) {
    if (host !== "" && !destroyed) add(host, address, osd);
  }
  for (const name of map.maintenance) add(name);
  return hosts;
}

/** Throws an OperationError if there is no such host. */
export function requireHost(hosts: readonly Host[], name: string): Host {
  const host = hosts.find((candidate) => candidate.name === name);
  if (host !== undefined) return host;
  const names = formatList(hosts.map((known) => sanitize(known.name)));
  const hint = hosts.length === 0 ? "The cluster has no hosts." : `Hosts: ${names}`;
  throw errorWithHint("NOT_FOUND", `host ${sanitize(name)} does not exist`, hint);
}

/**
 * Returns a function that finds the host of a `host:port` address. An address that several hosts
 * share, as the simulated hosts of `kelp up` do, belongs to none of them.
 */
async function createOwnerLookup(
  hosts: ReadonlyMap<string, { readonly addresses: ReadonlySet<string> }>,
  { system }: Machine,
): Promise<(address: string) => Promise<string | undefined>> {
  // A simulated machine has no `system`, and so no resolver and no network interfaces.
  const resolve = system ? listAliases : async (host: string) => [host];
  const resolved = await Promise.all(
    [...hosts].map(async ([name, { addresses }]) => {
      const aliases = await Promise.all([...addresses].map(resolve));
      return { name, aliases: [name, ...aliases.flat()] };
    }),
  );
  return async (address) => {
    const host = hostPartOf(address);
    const wanted = await resolve(host);
    // A loopback address means this machine, whose other daemons may report an external address.
    if (system && isLoopbackHost(host)) wanted.push(...listLocalIps());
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

/**
 * Returns the host of `host:port`, without IPv6 brackets. Of a comma-separated list, it uses the
 * first address. Unlike `parseAddress`, it accepts any text that a daemon may have reported.
 */
function hostPartOf(address: string): string {
  const [first = ""] = address.split(",");
  return first.slice(0, first.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1") || "unknown";
}

export interface HostReport extends Host {
  readonly state: "maintenance" | "down" | "degraded" | "draining" | "drained" | "up";
  readonly upOsdCount: number;
  /** The floating addresses that the host holds, as IP/PREFIX, separated by commas. */
  readonly floatingAddress: string | undefined;
  readonly dataBytes: number;
  /** The utilization of the host's fullest disk. Undefined if no OSD has reported one. */
  readonly utilization: number | undefined;
  /** The roles of a joined host. Undefined if it was set up in another way. */
  readonly roles: readonly HostRole[] | undefined;
  /** The daemons that the agent of a joined host is failing to run; "agent" if the agent is down. */
  readonly failedDaemons: readonly string[];
}

async function listFailedDaemons(agent: AgentEndpoint): Promise<string[]> {
  const response = await requestAgent(agent, { type: "queryDaemons" }, AGENT_PROBE_TIMEOUT_MS);
  if (response?.type !== "daemons") return [AGENT_DAEMON];
  return response.daemons.flatMap(({ name, isRunning }) => (isRunning ? [] : [sanitize(name)]));
}

async function readHostReports(context: OperationContext): Promise<HostReport[]> {
  const map = await context.map();
  const { df } = await context.request({ type: "queryOsdDf" }, "osdDf");
  const rowsByOsd = new Map(df.rows.map((row) => [row.osd, row]));
  const { client, keyring, machine } = context.session;
  const joined = await readJoinedHosts(client);
  const agents = await readAgents(client);
  const addressReports = await readChildNodes(client, ADDRESS_PATH);
  const reports = (await readHosts(context.session, map)).map(async (host) => {
    const roles = joined.get(host.name)?.roles;
    const agent = joined.has(host.name) ? agents.get(host.name) : undefined;
    const failedDaemons = agent ? await listFailedDaemons({ ...agent, keyring, machine }) : [];
    const isAgentDown = failedDaemons.includes(AGENT_DAEMON);
    let agentState: AgentState = "notProbed";
    if (agent !== undefined) agentState = isAgentDown ? "down" : "up";
    const rows = host.osds.flatMap((osd) => rowsByOsd.get(osd) ?? []);
    // An OSD "is heard" once it has reported statistics.
    const reported = rows.filter(({ isHeard }) => isHeard).map(peakUtilization);
    const isInMaintenance = map.maintenance.has(host.name);
    return {
      ...host,
      roles,
      floatingAddress: isAgentDown ? undefined : formatHeldAddresses(addressReports.get(host.name)),
      failedDaemons,
      hasAgent: host.hasAgent && !isAgentDown,
      state: isInMaintenance ? ("maintenance" as const) : deriveState(rows, agentState),
      upOsdCount: rows.filter(({ isUp }) => isUp).length,
      dataBytes: rows.reduce((bytes, row) => bytes + storeUsage(row), 0),
      utilization: reported.length === 0 ? undefined : Math.max(...reported),
    };
  });
  return await Promise.all(reports);
}

/** Returns undefined unless the host's encoded report lists a floating address that it holds. */
function formatHeldAddresses(data: Uint8Array = new Uint8Array()): string | undefined {
  const report = tryDecode(addressReport, data);
  if (report === undefined) return undefined;
  return listHeld(report).join(", ") || undefined;
}

/** Only the agent of a joined host is probed. Another host may have an agent too, as in `kelp up`. */
type AgentState = "up" | "down" | "notProbed";

function deriveState(osds: readonly OsdDfRow[], agent: AgentState): HostReport["state"] {
  if (osds.length === 0) return agent === "down" ? "down" : "up";
  const isResponding = agent === "up" || osds.some(({ isUp }) => isUp);
  if (!isResponding) return "down";
  if (osds.some(({ isUp }) => !isUp)) return "degraded";
  if (osds.some(({ reweight }) => reweight > 0)) return "up";
  return osds.some(({ pgCount }) => pgCount > 0) ? "draining" : "drained";
}

/**
 * Throws REJECTED if clients would lose service without the host. A host in maintenance is checked
 * too, because another may have failed since it entered.
 */
export async function requireOkToStop(context: OperationContext, name: string): Promise<void> {
  const host = await readHost(context, name);
  const map = await context.map();
  const risk = await whyMonitorsCannotStop(context.session, map, host);
  if (risk !== undefined) throw new OperationError("REJECTED", risk);
  if (!host.osds.some((osd) => map.osds.get(osd)?.up)) return;
  const osds = listHostOsds(map, new Set([name, ...map.maintenance]));
  const result = await context.execute({ type: "osdOkToStop", osds });
  // An OSD can be ok to stop although some pools stay only readable without it.
  const pools: string[] | undefined = JSON.parse(result.json ?? "{}").readOnlyPools;
  if (pools) throw new OperationError("REJECTED", `writes to pool ${formatList(pools)} would fail`);
}

/**
 * Returns the reason that stopping the host's monitors would end the quorum, or undefined if it
 * would not. The monitors of hosts in maintenance count as stopped.
 */
export async function whyMonitorsCannotStop(
  session: Session,
  map: OsdMap,
  host: Host,
): Promise<string | undefined> {
  const own = host.monitors.filter(({ isObserver }) => !isObserver);
  if (own.length === 0) return undefined;
  const stopped = (await readHosts(session, map))
    .filter(({ name }) => name === host.name || map.maintenance.has(name))
    .flatMap(({ monitors }) => monitors.map(({ address }) => address));
  const { monitors, unlistedCount } = await withRetries(session.client, () =>
    readMonitors(session),
  );
  const voters = monitors.filter(({ isObserver }) => !isObserver);
  const network = coordinatorNetwork(session.machine.network, session.keyring);
  const others = await Promise.all(
    voters
      .filter(({ address }) => !stopped.includes(address))
      .map((monitor) => probeMember(monitor, PROBE_TIMEOUT_MS, network, session.client.clock)),
  );
  const remainingCount = others.filter(({ report }) =>
    VOTING_MODES.includes(report?.mode ?? ""),
  ).length;
  // Voters that are missing from `monitors` cannot be probed, so they count as down.
  const voterCount = voters.length + unlistedCount;
  if (2 * remainingCount > voterCount) return undefined;
  const remaining = `${remainingCount} of ${formatQuantity(voterCount, "monitor")}`;
  return `without ${joinNames(own)}, ${remaining} would remain, which is not a quorum`;
}
