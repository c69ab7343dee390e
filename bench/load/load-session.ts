/**
 * A minimal ZooKeeper client for load generation. It pipelines requests, sends each event-loop
 * turn's requests in one write, and decodes only reply headers. On reconnect it resumes its session
 * on the next server, and requests in flight fail with CONNECTION_LOSS.
 */
import { connect, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { assert } from "../../cluster/base/assert.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  connectRequest,
  NO_SESSION,
  PASSWORD_SIZE,
  PROTOCOL_VERSION,
  XIDS,
} from "../../cluster/zookeeper/protocol/records.ts";
import { closeFrame, type Frame, pingFrame, setXid } from "./frames.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface LoadSessionOptions {
  readonly servers: readonly Address[];
  /** Index of the first server to try. */
  readonly first: number;
  readonly timeoutMs: number;
  /** Reconnect after a connection loss. Defaults to false. */
  readonly reconnects?: boolean;
}

/** Receives the error code and the reply, if any, including its header. */
export type ReplyCallback = (err: number, reply: Buffer | undefined) => void;

export const REPLY_BODY_OFFSET = 16;
export const CONNECTION_LOSS = ERRORS.CONNECTIONLOSS;
const RECONNECT_MS = 20;
const CLOSE_TIMEOUT_MS = 2_000;

export class LoadSession {
  readonly #options: LoadSessionOptions;
  readonly #ping = pingFrame();
  /** Called with the type of each watch event. */
  onEvent: (type: number) => void = () => {};
  /** Called after each successful connect. */
  onUp: () => void = () => {};
  #serverIndex: number;
  #socket: Socket | undefined;
  #isUp = false;
  #isClosed = false;
  #sessionId = NO_SESSION;
  #password: Uint8Array = new Uint8Array(PASSWORD_SIZE);
  #lastZxid = 0n;
  #lastXid = 0;
  /**
   * Requests before index `#completedCount` have completed. They are removed in bulk, because
   * calling `shift` for each would dominate the client's CPU time.
   */
  #pending: { readonly xid: number; readonly onReply: ReplyCallback }[] = [];
  #completedCount = 0;
  #unsent: Frame[] = [];
  #partialPacket: Buffer | undefined;
  #lastSentAtMs = 0;
  #lastReceivedAtMs = 0;
  #keepAlive: NodeJS.Timeout | undefined;

