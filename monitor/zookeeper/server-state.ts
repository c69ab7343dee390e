/**
 * The state of the ZooKeeper server: its connections with their sessions, pending requests and
 * watches.
 */

import { addressPrincipal, CLUSTER, Ledger, userPrincipal } from "../../cluster/net/ledger.ts";
import type { Writer } from "../../cluster/wire/writer.ts";
import type { Entry, Identity } from "../tree/batch.ts";
import { allowedShare, hasReservedCapacity } from "../tree/quota.ts";
import type { Tree } from "../tree/state.ts";
import { type RequiredAuth, type RoleDigests, splitAddress } from "./credentials.ts";
import { type PendingRequest, RequestQueue } from "./request-queue.ts";
import { NEW_EXCHANGE, type SaslExchange, type SaslOptions } from "./sasl.ts";
import { WatchTable } from "./watch-table.ts";

export interface ServerLimits {
  /** Maximum pending requests per connection. At the limit, the connection is paused. */
  readonly requestsPerConnection: number;
  /** Maximum bytes of pending requests per connection. One request is always allowed. */
  readonly requestBytesPerConnection: number;
  /** Total memory of requests, backlogs and output at which heavy principals are throttled. */
  readonly throttleBytes: number;
  /** Total memory above which connections are evicted. */
  readonly maxClientBytes: number;
  /** ZooKeeper's globalOutstandingLimit. Above it, heavy principals are throttled. */
  readonly requests: number;
  /** Maximum bytes of writes in flight to the leader. One write is always allowed. */
  readonly forwardedBytes: number;
  /**
   * Znodes that one principal's expensive reads may visit per tick. The last read may exceed it.
   * Principals other than the cluster share twice as many.
   */
  readonly visitsPerTick: number;
  /** Unsent bytes at which responses to a client are paused. */
  readonly pauseOutputBytes: number;
  /** Unsent bytes above which a client is disconnected. */
  readonly maxOutputBytes: number;
  /** Maximum watch memory per connection, and in total. */
  readonly watchBytesPerConnection: number;
  readonly watchBytes: number;
  /** At or above this session count, new sessions get only the minimum timeout. */
  readonly minTimeoutSessionCount: number;
}

const SERVER_LIMITS: ServerLimits = {
  requestsPerConnection: 1_024,
  requestBytesPerConnection: 8 << 20,
  throttleBytes: 64 << 20,
  maxClientBytes: 512 << 20,
  requests: 10_000,
  forwardedBytes: 6 << 20,
  visitsPerTick: 20_000,
  pauseOutputBytes: 1 << 20,
  maxOutputBytes: 32 << 20,
  watchBytesPerConnection: 64 << 20,
  watchBytes: 512 << 20,
  minTimeoutSessionCount: 100_000,
};

export interface ServerOptions {
  /**
   * A random id of this process. Together with a connection id, it identifies a connection in the
   * log.
   */
  readonly serverId: number;
  readonly tree: Tree;
  readonly minSessionTimeoutMs: number;
  readonly maxSessionTimeoutMs: number;
  /** The allowed four-letter commands, or "*" for all. */
  readonly commandWhitelist: ReadonlySet<string>;
  readonly limits?: Partial<ServerLimits>;
  /** If absent, SASL is disabled. */
  readonly sasl?: SaslOptions | undefined;
  /** If absent, clients need not authenticate. */
  readonly requiredAuth?: RequiredAuth | undefined;
  /** The superusers of the cluster key, in addition to the one in zoo.cfg. */
  readonly superDigests?: readonly string[] | undefined;
  readonly roleDigests?: RoleDigests | undefined;
  /** Time without a quorum after which read-only mode starts. If absent, it never does. */
  readonly readOnlyDelayMs?: number | undefined;
}

/**
 * - new: no packet has been received.
 * - connecting: the session is being created or attached; further packets wait.
 * - open: the session is established.
 * - ending: remaining output is being flushed; input is ignored.
 */
export type ClientPhase = "new" | "connecting" | "open" | "ending";

export interface Client {
  /** The connection id assigned by the client port, also used in log entries. */
  readonly id: number;
  /** The remote host:port. */
  readonly address: string;
  readonly openedAtMs: number;
  /** The password to use if the client creates a session. */
  readonly password: Uint8Array;
  phase: ClientPhase;
  /** 0 until the handshake completes. Negative for a local session (see read-only.ts). */
  session: number;
  timeoutMs: number;
  /**
   * The connect request had the readOnly field (ZooKeeper 3.4 and later), so the response includes
   * it too.
   */
  sentReadOnly: boolean;
  identities: readonly Identity[];
  /** Cached by `principalOf`. */
  principal: { readonly identities: readonly Identity[]; readonly name: string } | undefined;
  sasl: SaslExchange;
  /** The createSession or attachSession entry in flight. */
  handshakeEntry: Entry | undefined;
  /** Sequence number of the last write. */
  sequence: number;
  /** Syncs that have not completed. */
  syncCount: number;
  /** Expensive reads in the queue. */
  expensiveReadCount: number;
  readonly requests: RequestQueue;
  /** Packets received but not yet processed, in order. */
  backlog: readonly Uint8Array[];
  backlogBytes: number;
  isPaused: boolean;
  /** Set after closeSession or a fatal error: further input is discarded. */
  ignoresInput: boolean;
  lastActivityAtMs: number;
  /** When the periodic scan first saw the "ending" phase. */
  closingAtMs: number | undefined;
  /** The session is already in `touchedSessions`. */
  isTouched: boolean;
  /** False until the connect response is sent, which may be held. */
  wasServed: boolean;
  lastResentAtMs: number;
  output: Output | undefined;
  /** Output bytes still buffered in the socket, as last reported by the client port. */
  unsentBytes: number;
  readonly counts: ClientCounts;
}

