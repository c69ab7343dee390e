/**
 * The commands of ZooKeeper's AdminServer, with ZooKeeper 3.8's names and JSON fields. They report
 * the same data as the four-letter commands, but as in ZooKeeper, the whitelist does not apply.
 */

import { formatAddress } from "../../cluster/net/address.ts";
import { peerAddressOf } from "../config/ensemble-config.ts";
import { listServers } from "../config/zoo-cfg.ts";
import { listEphemerals } from "../tree/mutation.ts";
import { lastZxid } from "../tree/state.ts";
import {
  collectMntrValues,
  formatMode,
  groupByDeadline,
  interestOps,
  lastOperation,
  MAX_COMMAND_OUTPUT,
  NOT_SERVING,
  nodeCount,
  resetConnectionStats,
  resetServerStats,
  type ServerInfo,
} from "./four-letter-commands.ts";
import { javaDouble, javaHex } from "./java-format.ts";
import { averageMs, type Client, type ServerState } from "./server-state.ts";

export interface AdminContext {
  readonly state: ServerState;
  readonly info: ServerInfo;
  readonly nowMs: number;
}

type Fields = Readonly<Record<string, unknown>>;

interface AdminCommand {
  readonly aliases: readonly string[];
  /** The command also works while the server is not serving clients. */
  readonly isAlwaysAvailable?: true;
  /** Returns the response's fields, which may include `error`, or undefined if there are none. */
  readonly run: (context: AdminContext) => Fields | undefined;
}

function unsupported(reason: string): AdminCommand["run"] {
  return () => ({ error: `Kelp does not support this command: ${reason}` });
}

const COMMANDS: Readonly<Record<string, AdminCommand>> = {
  configuration: { aliases: ["conf", "config"], run: describeConfiguration },
  connection_stat_reset: {
    aliases: ["crst"],
    run: ({ state }) => void resetConnectionStats(state),
  },
  connections: { aliases: ["cons"], run: (context) => listConnections(context, describeSession) },
  dirs: {
    aliases: [],
    run: ({ info }) => ({ datadir_size: info.dataBytes, logdir_size: info.logBytes }),
  },
  dump: { aliases: [], run: dumpSessions },
  environment: {
    aliases: ["env", "envi"],
    isAlwaysAvailable: true,
    run: ({ info }) => Object.fromEntries(info.environment),
  },
  get_trace_mask: { aliases: ["gtmk"], isAlwaysAvailable: true, run: () => ({ tracemask: 0 }) },
  // The digest can change without a new zxid, so comparing by zxid would show false mismatches.
  hash: { aliases: [], run: unsupported("monitors compare their digests automatically") },
  initial_configuration: {
    aliases: ["icfg"],
    run: unsupported("zoo.cfg may contain secrets; use the configuration command"),
  },
  is_read_only: { aliases: ["isro"], run: describeReadOnly },
  last_snapshot: { aliases: ["lsnp"], run: describeSnapshot },
  leader: { aliases: ["lead"], run: describeLeader },
  monitor: { aliases: ["mntr"], run: describeMetrics },
  observer_connection_stat_reset: {
    aliases: ["orst"],
    run: unsupported("observers have no connection counters"),
  },
  observers: { aliases: ["obsr"], run: listObservers },
  ruok: { aliases: [], run: () => undefined },
  server_stats: { aliases: ["srvr"], run: describeServer },
  set_trace_mask: {
    aliases: ["stmk"],
    run: unsupported("there is no trace mask; use --log-level"),
  },
  stat_reset: { aliases: ["srst"], run: ({ state }) => void resetServerStats(state) },
  stats: {
    aliases: ["stat"],
    run: (context) => ({ ...describeServer(context), ...listConnections(context, () => ({})) }),
  },
  system_properties: {
    aliases: ["sysp"],
    run: unsupported("there is no JVM; use the environment command"),
  },
  voting_view: { aliases: [], run: describeVotingView },
  watch_summary: { aliases: ["wchs"], run: summarizeWatches },
  watches: { aliases: ["wchc"], run: listWatchesBySession },
  watches_by_path: { aliases: ["wchp"], run: listWatchesByPath },
  zabstate: { aliases: [], isAlwaysAvailable: true, run: describeZabState },
};

export const ADMIN_COMMAND_NAMES: readonly string[] = Object.keys(COMMANDS);

/** Returns the JSON response. As in ZooKeeper, a failure is reported only in its `error` field. */
export function runAdminCommand(name: string, context: AdminContext): Fields {
  const found = Object.entries(COMMANDS).find(
    ([primaryName, { aliases }]) => primaryName === name || aliases.includes(name),
  );
  if (found === undefined) return { command: name, error: `Unknown command: ${name}` };
  const [command, { isAlwaysAvailable, run }] = found;
  const { isServing, isReadOnly } = context.state;
  if (!isAlwaysAvailable && !isServing && !isReadOnly) return { command: name, error: NOT_SERVING };
  return { command, error: null, ...run(context) };
}

