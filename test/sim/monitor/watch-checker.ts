/**
 * Checks ZooKeeper's ordering guarantees for one session, from its wire traffic:
 *
 * - Reply zxids never decrease, even across servers.
 * - A watch event arrives before any reply that reflects the change. This also holds across
 *   reconnects, where the client re-registers its watches.
 * - No event arrives without a matching watch.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import type { TypeOf } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { PacketDecoder } from "../../../cluster/zookeeper/protocol/packets.ts";
import {
  connectRequest,
  eventTypeOf,
  getDataRequest,
  OPCODES,
  replyHeader,
  requestHeader,
  setWatches,
  watcherEvent,
  XIDS,
} from "../../../cluster/zookeeper/protocol/records.ts";
import { interceptStream } from "../engine/stream.ts";
import type { AppliedLog, Change } from "./applied-log.ts";

type WatchKind = "data" | "exist" | "child";

/** The event types that trigger each kind of watch. */
const FIRED_BY: Readonly<Record<WatchKind, readonly string[]>> = {
  data: ["nodeDataChanged", "nodeDeleted"],
  exist: ["nodeCreated"],
  child: ["nodeChildrenChanged", "nodeDeleted"],
};
const CONSUMED_WATCHES: Readonly<Record<string, readonly WatchKind[]>> = {
  nodeCreated: ["data", "exist"],
  nodeDataChanged: ["data", "exist"],
  nodeDeleted: ["data", "exist", "child"],
  nodeChildrenChanged: ["child"],
};

interface Watch {
  readonly kind: WatchKind;
  readonly path: string;
  /** The server's zxid when the watch was set. */
  readonly sinceZxid: number;
}

export class WatchChecker {
  readonly #client: string;
  readonly #appliedLog: AppliedLog;
  readonly #reportViolation: (reason: string) => void;
  readonly #watches = new Map<string, Watch>();
  #lastZxid = 0;
  #server = "no server";
  #eventCount = 0;

  constructor(client: string, appliedLog: AppliedLog, reportViolation: (reason: string) => void) {
    this.#client = client;
    this.#appliedLog = appliedLog;
    this.#reportViolation = reportViolation;
  }

  get eventCount(): number {
    return this.#eventCount;
  }

  /**
   * Resets the expected zxid to the one the client sent, because it may have discarded replies when
   * it disconnected.
   */
  connecting(lastZxid: number): void {
    this.#lastZxid = lastZxid;
  }

  requested({ op, body }: WireRequest): void {
    if (op === OPCODES.setWatches) this.#reregister(setWatches.decode(new Reader(body)));
  }

  connected(server: string): void {
    this.#server = server;
  }

  replied({ zxid, error, request }: WireReply): void {
    if (zxid < this.#lastZxid) {
      this.#fail(`returned zxid ${hex(zxid)} after ${hex(this.#lastZxid)}`);
    }
    this.#lastZxid = Math.max(this.#lastZxid, zxid);
    if (request?.op === OPCODES.setWatches) this.#restartExistWatches(zxid);
    for (const watch of this.#watches.values()) this.#checkNotMissed(watch, zxid);
    const kind = request && kindOf(request, error);
    if (request !== undefined && kind !== undefined) this.#set(kind, request, zxid);
  }

  notified(type: string, path: string): void {
    this.#eventCount += 1;
    const kinds = assertDefined(CONSUMED_WATCHES[type], `the watch kinds for ${type}`);
    const firedKinds = kinds.filter((kind) => this.#watches.delete(keyOf(kind, path)));
    if (firedKinds.length === 0) this.#fail(`sent ${type} for ${path}, which was not watched`);
  }

  #set(kind: WatchKind, { body }: WireRequest, zxid: number): void {
    const { path, watch } = getDataRequest.decode(new Reader(body));
    const key = keyOf(kind, path);
    if (watch && !this.#watches.has(key)) {
      this.#watches.set(key, { kind, path, sinceZxid: zxid });
    }
  }

  /** Adopts the client's list of watches, keeping the zxid at which each was first set. */
  #reregister(request: TypeOf<typeof setWatches>): void {
    const previousWatches = new Map(this.#watches);
    this.#watches.clear();
    const set = (kind: WatchKind, paths: readonly string[]): void => {
      for (const path of paths) {
        const key = keyOf(kind, path);
        const watch = previousWatches.get(key) ?? { kind, path, sinceZxid: request.relativeZxid };
        this.#watches.set(key, watch);
      }
    };
    set("data", request.dataWatches);
    set("exist", request.existWatches);
    set("child", request.childWatches);
  }

  #checkNotMissed({ kind, path, sinceZxid }: Watch, replyZxid: number): void {
    const missed = this.#appliedLog
      .changesOf(path)
      .find(
        ({ type, zxid }) => zxid > sinceZxid && zxid <= replyZxid && FIRED_BY[kind].includes(type),
      );
    if (missed === undefined) return;
    const what = `${missed.type} ${path} at ${hex(missed.zxid)}`;
    this.#fail(`returned zxid ${hex(replyZxid)} before the event for ${what}`);
  }

