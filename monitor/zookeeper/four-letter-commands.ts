/**
 * ZooKeeper's four-letter commands, sent in place of the first packet's length. The output follows
 * ZooKeeper 3.8 exactly, because scripts and monitoring systems parse it. A command must be in
 * `4lw.commands.whitelist`, except for `srvr`, which is always allowed.
 */
import { EMPTY_BYTES, utf8 } from "../../cluster/base/bytes.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import { formatEnsembleConfig } from "../config/ensemble-config.ts";
import { type HostPort, listServers, type ZooCfg } from "../config/zoo-cfg.ts";
import { listEphemerals } from "../tree/mutation.ts";
import { lastZxid } from "../tree/state.ts";
import { splitAddress } from "./credentials.ts";
import { javaDate, javaDouble, javaHex } from "./java-format.ts";
import { hasLocalSession } from "./read-only.ts";
import {
  averageMs,
  type Client,
  type Latency,
  resetLatency,
  type ServerState,
} from "./server-state.ts";
import type { SessionDeadline } from "./session-tracker.ts";

/** Information that the commands need from outside the server core. */
export interface ServerInfo {
  /** Starts with the emulated ZooKeeper version: "3.9.7-kelp-0.4.0, built on ...". */
  readonly version: string;
  readonly mode: "leader" | "follower" | "observer" | "standalone";
  /** The current Unix time. */
  readonly wallMs: number;
  /** The lines that `envi` prints, in order. */
  readonly environment: readonly (readonly [name: string, value: string])[];
  readonly cfg: ZooCfg;
  /** The version of the server lines in `cfg`. Defaults to 0. */
  readonly configVersion?: number;
  readonly memberId: number;
  readonly client: HostPort;
  readonly dataBytes: number;
  readonly logBytes: number;
  /** The on-disk snapshot. `atMs` is on the monotonic clock. */
  readonly snapshot: { readonly zxid: number; readonly atMs: number };
  readonly openFileCount: number;
  readonly maxOpenFiles: number;
  /** Connections rejected by the client port. */
  readonly rejectedCount: number;
  /** The current leader's member id, if known. */
  readonly leaderId?: number | undefined;
  /** Set only on the leader. */
  readonly leader?: LeaderInfo | undefined;
}

export interface LeaderInfo {
  readonly electedAtMs: number;
  readonly followerCount: number;
  readonly syncedFollowerCount: number;
  /** The observers that are responsive and caught up. */
  readonly observers?: readonly { readonly id: number; readonly unacknowledgedSlots: number }[];
  readonly pendingSyncCount: number;
  /** Session deadlines on the monotonic clock, ascending. */
  readonly deadlines: readonly SessionDeadline[];
  /** In bytes, or -1 before the first proposal. */
  readonly proposalSizes: { readonly last: number; readonly min: number; readonly max: number };
}

export const NOT_SERVING = "This ZooKeeper instance is not currently serving requests";

interface CommandContext {
  readonly text: CommandOutput;
  readonly state: ServerState;
  readonly info: ServerInfo;
  readonly now: ClockReading;
}

/** Commands that need a quorum or read-only mode. Otherwise they print NOT_SERVING. */
const SERVING_COMMANDS: Readonly<Record<string, (context: CommandContext) => void>> = {
  conf: printConf,
  cons: (context) => {
    listConnections(context, { isBrief: false });
    context.text.line();
  },
  crst: ({ text, state }) => {
    resetConnectionStats(state);
    text.line("Connection stats reset.");
  },
  dirs: ({ text, info }) => {
    text.line(`datadir_size: ${info.dataBytes}`);
    text.line(`logdir_size: ${info.logBytes}`);
  },
  dump: dumpSessions,
  mntr: ({ text, state, info, now }) => {
    for (const [name, value] of collectMntrValues(state, { info, nowMs: now.nowMs })) {
      text.line(`zk_${name}\t${value}`);
    }
  },
  srst: ({ text, state }) => {
    resetServerStats(state);
    text.line("Server stats reset.");
  },
  srvr: (context) => printServer(context, false),
  stat: (context) => printServer(context, true),
  wchc: ({ text, state }) => {
    listWatchesByConnection(text, state);
    text.line();
  },
  wchp: ({ text, state }) => {
    listWatchesByPath(text, state);
    text.line();
  },
  wchs: ({ text, state }) => summarizeWatches(text, state),
};

