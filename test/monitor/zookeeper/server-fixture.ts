/**
 * Fixture: a server core with its own tree, and clients that speak the wire protocol. Forwarded
 * entries wait until `commit` applies them, so tests can drop, duplicate or split them.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Codec, encode, type TypeOf } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { Writer } from "../../../cluster/wire/writer.ts";
import { OPERATIONS, type OperationName } from "../../../cluster/zookeeper/client/operations.ts";
import { PacketDecoder } from "../../../cluster/zookeeper/protocol/packets.ts";
import {
  type ConnectRequest,
  type ConnectResponse,
  connectRequest,
  connectResponse,
  eventTypeOf,
  replyHeader,
  requestHeader,
  type WatcherEvent,
  watcherEvent,
  XIDS,
} from "../../../cluster/zookeeper/protocol/records.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import type { ConnectionRef } from "../../../monitor/tree/session-table.ts";
import { lastZxid, type Tree } from "../../../monitor/tree/state.ts";
import { applyBatch, applyEntry, createTree } from "../../../monitor/tree/tree.ts";
import { onEntryApplied } from "../../../monitor/zookeeper/applied.ts";
import { type ServerEvent, stepServer } from "../../../monitor/zookeeper/server-core.ts";
import {
  createServer,
  type ServerEffect,
  type ServerLimits,
  type ServerOptions,
  type ServerState,
} from "../../../monitor/zookeeper/server-state.ts";

export const SERVER = 77;

export type Received =
  | {
      readonly kind: "reply";
      readonly xid: number;
      readonly zxid: number;
      readonly err: number;
      readonly body: Uint8Array;
    }
  | { readonly kind: "event"; readonly type: string; readonly path: string; readonly zxid: number };

export class TestClient {
  readonly fixture: ServerFixture;
  readonly id: number;
  /** Packets received since the last `take`. */
  received: Received[] = [];
  text = "";
  session = 0n;
  connected: ConnectResponse | undefined;
  state: "open" | "ended" | "destroyed" = "open";
  isPaused = false;
  isTextMode = false;
  readonly #decoder = new PacketDecoder(1 << 24);
  #xid = 0;

  constructor(fixture: ServerFixture, id: number) {
    this.fixture = fixture;
    this.id = id;
  }

  receive(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) {
      if (this.isTextMode) this.text += Buffer.from(chunk).toString();
      else this.#decoder.push(chunk);
    }
    if (this.isTextMode) return;
    for (let packet = this.#decoder.next(); packet !== undefined; packet = this.#decoder.next()) {
      this.#receivePacket(packet);
    }
  }

  #receivePacket(packet: Uint8Array): void {
    const input = new Reader(packet);
    if (this.connected === undefined) {
      this.connected = connectResponse.decode(input);
      this.session = this.connected.sessionId;
      return;
    }
    const { xid, zxid, err } = replyHeader.decode(input);
    if (xid === XIDS.notification) {
      const event: WatcherEvent = watcherEvent.decode(input);
      const type = eventTypeOf(event.type) ?? "?";
      this.received.push({ kind: "event", type, path: event.path, zxid });
      return;
    }
    this.received.push({ kind: "reply", xid, zxid, err, body: input.raw(input.remaining) });
  }

  connect(options: Partial<ConnectRequest> = {}): void {
    this.connected = undefined;
    this.send(connectPacket(options));
  }

  send(...packets: Uint8Array[]): void {
    this.fixture.step({ type: "clientPackets", client: this.id, packets });
  }

  /** Sends a request and returns its xid. */
  request<N extends OperationName>(
    name: N,
    request: TypeOf<(typeof OPERATIONS)[N]["request"]>,
    xid = this.nextXid(),
  ): number {
    this.send(this.packet(name, request, xid));
    return xid;
  }

  nextXid(): number {
    this.#xid += 1;
    return this.#xid;
  }

  packet<N extends OperationName>(
    name: N,
    request: TypeOf<(typeof OPERATIONS)[N]["request"]>,
    xid = this.nextXid(),
  ): Uint8Array {
    const { code, request: codec } = OPERATIONS[name];
    return rawPacket(xid, code, encode(codec as Codec<unknown>, request));
  }

  /**
   * Returns and clears the received packets as strings, such as "xid=1 error=0" for a reply
   * and "/a nodeCreated" for a watch event.
   */
  take(): string[] {
    return this.received
      .splice(0)
      .map((packet) =>
        packet.kind === "event"
          ? `${packet.path} ${packet.type}`
          : `xid=${packet.xid} error=${packet.err}`,
      );
  }

  lastReply(): Extract<Received, { kind: "reply" }> {
    const reply = this.received.findLast((packet) => packet.kind === "reply");
    if (reply?.kind !== "reply") throw new Error("no reply was received");
    return reply;
  }

  /** Reports that the socket has sent all but `queuedBytes` of the output. */
  drain(queuedBytes = 0): void {
    this.fixture.step({ type: "clientDrained", client: this.id, queuedBytes });
  }

  close(): void {
    this.fixture.step({ type: "clientClosed", client: this.id });
  }
}

