/**
 * One endpoint of a connection between two incarnations. It implements the Transport contract
 * (messages, requests, responses, cancellation) over channels that drop, delay, duplicate and
 * reorder packets.
 *
 * - Every message is encoded and decoded, so processes never share objects.
 * - Duplicate requests and responses are discarded: a connection delivers each at most once.
 * - Packets in flight to a closed endpoint are lost. They never reach a later incarnation.
 */
import { concatBytes, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { ClusterError, type ClusterErrorCode } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Prng } from "../../../cluster/base/prng.ts";
import { MAX_OUTBOUND_BYTES, REQUEST_TIMEOUT_MS } from "../../../cluster/net/connection.ts";
import { IDLE_TIMEOUT_MS } from "../../../cluster/net/framed-stream.ts";
import { RunningRequest } from "../../../cluster/net/request-server.ts";
import { RequestTable } from "../../../cluster/net/request-table.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestOptions,
  TransportHandler,
} from "../../../cluster/net/transport.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { Writer } from "../../../cluster/wire/writer.ts";
import { Channel, type Path } from "./channel.ts";
import type { Scheduler } from "./scheduler.ts";
import type { TraceSink } from "./trace.ts";

/** Bytes charged per message on top of its size, so that empty messages also fill the queue. */
const MESSAGE_OVERHEAD = 1024;
export const IDLE_TIMEOUT_REASON = `no data received for ${IDLE_TIMEOUT_MS} ms`;

/** The `type` field labels a message in the trace. */
export type TypedMessage = { readonly type: string };

/** State shared by all endpoints of a network. */
export interface LinkContext<Message> {
  readonly scheduler: Scheduler;
  readonly prng: Prng;
  readonly registry: Registry<Message>;
  readonly trace: TraceSink;
  readonly writer: Writer;
}

/** The process that owns an endpoint. */
export interface LinkProcess<Message extends TypedMessage> {
  readonly self: PeerName;
  readonly handler: TransportHandler<Message>;
  readonly clock: Clock;
  /** False after a crash. No handlers are called and no promises settle after that. */
  readonly isAlive: boolean;
  /** True if this or a later incarnation is running, so that stale connections get a reset. */
  readonly isHostUp: boolean;
  /** True during graceful shutdown: running requests finish and new ones are rejected. */
  readonly isClosing: boolean;
  onRequestFinished(): void;
  onEndpointClosed(endpoint: LinkEndpoint<Message>): void;
}

interface Body {
  readonly id: number;
  readonly control: Uint8Array;
  readonly payload: Uint8Array;
}

type Packet =
  | { readonly kind: "message"; readonly body: Body }
  | {
      readonly kind: "request";
      readonly body: Body;
      readonly correlation: number;
      readonly timeoutMs: number;
      hasArrived: boolean;
    }
  | {
      readonly kind: "response";
      readonly body: Body;
      readonly correlation: number;
      hasArrived: boolean;
    }
  | { readonly kind: "failure"; readonly correlation: number; readonly error: ClusterError }
  | { readonly kind: "cancel"; readonly correlation: number }
  /** Tells the connecting endpoint that the connection is established. */
  | { readonly kind: "hello" }
  | { readonly kind: "goodbye"; readonly reason: string };

export class LinkEndpoint<Message extends TypedMessage> {
  readonly peer: PeerName;
  readonly #context: LinkContext<Message>;
  readonly #process: LinkProcess<Message>;
  /** Returns undefined if the peer was not running when the connection was attempted. */
  readonly #remote: () => LinkEndpoint<Message> | undefined;
  /** An older connection to the same peer, closed once this one is established. */
  readonly #predecessor: LinkEndpoint<Message> | undefined;
  readonly #channel: Channel<Packet>;
  readonly #requests: RequestTable<Message>;
  readonly #runningRequests = new Map<number, RunningRequest>();
  #isOpen = true;
  #isConnected = false;

