/**
 * Outbound link to one peer. It dials on first use and reconnects with exponential backoff and
 * jitter.
 *
 * Messages sent while disconnected are queued in order until the next attempt ends: they are sent
 * if it succeeds and fail with UNREACHABLE otherwise. The queue is bounded in count and bytes.
 */
import { type Clock, exponentialBackoffMs, type Timer } from "../base/clock.ts";
import { ClusterError } from "../base/error.ts";
import type { PeerName } from "../base/ids.ts";
import { type Prng, randomFloat } from "../base/prng.ts";
import type { Registry } from "../wire/registry.ts";
import { type Connection, MAX_OUTBOUND_BYTES } from "./connection.ts";
import type { TimedOptions } from "./request-table.ts";
import type { ByteStream, StreamNetwork } from "./stream.ts";
import type { InboundMessage, OutboundMessage } from "./transport.ts";
import { messageSize } from "./transport.ts";

const DIAL_TIMEOUT_MS = 5_000;
const MIN_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 5_000;
const MAX_QUEUED_MESSAGES = 4096;

export interface PeerLinkOptions<Message> {
  readonly peer: PeerName;
  readonly address: string;
  readonly registry: Registry<Message>;
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly prng: Prng;
  /** Begins the handshake on a new stream. */
  open(stream: ByteStream, link: PeerLink<Message>): Connection<Message>;
}

interface QueuedMessage<Message> {
  readonly bytes: number;
  start(connection: Connection<Message>): void;
  fail(error: ClusterError): void;
}

export class PeerLink<Message> {
  readonly #options: PeerLinkOptions<Message>;
  readonly #queue = new Set<QueuedMessage<Message>>();
  #queuedBytes = 0;
  #connection: Connection<Message> | undefined;
  #dial: AbortController | undefined;
  #backoffTimer: Timer | undefined;
  #openedAtMs = 0;
  #failureCount = 0;
  /** Why the last attempt failed, until a connection opens. */
  #lastFailure: string | undefined;
  #stopError: ClusterError | undefined;

  constructor(options: PeerLinkOptions<Message>) {
    this.#options = options;
  }

  get address(): string {
    return this.#options.address;
  }

  send(outgoing: OutboundMessage<Message>): boolean {
    const connection = this.#usableConnection();
    if (connection !== undefined) {
      connection.send(outgoing);
      return true;
    }
    // The send queue is full. Drop the one-way message; its protocol will retransmit.
    if (this.#connection?.isOpen) return false;
    return this.#enqueue({
      bytes: messageSize(this.#options.registry, outgoing),
      start: (opened) => opened.send(outgoing),
      fail: () => {},
    });
  }

  request(
    outgoing: OutboundMessage<Message>,
    options: TimedOptions,
  ): Promise<InboundMessage<Message>> {
    const connection = this.#usableConnection();
    if (connection !== undefined) return connection.request(outgoing, options);
    return new Promise((resolve, reject) =>
      this.#enqueueRequest(outgoing, options, resolve, reject),
    );
  }

