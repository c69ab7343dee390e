/**
 * Messaging between named peers. Production uses messenger.ts; the simulator uses a network that
 * drops, delays, duplicates and reorders. Both guarantee the following:
 *
 * - `send` is best effort. A message may be lost, duplicated, or reordered across reconnects, so
 *   protocols must retransmit.
 * - `request` settles exactly once, with the response or with a ClusterError by its deadline. After
 *   CONNECTION_LOST or TIMEOUT the outcome is unknown. The transport never retries.
 * - `from` is authenticated: the peer holds the cluster key, or a credential that allows the name.
 * - A message that the registry does not permit for the peer's role never reaches the handler.
 */

import { assert } from "../base/assert.ts";
import type { PeerName } from "../base/ids.ts";
import type { Principal } from "../base/principal.ts";
import type { FrameLimits } from "../wire/frame.ts";
import type { Registry } from "../wire/registry.ts";
import { Writer } from "../wire/writer.ts";

export interface InboundMessage<Message>
  extends Pick<OutboundMessage<Message>, "allowsUnverified"> {
  readonly from: PeerName;
  /** Undefined for a peer that proved the cluster key without TLS, and has full access. */
  readonly principal?: Principal | undefined;
  readonly message: Message;
  /** Empty if none was sent. Owned by the receiver. */
  readonly payload: Uint8Array;
}

export interface OutboundMessage<Message> {
  readonly message: Message;
  /** Bulk data. It is not copied, so it must not change after the call. */
  readonly payload?: Uint8Array | readonly Uint8Array[];
  /**
   * Lets the server respond with stored data that only the frame's checksum verifies (invariant D18).
   * A mismatch fails the request with STORE_CORRUPT. The response's buffers are recycled once sent.
   */
  readonly allowsUnverified?: boolean | undefined;
}

export interface RequestOptions {
  /** Relative timeout, 30 s by default. The remaining time is sent to the peer. */
  readonly timeoutMs?: number;
  /** Aborting rejects the request with CANCELLED and aborts the remote handler's signal. */
  readonly signal?: AbortSignal;
}

export interface RequestContext {
  /** Aborts when the caller cancels, the deadline passes or the connection closes. */
  readonly signal: AbortSignal;
  /** The caller's deadline, on the local monotonic clock. */
  readonly deadlineMs: number;
}

/** Handles inbound messages and requests. */
export interface TransportHandler<Message> {
  /**
   * Handles a one-way message. Until the returned promise settles, the message counts against the
   * connection's inbound budget, which applies backpressure. Throwing a ClusterError or CodecError
   * closes the connection. Any other error is a bug and terminates the process.
   */
  receive(received: InboundMessage<Message>): void | Promise<void>;
  /**
   * Handles a request. A ClusterError is returned to the caller with its code, and a CodecError as
   * REMOTE_FAILED. Any other error is a bug and terminates the process.
   */
  handleRequest(
    received: InboundMessage<Message>,
    context: RequestContext,
  ): Promise<OutboundMessage<Message>>;
  /** Only a hint: the state of a connection does not prove that the peer is up or down. */
  connectionChanged?(peer: PeerName, connected: boolean, reason: string): void;
}

export interface Transport<Message> {
  readonly self: PeerName;
  /** Sets a peer's address, or removes it if undefined. A change closes the old connection. */
  route(peer: PeerName, address: string | undefined): void;
  /** Returns false if the message was dropped: there is no route, or the send queue is full. */
  send(peer: PeerName, outgoing: OutboundMessage<Message>): boolean;
  request(
    peer: PeerName,
    outgoing: OutboundMessage<Message>,
    options?: RequestOptions,
  ): Promise<InboundMessage<Message>>;
  /**
   * Rejects new requests, gives running handlers `graceMs` to finish (they may still send
   * requests), then closes all connections.
   */
  close(graceMs?: number): Promise<void>;
}

/** Hooks into the traffic of one messenger, to check, count or display it. */
export interface MessageInterceptor<Message> {
  /** Called for each outgoing one-way message, and for each request with its pending response. */
  onSend?(
    peer: PeerName,
    outgoing: OutboundMessage<Message>,
    response?: Promise<InboundMessage<Message>>,
  ): void;
  /** Called once. The result receives the inbound messages and requests instead of `handler`. */
  wrapHandler?(handler: TransportHandler<Message>): TransportHandler<Message>;
}

/** Connectivity checks. They bypass the request queues, so backpressure cannot make them fail. */
export interface Connectivity {
  /**
   * Returns when bytes last arrived on the outgoing connection to a routed peer. A peer that has
   * stopped reading still sends keepalives. Without a connection, dials and returns undefined.
   */
  keepConnected(peer: PeerName): number | undefined;
  /** Whether `peer` completes a handshake at `address` in time. Uses a temporary connection. */
  canConnect(peer: PeerName, address: string, timeoutMs: number): Promise<boolean>;
}

// Message size limits. The sender checks them; the receiver could only close the connection.

export const MESSAGE_LIMITS: FrameLimits = {
  maxControlSize: 4 << 20,
  maxPayloadSize: 16 << 20,
};
/** Bytes charged per message on top of its size, so that empty messages also cause backpressure. */
export const MESSAGE_OVERHEAD = 1024;

export function payloadSize<Message>({ payload }: OutboundMessage<Message>): number {
  if (payload === undefined) return 0;
  if (payload instanceof Uint8Array) return payload.byteLength;
  return payload.reduce((bytes, chunk) => bytes + chunk.byteLength, 0);
}

/** An oversized message is a bug in the caller, which would otherwise retry it forever. */
export function assertWithinLimits(controlSize: number, payload: number): void {
  const { maxControlSize, maxPayloadSize } = MESSAGE_LIMITS;
  assert(
    controlSize <= maxControlSize,
    `message of ${controlSize} bytes exceeds the limit of ${maxControlSize}`,
  );
  assert(
    payload <= maxPayloadSize,
    `payload of ${payload} bytes exceeds the limit of ${maxPayloadSize}`,
  );
}

/** Bytes charged for a queued message. Measuring encodes the message an extra time. */
export function messageSize<Message>(
  registry: Registry<Message>,
  outgoing: OutboundMessage<Message>,
): number {
  const out = new Writer();
  registry.encode(out, outgoing.message);
  const payload = payloadSize(outgoing);
  assertWithinLimits(out.length, payload);
  return out.length + payload + MESSAGE_OVERHEAD;
}