export interface ClientCounts {
  packetsReceived: number;
  packetsSent: number;
  readonly latency: Latency;
  /** Opcode of the last completed request, or 0. */
  lastOp: number;
  lastXid: number;
  lastZxid: number;
  lastResponseAtMs: number;
  lastLatencyMs: number;
}

/** The output for one client in the current step. */
export interface Output {
  chunks: Uint8Array[];
  bytes: number;
  /** Buffers replies that are not yet in `chunks`. */
  writer: Writer | undefined;
}

export interface ServerCounts {
  readonly startedAtMs: number;
  packetsReceived: number;
  packetsSent: number;
  receivedBytes: number;
  readonly latency: Latency;
  readonly readLatency: Latency;
  readonly writeLatency: Latency;
  connectRequests: number;
  reattachments: number;
  authFailures: number;
  slowClientsClosed: number;
  evictions: number;
  eventsSent: number;
  eventBytes: number;
  entriesApplied: number;
}

export interface PendingSync {
  readonly syncId: number;
  readonly client: Client;
  readonly request: PendingRequest;
}

export interface ServerState {
  readonly options: ServerOptions;
  readonly limits: ServerLimits;
  /** Replaced when a snapshot is installed. */
  tree: Tree;
  readonly clients: Map<number, Client>;
  /** The local connection of each session. */
  readonly clientsBySession: Map<number, Client>;
  readonly watches: WatchTable;
  isServing: boolean;
  /**
   * The last confirmed quorum is too old for sessions with a shorter timeout (invariant M7). Their
   * output is held, because reconnecting would cost a slow monitor even more.
   */
  minServedTimeoutMs: number;
  readonly heldClients: Set<Client>;
  servingChangedAtMs: number;
  /** Whether read-only mode is active. Never true while `isServing` is. */
  isReadOnly: boolean;
  /** Pending requests of all clients. */
  outstanding: number;
  /** The bytes of pending requests, backlogs and unsent output. */
  readonly memory: Ledger<Client>;
  /** Bytes of writes in flight to the leader. */
  forwardedBytes: number;
  /** Clients whose writes are waiting for the in-flight limit, in FIFO order. */
  readonly throttledWriters: Set<Client>;
  /** Unsent output of all clients. */
  unsentBytes: number;
  /** Open clients that are paused, in FIFO order. */
  readonly backloggedClients: Set<Client>;
  /** Clients with a skipped write whose resend is waiting for the rate limit. */
  readonly clientsAwaitingResend: Set<Client>;
  /** Clients whose next request is an expensive read waiting for the next tick. */
  readonly throttledReaders: Set<Client>;
  /** Znodes visited by expensive reads since the last tick. */
  visits: Ledger<string>;
  /** Sessions that have been active since the last report to the leader. */
  touchedSessions: number[];
  lastSyncId: number;
  /** When a sync was last requested from the leader. */
  syncRequestedAtMs: number;
  readonly syncs: PendingSync[];
  lastScanAtMs: number;
  lastQuotaWarningAtMs: number;
  readonly counts: ServerCounts;
  /** Scratch state of the current step. */
  effects: ServerEffect[];
  entriesToForward: Entry[];
  needsSync: boolean;
  /** Whether `takeEffects` should retry throttled writes and backlogged clients. */
  shouldRetryThrottled: boolean;
  clientsWithOutput: Client[];
  pendingCloses: { readonly client: Client; readonly mode: "end" | "destroy" }[];
  readonly writers: Writer[];
}

/** A digest identity is not a principal, because a client can make up any number of them. */
export function principalOf({ tree }: ServerState, client: Client): string {
  const { identities, address } = client;
  if (client.principal?.identities === identities) return client.principal.name;
  const user = identities.find(({ scheme }) => scheme === "sasl" || scheme === "x509");
  const outsider = user ? userPrincipal(user.id) : addressPrincipal(splitAddress(address).host);
  const name = hasReservedCapacity(tree.settings, identities) ? CLUSTER : outsider;
  client.principal = { identities, name };
  return name;
}