  /**
   * As in ZooKeeper, an exists watch misses a znode that is created and deleted during a
   * disconnection.
   */
  #restartExistWatches(zxid: number): void {
    for (const [key, { kind, path }] of this.#watches) {
      if (kind !== "exist") continue;
      const isAbsent = lastCreateOrDelete(this.#appliedLog.changesOf(path), zxid) !== "nodeCreated";
      if (isAbsent) this.#watches.set(key, { kind, path, sinceZxid: zxid });
    }
  }

  #fail(what: string): void {
    this.#reportViolation(`${this.#server} ${what} (to ${this.#client})`);
  }
}

/** Returns the type of the last create or delete event up to a zxid. */
function lastCreateOrDelete(changes: readonly Change[], upTo: number): string | undefined {
  const types = ["nodeCreated", "nodeDeleted"];
  return changes.findLast(({ type, zxid }) => zxid <= upTo && types.includes(type))?.type;
}

function kindOf({ op }: WireRequest, error: number): WatchKind | undefined {
  if (op === OPCODES.exists && error === ERRORS.NONODE) return "exist";
  if (error !== ERRORS.OK) return undefined;
  if (op === OPCODES.exists || op === OPCODES.getData) return "data";
  return op === OPCODES.getChildren || op === OPCODES.getChildren2 ? "child" : undefined;
}

function keyOf(kind: WatchKind, path: string): string {
  return `${kind} ${path}`;
}

function hex(zxid: number): string {
  return `0x${zxid.toString(16)}`;
}

interface WireRequest {
  readonly xid: number;
  readonly op: number;
  readonly body: Uint8Array;
}

interface WireReply {
  readonly zxid: number;
  readonly error: number;
  /** Undefined for a ping. */
  readonly request: WireRequest | undefined;
}

const MAX_PACKET_SIZE = 1 << 24;

/**
 * Decodes a ZooKeeper client's traffic and reports requests, replies and watch events in wire
 * order. It can also break the client's connection.
 */
export class WireTap implements StreamNetwork {
  readonly #network: StreamNetwork;
  readonly #checker: WatchChecker;
  #stream: ByteStream | undefined;
  #isAbandoned = false;

  constructor(network: StreamNetwork, checker: WatchChecker) {
    this.#network = network;
    this.#checker = checker;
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
    const decoder = new ConnectionDecoder(address, this.#checker);
    const onData = (chunk: Uint8Array): boolean => {
      decoder.onReceived(chunk);
      return true;
    };
    return interceptStream(stream, onData, (chunks) => decoder.onSent(chunks));
  }
}

/** Decodes both directions of one connection. */
class ConnectionDecoder {
  readonly #server: string;
  readonly #checker: WatchChecker;
  readonly #outbound = new PacketDecoder(MAX_PACKET_SIZE);
  readonly #inbound = new PacketDecoder(MAX_PACKET_SIZE);
  readonly #pendingRequests: WireRequest[] = [];
  #hasSentConnect = false;
  #isConnected = false;

  constructor(server: string, checker: WatchChecker) {
    this.#server = server;
    this.#checker = checker;
  }

  onSent(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.#outbound.push(chunk);
    for (let packet = this.#outbound.next(); packet !== undefined; packet = this.#outbound.next()) {
      if (this.#hasSentConnect) this.#decodeRequest(packet);
      else this.#checker.connecting(connectRequest.decode(new Reader(packet)).lastZxidSeen);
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
    this.#pendingRequests.push(request);
    this.#checker.requested(request);
  }

  #decodeReply(packet: Uint8Array): void {
    const input = new Reader(packet);
    if (!this.#isConnected) {
      this.#isConnected = true;
      this.#checker.connected(this.#server);
      return;
    }
    const { xid, zxid, err } = replyHeader.decode(input);
    if (xid === XIDS.notification) {
      const { type, path } = watcherEvent.decode(input);
      this.#checker.notified(eventTypeOf(type) ?? "none", path);
      return;
    }
    const isUntracked = xid === XIDS.ping || xid === XIDS.auth;
    const request = isUntracked
      ? undefined
      : assertDefined(this.#pendingRequests.shift(), "a request");
    if (xid !== XIDS.auth) this.#checker.replied({ zxid, error: err, request });
  }
}