function describeConfiguration({ info: { cfg, client, memberId } }: AdminContext): Fields {
  return {
    client_port: client.port,
    data_dir: cfg.storeDir,
    data_log_dir: cfg.storeDir,
    tick_time: cfg.tickTimeMs,
    max_client_cnxns: cfg.maxClientCnxns,
    min_session_timeout: cfg.minSessionTimeoutMs,
    max_session_timeout: cfg.maxSessionTimeoutMs,
    server_id: memberId,
    client_port_listen_backlog: -1,
  };
}

function describeReadOnly({ state }: Pick<AdminContext, "state">): Fields {
  return { read_only: state.isReadOnly };
}

/** `mntr` formats averages as text. */
function describeMetrics({ state, info, nowMs }: AdminContext): Fields {
  const values = collectMntrValues(state, { info, nowMs });
  return Object.fromEntries(
    values.map(([name, value]) => [name, name.startsWith("avg_") ? Number(value) : value]),
  );
}

function describeServer({ state, info, nowMs }: AdminContext): Fields {
  const { counts } = state;
  // Kelp does not measure response sizes. ZooKeeper reports -1 until it has a measurement.
  const responseSizes = describeSizes({ last: -1, min: -1, max: -1 });
  const proposalSizes = info.mode === "leader" ? info.leader?.proposalSizes : undefined;
  return {
    version: info.version,
    ...describeReadOnly({ state }),
    server_stats: {
      packets_sent: counts.packetsSent,
      packets_received: counts.packetsReceived,
      client_response_stats: responseSizes,
      data_dir_size: info.dataBytes,
      log_dir_size: info.logBytes,
      provider_null: false,
      server_state: formatMode(state, info),
      last_processed_zxid: lastZxid(state.tree),
      outstanding_requests: state.outstanding,
      avg_latency: Number(javaDouble(averageMs(counts.latency))),
      max_latency: Math.floor(counts.latency.maxMs),
      min_latency: Math.floor(counts.latency.minMs),
      num_alive_client_connections: state.clients.size,
      uptime: Math.floor(nowMs - counts.startedAtMs),
      auth_failed_count: counts.authFailures,
    },
    client_response: responseSizes,
    ...(proposalSizes && { proposal_stats: describeSizes(proposalSizes) }),
    node_count: nodeCount(state),
  };
}

function describeSizes({ last, min, max }: Record<"last" | "min" | "max", number>): Fields {
  return { last_buffer_size: last, min_buffer_size: min, max_buffer_size: max };
}

/** As in ZooKeeper, the timestamp is in seconds. */
function describeSnapshot({ info: { snapshot, wallMs }, nowMs }: AdminContext): Fields {
  const timestamp = Math.floor((wallMs - nowMs + snapshot.atMs) / 1000);
  return { zxid: javaHex(snapshot.zxid), timestamp };
}

// The ensemble.

/** Only the leader knows the state of the observers. */
function listObservers({ info: { cfg, leader } }: AdminContext): Fields {
  const observers = (leader?.observers ?? []).map(({ id, unacknowledgedSlots }) => {
    const server = cfg.observers.find((each) => each.id === id);
    return {
      remote_socket_address: server === undefined ? "" : `/${peerAddressOf(server)}`,
      sid: id,
      queued_packets: unacknowledgedSlots,
    };
  });
  return { synced_observers: observers.length, observers };
}

function describeLeader({ info: { mode, leaderId, cfg } }: AdminContext): Fields {
  if (mode === "standalone") return { error: "server is not initialized" };
  const leader = cfg.servers.find(({ id }) => id === leaderId);
  return {
    is_leader: mode === "leader",
    leader_id: leaderId ?? -1,
    leader_ip: leader?.addresses.map(({ host }) => host).join("|") ?? "",
  };
}

function describeVotingView({ info: { mode, cfg } }: AdminContext): Fields {
  const servers = mode === "standalone" ? [] : cfg.servers;
  const entries = servers.map(({ id, addresses, client, role }) => [
    id,
    {
      server_addresses: addresses.map(({ host, peerPort }) => formatAddress(host, peerPort)),
      election_addresses: addresses.map((each) => formatAddress(each.host, each.electionPort)),
      client_address: client === undefined ? "" : formatAddress(client.host, client.port),
      learner_type: role,
    },
  ]);
  return { current_config: Object.fromEntries(entries) };
}

