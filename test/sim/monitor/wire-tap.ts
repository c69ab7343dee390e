/**
 * Decodes a ZooKeeper client's traffic and reports requests, replies and watch events in wire
 * order. It can also break the client's connection.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { PacketDecoder } from "../../../cluster/zookeeper/protocol/packets.ts";
import {
  connectRequest,
  connectResponse,
  eventTypeOf,
  replyHeader,
  requestHeader,
  watcherEvent,
  XIDS,
} from "../../../cluster/zookeeper/protocol/records.ts";

export interface WireRequest {
  readonly xid: number;
  readonly op: number;
  readonly body: Uint8Array;
}

export interface WireReply {
  readonly zxid: number;
  readonly error: number;
  /** Undefined for a ping. */
  readonly request: WireRequest | undefined;
}

export interface WireListener {
  /** Called for a connect request, with the last zxid that the client has seen. */
  connecting(lastZxid: number): void;
  requested(request: WireRequest): void;
  connected(server: string, session: bigint): void;
  replied(reply: WireReply): void;
  notified(type: string, path: string): void;
}

const MAX_PACKET_SIZE = 1 << 24;

export class WireTap implements StreamNetwork {
  readonly #network: StreamNetwork;
  readonly #listener: WireListener;
  #stream: ByteStream | undefined;
  #isAbandoned = false;

  constructor(network: StreamNetwork, listener: WireListener) {
    this.#network = network;
    this.#listener = listener;
  }

  /** Drops the current connection. The client can reconnect. */
  disconnect(): void {
    this.#stream?.destroy();
    this.#stream = undefined;
  }

  /** Drops the connection and blocks new ones, so that the session expires. */
  abandon(): void {
    this.#isAbandoned = true;
    this.disconnect();
  }

  listen(): never {
    throw new Error("clients do not listen");
  }

  async connect(address: string, signal: AbortSignal): Promise<ByteStream> {
    if (this.#isAbandoned)
      throw new ClusterError("UNREACHABLE", "the client has abandoned its session");
    const stream = await this.#network.connect(address, signal);
    this.#stream = stream;
    const decoder = new ConnectionDecoder(address, this.#listener);
    return {
      get remoteAddress() {
        return stream.remoteAddress;
      },
      get queuedBytes() {
        return stream.queuedBytes;
      },
      start: (handler) =>
        stream.start({
          ...handler,
          data: (chunk) => {
            decoder.onReceived(chunk);
            handler.data(chunk);
          },
          drain: () => handler.drain(),
          close: (reason) => handler.close(reason),
        }),
      write: (chunks) => {
        decoder.onSent(chunks);
        stream.write(chunks);
      },
      pause: () => stream.pause(),
      resume: () => stream.resume(),
      end: () => stream.end(),
      destroy: () => stream.destroy(),
    };
  }
}

/** Decodes both directions of one connection. */
class ConnectionDecoder {
  readonly #server: string;
  readonly #listener: WireListener;
  readonly #outbound = new PacketDecoder(MAX_PACKET_SIZE);
  readonly #inbound = new PacketDecoder(MAX_PACKET_SIZE);
  readonly #waiting: WireRequest[] = [];
  #hasSentConnect = false;
  #isConnected = false;

  constructor(server: string, listener: WireListener) {
    this.#server = server;
    this.#listener = listener;
  }

  onSent(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.#outbound.push(chunk);
    for (let packet = this.#outbound.next(); packet !== undefined; packet = this.#outbound.next()) {
      if (this.#hasSentConnect) this.#decodeRequest(packet);
      else this.#listener.connecting(connectRequest.decode(new Reader(packet)).lastZxidSeen);
      this.#hasSentConnect = true;
    }
  }

  onReceived(chunk: Uint8Array): void {
    this.#inbound.push(chunk);
    for (let packet = this.#inbound.next(); packet !== undefined; packet = this.#inbound.next()) {
      this.#decodeReply(packet);
    }
  }

  #decodeRequest(packet: Uint8Array): void {
    const input = new Reader(packet);
    const { xid, type } = requestHeader.decode(input);
    if (xid === XIDS.ping || xid === XIDS.auth) return;
    const request = { xid, op: type, body: input.raw(input.remaining) };
    this.#waiting.push(request);
    this.#listener.requested(request);
  }

  #decodeReply(packet: Uint8Array): void {
    const input = new Reader(packet);
    if (!this.#isConnected) {
      this.#isConnected = true;
      this.#listener.connected(this.#server, connectResponse.decode(input).sessionId);
      return;
    }
    const { xid, zxid, err } = replyHeader.decode(input);
    if (xid === XIDS.notification) {
      const { type, path } = watcherEvent.decode(input);
      this.#listener.notified(eventTypeOf(type) ?? "none", path);
      return;
    }
    const isUntracked = xid === XIDS.ping || xid === XIDS.auth;
    const request = isUntracked ? undefined : assertDefined(this.#waiting.shift(), "a request");
    if (xid !== XIDS.auth) this.#listener.replied({ zxid, error: err, request });
  }
}