export function createServer(options: ServerOptions, nowMs: number): ServerState {
  const limits = { ...SERVER_LIMITS, ...options.limits };
  const { watchBytesPerConnection, watchBytes } = limits;
  const state: ServerState = {
    options,
    limits,
    tree: options.tree,
    clients: new Map(),
    clientsBySession: new Map(),
    watches: new WatchTable({
      maxBytesPerConnection: watchBytesPerConnection,
      maxBytes: watchBytes,
      shareOf: (id) => allowedShare(state.tree.settings, state.clients.get(id)?.identities ?? []),
      principalOf(id) {
        const client = state.clients.get(id);
        return client === undefined ? "" : principalOf(state, client);
      },
    }),
    isServing: false,
    minServedTimeoutMs: 0,
    heldClients: new Set(),
    servingChangedAtMs: nowMs,
    isReadOnly: false,
    outstanding: 0,
    memory: new Ledger(),
    forwardedBytes: 0,
    throttledWriters: new Set(),
    unsentBytes: 0,
    backloggedClients: new Set(),
    clientsAwaitingResend: new Set(),
    throttledReaders: new Set(),
    visits: new Ledger(),
    touchedSessions: [],
    lastSyncId: 0,
    syncRequestedAtMs: nowMs,
    syncs: [],
    lastScanAtMs: nowMs,
    lastQuotaWarningAtMs: Number.NEGATIVE_INFINITY,
    counts: newCounts(nowMs),
    effects: [],
    entriesToForward: [],
    needsSync: false,
    shouldRetryThrottled: false,
    clientsWithOutput: [],
    pendingCloses: [],
    writers: [],
  };
  return state;
}

export function newClient(
  { id, address, password }: Pick<Client, "id" | "address" | "password">,
  nowMs: number,
): Client {
  return {
    id,
    address,
    openedAtMs: nowMs,
    password,
    phase: "new",
    session: 0,
    timeoutMs: 0,
    sentReadOnly: false,
    identities: [],
    principal: undefined,
    sasl: NEW_EXCHANGE,
    handshakeEntry: undefined,
    sequence: 0,
    syncCount: 0,
    expensiveReadCount: 0,
    requests: new RequestQueue(),
    backlog: [],
    backlogBytes: 0,
    isPaused: false,
    ignoresInput: false,
    lastActivityAtMs: nowMs,
    closingAtMs: undefined,
    isTouched: false,
    wasServed: false,
    lastResentAtMs: Number.NEGATIVE_INFINITY,
    output: undefined,
    unsentBytes: 0,
    counts: {
      packetsReceived: 0,
      packetsSent: 0,
      latency: newLatency(),
      lastOp: 0,
      lastXid: -1,
      lastZxid: -1,
      lastResponseAtMs: 0,
      lastLatencyMs: 0,
    },
  };
}

function newCounts(nowMs: number): ServerCounts {
  return {
    startedAtMs: nowMs,
    packetsReceived: 0,
    packetsSent: 0,
    receivedBytes: 0,
    latency: newLatency(),
    readLatency: newLatency(),
    writeLatency: newLatency(),
    connectRequests: 0,
    reattachments: 0,
    authFailures: 0,
    slowClientsClosed: 0,
    evictions: 0,
    eventsSent: 0,
    eventBytes: 0,
    entriesApplied: 0,
  };
}

/** Request latency statistics, kept per server and per connection. */
export interface Latency {
  count: number;
  totalMs: number;
  minMs: number;
  maxMs: number;
}

export function newLatency(): Latency {
  return { count: 0, totalMs: 0, minMs: 0, maxMs: 0 };
}

export function addLatency(latency: Latency, ms: number): void {
  if (latency.count === 0 || ms < latency.minMs) latency.minMs = ms;
  if (ms > latency.maxMs) latency.maxMs = ms;
  latency.count += 1;
  latency.totalMs += ms;
}

export function resetLatency(latency: Latency): void {
  Object.assign(latency, newLatency());
}

export function averageMs({ count, totalMs }: Latency): number {
  return count === 0 ? 0 : totalMs / count;
}

export type ServerEffect =
  | ClientEffect
  /** Send to the leader, in order. Both duplicates and losses are safe (see `leaderChanged`). */
  | { readonly type: "forward"; readonly entries: readonly Entry[] }
  /**
   * Request a sync from the leader. It is answered by `syncDone` with this or a later id, once the
   * commit index confirmed after this request is applied locally.
   */
  | { readonly type: "sync"; readonly syncId: number }
  | {
      readonly type: "log";
      readonly level: "warn" | "info" | "debug";
      readonly message: string;
      readonly fields: Readonly<Record<string, unknown>>;
    };

/** An effect on one client connection. */
export type ClientEffect =
  | { readonly type: "write"; readonly client: number; readonly chunks: readonly Uint8Array[] }
  /** Stop reading until `resume`. */
  | { readonly type: "pause"; readonly client: number }
  | { readonly type: "resume"; readonly client: number }
  /** Close after flushing the output. */
  | { readonly type: "end"; readonly client: number }
  | { readonly type: "destroy"; readonly client: number };