  /** Skips the current backoff, because the peer is known to be up. */
  resetBackoff(): void {
    if (this.#backoffTimer === undefined) return;
    this.#failureCount = 0;
    this.#startDial();
  }

  /** See `Connectivity.keepConnected`. */
  keepConnected(): number | undefined {
    const connection = this.#connection;
    if (connection?.isOpen) return connection.lastReceivedAtMs;
    const isConnecting = connection !== undefined || this.#dial !== undefined;
    if (!isConnecting && this.#stopError === undefined) this.#startDial();
    return undefined;
  }

  /** Called by the owner of the connection that `open` returned. */
  opened(connection: Connection<Message>): void {
    if (this.#stopError !== undefined || connection !== this.#connection) return;
    this.#lastFailure = undefined;
    this.#openedAtMs = this.#options.clock.nowMs();
    this.flushQueue();
  }

  lost(connection: Connection<Message>, reason: string): void {
    if (connection !== this.#connection) return;
    this.#connection = undefined;
    // Reset the backoff only after a long-lived connection, in case the peer keeps accepting
    // connections and then dropping them.
    const uptimeMs = this.#options.clock.nowMs() - this.#openedAtMs;
    if (connection.session !== undefined && uptimeMs >= MAX_BACKOFF_MS) this.#failureCount = 0;
    this.#attemptFailed(reason);
  }

  /** Sends queued messages until the connection's send queue is full. */
  flushQueue(): void {
    for (const queued of this.#queue) {
      const connection = this.#usableConnection(true);
      if (connection === undefined) return;
      this.#dequeue(queued);
      queued.start(connection);
    }
  }

  /** Stops dialing and fails queued messages. An existing connection may finish its requests. */
  stop(error: ClusterError): void {
    this.#stopError = error;
    this.#backoffTimer?.cancel();
    this.#dial?.abort();
    this.#failQueued(error);
  }

  /** Like `stop`, but also closes the connection immediately. */
  drop(error: ClusterError): void {
    this.stop(error);
    this.#connection?.close(error.message);
  }

  /** Returns the connection if a message can be sent now without overtaking queued ones. */
  #usableConnection(isFlushing = false): Connection<Message> | undefined {
    const connection = this.#connection;
    if (connection === undefined || !connection.isOpen || connection.isSendQueueFull)
      return undefined;
    return isFlushing || this.#queue.size === 0 ? connection : undefined;
  }

  #enqueueRequest(
    outgoing: OutboundMessage<Message>,
    options: TimedOptions,
    resolve: (received: Promise<InboundMessage<Message>>) => void,
    reject: (error: ClusterError) => void,
  ): void {
    const { clock, peer } = this.#options;
    const { signal, timeoutMs } = options;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const failRequest = (code: "CANCELLED" | "TIMEOUT"): void => {
      this.#dequeue(queued);
      const reason = this.#lastFailure ?? "not connected yet";
      queued.fail(new ClusterError(code, `request to ${peer} was not sent: ${reason}`));
    };
    const abort = (): void => failRequest("CANCELLED");
    const timer = clock.after(timeoutMs, () => failRequest("TIMEOUT"));
    const cleanUp = (): void => {
      timer.cancel();
      signal?.removeEventListener("abort", abort);
    };
    const queued: QueuedMessage<Message> = {
      bytes: messageSize(this.#options.registry, outgoing),
      start: (connection) => {
        cleanUp();
        const remainingMs = Math.max(1, deadlineMs - clock.nowMs());
        resolve(connection.request(outgoing, { ...options, timeoutMs: remainingMs }));
      },
      fail: (error) => {
        cleanUp();
        reject(error);
      },
    };
    if (signal?.aborted) failRequest("CANCELLED");
    else if (this.#enqueue(queued)) signal?.addEventListener("abort", abort, { once: true });
    else
      queued.fail(
        this.#stopError ?? new ClusterError("OVERLOADED", `send queue to ${peer} is full`),
      );
  }

  #enqueue(queued: QueuedMessage<Message>): boolean {
    if (this.#stopError !== undefined || this.#queue.size >= MAX_QUEUED_MESSAGES) return false;
    if (this.#queuedBytes + queued.bytes > MAX_OUTBOUND_BYTES) return false;
    this.#queue.add(queued);
    this.#queuedBytes += queued.bytes;
    if (
      this.#connection === undefined &&
      this.#dial === undefined &&
      this.#backoffTimer === undefined
    ) {
      this.#startDial();
    }
    return true;
  }

  #dequeue(queued: QueuedMessage<Message>): void {
    if (this.#queue.delete(queued)) this.#queuedBytes -= queued.bytes;
  }

  #startDial(): void {
    const { network, address, clock, open } = this.#options;
    this.#backoffTimer?.cancel();
    this.#backoffTimer = undefined;
    const dial = new AbortController();
    this.#dial = dial;
    const timer = clock.after(DIAL_TIMEOUT_MS, () => dial.abort());
    const finishDial = (): boolean => {
      timer.cancel();
      this.#dial = undefined;
      return this.#stopError !== undefined;
    };
    network.connect(address, dial.signal).then(
      (stream) => {
        if (finishDial()) stream.destroy();
        else this.#connection = open(stream, this);
      },
      (error: unknown) => {
        if (!(error instanceof ClusterError)) throw error;
        if (!finishDial()) this.#attemptFailed(error.message);
      },
    );
  }

  #attemptFailed(reason: string): void {
    if (this.#stopError !== undefined) return;
    const backoffMs = exponentialBackoffMs(this.#failureCount, MIN_BACKOFF_MS, MAX_BACKOFF_MS);
    this.#failureCount += 1;
    this.#lastFailure = reason;
    const jitteredMs = backoffMs * (0.5 + randomFloat(this.#options.prng) / 2);
    this.#backoffTimer = this.#options.clock.after(jitteredMs, () => this.#startDial());
    const { peer, address } = this.#options;
    this.#failQueued(new ClusterError("UNREACHABLE", `${peer} at ${address}: ${reason}`));
  }

  #failQueued(error: ClusterError): void {
    const queued = [...this.#queue];
    this.#queue.clear();
    this.#queuedBytes = 0;
    for (const each of queued) each.fail(error);
  }
}