  constructor(options: {
    context: LinkContext<Message>;
    process: LinkProcess<Message>;
    path: Path;
    remote: () => LinkEndpoint<Message> | undefined;
    predecessor: LinkEndpoint<Message> | undefined;
  }) {
    const { context, process, path, remote } = options;
    this.peer = path.to;
    this.#context = context;
    this.#process = process;
    this.#remote = remote;
    this.#predecessor = options.predecessor;
    this.#requests = new RequestTable(process.clock);
    this.#channel = new Channel({
      path,
      scheduler: context.scheduler,
      prng: context.prng,
      receiver: {
        deliver: (packet: Packet) => remote()?.receive(packet),
        onDropped: (packet: Packet, reason) => this.#onDropped(packet, reason),
        duplicate: copyPacket,
      },
    });
  }

  /** True once a packet has arrived from the peer. */
  get isConnected(): boolean {
    return this.#isConnected;
  }

  get runningCount(): number {
    return this.#runningRequests.size;
  }

  send(outgoing: OutboundMessage<Message>): boolean {
    const body = this.#encode(outgoing);
    if (!this.#hasCapacityFor(body)) return false;
    this.#transmit({ kind: "message", body });
    return true;
  }

  request(
    outgoing: OutboundMessage<Message>,
    options: RequestOptions,
  ): Promise<InboundMessage<Message>> {
    const { timeoutMs = REQUEST_TIMEOUT_MS } = options;
    const body = this.#encode(outgoing);
    if (!this.#hasCapacityFor(body)) {
      const text = `send queue to ${this.peer} is full`;
      return Promise.reject(new ClusterError("OVERLOADED", text));
    }
    const correlation = this.#requests.nextCorrelation();
    this.#transmit({ kind: "request", body, correlation, timeoutMs, hasArrived: false });
    const cancel = (): void => this.#transmit({ kind: "cancel", correlation });
    const response = this.#requests.wait(correlation, { ...options, timeoutMs }, cancel);
    return new Promise((resolve, reject) => {
      response.then(resolve, (error: unknown) => {
        if (this.#process.isAlive) reject(error);
      });
    });
  }

  receive(packet: Packet): Promise<void> | undefined {
    if (!this.#isOpen) {
      const needsReply = packet.kind !== "goodbye" && this.#process.isHostUp;
      if (needsReply) this.#transmit({ kind: "goodbye", reason: "connection reset" });
      return undefined;
    }
    if (!this.#isConnected) this.#onConnected();
    if (this.#remote()?.isConnected === false) this.#transmit({ kind: "hello" });
    switch (packet.kind) {
      case "hello":
        return undefined;
      case "message":
        return this.#receive(packet.body);
      case "request":
        if (packet.hasArrived) return undefined;
        packet.hasArrived = true;
        return this.#handleRequest(packet.body, packet.correlation, packet.timeoutMs);
      case "response":
        if (packet.hasArrived) return undefined;
        packet.hasArrived = true;
        this.#requests.resolve(packet.correlation, this.#decode(packet.body, "response"));
        return undefined;
      case "failure":
        this.#record("failure", `<- ${this.peer} ${packet.error.code}`);
        this.#requests.reject(packet.correlation, packet.error);
        return undefined;
      case "cancel":
        this.#runningRequests.get(packet.correlation)?.abort();
        return undefined;
      case "goodbye":
        this.close(packet.reason);
        return undefined;
    }
  }

  /** Closes this endpoint without notifying the peer. Pending requests are rejected with `code`. */
  close(reason: string, code: ClusterErrorCode = "CONNECTION_LOST"): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#process.onEndpointClosed(this);
    if (!this.#process.isAlive) return;
    for (const running of this.#runningRequests.values()) running.abort();
    this.#requests.rejectAll(new ClusterError(code, `${this.peer}: ${reason}`));
    if (!this.#isConnected) return;
    this.#record("lost", `${this.peer}: ${reason}`);
    this.#process.handler.connectionChanged?.(this.peer, false, reason);
  }

  /** Closes this endpoint and notifies the peer. */
  disconnect(reason: string): void {
    if (this.#isOpen) this.#transmit({ kind: "goodbye", reason });
    this.close(reason);
  }

  /** Closes both endpoints immediately. In-flight packets are lost. */
  reset(reason: string): void {
    this.close(reason);
    this.#remote()?.close(reason);
  }

  /** Closes this endpoint. The peer finds out only through its idle timeout. */
  closeSilently(): void {
    this.close(IDLE_TIMEOUT_REASON);
    this.#context.scheduler.after(IDLE_TIMEOUT_MS, () =>
      this.#remote()?.close(IDLE_TIMEOUT_REASON),
    );
  }

  /** Delivers the packets held by a clog. */
  release(): void {
    this.#channel.release();
  }

  #onConnected(): void {
    this.#isConnected = true;
    this.#predecessor?.close("replaced by a newer connection");
    this.#record("connect", this.peer);
    this.#process.handler.connectionChanged?.(this.peer, true, "connected");
  }

  #receive(body: Body): Promise<void> | undefined {
    const finished = this.#process.handler.receive(this.#decode(body, "deliver"));
    return finished?.catch((error: unknown) => this.#fail(error));
  }

  #handleRequest(body: Body, correlation: number, timeoutMs: number): Promise<void> | undefined {
    const { clock, handler, isClosing, self } = this.#process;
    const received = this.#decode(body, "request");
    if (isClosing) {
      const error = new ClusterError("INTERRUPTED", `${self} is shutting down`);
      this.#transmit({ kind: "failure", correlation, error });
      return undefined;
    }
    const running = new RunningRequest(clock, timeoutMs);
    this.#runningRequests.set(correlation, running);
    const finishRequest = (packet: Packet): void => {
      running.finish();
      this.#runningRequests.delete(correlation);
      if (this.#isOpen && !running.isAborted) this.#transmit(packet);
      this.#process.onRequestFinished();
    };
    return handler.handleRequest(received, running).then(
      (outgoing) =>
        finishRequest({
          kind: "response",
          body: this.#encode(outgoing),
          correlation,
          hasArrived: false,
        }),
      (error: unknown) => {
        if (!(error instanceof ClusterError)) this.#fail(error);
        else finishRequest({ kind: "failure", correlation, error: toRemoteError(self, error) });
      },
    );
  }

  #onDropped(packet: Packet, reason: string): void {
    this.#record("drop", `-> ${this.peer} ${packet.kind}: ${reason}`);
    if (packet.kind !== "goodbye") return;
    this.#context.scheduler.after(IDLE_TIMEOUT_MS, () =>
      this.#remote()?.close(IDLE_TIMEOUT_REASON),
    );
  }

  /** Ends the simulation with an unexpected error from a handler. */
  #fail(error: unknown): void {
    if (!this.#process.isAlive) return;
    this.#context.scheduler.after(0, () => {
      throw error;
    });
  }

  #transmit(packet: Packet): void {
    const isReliable = packet.kind === "hello" || packet.kind === "goodbye";
    this.#channel.transmit(packet, "body" in packet ? sizeOf(packet.body) : 0, isReliable);
  }

  #hasCapacityFor(body: Body): boolean {
    return this.#channel.queuedBytes + sizeOf(body) <= MAX_OUTBOUND_BYTES;
  }

  #encode({ message, payload = EMPTY_BYTES }: OutboundMessage<Message>): Body {
    const { registry, writer } = this.#context;
    const id = registry.encode(writer, message);
    const control = writer.finish();
    if (payload instanceof Uint8Array) {
      return {
        id,
        control,
        payload: payload.byteLength === 0 ? EMPTY_BYTES : new Uint8Array(payload),
      };
    }
    return { id, control, payload: new Uint8Array(concatBytes(...payload)) };
  }

  #decode({ id, control, payload }: Body, kind: string): InboundMessage<Message> {
    const message = this.#context.registry.decode(id, control);
    this.#record(kind, `<- ${this.peer} ${message.type}`);
    return { from: this.peer, message, payload };
  }

  #record(kind: string, detail: string): void {
    const { trace, scheduler } = this.#context;
    trace.record(scheduler.nowMs, this.#process.self, kind, detail);
  }
}

function sizeOf(body: Body): number {
  return body.control.byteLength + body.payload.byteLength + MESSAGE_OVERHEAD;
}

/**
 * Only messages need a copy. Duplicate requests and responses are discarded through `hasArrived`.
 */
function copyPacket(packet: Packet): Packet {
  if (packet.kind !== "message") return packet;
  const { id, control, payload } = packet.body;
  return {
    kind: "message",
    body: { id, control: new Uint8Array(control), payload: new Uint8Array(payload) },
  };
}

/** Only the code and message of an error cross the wire. */
function toRemoteError(peer: PeerName, error: ClusterError): ClusterError {
  return new ClusterError(error.code, `${peer}: ${error.message}`);
}