const PROCESS_COMMANDS: Readonly<Record<string, (context: CommandContext) => void>> = {
  envi: ({ text, info }) => {
    text.line("Environment:");
    for (const [name, value] of info.environment) text.line(`${name}=${value}`);
  },
  ruok: ({ text }) => text.print("imok"),
  isro: ({ text, state }) => text.print(state.isServing ? "rw" : state.isReadOnly ? "ro" : "null"),
  /** Kelp has no trace mask. */
  gtmk: ({ text }) => text.print("0"),
  stmk: () => {},
  hash: () => {},
};

/** The bytes that telnet sends on interrupt. The connection is closed without a response. */
const TELNET_CLOSE = 0xfff4fffd | 0;

const COMMANDS_BY_CODE: ReadonlyMap<number, string> = new Map([
  ...[...Object.keys(SERVING_COMMANDS), ...Object.keys(PROCESS_COMMANDS)].map(
    (command): [number, string] => [encodeCommand(command), command],
  ),
  [TELNET_CLOSE, "telnet close"],
]);

/** Returns the command whose four bytes equal this packet length, if any. */
export function decodeFourLetterCommand(size: number): string | undefined {
  return COMMANDS_BY_CODE.get(size);
}

export function runFourLetterCommand(
  state: ServerState,
  command: string,
  info: ServerInfo,
  nowMs: number,
): Uint8Array {
  if (command === COMMANDS_BY_CODE.get(TELNET_CLOSE)) return EMPTY_BYTES;
  const text = new CommandOutput();
  const context = { text, state, info, now: { nowMs, wallMs: info.wallMs } };
  const servingCommand = SERVING_COMMANDS[command];
  if (!isWhitelisted(state, command)) {
    text.line(`${command} is not executed because it is not in the whitelist.`);
  } else if (servingCommand === undefined) PROCESS_COMMANDS[command]?.(context);
  else if (state.isServing || state.isReadOnly) servingCommand(context);
  else text.line(NOT_SERVING);
  return text.toBytes();
}

function isWhitelisted({ options: { commandWhitelist } }: ServerState, command: string): boolean {
  return command === "srvr" || commandWhitelist.has(command) || commandWhitelist.has("*");
}

export function resetConnectionStats(state: ServerState): void {
  for (const { counts } of state.clients.values()) {
    counts.packetsReceived = 0;
    counts.packetsSent = 0;
    counts.lastOp = 0;
    counts.lastXid = -1;
    counts.lastZxid = -1;
    counts.lastResponseAtMs = 0;
    counts.lastLatencyMs = 0;
    resetLatency(counts.latency);
  }
}

export function resetServerStats({ counts }: ServerState): void {
  for (const latency of [counts.latency, counts.readLatency, counts.writeLatency]) {
    resetLatency(latency);
  }
  counts.packetsReceived = 0;
  counts.packetsSent = 0;
}

function printServer(context: CommandContext, withClients: boolean): void {
  const { text, state, info } = context;
  const { counts } = state;
  const { minMs, maxMs } = counts.latency;
  text.line(`Zookeeper version: ${info.version}`);
  if (state.isReadOnly) text.line("READ-ONLY mode; serving only read-only clients");
  if (withClients) {
    text.line("Clients:");
    listConnections(context, { isBrief: true });
    text.line();
  }
  const average = javaDouble(averageMs(counts.latency));
  text.line(`Latency min/avg/max: ${Math.floor(minMs)}/${average}/${Math.floor(maxMs)}`);
  text.line(`Received: ${counts.packetsReceived}`);
  text.line(`Sent: ${counts.packetsSent}`);
  text.line(`Connections: ${state.clients.size}`);
  text.line(`Outstanding: ${state.outstanding}`);
  text.line(`Zxid: 0x${javaHex(lastZxid(state.tree))}`);
  text.line(`Mode: ${formatMode(state, info)}`);
  text.line(`Node count: ${nodeCount(state)}`);
  if (info.mode !== "leader" || info.leader === undefined) return;
  const { last, min, max } = info.leader.proposalSizes;
  text.line(`Proposal sizes last/min/max: ${last}/${min}/${max}`);
}

export function formatMode({ isReadOnly }: ServerState, { mode }: ServerInfo): string {
  return isReadOnly ? "read-only" : mode;
}

