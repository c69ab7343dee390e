/**
 * The production Transport, comparable to Ceph's AsyncMessenger.
 *
 * Each side sends requests and one-way messages on the connection that it dialed. Two daemons that
 * talk in both directions therefore have two connections, and simultaneous dials need no tie-break.
 * A peer without a known address (a client) is reached over its inbound connection.
 */
import { assert, assertDefined } from "../base/assert.ts";
import type { Clock } from "../base/clock.ts";
import { ClusterError, isClusterError } from "../base/error.ts";
import type { PeerName } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import type { Prng } from "../base/prng.ts";
import {
  HandshakeAcceptor,
  type HandshakeIdentity,
  HandshakeInitiator,
  NONCE_SIZE,
} from "../wire/handshake.ts";
import type { Registry } from "../wire/registry.ts";
import { Connection, type ConnectionOwner, REQUEST_TIMEOUT_MS } from "./connection.ts";
import { PeerLink } from "./peer-link.ts";
import type { ByteStream, Listener, StreamNetwork } from "./stream.ts";
import type {
  Connectivity,
  InboundMessage,
  MessageInterceptor,
  OutboundMessage,
  RequestOptions,
  Transport,
  TransportHandler,
} from "./transport.ts";

/**
 * Maximum inbound connections. Further ones are closed immediately. Every OSD stays connected to the
 * controller, so this must exceed the maximum number of OSDs.
 */
export const MAX_ACCEPTED_CONNECTIONS = 20_000;
/**
 * Maximum inbound connections still in the handshake. A new one evicts the oldest, so idle
 * unauthenticated connections cannot lock out real peers, which finish the handshake quickly.
 */
export const MAX_UNAUTHENTICATED_CONNECTIONS = 256;
const GRACE_MS = 5_000;
const MAX_REQUEST_TIMEOUT_MS = 24 * 3600 * 1000;

export interface MessengerOptions<Message> {
  readonly identity: HandshakeIdentity;
  readonly registry: Registry<Message>;
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly log: Log;
  /** Source of jitter for reconnect delays. */
  readonly prng: Prng;
  /** Source of nonces. It must be cryptographically secure outside simulations. */
  readonly randomBytes: (size: number) => Uint8Array;
  readonly handler: TransportHandler<Message>;
  readonly interceptor?: MessageInterceptor<Message> | undefined;
  /** Called when a handler throws an unexpected error. It must log it and terminate the process. */
  readonly fail: (error: unknown) => void;
}

/** Receives the events of an outgoing connection. */
type OutboundListener<Message> = Pick<PeerLink<Message>, "opened" | "lost" | "flushQueue">;

export class Messenger<Message> implements Transport<Message>, Connectivity {
  readonly #options: MessengerOptions<Message>;
  readonly #links = new Map<PeerName, PeerLink<Message>>();
  readonly #listeners: Listener[] = [];
  /** All open connections. `#inbound` and `#unauthenticated` are subsets. */
  readonly #connections = new Set<Connection<Message>>();
  readonly #inbound = new Set<Connection<Message>>();
  readonly #unauthenticated = new Set<Connection<Message>>();
  /** Authenticated connections by peer, newest last. */
  readonly #authenticated = new Map<PeerName, Connection<Message>[]>();
  #closing: Promise<void> | undefined;
  /** Called whenever a connection closes, to wake up `close`. */
  #notifyClosed: () => void = () => {};

  constructor(options: MessengerOptions<Message>) {
    const { handler, interceptor } = options;
    this.#options = { ...options, handler: interceptor?.wrapHandler?.(handler) ?? handler };
  }

  get self(): PeerName {
    return this.#options.identity.name;
  }

  /** Returns the bound address. */
  async listen(address: string): Promise<string> {
    const listener = await this.#options.network.listen(address, (stream) => this.#accept(stream));
    this.#listeners.push(listener);
    return listener.address;
  }

