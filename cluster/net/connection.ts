/**
 * One connection between two peers: the handshake, then requests, responses, cancellations and
 * one-way messages in both directions.
 *
 * - Until the handshake succeeds, only small handshake frames are parsed. It must finish within
 *   HANDSHAKE_TIMEOUT_MS.
 * - Memory is bounded by backpressure. Reading pauses while too much inbound work is in progress or
 *   too many response bytes are unsent.
 * - Unsent requests do not pause reading, or two peers sending each other many requests would
 *   deadlock. Senders bound them by checking `isSendQueueFull`.
 */
import { assert } from "../base/assert.ts";
import { sizeOf, toWellFormed } from "../base/bytes.ts";
import type { Clock, Timer } from "../base/clock.ts";
import { CLUSTER_ERRORS, ClusterError, type ClusterErrorCode } from "../base/error.ts";
import { describePrincipal } from "../base/principal.ts";
import { decode, record, str } from "../wire/codec.ts";
import {
  encodeFrame,
  FLAG_RESPONSE,
  FLAG_UNVERIFIED,
  type Frame,
  HEADER_SIZE,
  TRANSPORT_FRAMES,
} from "../wire/frame.ts";
import {
  HANDSHAKE_LIMITS,
  type HandshakeAcceptor,
  HandshakeError,
  type HandshakeInitiator,
  type HandshakeSession,
} from "../wire/handshake.ts";
import { recyclePayload } from "../wire/payload-pool.ts";
import { FIRST_MESSAGE_ID, type Registry } from "../wire/registry.ts";
import { FramedStream } from "./framed-stream.ts";
import { RequestServer } from "./request-server.ts";
import { RequestTable, type TimedOptions } from "./request-table.ts";
import type { ByteStream } from "./stream.ts";
import {
  assertWithinLimits,
  type InboundMessage,
  MESSAGE_LIMITS,
  MESSAGE_OVERHEAD,
  type OutboundMessage,
  payloadSize,
  type TransportHandler,
} from "./transport.ts";

export const HANDSHAKE_TIMEOUT_MS = 5_000;
/** Default for requests that specify no timeout. */
export const REQUEST_TIMEOUT_MS = 30_000;
export const MAX_OUTBOUND_BYTES = 32 << 20;

const MAX_FAILURE_MESSAGE_LENGTH = 2048;
const failureBody = record({ code: str, message: str });

/** Callbacks from a connection to the messenger. */
export interface ConnectionOwner<Message>
  extends Pick<TransportHandler<Message>, "receive" | "handleRequest"> {
  /** The handshake succeeded. */
  ready(connection: Connection<Message>): void;
  /** The send queue has drained after being full. */
  writable(connection: Connection<Message>): void;
  /** Called once, last, after all pending requests have been rejected. */
  closed(connection: Connection<Message>, reason: string): void;
  /** A handler threw an unexpected error. The process must exit. */
  fail(error: unknown): void;
}

export interface ConnectionOptions<Message> {
  readonly stream: ByteStream;
  readonly handshake: HandshakeInitiator | HandshakeAcceptor;
  readonly registry: Registry<Message>;
  readonly clock: Clock;
  readonly owner: ConnectionOwner<Message>;
}

export class Connection<Message> {
  readonly #options: ConnectionOptions<Message>;
  readonly #frames: FramedStream;
  readonly #requests: RequestTable<Message>;
  readonly #server: RequestServer<Message>;
  #session: HandshakeSession | undefined;
  /** The handshake timeout at first, later the graceful shutdown timeout. */
  #deadline: Timer;
  /** Response bytes written since the send queue last drained: an upper bound on unsent ones. */
  #responseBytes = 0;
  #wasSendQueueFull = false;
  #isDraining = false;

