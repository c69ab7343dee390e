/**
 * A packet-level ZooKeeper connection. It sends exactly the given requests and records what
 * arrives, in order. It does not ping, reconnect or restore watches by itself.
 */
import { connect, type Socket } from "node:net";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  JUTE_MAXBUFFER,
  PacketDecoder,
  PacketEncoder,
} from "../../../cluster/zookeeper/protocol/packets.ts";
import {
  type ConnectResponse,
  connectRequest,
  connectResponse,
  NO_SESSION,
  OPCODES,
  PASSWORD_SIZE,
  PROTOCOL_VERSION,
  replyHeader,
  requestHeader,
  type WatcherEvent,
  watcherEvent,
  XIDS,
} from "../../../cluster/zookeeper/protocol/records.ts";

export interface SessionCredentials {
  readonly id: bigint;
  readonly password: Uint8Array;
}

export interface ConnectOptions {
  readonly port: number;
  /** Omit to create a new session. */
  readonly credentials?: SessionCredentials;
  readonly lastZxidSeen?: number;
  readonly timeoutMs?: number;
  readonly readOnly?: boolean;
  /**
   * Ping at this interval while a response is outstanding. An Apache ZooKeeper ensemble
   * occasionally holds a request until the next one arrives.
   */
  readonly pingIntervalMs?: number;
}

export interface RawRequest {
  readonly type: number;
  readonly body: Uint8Array;
  /** Replaces the xid in the request header. The response must still have the usual one. */
  readonly xid?: number;
}

export interface RawReply {
  readonly kind: "reply";
  readonly xid: number;
  readonly zxid: number;
  readonly err: number;
  readonly body: Uint8Array;
  /** The matching request, if there is one. */
  readonly request: RawRequest | undefined;
}

export interface RawEvent extends WatcherEvent {
  readonly kind: "event";
  /** The zxid in the event's reply header. */
  readonly headerZxid: number;
  readonly headerErr: number;
}

export type Arrival = RawReply | RawEvent | { readonly kind: "closed" };

const RESPONSE_TIMEOUT_MS = 15_000;
const SESSION_TIMEOUT_MS = 30_000;
/** The zxid in the response to an unknown operation. */
const UNKNOWN_ZXID = -1;
const MAX_PACKET_BYTES = 16 * JUTE_MAXBUFFER;
export const NO_PASSWORD = new Uint8Array(PASSWORD_SIZE);

/** A ping sent by the harness rather than by the script. */
export const HARNESS_PING: RawRequest = { type: OPCODES.ping, body: new Uint8Array(0) };

/** Requests that use a reserved xid. */
const FIXED_XIDS: ReadonlyMap<number, number> = new Map([
  [OPCODES.ping, XIDS.ping],
  [OPCODES.auth, XIDS.auth],
  [OPCODES.setWatches, XIDS.setWatches],
  [OPCODES.setWatches2, XIDS.setWatches],
]);

interface Waiter {
  readonly isDone: () => boolean;
  readonly resolve: () => void;
}

export class RawSession {
  /** Undefined if the server closed the connection instead of responding. */
  connectResponse: ConnectResponse | undefined;
  /** Packets received since the last `takeArrivals`. */
  readonly #arrivals: Arrival[] = [];
  readonly #socket: Socket;
  readonly #pingIntervalMs: number | undefined;
  readonly #decoder = new PacketDecoder(MAX_PACKET_BYTES);
  readonly #encoder = new PacketEncoder();
  readonly #pending: { readonly xid: number; readonly request: RawRequest }[] = [];
  readonly #waiters: Waiter[] = [];
  #nextXid = 1;
  #lastZxid = 0;
  #isClosed = false;
  #willClose = false;