  constructor(options: LoadSessionOptions) {
    this.#options = options;
    this.#serverIndex = options.first;
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /** Resolves when the session is established, and rejects if the current server fails. */
  open(): Promise<void> {
    const { servers } = this.#options;
    const server = servers[this.#serverIndex % servers.length];
    assert(server !== undefined, "server list must not be empty");
    const socket = connect({ ...server, noDelay: true });
    this.#socket = socket;
    this.#partialPacket = undefined;
    return new Promise((resolve, reject) => {
      let reason = new Error(`no session from ${server.host}:${server.port}`);
      socket.on("error", (error) => {
        reason = error;
      });
      socket.on("connect", () => socket.write(this.#handshake()));
      socket.on("data", (chunk: Buffer) => {
        const wasUp = this.#isUp;
        this.#read(chunk);
        if (!wasUp && this.#isUp) {
          resolve();
          this.onUp();
        }
      });
      socket.on("close", () => {
        const wasUp = this.#isUp;
        this.#failPending();
        if (!wasUp) reject(reason);
        else if (this.#options.reconnects === true && !this.#isClosed) void this.#reconnect();
      });
    });
  }

  send(packet: Frame, onReply: ReplyCallback): void {
    if (!this.#isUp) {
      queueMicrotask(() => onReply(CONNECTION_LOSS, undefined));
      return;
    }
    this.#lastXid += 1;
    setXid(packet, this.#lastXid);
    this.#pending.push({ xid: this.#lastXid, onReply });
    this.#unsent.push(packet);
    if (this.#unsent.length === 1) queueMicrotask(() => this.#flush());
  }

  call(packet: Frame): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.send(packet, (err, reply) => {
        if (err === 0 && reply !== undefined) resolve(reply);
        else reject(new Error(`request failed with error ${err}`));
      });
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#isUp) {
      const response = this.call(closeFrame()).catch(() => undefined);
      await Promise.race([response, delay(CLOSE_TIMEOUT_MS, undefined, { ref: false })]);
    }
    this.#socket?.destroy();
  }

  #handshake(): Buffer {
    const body = encode(connectRequest, {
      protocolVersion: PROTOCOL_VERSION,
      lastZxidSeen: Number(this.#lastZxid),
      timeOut: this.#options.timeoutMs,
      sessionId: this.#sessionId,
      passwd: this.#password,
      readOnly: false,
    });
    const size = Buffer.alloc(4);
    size.writeInt32BE(body.byteLength);
    return Buffer.concat([size, body]);
  }

  #read(chunk: Buffer): void {
    this.#lastReceivedAtMs = performance.now();
    const bytes =
      this.#partialPacket === undefined ? chunk : Buffer.concat([this.#partialPacket, chunk]);
    let offset = 0;
    while (bytes.byteLength - offset >= 4) {
      const end = offset + 4 + bytes.readInt32BE(offset);
      if (end > bytes.byteLength) break;
      const packet = bytes.subarray(offset + 4, end);
      offset = end;
      if (this.#isUp) this.#onReply(packet);
      else this.#onConnectResponse(packet);
    }
    // Copy the remainder so that it does not retain the whole chunk.
    this.#partialPacket =
      offset < bytes.byteLength ? Buffer.from(bytes.subarray(offset)) : undefined;
    this.#flush();
  }

  /** Parses a ConnectResponse: int version, int timeout, long session, buffer password. */
  #onConnectResponse(packet: Buffer): void {
    const timeoutMs = packet.readInt32BE(4);
    if (timeoutMs <= 0) {
      this.#sessionId = NO_SESSION;
      this.#password = new Uint8Array(PASSWORD_SIZE);
      this.#socket?.destroy();
      return;
    }
    this.#sessionId = packet.readBigInt64BE(8);
    this.#password = Buffer.from(packet.subarray(20, 20 + packet.readInt32BE(16)));
    this.#isUp = true;
    this.#lastSentAtMs = this.#lastReceivedAtMs;
    this.#keepAlive = setInterval(() => this.#checkKeepAlive(timeoutMs), timeoutMs / 6);
  }

  #checkKeepAlive(timeoutMs: number): void {
    const nowMs = performance.now();
    if (nowMs - this.#lastReceivedAtMs > (timeoutMs * 2) / 3) {
      this.#socket?.destroy();
    } else if (nowMs - this.#lastSentAtMs > timeoutMs / 3) {
      setXid(this.#ping, XIDS.ping);
      this.#lastSentAtMs = nowMs;
      this.#socket?.write(this.#ping);
    }
  }

  #onReply(packet: Buffer): void {
    const xid = packet.readInt32BE(0);
    if (xid === XIDS.ping) return;
    if (xid === XIDS.notification) {
      this.onEvent(packet.readInt32BE(REPLY_BODY_OFFSET));
      return;
    }
    const zxid = packet.readBigInt64BE(4);
    if (zxid > this.#lastZxid) this.#lastZxid = zxid;
    const next = this.#pending[this.#completedCount];
    assert(next?.xid === xid, `xid ${xid} is out of order`);
    this.#completedCount += 1;
    if (
      this.#completedCount === this.#pending.length ||
      this.#completedCount > PENDING_COMPACTION_THRESHOLD
    ) {
      this.#pending = this.#pending.slice(this.#completedCount);
      this.#completedCount = 0;
    }
    next.onReply(packet.readInt32BE(12), packet);
  }

  #flush(): void {
    if (this.#unsent.length === 0 || this.#socket === undefined) return;
    const [only] = this.#unsent;
    const packets = this.#unsent;
    this.#unsent = [];
    this.#lastSentAtMs = performance.now();
    this.#socket.write(packets.length === 1 && only ? only : Buffer.concat(packets));
  }

  #failPending(): void {
    clearInterval(this.#keepAlive);
    this.#socket = undefined;
    this.#isUp = false;
    this.#unsent = [];
    const lost = this.#pending.slice(this.#completedCount);
    this.#pending = [];
    this.#completedCount = 0;
    for (const { onReply } of lost) onReply(CONNECTION_LOSS, undefined);
  }

  async #reconnect(): Promise<void> {
    while (!this.#isClosed) {
      this.#serverIndex += 1;
      try {
        await this.open();
        return;
      } catch {
        // The server is down; try the next one.
        await delay(RECONNECT_MS);
      }
    }
  }
}

const PENDING_COMPACTION_THRESHOLD = 4096;

/** Opens sessions, spread evenly over the servers. */
export async function openSessions(
  count: number,
  options: Omit<LoadSessionOptions, "first">,
): Promise<LoadSession[]> {
  const sessions = Array.from(
    { length: count },
    (_, first) => new LoadSession({ ...options, first }),
  );
  for (let from = 0; from < count; from += MAX_CONCURRENT_CONNECTS) {
    const batch = sessions.slice(from, from + MAX_CONCURRENT_CONNECTS);
    await Promise.all(batch.map((session) => session.open()));
  }
  return sessions;
}

const MAX_CONCURRENT_CONNECTS = 50;

const SEND_MANY_WINDOW = 256;

/** Sends `count` requests on one session, with at most SEND_MANY_WINDOW in flight. */
export function sendMany(
  session: LoadSession,
  count: number,
  buildRequest: (index: number) => Frame,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let sentCount = 0;
    let doneCount = 0;
    if (count === 0) resolve();
    const sendNext = (): void =>
      session.send(buildRequest(sentCount++), (err) => {
        if (err !== 0 && err !== ERRORS.NONODE)
          reject(new Error(`request failed with error ${err}`));
        doneCount += 1;
        if (doneCount === count) resolve();
        else if (sentCount < count) sendNext();
      });
    while (sentCount < Math.min(SEND_MANY_WINDOW, count)) sendNext();
  });
}
