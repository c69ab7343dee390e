/** `kelp monitor ls`: probes each member of an ensemble and checks for a leader and a quorum. */
import type { Command } from "@commander-js/extra-typings";
import { truncate } from "../../../cluster/base/format.ts";
import {
  OperationError,
  usageError,
  withUsageErrors,
} from "../../../cluster/base/operation-error.ts";
import { coordinatorNetwork } from "../../../cluster/coordination/identity.ts";
import {
  describeQuorumLoss,
  isRunning,
  joinNames,
  type ProbedMember,
  probeMember,
} from "../../../cluster/coordination/monitor-probe.ts";
import { becomeUser, type PathOwner } from "../../../cluster/kv/path-owner.ts";
import { formatAddress, parseAddress } from "../../../cluster/net/address.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import {
  readEnsembleConfig,
  reconfiguredServers,
} from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { defaultClientAddress, listServers, type ZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import {
  addServerOptions,
  openServerNetwork,
  resolveServer,
  type ServerFlags,
} from "../../connect/zookeeper.ts";
import { writeOut } from "../../output/output.ts";
import { type Column, formatTable } from "../../output/table.ts";

const loadMonitor = () => import("../../../monitor/daemon/monitor-process.ts");

const PROBE_TIMEOUT_MS = 2_000;
const WILDCARDS = new Set(["0.0.0.0", "::"]);

const WIDTH = 80;
const COLUMNS: readonly Column[] = [
  { title: "MEMBER" },
  { title: "MODE" },
  { title: "ZXID" },
  { title: "CONN", align: "right" },
  { title: "NODES", align: "right" },
  { title: "LATENCY", align: "right" },
  { title: "VERSION" },
];

type Flags = FlagsOf<typeof declareStatus>;

type MemberAddress = Pick<ProbedMember, "name" | "address" | "isObserver">;

export function addQuorumStatus(command: Command): void {
  declareStatus(command).action(status);
}

function declareStatus(command: Command) {
  return addServerOptions(command)
    .description(
      "Query every member's client port with the srvr four-letter command. Exits with 0 " +
        "if a leader and a majority respond, and with 1 otherwise.",
    )
    .option("-c, --config <file>", "read the members from this zoo.cfg")
    .option("--json", "print the result as JSON");
}

async function status(flags: Flags): Promise<void> {
  const { addresses, network } = await resolveMembers(flags);
  const probe = (targets: readonly MemberAddress[]): Promise<ProbedMember[]> =>
    Promise.all(
      targets.map((member) => probeMember(member, PROBE_TIMEOUT_MS, network, REAL_MACHINE.clock)),
    );
  const listed = await probe(addresses);
  const serving = listed.find(({ report }) => report !== undefined);
  const current = serving && (await readReconfiguredMembers(serving.address, network));
  const learned = await probe(current ?? []);
  // Apache ZooKeeper's server lines name its plaintext ports, which a TLS client cannot use.
  const members = learned.some(isRunning) ? learned : listed;
  const problem = findQuorumProblem(members);
  const output = flags.json === true ? [formatJson(members, problem)] : formatMembers(members);
  await writeOut(process.stdout, output);
  if (problem !== undefined) throw new OperationError("FAILED", problem);
}

/** Returns undefined if the members have never changed, or the server does not give a session. */
async function readReconfiguredMembers(
  server: string,
  network: StreamNetwork,
): Promise<MemberAddress[] | undefined> {
  const { clock } = REAL_MACHINE;
  let attemptCount = 0;
  const client: ZooKeeperClient = new ZooKeeperClient({
    servers: server,
    clock,
    seed: 1,
    sessionTimeoutMs: PROBE_TIMEOUT_MS,
    network: {
      listen: (address, accept) => network.listen(address, accept),
      connect: (address, signal) => {
        // Give up instead of reconnecting: this command is most needed when servers are failing.
        if (++attemptCount > 1) void client.close();
        return network.connect(address, signal);
      },
    },
  });
  const data = await client.getConfig().catch(() => undefined);
  await client.close();
  const servers = data && reconfiguredServers(readEnsembleConfig(data));
  return servers?.map(({ id, ...member }) => ({ name: `mon.${id}`, ...member }));
}

async function resolveMembers({
  config,
  ...flags
}: Flags): Promise<{ addresses: MemberAddress[]; network: StreamNetwork }> {
  if (config === undefined) {
    const location = resolveServer(flags);
    // Drop the chroot suffix.
    const [list = ""] = location.server.split("/");
    const addresses = list.split(",").map(parseMember);
    return { addresses, network: await openServerNetwork(flags, location) };
  }
  if (flags.server !== undefined || flags.dir !== undefined) {
    throw usageError("--config cannot be used with --server or --dir");
  }
  const { readOwnedZooCfg } = await loadMonitor();
  const { cfg, owner } = await readOwnedZooCfg(config);
  return {
    addresses: membersFromConfig(cfg, config),
    network: await openConfigNetwork(cfg, flags, owner),
  };
}

/** If the members require TLS and nothing else names a key, uses the one in zoo.cfg. */
async function openConfigNetwork(cfg: ZooCfg, flags: ServerFlags, owner: PathOwner | undefined) {
  const { clusterKeyFile, secureClient } = cfg;
  const ports = [defaultClientAddress(cfg), ...listServers(cfg).map(({ client }) => client)];
  const isSecure = secureClient && ports.some((address) => address?.port === secureClient.port);
  if (cfg.tls !== "always" && !isSecure) return await openServerNetwork(flags, {});
  const { KELP_KEY_FILE: fromEnvironment } = process.env;
  if (clusterKeyFile === undefined || flags.keyFile || flags.tlsCa || fromEnvironment)
    return await openServerNetwork(flags, { keyFile: fromEnvironment });
  const { openMonitorKeyring } = await loadMonitor();
  becomeUser(owner);
  return coordinatorNetwork(REAL_MACHINE.network, await openMonitorKeyring(cfg, clusterKeyFile));
}

function parseMember(text: string): MemberAddress {
  const address = text.trim();
  withUsageErrors(() => parseAddress(address));
  return { name: address, address };
}

/** A server line without a client port uses the file's clientPort, or else secureClientPort. */
export function membersFromConfig(cfg: ZooCfg, path: string): MemberAddress[] {
  const defaultClient = defaultClientAddress(cfg);
  if (cfg.servers.length === 0) {
    if (defaultClient === undefined) throw ambiguousConfigError(path);
    const host = WILDCARDS.has(defaultClient.host) ? "127.0.0.1" : defaultClient.host;
    return [parseMember(formatAddress(host, defaultClient.port))];
  }
  const members = listServers(cfg).map(({ id, addresses, role, client }) => {
    const port = client?.port ?? defaultClient?.port;
    const peerHost = addresses[0]?.host;
    if (port === undefined || peerHost === undefined) throw ambiguousConfigError(path);
    const host = client === undefined || WILDCARDS.has(client.host) ? peerHost : client.host;
    return {
      name: `mon.${id}`,
      address: formatAddress(host, port),
      ...(role === "observer" && { isObserver: true }),
    };
  });
  if (new Set(members.map(({ address }) => address)).size < members.length)
    throw ambiguousConfigError(path);
  return members;
}

function ambiguousConfigError(path: string): OperationError {
  return usageError(
    `${path} does not give each member a distinct client address; list them with ` +
      "--server host:port,host:port, or append ;port to each server line",
  );
}

function formatJson(members: readonly ProbedMember[], problem: string | undefined): string {
  const leader = members.find(({ report }) => report?.mode === "leader")?.name;
  return `${JSON.stringify({ isHealthy: problem === undefined, problem, leader, members }, null, 2)}\n`;
}

/** Formats one line per member. A member without a report shows its problem across all columns. */
export function formatMembers(members: readonly ProbedMember[]): string[] {
  const nameWidth = Math.max("MEMBER".length, ...members.map(({ name }) => name.length));
  return formatTable(COLUMNS, members.map(memberRow)).map((line, index) => {
    const problem = members[index - 1]?.problem;
    const text =
      problem === undefined ? line.trimEnd() : `${line.trimEnd().padEnd(nameWidth)}  ${problem}`;
    return `${truncate(text, WIDTH)}\n`;
  });
}

function memberRow({ name, report }: ProbedMember): string[] {
  if (report === undefined) return [name];
  const { mode, zxid, connections, nodes, latencyMs, version } = report;
  const latency = `${Math.round(latencyMs.average * 10) / 10}/${latencyMs.max}`;
  return [name, mode, zxid, `${connections}`, `${nodes}`, latency, version];
}

/** Returns the problem and its remedy, or undefined if a leader and a majority respond. */
export function findQuorumProblem(members: readonly ProbedMember[]): string | undefined {
  const inMode = (mode: string | undefined) =>
    members.filter(({ report }) => report?.mode === mode);
  const standalone = inMode("standalone");
  if (members.length === 1 && standalone.length === 1) return undefined;
  if (standalone.length > 0) {
    return `${joinNames(standalone)} is in standalone mode; check the server lines in its zoo.cfg`;
  }
  const leaders = inMode("leader");
  if (leaders.length > 1) {
    return (
      `multiple leaders: ${joinNames(leaders)}; they belong to different ensembles, ` +
      "or leadership has just changed and you should retry"
    );
  }
  const quorumLoss = describeQuorumLoss(members);
  if (quorumLoss !== undefined || leaders.length === 1) return quorumLoss;
  if (members.length === 1) {
    return "this member is not the leader; list all members with --server or --config";
  }
  const failed = inMode(undefined);
  return `no leader responded; check the logs of ${joinNames(failed.length > 0 ? failed : members)}`;
}
