/**
 * The ZooKeeper client port. It turns incoming bytes into events for the server's step function
 * (the core, zookeeper/server-core.ts) and performs the core's effects on the sockets. Its only
 * decisions are admission and framing.
 *
 *   stream -> PacketDecoder -> clientPackets -> [loop] -> write -> buffered -> stream
 *
 * - Output to a client is coalesced into one write per event loop iteration.
 * - When the loop's queue is full, events wait here in order and their connections are paused, so
 *   at most one chunk per connection is held.
 * - Connections are limited per address and in total. At the total limit, the address with the
 *   most connections gives way to others.
 * - Part of the total is reserved for the cluster's daemons. A client's identity is unknown when it
 *   connects, so a connection over the limits for ordinary clients is accepted provisionally, and
 *   closed unless it proves in time that it belongs to the cluster.
 * - The stream counts unsent bytes. The core is notified when they fall by DRAIN_REPORT_BYTES or
 *   the stream drains, so a client that keeps up generates few events.
 */

import { equalBytes } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { POLL_REQUEST } from "../../cluster/coordination/status-poll.ts";
import {
  type AdmissionObserver,
  addressPrincipal,
  CLUSTER,
  Ledger,
} from "../../cluster/net/ledger.ts";
import type {
  ByteStream,
  Listener,
  StreamHandler,
  StreamNetwork,
} from "../../cluster/net/stream.ts";
import { Turns } from "../../cluster/net/turns.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { PacketDecoder } from "../../cluster/zookeeper/protocol/packets.ts";
import { PUBLIC_SHARE } from "../tree/quota.ts";
import { splitAddress } from "../zookeeper/credentials.ts";
import type { ServerInfo } from "../zookeeper/four-letter-commands.ts";
import { decodeFourLetterCommand } from "../zookeeper/four-letter-commands.ts";
import type { ServerEvent } from "../zookeeper/server-core.ts";
import type { ClientEffect } from "../zookeeper/server-state.ts";
import { certifiedIdentities, type X509Options } from "./client-tls.ts";
import { startWithProtocolSwitch } from "./protocol-switch.ts";

export const MAX_CONNECTIONS = 20_000;
/**
 * Limit on partially received packets across all connections. Above it, the address that holds the
 * most loses its largest.
 */
const MAX_PARTIAL_BYTES = 256 << 20;
/** With more connections, principals take turns. One iteration could otherwise read them all. */
const MAX_UNSCHEDULED_CONNECTIONS = 256;
const PASSWORD_SIZE = 16;
const DRAIN_REPORT_BYTES = 256 << 10;
const MAX_CONNECTION_ID = 2 ** 32 - 1;
/** Time that a provisional connection has to authenticate. */
export const PROVISIONAL_TIMEOUT_MS = 5_000;
/** Maximum provisional connections. At the limit, the address with the most loses its oldest. */
const MAX_PROVISIONAL = 256;

/**
 * Bounds the time that a client without a session stays connected. It also makes the controller prove
 * about once a minute that a TLS handshake still succeeds.
 */
export const MAX_POLLS_PER_CONNECTION = 30;

export interface ClientPortOptions {
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly log: Log;
  /** Maximum packet size. A larger packet closes its connection. */
  readonly juteMaxBuffer: number;
  /** 0 means unlimited. */
  readonly maxConnectionsPerAddress: number;
  /** 0 means MAX_CONNECTIONS. */
  readonly maxConnections: number;
  /** Whether a connection may use the reserved capacity. If absent, nothing is reserved. */
  readonly hasReservedCapacity?: ((connection: number) => boolean) | undefined;
  /** Takes over connections that use Kelp's own protocol. If absent, they are closed. */
  readonly acceptFramed?: ((stream: ByteStream) => void) | undefined;
  /** If absent, a certificate gives no x509 identity. */
  readonly x509?: X509Options | undefined;
  readonly observe?: AdmissionObserver | undefined;
  /** Defaults to MAX_PARTIAL_BYTES. */
  readonly maxPartialBytes?: number;
  /** Submits an event to the core's loop. Returns false if its queue is full. */
  readonly submit: (event: ServerEvent) => boolean;
  /** Resolves when the loop's queue has capacity again, and rejects when the loop stops. */
  readonly waitForCapacity: () => Promise<void>;
  /**
   * Supplies data for a four-letter command. Must be cheap: these commands are unauthenticated and
   * not rate-limited.
   */
  readonly serverInfo: (command: string) => ServerInfo;
  readonly randomBytes: (size: number) => Uint8Array;
}