function printConf({ text, info }: CommandContext): void {
  const { cfg, client, memberId } = info;
  const securePort = cfg.secureClient?.port ?? -1;
  text.line(`clientPort=${client.port === securePort ? -1 : client.port}`);
  text.line(`secureClientPort=${securePort}`);
  text.line(`dataDir=${cfg.storeDir}`);
  text.line(`dataDirSize=${info.dataBytes}`);
  text.line(`dataLogDir=${cfg.storeDir}`);
  text.line(`dataLogSize=${info.logBytes}`);
  text.line(`tickTime=${cfg.tickTimeMs}`);
  text.line(`maxClientCnxns=${cfg.maxClientCnxns}`);
  text.line(`minSessionTimeout=${cfg.minSessionTimeoutMs}`);
  text.line(`maxSessionTimeout=${cfg.maxSessionTimeoutMs}`);
  text.line("clientPortListenBacklog=-1");
  text.line(`serverId=${memberId}`);
  const servers = listServers(cfg);
  const ownServer = servers.find(({ id }) => id === memberId);
  if (servers.length < 2 || ownServer === undefined) return;
  text.line(`initLimit=${cfg.initLimit}`);
  text.line(`syncLimit=${cfg.syncLimit}`);
  text.line("electionAlg=3");
  text.line(
    `electionPort=${ownServer.addresses.map(({ electionPort }) => electionPort).join("|")}`,
  );
  text.line(`quorumPort=${ownServer.addresses.map(({ peerPort }) => peerPort).join("|")}`);
  text.line(`peerType=${ownServer.role === "observer" ? 1 : 0}`);
  text.line("membership: ");
  text.print(formatEnsembleConfig(servers, info.configVersion ?? 0));
}

function encodeCommand(command: string): number {
  return [...command].reduce((code, letter) => (code << 8) | letter.charCodeAt(0), 0);
}

/** Maximum output of one command; the rest is truncated. A server can have a million sessions. */
export const MAX_COMMAND_OUTPUT = 8 << 20;

export class CommandOutput {
  readonly #parts: string[] = [];
  #length = 0;
  #isTruncated = false;

