/**
 * Stands in for the controller's messenger. Requests and responses are encoded and decoded with the
 * production codecs, but there are no sockets, frames or TLS.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { RunningRequest } from "../../cluster/net/request-server.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import type { Transport, TransportHandler } from "../../cluster/net/transport.ts";
import { Writer } from "../../cluster/wire/writer.ts";

/** Requests that the controller reads in one turn of its event loop. */
const REQUESTS_PER_TURN = 256;
const TIMEOUT_MS = 10_000;
const SLAB_SIZE = 64 << 10;

interface Packet {
  readonly id: number;
  readonly bytes: Uint8Array;
  readonly onResponse: (response: ControllerMessage) => void;
}

/** The controller connects only to OSDs that it suspects, and their hosts have no power. */
export const POWERED_OFF_NETWORK: StreamNetwork = {
  listen: () => Promise.reject(new ClusterError("CANNOT_LISTEN", "the network is off")),
  connect: (address, signal) =>
    new Promise((_, reject) => {
      const error = new ClusterError("UNREACHABLE", `cannot connect to ${address}: timed out`);
      signal.addEventListener("abort", () => reject(error));
    }),
};

export class ControllerPort {
  /** The number of requests so far, by message type. */
  readonly counts = new Map<ControllerMessage["type"], number>();
  readonly #clock: Clock;
  readonly #writer = new Writer(SLAB_SIZE);
  readonly #requests: (readonly [PeerName, Packet])[] = [];
  readonly #responses: Packet[] = [];
  #handler: TransportHandler<ControllerMessage> | undefined;

  /** `clock` must be the controller's, which is charged for decoding and responding. */
  constructor(clock: Clock) {
    this.#clock = clock;
  }

  attach(
    self: PeerName,
    handler: TransportHandler<ControllerMessage>,
  ): Transport<ControllerMessage> {
    this.#handler = handler;
    return {
      self,
      route: () => {},
      send: () => false,
      request: (peer, _, { timeoutMs = TIMEOUT_MS } = {}) =>
        new Promise((_resolve, reject) => {
          const error = new ClusterError("TIMEOUT", `${peer} did not respond`);
          this.#clock.after(timeoutMs, () => reject(error));
        }),
      close: async () => {},
    };
  }

  request(from: PeerName, message: ControllerMessage, onResponse: Packet["onResponse"]): void {
    this.counts.set(message.type, (this.counts.get(message.type) ?? 0) + 1);
    if (this.#requests.push([from, this.#encode(message, onResponse)]) === 1)
      this.#clock.soon(() => this.#deliverRequests());
  }

  /** Calls `onResponse` for the requests that the controller has responded to. */
  deliverResponses(): void {
    for (const { id, bytes, onResponse } of this.#responses.splice(0))
      onResponse(controllerRegistry.decode(id, bytes));
  }

  #deliverRequests(): void {
    const handler = assertDefined(this.#handler, "the controller's request handler");
    for (const [from, { id, bytes, onResponse }] of this.#requests.splice(0, REQUESTS_PER_TURN)) {
      const received = {
        from,
        message: controllerRegistry.decode(id, bytes),
        payload: EMPTY_BYTES,
      };
      // An overloaded controller rejects this promise, which ends the benchmark.
      void handler
        .handleRequest(received, new RunningRequest(this.#clock, TIMEOUT_MS))
        .then(({ message }) => this.#responses.push(this.#encode(message, onResponse)));
    }
    if (this.#requests.length > 0) this.#clock.soon(() => this.#deliverRequests());
  }

  #encode(message: ControllerMessage, onResponse: Packet["onResponse"]): Packet {
    const id = controllerRegistry.encode(this.#writer, message);
    return { id, bytes: this.#writer.finish(), onResponse };
  }
}