  constructor(options: ConnectionOptions<Message>) {
    const { stream, clock, handshake, owner } = options;
    this.#options = options;
    this.#requests = new RequestTable(clock, () => this.#maybeSendGoodbye());
    this.#server = new RequestServer({
      clock,
      handler: owner,
      respond: (...response) => this.#writeResponse(...response),
      respondWithError: (correlation, error) => this.#writeFailure(correlation, error),
      changed: () => this.#onServerChanged(),
      close: (reason) => this.close(reason),
      fail: (error) => owner.fail(error),
    });
    this.#deadline = clock.after(HANDSHAKE_TIMEOUT_MS, () => {
      this.close(`handshake timed out after ${HANDSHAKE_TIMEOUT_MS} ms`);
    });
    this.#frames = new FramedStream(stream, HANDSHAKE_LIMITS, clock, {
      frame: (frame) => this.#onFrame(frame),
      drained: () => this.#onDrained(),
      closed: (reason) => this.#onClosed(reason),
    });
    if ("start" in handshake) this.#frames.write(handshake.start());
    this.#frames.start();
  }

  /** Undefined until the handshake succeeds. */
  get session(): HandshakeSession | undefined {
    return this.#session;
  }

  /** Describes the peer in log and error messages. */
  get label(): string {
    const { remoteAddress } = this.#frames;
    return this.#session === undefined ? remoteAddress : `${this.#session.peer} (${remoteAddress})`;
  }

  /** True after the handshake and before shutdown begins. */
  get isOpen(): boolean {
    return this.#session !== undefined && !this.#isDraining && !this.#frames.isClosed;
  }

  get lastReceivedAtMs(): number {
    return this.#frames.lastReceivedAtMs;
  }

  /** While this is true, senders should wait for the `writable` callback. */
  get isSendQueueFull(): boolean {
    return this.#frames.queuedBytes > MAX_OUTBOUND_BYTES;
  }

  send(outgoing: OutboundMessage<Message>): void {
    this.#write(this.#encode({ flags: 0, correlation: 0, timeoutMs: 0 }, outgoing));
  }

  request(
    outgoing: OutboundMessage<Message>,
    options: TimedOptions,
  ): Promise<InboundMessage<Message>> {
    const correlation = this.#requests.nextCorrelation();
    const timeoutMs = Math.ceil(options.timeoutMs);
    const flags = outgoing.allowsUnverified ? FLAG_UNVERIFIED : 0;
    this.#write(this.#encode({ flags, correlation, timeoutMs }, outgoing));
    return this.#requests.wait(correlation, options, () => {
      this.#writeControl(TRANSPORT_FRAMES.CANCEL, correlation);
    });
  }

  /**
   * Shuts down gracefully: rejects new requests, waits up to `graceMs` for in-flight requests in
   * both directions, then closes.
   */
  drain(graceMs: number): void {
    if (this.#frames.isClosed || this.#isDraining) return;
    if (this.#session === undefined) {
      this.close("shut down"); // No requests are in flight before the handshake.
      return;
    }
    this.#isDraining = true;
    this.#deadline.cancel();
    this.#deadline = this.#options.clock.after(graceMs, () => this.close("shut down"));
    this.#maybeSendGoodbye();
  }

  close(reason: string): void {
    this.#frames.close(reason);
  }

  get #principal() {
    return this.#options.stream.tls?.principal;
  }

  #onFrame(frame: Frame): void {
    if (this.#session === undefined) {
      this.#onHandshakeFrame(frame);
    } else if (frame.type >= FIRST_MESSAGE_ID) {
      this.#onMessage(frame, this.#session);
    } else if (frame.type === TRANSPORT_FRAMES.CANCEL) {
      this.#server.cancel(frame.correlation);
    } else if (frame.type === TRANSPORT_FRAMES.FAILURE) {
      const { code, message } = decode(failureBody, frame.control);
      this.#requests.reject(frame.correlation, remoteError(code, `${this.label}: ${message}`));
    } else if (frame.type === TRANSPORT_FRAMES.CORRUPT) {
      const problem = `the data from ${this.label} does not match its checksum`;
      this.#requests.reject(frame.correlation, new ClusterError("STORE_CORRUPT", problem));
    } else if (frame.type === TRANSPORT_FRAMES.GOODBYE) {
      this.close("the peer is shutting down");
    } else {
      this.close(`unexpected frame of type ${frame.type}`);
    }
  }

  #onHandshakeFrame(frame: Frame): void {
    try {
      const { send, session } = this.#options.handshake.receive(frame, this.#principal);
      this.#frames.write(send);
      if (session === undefined) return;
      this.#session = session;
      this.#deadline.cancel();
      this.#frames.setLimits(MESSAGE_LIMITS);
      this.#options.owner.ready(this);
    } catch (error) {
      if (!(error instanceof HandshakeError)) throw error;
      if (error.send !== undefined) this.#frames.write(error.send);
      this.close(error.message);
    }
  }

  #onMessage(frame: Frame, session: HandshakeSession): void {
    const { correlation, control, payload } = frame;
    const { registry } = this.#options;
    const message = registry.decode(frame.type, control);
    const principal = this.#principal;
    const allowsUnverified = frame.flags === FLAG_UNVERIFIED;
    const received = { from: session.peer, principal, message, payload, allowsUnverified };
    const bytes = control.byteLength + payload.byteLength + MESSAGE_OVERHEAD;
    if ((frame.flags & FLAG_RESPONSE) !== 0) {
      this.#requests.resolve(correlation, received);
    } else if (principal !== undefined && !registry.permits(principal, message)) {
      const problem = `${describePrincipal(principal)} is not allowed to send this request`;
      if (correlation === 0) this.close(problem);
      else this.#writeFailure(correlation, new ClusterError("FORBIDDEN", problem));
    } else if (correlation === 0) {
      this.#server.receive(received, bytes);
    } else if (this.#isDraining) {
      this.#writeFailure(correlation, new ClusterError("INTERRUPTED", "shutting down"));
    } else {
      const timeoutMs = frame.timeoutMs === 0 ? REQUEST_TIMEOUT_MS : frame.timeoutMs;
      this.#server.handleRequest(received, { correlation, timeoutMs, bytes });
    }
  }

  #onServerChanged(): void {
    this.#updateReading();
    this.#maybeSendGoodbye();
  }

  #updateReading(): void {
    const unsentResponseBytes = Math.min(this.#responseBytes, this.#frames.queuedBytes);
    this.#frames.setReading(this.#server.hasCapacity && unsentResponseBytes <= MAX_OUTBOUND_BYTES);
  }

  #onDrained(): void {
    this.#responseBytes = 0;
    this.#updateReading();
    if (!this.#wasSendQueueFull) return;
    this.#wasSendQueueFull = false;
    if (this.isOpen) this.#options.owner.writable(this);
  }

  #maybeSendGoodbye(): void {
    if (!this.#isDraining || !this.#server.isIdle || this.#requests.size > 0) return;
    this.#writeControl(TRANSPORT_FRAMES.GOODBYE, 0);
    this.#frames.end();
  }

  #onClosed(reason: string): void {
    this.#deadline.cancel();
    this.#server.cancelAll();
    const text = `lost the connection to ${this.label}: ${reason}`;
    this.#requests.rejectAll(new ClusterError("CONNECTION_LOST", text));
    this.#options.owner.closed(this, reason);
  }

  #encode(
    header: { flags: number; correlation: number; timeoutMs: number },
    outgoing: OutboundMessage<Message>,
  ): Uint8Array[] {
    assert(this.#session !== undefined, "cannot send before the handshake has succeeded");
    const { registry } = this.#options;
    const { message, payload } = outgoing;
    const chunks = encodeFrame(header, (out) => registry.encode(out, message), payload);
    const payloadBytes = payloadSize(outgoing);
    assertWithinLimits(sizeOf(chunks) - HEADER_SIZE - payloadBytes, payloadBytes);
    return chunks;
  }

  #write(chunks: readonly Uint8Array[], onSent?: () => void): void {
    this.#frames.write(chunks, onSent);
    this.#wasSendQueueFull ||= this.isSendQueueFull;
  }

  #writeResponse(correlation: number, outgoing: OutboundMessage<Message>, isUnverified = false) {
    const flags = FLAG_RESPONSE | (isUnverified ? FLAG_UNVERIFIED : 0);
    const chunks = this.#encode({ flags, correlation, timeoutMs: 0 }, outgoing);
    this.#responseBytes += sizeOf(chunks);
    this.#write(chunks, isUnverified ? () => chunks.forEach(recyclePayload) : undefined);
  }

  #writeControl(type: number, correlation: number): void {
    this.#write(encodeFrame({ flags: 0, correlation, timeoutMs: 0 }, () => type));
  }

  #writeFailure(correlation: number, error: ClusterError): void {
    const message = toWellFormed(error.message.slice(0, MAX_FAILURE_MESSAGE_LENGTH));
    const chunks = encodeFrame({ flags: 0, correlation, timeoutMs: 0 }, (out) => {
      failureBody.encode(out, { code: error.code, message });
      return TRANSPORT_FRAMES.FAILURE;
    });
    this.#responseBytes += sizeOf(chunks);
    this.#write(chunks);
    this.#updateReading();
  }
}

/** Error codes unknown to this version become REMOTE_FAILED. */
function remoteError(code: string, message: string): ClusterError {
  const isKnown = Object.hasOwn(CLUSTER_ERRORS, code);
  return new ClusterError(isKnown ? (code as ClusterErrorCode) : "REMOTE_FAILED", message);
}