  constructor(socket: Socket, pingIntervalMs: number | undefined) {
    this.#socket = socket;
    this.#pingIntervalMs = pingIntervalMs;
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#isClosed = true;
      this.#arrivals.push({ kind: "closed" });
      this.#wake();
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The server rejected an unknown operation and is about to close the connection. */
  get willClose(): boolean {
    return this.#willClose;
  }

  /** The highest zxid received on this connection. */
  get lastZxid(): number {
    return this.#lastZxid;
  }

  get credentials(): SessionCredentials {
    const { sessionId: id, passwd } = assertDefined(this.connectResponse, "the session");
    return { id, password: passwd ?? NO_PASSWORD };
  }

  /** Sends all requests in one write, so that the server receives them together. */
  send(requests: readonly RawRequest[]): void {
    for (const request of requests) {
      const { type, body } = request;
      const xid = FIXED_XIDS.get(type) ?? this.#nextXid++;
      this.#pending.push({ xid, request });
      this.#encoder.append((out) => {
        requestHeader.encode(out, { xid: request.xid ?? xid, type });
        out.raw(body);
      });
    }
    this.#socket.write(this.#encoder.take());
  }

  /** Resolves when every request has a response or the connection has closed. */
  async waitForResponses(): Promise<void> {
    const isDone = (): boolean => this.#pending.length === 0 || this.#isClosed;
    if (isDone()) return;
    const ping = (): void => {
      if (!this.#isClosed) this.send([HARNESS_PING]);
    };
    const pingTimer =
      this.#pingIntervalMs === undefined ? undefined : setInterval(ping, this.#pingIntervalMs);
    try {
      await this.#until(isDone, "a response");
    } finally {
      clearInterval(pingTimer);
    }
  }

  closed(): Promise<void> {
    return this.#until(() => this.#isClosed, "connection close");
  }

  /** Returns and clears the received packets. */
  takeArrivals(): Arrival[] {
    return this.#arrivals.splice(0);
  }

  /**
   * Closes the connection but keeps the session. Waits for the server's close, because Apache
   * ZooKeeper may drop the new connection if it notices the old one late.
   */
  async drop(): Promise<void> {
    this.#socket.end();
    await this.closed();
  }

  begin({
    credentials,
    lastZxidSeen = 0,
    timeoutMs = SESSION_TIMEOUT_MS,
    readOnly = false,
  }: ConnectOptions): Promise<void> {
    this.#encoder.append((out) =>
      connectRequest.encode(out, {
        protocolVersion: PROTOCOL_VERSION,
        lastZxidSeen,
        timeOut: timeoutMs,
        sessionId: credentials?.id ?? NO_SESSION,
        passwd: credentials?.password ?? NO_PASSWORD,
        readOnly,
      }),
    );
    this.#socket.write(this.#encoder.take());
    this.#lastZxid = lastZxidSeen;
    return this.#until(() => this.connectResponse !== undefined || this.#isClosed, "a session");
  }

  #onData(chunk: Uint8Array): void {
    this.#decoder.push(chunk);
    for (let packet = this.#decoder.next(); packet !== undefined; packet = this.#decoder.next()) {
      const input = new Reader(packet);
      if (this.connectResponse === undefined) this.connectResponse = connectResponse.decode(input);
      else this.#arrivals.push(this.#decodeArrival(input));
    }
    this.#wake();
  }

  #decodeArrival(input: Reader): Arrival {
    const { xid, zxid, err } = replyHeader.decode(input);
    if (xid === XIDS.notification) {
      const event = watcherEvent.decode(input);
      return { kind: "event", ...event, headerZxid: zxid, headerErr: err };
    }
    this.#lastZxid = Math.max(this.#lastZxid, zxid);
    if (err === ERRORS.UNIMPLEMENTED && zxid === UNKNOWN_ZXID) this.#willClose = true;
    const index = this.#pending.findIndex((sent) => sent.xid === xid);
    const [matched] = index < 0 ? [] : this.#pending.splice(index, 1);
    // The socket does not reuse its chunks, so this view can be kept.
    const body = input.raw(input.remaining);
    return { kind: "reply", xid, zxid, err, body, request: matched?.request };
  }

  #until(isDone: () => boolean, what: string): Promise<void> {
    if (isDone()) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(this.#timeoutError(what)), RESPONSE_TIMEOUT_MS);
      this.#waiters.push({
        isDone,
        resolve: () => {
          clearTimeout(timer);
          resolve();
        },
      });
    });
  }

  #timeoutError(what: string): Error {
    const sent = this.#pending.map(
      ({ xid, request }) =>
        `${xid}: type ${request.type}, ${Buffer.from(request.body).toString("hex")}`,
    );
    const from = `timed out waiting for ${what} from port ${this.#socket.remotePort}`;
    return new Error(`${from} after ${RESPONSE_TIMEOUT_MS} ms; pending: ${sent.join("; ")}`);
  }

  #wake(): void {
    for (const waiter of this.#waiters.splice(0)) {
      if (waiter.isDone()) waiter.resolve();
      else this.#waiters.push(waiter);
    }
  }
}

/** Resolves when the server responds to the connect request or closes the connection. */
export async function connectRaw(options: ConnectOptions): Promise<RawSession> {
  const socket = connect({ host: "127.0.0.1", port: options.port, noDelay: true });
  await new Promise<void>((resolve, reject) => {
    socket.once("connect", resolve);
    socket.once("error", reject);
  });
  const session = new RawSession(socket, options.pingIntervalMs);
  await session.begin(options);
  return session;
}