  print(text: string): void {
    if (this.#isTruncated) return;
    this.#parts.push(text);
    this.#length += text.length;
    if (this.#length < MAX_COMMAND_OUTPUT) return;
    this.#parts.push("\n(cut here: there is more)\n");
    this.#isTruncated = true;
  }

  line(text = ""): void {
    this.print(`${text}\n`);
  }

  /** Loops that print many lines should stop once this is set. */
  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  toBytes(): Uint8Array {
    return utf8(this.#parts.join(""));
  }
}

// Commands that list connections, sessions and watches.

/** ZooKeeper's abbreviations for the `lop` (last operation) field. */
const OP_LABELS: ReadonlyMap<number, string> = new Map([
  [OPCODES.create, "CREA"],
  [OPCODES.create2, "CREA"],
  [OPCODES.createContainer, "CREA"],
  [OPCODES.createTTL, "CREA"],
  [OPCODES.delete, "DELE"],
  [OPCODES.exists, "EXIS"],
  [OPCODES.getData, "GETD"],
  [OPCODES.setData, "SETD"],
  [OPCODES.getACL, "GETA"],
  [OPCODES.setACL, "SETA"],
  [OPCODES.getChildren, "GETC"],
  [OPCODES.getChildren2, "GETC"],
  [OPCODES.sync, "SYNC"],
  [OPCODES.ping, "PING"],
  [OPCODES.check, "CHEC"],
  [OPCODES.multi, "MULT"],
  [OPCODES.multiRead, "MLTR"],
  [OPCODES.reconfig, "RECO"],
  [OPCODES.checkWatches, "CHKW"],
  [OPCODES.removeWatches, "REMW"],
  [OPCODES.setWatches, "SETW"],
  [OPCODES.setWatches2, "STW2"],
  [OPCODES.addWatch, "ADDW"],
  [OPCODES.whoAmI, "HOMI"],
  [OPCODES.getEphemerals, "GETE"],
  [OPCODES.getAllChildrenNumber, "GETACN"],
  [OPCODES.closeSession, "CLOS"],
]);

/** The same instant on the monotonic and wall clocks, for converting between them. */
export interface ClockReading {
  readonly nowMs: number;
  readonly wallMs: number;
}

function listConnections(
  { text, state, now }: CommandContext,
  { isBrief }: { isBrief: boolean },
): void {
  for (const client of state.clients.values()) {
    if (text.isTruncated) return;
    text.line(
      `${formatConnection(state, client)}${isBrief ? "" : formatConnectionDetails(client, now)})`,
    );
  }
}

/** ZooKeeper reports the NIO interest set: OP_READ is 1 and OP_WRITE is 4. */
export function interestOps({ limits }: ServerState, client: Client): number {
  const reading = client.isPaused || client.phase === "new" ? 0 : 1;
  return reading + (client.unsentBytes >= limits.pauseOutputBytes ? 4 : 0);
}

export function lastOperation({ counts }: Client): string {
  return OP_LABELS.get(counts.lastOp) ?? "NA";
}

function formatConnection(state: ServerState, client: Client): string {
  const { counts, requests } = client;
  return (
    ` ${javaAddress(client.address)}[${interestOps(state, client)}]` +
    `(queued=${requests.length},recved=${counts.packetsReceived},sent=${counts.packetsSent}`
  );
}

function formatConnectionDetails(client: Client, { nowMs, wallMs }: ClockReading): string {
  const { counts } = client;
  if (client.session === 0) return "";
  const established = Math.floor(wallMs - nowMs + client.openedAtMs);
  const lastXid = counts.lastXid >= 0 ? `,lcxid=0x${javaHex(counts.lastXid)}` : "";
  return (
    `,sid=0x${javaHex(client.session)},lop=${lastOperation(client)}` +
    `,est=${established},to=${client.timeoutMs}${lastXid}` +
    `,lzxid=0x${javaHex(counts.lastZxid)},lresp=${Math.floor(counts.lastResponseAtMs)}` +
    `,llat=${Math.floor(counts.lastLatencyMs)},minlat=${Math.floor(counts.latency.minMs)}` +
    `,avglat=${Math.floor(averageMs(counts.latency))},maxlat=${Math.floor(counts.latency.maxMs)}`
  );
}

export function javaAddress(address: string): string {
  const { host, port } = splitAddress(address);
  return host.includes(":") ? `/[${host}]:${port}` : `/${host}:${port}`;
}

function dumpSessions({ text, state, info, now }: CommandContext): void {
  text.line("SessionTracker dump:");
  if (info.leader === undefined) listTimeouts(text, state);
  else {
    const prefix = info.mode === "standalone" ? "" : "Global ";
    const entries = info.leader.deadlines.map(({ session, deadlineMs }) => ({
      label: `0x${javaHex(session)}`,
      deadlineMs,
    }));
    listDeadlines(text, `${prefix}Session`, entries, now);
  }
  text.line("ephemeral nodes dump:");
  dumpEphemerals(text, state);
  text.line("Connections dump:");
  const entries = [...state.clients.values()].map((client) => ({
    label: `ip: ${javaAddress(client.address)} sessionId: 0x${javaHex(client.session)}`,
    deadlineMs: client.lastActivityAtMs + Math.max(client.timeoutMs, 1),
  }));
  entries.sort((left, right) => left.deadlineMs - right.deadlineMs);
  listDeadlines(text, "Connections", entries, now);
}

/** A follower knows the sessions' timeouts but not their deadlines. */
function listTimeouts(text: CommandOutput, { tree }: ServerState): void {
  text.line(`Global Sessions(${tree.sessions.count}):`);
  for (const { id, timeoutMs } of tree.sessions.all()) {
    if (text.isTruncated) return;
    text.line(`0x${javaHex(id)}\t${timeoutMs}ms`);
  }
}

/** Groups entries by their deadline in Unix time, rounded up to a second. ZooKeeper uses ticks. */
export function groupByDeadline<T extends { readonly deadlineMs: number }>(
  entries: readonly T[],
  now: ClockReading,
): Map<number, T[]> {
  const sets = new Map<number, T[]>();
  for (const entry of entries) {
    const wallMs = 1000 * Math.ceil((now.wallMs - now.nowMs + entry.deadlineMs) / 1000);
    const set = sets.get(wallMs);
    if (set === undefined) sets.set(wallMs, [entry]);
    else set.push(entry);
  }
  return sets;
}

function listDeadlines(
  text: CommandOutput,
  title: string,
  entries: readonly { readonly label: string; readonly deadlineMs: number }[],
  now: ClockReading,
): void {
  const sets = groupByDeadline(entries, now);
  text.line(`${title} Sets (${sets.size})/(${entries.length}):`);
  for (const [wallMs, set] of sets) {
    text.line(`${set.length} expire at ${javaDate(wallMs)}:`);
    for (const { label } of set) {
      if (text.isTruncated) return;
      text.line(`\t${label}`);
    }
  }
}

function dumpEphemerals(text: CommandOutput, { tree }: ServerState): void {
  const owners = [...tree.sessions.all()].filter(({ ephemerals }) => ephemerals.size > 0);
  text.line(`Sessions with Ephemerals (${owners.length}):`);
  for (const session of owners) {
    text.line(`0x${javaHex(session.id)}:`);
    for (const id of listEphemerals(tree, session)) {
      if (text.isTruncated) return;
      text.line(`\t${tree.znodes.pathOf(id)}`);
    }
  }
}

/** Like ZooKeeper, the wch commands report the data table, so they omit one-shot child watches. */
function summarizeWatches(text: CommandOutput, { watches }: ServerState): void {
  const { connectionCount, pathCount, size } = watches.data;
  text.line(`${connectionCount} connections watching ${pathCount} paths`);
  text.line(`Total watches:${size}`);
}

function listWatchesByPath(text: CommandOutput, state: ServerState): void {
  for (const path of state.watches.data.paths()) {
    if (text.isTruncated) return;
    text.line(path);
    for (const id of state.watches.data.connectionsOf(path)) {
      text.line(`\t0x${javaHex(state.clients.get(id)?.session ?? 0)}`);
    }
  }
}

function listWatchesByConnection(text: CommandOutput, state: ServerState): void {
  for (const id of state.watches.data.connections()) {
    text.line(`0x${javaHex(state.clients.get(id)?.session ?? 0)}`);
    for (const path of state.watches.data.pathsOf(id)) {
      if (text.isTruncated) return;
      text.line(`\t${path}`);
    }
  }
}

// The `mntr` command, with ZooKeeper 3.8's key names. Keys that Kelp does not measure are omitted.

export type MntrValue = readonly [name: string, value: string | number];

export function collectMntrValues(
  state: ServerState,
  { info, nowMs }: { readonly info: ServerInfo; readonly nowMs: number },
): MntrValue[] {
  const { counts, tree, watches } = state;
  return [
    ["version", info.version],
    ["server_state", formatMode(state, info)],
    ...(state.isReadOnly ? [] : peerState(info)),
    ["ephemerals_count", tree.ephemeralCount],
    ["num_alive_connections", state.clients.size],
    ["avg_latency", javaDouble(averageMs(counts.latency))],
    ["min_latency", Math.floor(counts.latency.minMs)],
    ["max_latency", Math.floor(counts.latency.maxMs)],
    ["outstanding_requests", state.outstanding],
    ["znode_count", nodeCount(state)],
    ["approximate_data_size", tree.dataSize],
    ["global_sessions", tree.sessions.count],
    ["local_sessions", [...state.clients.values()].filter(hasLocalSession).length],
    ["watch_count", watches.size],
    ["packets_sent", counts.packetsSent],
    ["packets_received", counts.packetsReceived],
    ["bytes_received_count", counts.receivedBytes],
    ["watch_bytes", counts.eventBytes],
    ["auth_failed_count", counts.authFailures],
    ["connection_request_count", counts.connectRequests],
    ["connection_revalidate_count", counts.reattachments],
    ["connection_rejected", info.rejectedCount],
    ["commit_count", counts.entriesApplied],
    ["max_file_descriptor_count", info.maxOpenFiles],
    ["open_file_descriptor_count", info.openFileCount],
    ["uptime", Math.floor(nowMs - counts.startedAtMs)],
    ...latencyValues("readlatency", counts.readLatency),
    ...latencyValues("updatelatency", counts.writeLatency),
    ...leaderValues(info, nowMs),
  ];
}

/** ZooKeeper counts the root twice, as "" and as "/". */
export function nodeCount({ tree }: ServerState): number {
  return tree.znodes.count + 1;
}

function peerState({ mode, cfg }: ServerInfo): MntrValue[] {
  if (mode === "standalone") return [];
  const role = { leader: "leading", follower: "following", observer: "observing" }[mode];
  return [
    ["peer_state", `${role} - broadcast`],
    ["quorum_size", cfg.servers.length],
  ];
}

function latencyValues(name: string, latency: Latency): MntrValue[] {
  return [
    [`avg_${name}`, javaDouble(averageMs(latency))],
    [`min_${name}`, Math.floor(latency.minMs)],
    [`max_${name}`, Math.floor(latency.maxMs)],
    [`cnt_${name}`, latency.count],
    [`sum_${name}`, Math.floor(latency.totalMs)],
  ];
}

function leaderValues({ leader, mode }: ServerInfo, nowMs: number): MntrValue[] {
  if (leader === undefined || mode === "standalone") return [];
  return [
    ["learners", leader.followerCount],
    ["synced_followers", leader.syncedFollowerCount],
    ["synced_observers", leader.observers?.length ?? 0],
    ["synced_non_voting_followers", 0],
    ["pending_syncs", leader.pendingSyncCount],
    ["leader_uptime", Math.floor(nowMs - leader.electedAtMs)],
    ["last_proposal_size", leader.proposalSizes.last],
    ["min_proposal_size", leader.proposalSizes.min],
    ["max_proposal_size", leader.proposalSizes.max],
  ];
}