interface Connection {
  readonly id: number;
  /** The principal of the address. */
  readonly principal: string;
  readonly stream: ByteStream;
  readonly decoder: PacketDecoder;
  /** The first packet has arrived, so later bytes cannot be a four-letter command. */
  isInitialized: boolean;
  /** The number of `srvr` commands after which the connection has stayed open. */
  pollCount: number;
  /** Further input is discarded. */
  ignoresInput: boolean;
  isPausedByCore: boolean;
  isPausedByQueue: boolean;
  isPausedByTurn: boolean;
  buffered: Uint8Array[];
  bufferedBytes: number;
  /** Set while the connection is provisional. */
  deadline: Timer | undefined;
  /** The core's current estimate of the unsent bytes. */
  reportedBytes: number;
}

export class ClientPort {
  readonly #options: ClientPortOptions;
  readonly #connections = new Map<number, Connection>();
  /** All connections by exact address, as ZooKeeper counts them for maxClientCnxns. */
  readonly #perHost = new Ledger<Connection>();
  readonly #admitted = new Ledger<Connection>();
  readonly #provisional = new Ledger<Connection>();
  readonly #partialBytes = new Ledger<Connection>();
  readonly #turns: Turns;
  readonly #listeners: Listener[] = [];
  #nextId = 1;
  #unflushed: Connection[] = [];
  /** Events waiting for capacity in the loop's queue. */
  #waitingEvents: ServerEvent[] = [];
  readonly #pausedByQueue = new Set<Connection>();
  #rejectedCount = 0;
  #isClosed = false;

