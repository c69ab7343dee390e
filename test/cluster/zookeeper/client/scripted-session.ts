/** Drives a session core with scripted server packets, and formats its effects as short strings. */
import { createPrng } from "../../../../cluster/base/prng.ts";
import type { Tick } from "../../../../cluster/runtime/core.ts";
import { type Codec, encode } from "../../../../cluster/wire/codec.ts";
import { Reader } from "../../../../cluster/wire/reader.ts";
import { OPERATIONS, type OperationName } from "../../../../cluster/zookeeper/client/operations.ts";
import { stepSession } from "../../../../cluster/zookeeper/client/session-core.ts";
import {
  createSessionState,
  type SessionConfig,
  type SessionEffect,
  type SessionEvent,
  type SessionState,
} from "../../../../cluster/zookeeper/client/session-state.ts";
import { PacketDecoder } from "../../../../cluster/zookeeper/protocol/packets.ts";
import {
  connectRequest,
  connectResponse,
  EVENT_TYPES,
  type EventType,
  KEEPER_STATES,
  replyHeader,
  requestHeader,
  watcherEvent,
  XIDS,
} from "../../../../cluster/zookeeper/protocol/records.ts";
import { opName } from "../protocol/op-name.ts";

const SESSION = 0x0100_0000_0000_0007n;

export class ScriptedSession {
  readonly state: SessionState;
  nowMs = 0;

  constructor(
    config: Partial<SessionConfig> & { servers?: readonly string[]; seed?: number } = {},
  ) {
    const { servers = ["a:1"], seed = 1, ...rest } = config;
    this.state = createSessionState({ ...rest, servers, prng: createPrng(seed) });
  }

  step(event: SessionEvent | Tick): string[] {
    return this.effects(event).map(formatEffect);
  }

  effects(event: SessionEvent | Tick): SessionEffect[] {
    return stepSession(this.state, event, this.nowMs);
  }

  tickAt(nowMs: number, lateMs = 0): string[] {
    this.nowMs = nowMs;
    return this.step({ type: "tick", lateMs });
  }

  /** Completes the connection attempt in progress. */
  finishConnecting(): string[] {
    this.step({ type: "connected", attempt: this.state.attempt });
    return this.receiveConnectResponse();
  }

  /** Takes a new core through the connect handshake. */
  connect(timeOut = 9000): string[] {
    return [
      ...this.tickAt(this.nowMs),
      ...this.step({ type: "connected", attempt: this.state.attempt }),
      ...this.receiveConnectResponse(timeOut),
    ];
  }

  receiveConnectResponse(timeOut = 9000, sessionId = SESSION): string[] {
    return this.packet(connectResponsePacket(timeOut, sessionId));
  }

  packet(packet: Uint8Array): string[] {
    return this.step({ type: "packetReceived", attempt: this.state.attempt, packet });
  }

  reply(
    operation: OperationName,
    xid: number,
    options: { zxid?: number; err?: number; body?: unknown } = {},
  ): string[] {
    return this.packet(replyPacket(operation, xid, options));
  }

  event(type: EventType, path: string): string[] {
    return this.packet(eventPacket(type, path));
  }

  request(id: number, operation: OperationName, path: string, more: object = {}): string[] {
    const body = { path, watch: false, version: -1, data: undefined, ...more };
    return this.step({ type: "requested", id, operation, body, path, ...more });
  }

  loseConnection(): string[] {
    return this.step({ type: "disconnected", attempt: this.state.attempt, reason: "gone" });
  }
}

export function connectedSession(config?: ConstructorParameters<typeof ScriptedSession>[0]) {
  const session = new ScriptedSession(config);
  session.connect();
  return session;
}

export function connectResponsePacket(timeOut = 9000, sessionId = SESSION): Uint8Array {
  const passwd = new Uint8Array(16).fill(7);
  return encode(connectResponse, {
    protocolVersion: 0,
    timeOut,
    sessionId,
    passwd,
    readOnly: false,
  });
}

export function eventPacket(type: EventType, path: string): Uint8Array {
  const header = encode(replyHeader, { xid: XIDS.notification, zxid: -1, err: 0 });
  const event = { type: EVENT_TYPES[type], state: KEEPER_STATES.SyncConnected, path };
  return Buffer.concat([header, encode(watcherEvent, event)]);
}

export function replyPacket(
  operation: OperationName,
  xid: number,
  { zxid = 1, err = 0, body = {} }: { zxid?: number; err?: number; body?: unknown } = {},
): Uint8Array {
  const header = encode(replyHeader, { xid, zxid, err });
  if (err !== 0) return header;
  return Buffer.concat([header, encode(OPERATIONS[operation].response as Codec<unknown>, body)]);
}

function formatEffect(effect: SessionEffect): string {
  switch (effect.type) {
    case "connect":
      return `connect ${effect.server}`;
    case "disconnect":
      return "disconnect";
    case "send":
      return `send ${formatPacket(effect.packet)}`;
    case "reply": {
      const { id, outcome } = effect;
      if (outcome.type === "serverError") return `reply ${id} error ${outcome.code}`;
      return `reply ${id} ${outcome.type === "ok" ? "ok" : outcome.kind}`;
    }
    case "notify":
      return `notify ${effect.watchers.length} ${effect.event.type} ${effect.event.path}`;
    case "statusChanged":
      return effect.status;
  }
}

/** Formats a length-prefixed packet. */
export function formatPacket(sent: Uint8Array): string {
  const decoder = new PacketDecoder();
  decoder.push(sent);
  const input = new Reader(decoder.next() ?? new Uint8Array());
  const { xid, type } = requestHeader.decode(input);
  const name = opName(type);
  // A ConnectRequest has no header. Its protocol version, 0, is read as the xid.
  if (xid === 0) return formatConnectRequest(sent);
  const body = OPERATIONS[name as OperationName].request.decode(input) as object;
  if (name === "setWatches" || name === "setWatches2") {
    const lists = Object.entries(body).map(([, list]) => String(list));
    return `${xid} ${name} ${lists.join(";")}`;
  }
  return "path" in body ? `${xid} ${name} ${body.path}` : `${xid} ${name}`;
}

function formatConnectRequest(sent: Uint8Array): string {
  const { sessionId, lastZxidSeen, timeOut } = connectRequest.decode(new Reader(sent.subarray(4)));
  return `ConnectRequest ${sessionId.toString(16)} ${lastZxidSeen} ${timeOut}`;
}