/** Reports the two Zab phases that have a counterpart in Kelp. */
function describeZabState({ state, info }: AdminContext): Fields {
  const { mode, cfg, memberId, client } = info;
  if (mode === "standalone") return { voting: false, zabstate: "" };
  const server = listServers(cfg).find(({ id }) => id === memberId);
  const describeAddresses = (port: "peerPort" | "electionPort"): Fields => ({
    all_addresses: server?.addresses.map((each) => formatAddress(each.host, each[port])) ?? [],
  });
  const zxid = lastZxid(state.tree);
  return {
    myid: memberId,
    is_leader: mode === "leader",
    quorum_address: describeAddresses("peerPort"),
    election_address: describeAddresses("electionPort"),
    client_address: formatAddress(client.host, client.port),
    voting: server?.role === "participant",
    last_zxid: `0x${javaHex(zxid)}`,
    zab_epoch: state.tree.epoch,
    zab_counter: state.tree.counter,
    zabstate: state.isServing ? "broadcast" : "election",
  };
}

// Connections, sessions and watches.

function listConnections(
  context: AdminContext,
  describeDetails: (client: Client, context: AdminContext) => Fields,
): Fields {
  const { state } = context;
  const connections = [...state.clients.values()].map((client) => ({
    remote_socket_address: client.address,
    interest_ops: interestOps(state, client),
    outstanding_requests: client.requests.length,
    packets_received: client.counts.packetsReceived,
    packets_sent: client.counts.packetsSent,
    ...describeDetails(client, context),
  }));
  return { connections, secure_connections: [] };
}

function describeSession(client: Client, { info, nowMs }: AdminContext): Fields {
  const { counts } = client;
  return {
    session_id: client.session,
    last_operation: lastOperation(client),
    established: Math.floor(info.wallMs - nowMs + client.openedAtMs),
    session_timeout: client.timeoutMs,
    last_cxid: counts.lastXid,
    last_zxid: counts.lastZxid,
    last_response_time: Math.floor(counts.lastResponseAtMs),
    last_latency: Math.floor(counts.lastLatencyMs),
    min_latency: Math.floor(counts.latency.minMs),
    avg_latency: Math.floor(averageMs(counts.latency)),
    max_latency: Math.floor(counts.latency.maxMs),
  };
}

/** Only the leader knows when sessions expire. */
function dumpSessions({ state: { tree }, info, nowMs }: AdminContext): Fields {
  const [expiries, ephemerals] = [new BoundedMultimap(), new BoundedMultimap()];
  const deadlines = groupByDeadline(info.leader?.deadlines ?? [], { nowMs, wallMs: info.wallMs });
  for (const [wallMs, due] of deadlines) expiries.add(wallMs, due, ({ session }) => session);
  for (const session of tree.sessions.all()) {
    if (session.ephemerals.size === 0) continue;
    const ids = listEphemerals(tree, session);
    if (!ephemerals.add(session.id, ids, (id) => tree.znodes.pathOf(id))) break;
  }
  return {
    ...expiries.toFields("expiry_time_to_session_ids"),
    ...ephemerals.toFields("session_id_to_ephemeral_paths"),
  };
}

function summarizeWatches({ state: { watches } }: AdminContext): Fields {
  const { connectionCount, pathCount, size } = watches.data;
  return { num_connections: connectionCount, num_paths: pathCount, num_total_watches: size };
}

function listWatchesBySession({ state: { watches, clients } }: AdminContext): Fields {
  const result = new BoundedMultimap();
  for (const id of watches.data.connections()) {
    if (!result.add(clients.get(id)?.session ?? 0, watches.data.pathsOf(id), String)) break;
  }
  return result.toFields("session_id_to_watched_paths");
}

function listWatchesByPath({ state: { watches, clients } }: AdminContext): Fields {
  const result = new BoundedMultimap();
  const sessionOf = (id: number): number => clients.get(id)?.session ?? 0;
  for (const path of watches.data.paths()) {
    if (!result.add(path, watches.data.connectionsOf(path), sessionOf)) break;
  }
  return result.toFields("path_to_session_ids");
}

/** A JSON object of arrays that stops growing at about MAX_COMMAND_OUTPUT characters. */
class BoundedMultimap {
  readonly #entries = new Map<string | number, (string | number)[]>();
  #remaining = MAX_COMMAND_OUTPUT;

  /** Returns false once the limit is reached. */
  add<T>(key: string | number, items: Iterable<T>, toValue: (item: T) => string | number): boolean {
    if (!this.#charge(key)) return false;
    const values: (string | number)[] = [];
    this.#entries.set(key, values);
    for (const item of items) {
      const value = toValue(item);
      if (!this.#charge(value)) return false;
      values.push(value);
    }
    return true;
  }

  toFields(name: string): Fields {
    const fields = { [name]: Object.fromEntries(this.#entries) };
    return this.#remaining >= 0 ? fields : { ...fields, error: `${name} is truncated` };
  }

  #charge(value: string | number): boolean {
    this.#remaining -= JSON.stringify(value).length + 1;
    return this.#remaining >= 0;
  }
}