export function connectPacket(options: Partial<ConnectRequest> = {}): Uint8Array {
  return encode(connectRequest, {
    protocolVersion: 0,
    lastZxidSeen: 0,
    timeOut: 10_000,
    sessionId: 0n,
    passwd: new Uint8Array(16),
    readOnly: false,
    ...options,
  });
}

export function rawPacket(xid: number, type: number, body: Uint8Array): Uint8Array {
  const out = new Writer();
  requestHeader.encode(out, { xid, type });
  out.raw(body);
  return out.finish();
}

export interface ServerFixtureOptions {
  readonly limits?: Partial<ServerLimits>;
  readonly commands?: readonly string[];
  readonly isServing?: boolean;
  readonly server?: Partial<ServerOptions>;
}

/** The client's connection as log entries identify it. */
export function connectionOf({ id }: TestClient): ConnectionRef {
  return { serverId: SERVER, connection: id };
}

export class ServerFixture {
  readonly tree: Tree = createTree();
  readonly server: ServerState;
  readonly clients = new Map<number, TestClient>();
  /** Entries forwarded but not yet applied. */
  forwarded: Entry[] = [];
  syncs: number[] = [];
  logs: string[] = [];
  nowMs = 1_000;
  #nextClient = 1;
  #index = 0;

  constructor(options: ServerFixtureOptions = {}) {
    this.server = createServer(
      {
        serverId: SERVER,
        tree: this.tree,
        minSessionTimeoutMs: 4_000,
        maxSessionTimeoutMs: 40_000,
        commandWhitelist: new Set(options.commands ?? ["*"]),
        limits: options.limits ?? {},
        ...options.server,
      },
      this.nowMs,
    );
    this.apply([]);
    if (options.isServing !== false) this.step({ type: "servingChanged", isServing: true });
  }

  get zxid(): number {
    return lastZxid(this.tree);
  }

  open(address = "10.0.0.1:5000"): TestClient {
    const id = this.#nextClient++;
    const client = new TestClient(this, id);
    this.clients.set(id, client);
    const password = new Uint8Array(16).fill(id);
    this.step({ type: "clientOpened", client: id, address, password });
    return client;
  }

  /** Opens a connection and completes its handshake. */
  session(options: Partial<ConnectRequest> = {}): TestClient {
    const client = this.open();
    client.connect(options);
    this.commit();
    return client;
  }

  step(event: ServerEvent | { type: "tick"; lateMs: number }): void {
    this.perform(stepServer(this.server, event, this.nowMs));
  }

  tick(elapsedMs: number, lateMs = 0): void {
    this.nowMs += elapsedMs;
    this.step({ type: "tick", lateMs });
  }

  /** Applies forwarded entries until none remain. */
  commit(): void {
    while (this.forwarded.length > 0) this.apply(this.forwarded.splice(0));
  }

  /** Applies entries as one batch. */
  apply(entries: readonly Entry[]): void {
    const batch = {
      epoch: 1,
      index: this.#index++,
      wallMs: 1_700_000_000_000 + this.nowMs,
      entries: [],
    };
    const { isRejected } = applyBatch(this.tree, batch);
    if (isRejected) throw new Error("the batch was rejected");
    for (const entry of entries) {
      onEntryApplied(this.server, entry, applyEntry(this.tree, entry, batch), this.nowMs);
    }
    this.step({ type: "applied" });
  }

  finishSyncs(): void {
    for (const syncId of this.syncs.splice(0)) this.step({ type: "syncDone", syncId });
  }

  perform(effects: readonly ServerEffect[]): void {
    for (const effect of effects) {
      switch (effect.type) {
        case "forward":
          this.forwarded.push(...effect.entries);
          break;
        case "sync":
          this.syncs.push(effect.syncId);
          break;
        case "log":
          this.logs.push(effect.message);
          break;
        case "write":
          this.#client(effect.client).receive(effect.chunks);
          break;
        case "pause":
        case "resume":
          this.#client(effect.client).isPaused = effect.type === "pause";
          break;
        case "end":
        case "destroy":
          this.#client(effect.client).state = effect.type === "end" ? "ended" : "destroyed";
          break;
      }
    }
  }

  #client(id: number): TestClient {
    return assertDefined(this.clients.get(id), `client ${id}`);
  }
}

/** A serving server with one client that has a session. */
export function withClient(options: ServerFixtureOptions = {}) {
  const fixture = new ServerFixture(options);
  return { fixture, client: fixture.session() };
}