  constructor(options: ClientPortOptions) {
    this.#options = options;
    this.#turns = new Turns(options.clock);
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  get rejectedCount(): number {
    return this.#rejectedCount;
  }

  /** Resolves with the bound address. All listeners share the connection limits. */
  async listen(address: string, network = this.#options.network): Promise<string> {
    const listener = await network.listen(address, (stream) => this.#accept(stream));
    this.#listeners.push(listener);
    return listener.address;
  }

  /** Stops listening and closes all connections. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#waitingEvents = [];
    const closing = Promise.all(this.#listeners.map((listener) => listener.close()));
    for (const { stream } of [...this.#connections.values()]) stream.destroy();
    await closing;
  }

  perform(effect: ClientEffect): void {
    const connection = this.#connections.get(effect.client);
    if (connection === undefined) return;
    switch (effect.type) {
      case "write":
        this.#buffer(connection, effect.chunks);
        return;
      case "pause":
        connection.isPausedByCore = true;
        connection.stream.pause();
        return;
      case "resume":
        connection.isPausedByCore = false;
        this.#maybeResume(connection);
        return;
      case "end":
        this.#flush(connection);
        connection.ignoresInput = true;
        connection.stream.end();
        // Keep reading, or the peer's close would never be noticed.
        connection.stream.resume();
        return;
      case "destroy":
        connection.buffered = [];
        connection.ignoresInput = true;
        connection.stream.destroy();
        return;
    }
  }

  #accept(stream: ByteStream): void {
    this.#turns.noteAccept();
    const { host } = splitAddress(stream.remoteAddress);
    const principal = addressPrincipal(host);
    const exceededLimit = this.#checkPublicLimits(host, principal);
    const reason = this.#findRejectionReason(exceededLimit);
    if (reason !== undefined) {
      this.#reject(stream, reason);
      return;
    }
    const connection: Connection = {
      id: this.#nextId,
      principal,
      stream,
      decoder: new PacketDecoder(this.#options.juteMaxBuffer),
      isInitialized: false,
      pollCount: 0,
      ignoresInput: false,
      isPausedByCore: false,
      isPausedByQueue: false,
      isPausedByTurn: false,
      buffered: [],
      bufferedBytes: 0,
      deadline: undefined,
      reportedBytes: 0,
    };
    this.#nextId += 1;
    this.#connections.set(connection.id, connection);
    this.#perHost.set(connection, host, 1);
    if (exceededLimit === undefined) this.#admitted.set(connection, principal, 1);
    else {
      this.#provisional.set(connection, principal, 1);
      connection.deadline = this.#options.clock.after(PROVISIONAL_TIMEOUT_MS, () =>
        this.#confirmOrClose(connection, exceededLimit),
      );
    }
    this.#submit({
      type: "clientOpened",
      client: connection.id,
      address: stream.remoteAddress,
      password: this.#options.randomBytes(PASSWORD_SIZE),
    });
    const handler: StreamHandler = {
      data: (chunk) => this.#receive(connection, chunk),
      drain: () => this.#reportDrain(connection, 1),
      close: () => this.#onClosed(connection),
    };
    startWithProtocolSwitch(stream, handler, this.#options.acceptFramed);
  }

  get #maxConnections(): number {
    return this.#options.maxConnections || MAX_CONNECTIONS;
  }

  /** Describes the limit that one more connection would exceed without reserved capacity. */
  #checkPublicLimits(host: string, principal: string): string | undefined {
    const { maxConnectionsPerAddress: perAddress, hasReservedCapacity } = this.#options;
    const total = Math.ceil(
      this.#maxConnections * (hasReservedCapacity === undefined ? 1 : PUBLIC_SHARE),
    );
    if (perAddress > 0 && this.#perHost.usedBy(host) >= perAddress) {
      return `limit of ${perAddress} connections per address reached (maxClientCnxns)`;
    }
    const fits =
      this.#connections.size - this.#provisional.used < total || this.#evictFor(principal);
    return fits ? undefined : `connection limit of ${total} reached`;
  }

  /** Closes the newest connection of an address with a larger share. False if there is none. */
  #evictFor(principal: string): boolean {
    for (;;) {
      const victim = this.#admitted.findVictim(({ id }) => id);
      if (victim === undefined) return false;
      if (this.#admitted.usedBy(victim.principal) <= this.#admitted.usedBy(principal) + 1)
        return false;
      this.#admitted.delete(victim);
      if (this.#isFromCluster(victim)) continue;
      this.#evict(victim, "connections");
      return true;
    }
  }

  #isFromCluster({ id }: Connection): boolean {
    return this.#options.hasReservedCapacity?.(id) === true;
  }

  #evict(connection: Connection, resource: string): void {
    const { stream } = connection;
    this.#options.observe?.("evicted", resource);
    this.#warn(
      stream,
      `closing client connection: other clients need its share of the ${resource}`,
    );
    stream.destroy();
    this.#onClosed(connection);
  }

  #findRejectionReason(exceededLimit: string | undefined): string | undefined {
    if (this.#isClosed) return "the port is closing";
    // Connection ids identify connections in the replicated log, so they must never be reused.
    if (this.#nextId > MAX_CONNECTION_ID)
      return "connection ids are exhausted; restart the monitor";
    if (this.#options.hasReservedCapacity === undefined) return exceededLimit;
    return this.#freeSlot() ? undefined : `connection limit of ${this.#maxConnections} reached`;
  }

  /** Displaces provisional connections until one more connection fits. False if none fits. */
  #freeSlot(): boolean {
    while (
      this.#connections.size >= this.#maxConnections ||
      this.#provisional.used >= MAX_PROVISIONAL
    ) {
      const oldest = this.#provisional.findVictim();
      if (oldest === undefined) return false;
      this.#confirmOrClose(oldest, "the remaining connections are reserved for the cluster");
    }
    return true;
  }

  #confirmOrClose(connection: Connection, reason: string): void {
    connection.deadline?.cancel();
    this.#provisional.delete(connection);
    if (this.#isFromCluster(connection)) return;
    this.#reject(connection.stream, reason);
    this.#onClosed(connection); // Frees the slot now; the stream reports its close later.
  }

  #reject(stream: ByteStream, reason: string): void {
    this.#rejectedCount += 1;
    this.#options.observe?.("refused", "connections");
    stream.destroy();
    this.#warn(stream, `rejected client connection: ${reason}`);
  }

  #warn(stream: ByteStream, message: string): void {
    this.#options.log.warn(message, {
      address: stream.remoteAddress,
      rejectedCount: this.#rejectedCount,
    });
  }

  #receive(connection: Connection, chunk: Uint8Array): void {
    if (connection.ignoresInput) return;
    if (!connection.isInitialized && this.#tryStatusPoll(connection, chunk)) return;
    const { decoder } = connection;
    const packets: Uint8Array[] = [];
    try {
      decoder.push(chunk);
      if (!connection.isInitialized && this.#tryFourLetterCommand(connection)) return;
      for (let packet = decoder.next(); packet !== undefined; packet = decoder.next()) {
        packets.push(packet);
      }
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      this.#closeMalformed(connection, error);
    }
    this.#trackPartialBytes(connection);
    if (packets.length === 0) return;
    if (!connection.isInitialized) this.#reportCertificate(connection);
    connection.isInitialized = true;
    this.#submit({ type: "clientPackets", client: connection.id, packets }, connection);
    if (this.#connections.size > MAX_UNSCHEDULED_CONNECTIONS) this.#takeTurn(connection);
  }

  #takeTurn(connection: Connection): void {
    if (connection.isPausedByTurn || this.#isFromCluster(connection)) return;
    const turn = this.#turns.take(connection.principal);
    if (turn === undefined) return;
    connection.isPausedByTurn = true;
    connection.stream.pause();
    void turn.then(() => {
      connection.isPausedByTurn = false;
      this.#maybeResume(connection);
    });
  }

  #reportCertificate({ id, stream }: Connection): void {
    if (stream.tls === undefined) return;
    const identities = certifiedIdentities(stream.tls, this.#options.x509);
    this.#submit({ type: "clientCertified", client: id, identities });
  }

  /**
   * Submits a `srvr` command that keeps the connection open, and returns true, if the chunk is one
   * (see status-poll.ts). One that is split or exceeds the limit is an ordinary command.
   */
  #tryStatusPoll(connection: Connection, chunk: Uint8Array): boolean {
    if (connection.pollCount === MAX_POLLS_PER_CONNECTION) return false;
    if (!equalBytes(chunk, POLL_REQUEST)) return false;
    connection.pollCount += 1;
    const command = { command: "srvr", info: this.#options.serverInfo("srvr"), keepsOpen: true };
    this.#submit({ type: "fourLetterCommand", client: connection.id, ...command });
    return true;
  }

  /** Submits a four-letter command, and returns true, if the first four bytes are one. */
  #tryFourLetterCommand(connection: Connection): boolean {
    const size = connection.decoder.peekSize();
    const command = size === undefined ? undefined : decodeFourLetterCommand(size);
    if (command === undefined) return false;
    connection.ignoresInput = true;
    // Tools such as nc half-close right after the command. Stop reading, so that the response is
    // sent before the EOF is seen.
    connection.stream.pause();
    const info = this.#options.serverInfo(command);
    this.#submit({ type: "fourLetterCommand", client: connection.id, command, info });
    return true;
  }

  #closeMalformed(connection: Connection, error: CodecError): void {
    connection.ignoresInput = true;
    const limit = this.#options.juteMaxBuffer;
    this.#options.log.warn(
      `closing client connection: ${error.message}; the packet is malformed or larger than ` +
        `jute.maxbuffer (${limit} bytes)`,
      { address: connection.stream.remoteAddress },
    );
    connection.stream.destroy();
  }

  /** Enforces the limit on partial packets, which the core cannot see. */
  #trackPartialBytes(connection: Connection): void {
    const bytes = connection.ignoresInput ? 0 : connection.decoder.bufferedBytes;
    const principal = bytes > 0 && this.#isFromCluster(connection) ? CLUSTER : connection.principal;
    this.#partialBytes.set(connection, principal, bytes);
    while (this.#partialBytes.used > (this.#options.maxPartialBytes ?? MAX_PARTIAL_BYTES)) {
      this.#evict(this.#partialBytes.findVictim() ?? connection, "memory");
    }
  }

  #onClosed(connection: Connection): void {
    if (!this.#connections.delete(connection.id)) return;
    connection.deadline?.cancel();
    connection.ignoresInput = true;
    connection.buffered = [];
    this.#pausedByQueue.delete(connection);
    for (const ledger of [this.#perHost, this.#admitted, this.#provisional, this.#partialBytes])
      ledger.delete(connection);
    this.#submit({ type: "clientClosed", client: connection.id });
  }

  #submit(event: ServerEvent, source?: Connection): void {
    if (this.#isClosed) return;
    if (this.#waitingEvents.length === 0 && this.#options.submit(event)) return;
    this.#waitingEvents.push(event);
    if (source !== undefined) {
      source.isPausedByQueue = true;
      this.#pausedByQueue.add(source);
      source.stream.pause();
    }
    if (this.#waitingEvents.length === 1) this.#retryWhenReady();
  }

  #retryWhenReady(): void {
    this.#options.waitForCapacity().then(
      () => this.#submitWaiting(),
      () => {
        this.#waitingEvents = []; // The loop has stopped.
      },
    );
  }

  #submitWaiting(): void {
    let submittedCount = 0;
    for (const event of this.#waitingEvents) {
      if (!this.#options.submit(event)) break;
      submittedCount += 1;
    }
    this.#waitingEvents.splice(0, submittedCount);
    if (this.#waitingEvents.length > 0) {
      this.#retryWhenReady();
      return;
    }
    for (const connection of this.#pausedByQueue) {
      connection.isPausedByQueue = false;
      this.#maybeResume(connection);
    }
    this.#pausedByQueue.clear();
  }

  #maybeResume(connection: Connection): void {
    const { isPausedByCore, isPausedByQueue, isPausedByTurn, stream } = connection;
    if (!isPausedByCore && !isPausedByQueue && !isPausedByTurn) stream.resume();
  }

  #buffer(connection: Connection, chunks: readonly Uint8Array[]): void {
    if (connection.buffered.length === 0) {
      if (this.#unflushed.length === 0) queueMicrotask(this.#flushAll);
      this.#unflushed.push(connection);
    }
    for (const chunk of chunks) {
      connection.buffered.push(chunk);
      connection.bufferedBytes += chunk.byteLength;
      connection.reportedBytes += chunk.byteLength;
    }
  }

  readonly #flushAll = (): void => {
    const connections = this.#unflushed;
    this.#unflushed = [];
    for (const connection of connections) this.#flush(connection);
  };

  #flush(connection: Connection): void {
    const { buffered } = connection;
    if (buffered.length === 0) return;
    connection.buffered = [];
    connection.bufferedBytes = 0;
    connection.stream.write(buffered);
    this.#reportDrain(connection, DRAIN_REPORT_BYTES);
  }

  /** Reports the unsent bytes to the core if its estimate is at least `minBytes` too high. */
  #reportDrain(connection: Connection, minBytes: number): void {
    const queuedBytes = connection.stream.queuedBytes + connection.bufferedBytes;
    if (connection.reportedBytes - queuedBytes < minBytes) return;
    connection.reportedBytes = queuedBytes;
    this.#submit({ type: "clientDrained", client: connection.id, queuedBytes });
  }
}

// File descriptor budget. The process exits if LevelDB cannot open a table file, so clients get
// only the descriptors that the store and the peers do not need.

/**
 * Descriptors withheld from clients: 1,000 for LevelDB's tables, the rest for the peer and HTTP
 * ports.
 */
export const RESERVED_FILE_DESCRIPTORS = 1_400;

/** Caps a connection count to the unreserved descriptors, or half of all if the limit is low. */
export function capConnections(maxOpenFiles: number | undefined, requestedCount: number): number {
  if (maxOpenFiles === undefined) return requestedCount;
  const availableCount = Math.max(
    maxOpenFiles - RESERVED_FILE_DESCRIPTORS,
    Math.floor(maxOpenFiles / 2),
  );
  return Math.min(requestedCount, availableCount);
}