  route(peer: PeerName, address: string | undefined): void {
    assert(peer !== this.self, "cannot add a route to self");
    const existing = this.#links.get(peer);
    if (existing?.address === address || this.#isClosing) return;
    this.#links.delete(peer);
    existing?.drop(new ClusterError("UNREACHABLE", `${peer} is no longer at ${existing.address}`));
    if (address === undefined) return;
    const { registry, network, clock, prng } = this.#options;
    const link: PeerLink<Message> = new PeerLink({
      peer,
      address,
      registry,
      network,
      clock,
      prng,
      open: (stream) => {
        const handshake = new HandshakeInitiator(this.#options.identity, this.#nonce(), peer);
        return this.#connect(stream, handshake, link);
      },
    });
    this.#links.set(peer, link);
  }

  send(peer: PeerName, outgoing: OutboundMessage<Message>): boolean {
    this.#options.interceptor?.onSend?.(peer, outgoing);
    const link = this.#links.get(peer);
    if (link !== undefined) return link.send(outgoing);
    const connection = this.#newestConnection(peer);
    if (connection === undefined || connection.isSendQueueFull) return false;
    connection.send(outgoing);
    return true;
  }

  request(
    peer: PeerName,
    outgoing: OutboundMessage<Message>,
    options: RequestOptions = {},
  ): Promise<InboundMessage<Message>> {
    const response = this.#request(peer, outgoing, options);
    this.#options.interceptor?.onSend?.(peer, outgoing, response);
    return response;
  }

  #request(
    peer: PeerName,
    outgoing: OutboundMessage<Message>,
    options: RequestOptions,
  ): Promise<InboundMessage<Message>> {
    const { timeoutMs = REQUEST_TIMEOUT_MS } = options;
    assert(timeoutMs > 0, `request timeout must be positive, got ${timeoutMs} ms`);
    assert(
      timeoutMs <= MAX_REQUEST_TIMEOUT_MS,
      `request timeout must be at most one day, got ${timeoutMs} ms`,
    );
    const timedOptions = { timeoutMs, signal: options.signal };
    const link = this.#links.get(peer);
    if (link !== undefined) return link.request(outgoing, timedOptions);
    const connection = this.#newestConnection(peer);
    if (connection === undefined) {
      return Promise.reject(new ClusterError("UNREACHABLE", `no route to ${peer}`));
    }
    if (connection.isSendQueueFull) {
      return Promise.reject(new ClusterError("OVERLOADED", `send queue to ${peer} is full`));
    }
    return connection.request(outgoing, timedOptions);
  }

  keepConnected(peer: PeerName): number | undefined {
    return this.#links.get(peer)?.keepConnected();
  }

  async canConnect(peer: PeerName, address: string, timeoutMs: number): Promise<boolean> {
    const { identity, network, clock } = this.#options;
    const timeout = new AbortController();
    const timer = clock.after(timeoutMs, () => timeout.abort());
    let connection: Connection<Message> | undefined;
    try {
      const stream = await network.connect(address, timeout.signal);
      return await new Promise<boolean>((resolve) => {
        timeout.signal.addEventListener("abort", () => resolve(false));
        connection = this.#connect(stream, new HandshakeInitiator(identity, this.#nonce(), peer), {
          opened: () => resolve(true),
          lost: () => resolve(false),
          flushQueue: () => {},
        });
      });
    } catch (error) {
      if (!isClusterError(error)) throw error;
      return false;
    } finally {
      timer.cancel();
      connection?.close("connectivity check ended");
    }
  }

  close(graceMs = GRACE_MS): Promise<void> {
    this.#closing ??= this.#drain(graceMs);
    return this.#closing;
  }

  get #isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /** Drains inbound connections first, because their handlers may still need outbound ones. */
  async #drain(graceMs: number): Promise<void> {
    const { clock } = this.#options;
    const deadlineMs = clock.nowMs() + graceMs;
    await Promise.all(this.#listeners.map((listener) => listener.close()));
    for (const connection of this.#inbound) connection.drain(graceMs);
    await this.#waitUntilClosed(this.#inbound);
    const error = new ClusterError("INTERRUPTED", `${this.self} is shutting down`);
    for (const link of this.#links.values()) link.stop(error);
    const remainingMs = Math.max(0, deadlineMs - clock.nowMs());
    for (const connection of this.#connections) connection.drain(remainingMs);
    await this.#waitUntilClosed(this.#connections);
  }

  #waitUntilClosed(connections: ReadonlySet<Connection<Message>>): Promise<void> {
    return new Promise((resolve) => {
      this.#notifyClosed = () => {
        if (connections.size === 0) resolve();
      };
      this.#notifyClosed();
    });
  }

  #accept(stream: ByteStream): void {
    const { identity } = this.#options;
    if (this.#inbound.size >= MAX_ACCEPTED_CONNECTIONS || this.#isClosing) {
      if (!this.#isClosing) this.#logRejection(stream.remoteAddress, "too many connections");
      stream.destroy();
      return;
    }
    if (this.#unauthenticated.size >= MAX_UNAUTHENTICATED_CONNECTIONS) {
      const [oldest] = this.#unauthenticated;
      oldest?.close(
        `evicted: ${MAX_UNAUTHENTICATED_CONNECTIONS} newer connections are in the handshake`,
      );
    }
    const connection = this.#connect(stream, new HandshakeAcceptor(identity, this.#nonce()));
    this.#inbound.add(connection);
    this.#unauthenticated.add(connection);
  }

  #connect(
    stream: ByteStream,
    handshake: HandshakeInitiator | HandshakeAcceptor,
    link?: OutboundListener<Message>,
  ): Connection<Message> {
    const { registry, clock, handler, fail } = this.#options;
    const owner: ConnectionOwner<Message> = {
      ready: (connection) => this.#onReady(connection, link),
      writable: () => link?.flushQueue(),
      closed: (connection, reason) => this.#onClosed(connection, reason, link),
      receive: (received) => handler.receive(received),
      handleRequest: (received, context) => handler.handleRequest(received, context),
      fail,
    };
    const connection = new Connection({ stream, handshake, registry, clock, owner });
    this.#connections.add(connection);
    return connection;
  }

  #onReady(connection: Connection<Message>, link: OutboundListener<Message> | undefined): void {
    const { peer } = assertDefined(connection.session, "the session of a ready connection");
    this.#unauthenticated.delete(connection);
    const others = this.#authenticated.get(peer) ?? [];
    this.#authenticated.set(peer, [...others, connection]);
    if (others.length === 0) this.#options.handler.connectionChanged?.(peer, true, "connected");
    if (link !== undefined) link.opened(connection);
    else this.#links.get(peer)?.resetBackoff();
  }

  #onClosed(
    connection: Connection<Message>,
    reason: string,
    link: OutboundListener<Message> | undefined,
  ): void {
    const { log, handler } = this.#options;
    this.#connections.delete(connection);
    this.#inbound.delete(connection);
    this.#unauthenticated.delete(connection);
    link?.lost(connection, reason);
    const peer = connection.session?.peer;
    if (peer === undefined) {
      this.#logRejection(connection.label, reason);
    } else {
      log.debug("connection closed", { peer: connection.label, reason });
      const others = this.#authenticated.get(peer)?.filter((other) => other !== connection) ?? [];
      if (others.length > 0) this.#authenticated.set(peer, others);
      else this.#authenticated.delete(peer);
      if (others.length === 0) handler.connectionChanged?.(peer, false, reason);
    }
    this.#notifyClosed();
  }

  #logRejection(from: string, reason: string): void {
    this.#options.log.warn("refused a connection", { from, reason });
  }

  #newestConnection(peer: PeerName): Connection<Message> | undefined {
    return this.#authenticated.get(peer)?.findLast((connection) => connection.isOpen);
  }

  #nonce(): Uint8Array {
    return this.#options.randomBytes(NONCE_SIZE);
  }
}
