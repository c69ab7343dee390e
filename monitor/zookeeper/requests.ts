/**
 * The request pipeline of a client with a session. Packets are processed in order, and responses
 * are sent in the same order. A read bypasses the queue when nothing is pending before it.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader, viewOf } from "../../cluster/wire/reader.ts";
import { ERRORS, type ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  authPacket,
  getSASLRequest,
  OPCODES,
  reconfigRequest,
} from "../../cluster/zookeeper/protocol/records.ts";
import { lastZxid } from "../tree/state.ts";
import {
  type CloseOptions,
  canQueueRequest,
  closeClient,
  dequeueRequest,
  enqueueRequest,
  pauseClient,
  resumeClient,
  setBacklog,
  touchSession,
} from "./connection.ts";
import { authenticate } from "./credentials.ts";
import { forwardHeldWrites, forwardNewWrite, scheduleSync } from "./forwarding.ts";
import { executeLocal } from "./local-requests.ts";
import { isOutputFull, writeReply } from "./output.ts";
import type { PendingRequest, RequestKind } from "./request-queue.ts";
import { isExpensiveRead, isReadThrottled, isWrite, routeOf } from "./request-queue.ts";
import type { Client, ServerState } from "./server-state.ts";
import { addLatency } from "./server-state.ts";

const HEADER_SIZE = 8;
const MAX_BACKLOGS_PER_STEP = 256;
/** ZooKeeper's response to SASL when it is disabled: a null token. */
const NULL_BUFFER = new Uint8Array([0xff, 0xff, 0xff, 0xff]);

interface ParsedRequest {
  readonly xid: number;
  readonly op: number;
  readonly body: Uint8Array;
}

/**
 * Processes packets until a limit is reached. The rest go to the client's backlog, and its socket
 * is paused.
 */
export function processPackets(
  state: ServerState,
  client: Client,
  packets: readonly Uint8Array[],
  nowMs: number,
): void {
  let processed = 0;
  if (client.backlog.length === 0 && client.phase === "open") {
    processed = processUntilFull(state, client, packets, nowMs);
  }
  if (client.ignoresInput || processed === packets.length) return;
  setBacklog(state, client, [...client.backlog, ...packets.slice(processed)]);
  if (client.phase === "open") state.backlogged.add(client);
  pauseClient(state, client);
}

/**
 * Resumes backlogged clients round-robin. The number visited is limited to keep each step short.
 */
export function processBacklogs(state: ServerState, nowMs: number): void {
  let visits = Math.min(MAX_BACKLOGS_PER_STEP, state.backlogged.size);
  if (visits < state.backlogged.size) state.hasFreedCapacity = true; // Continue in the next step.
  for (const client of state.backlogged) {
    if (visits === 0) return;
    visits -= 1;
    state.backlogged.delete(client);
    const { backlog } = client;
    const processed = processUntilFull(state, client, backlog, nowMs);
    if (client.ignoresInput) {
      setBacklog(state, client, []);
      continue;
    }
    if (processed > 0) {
      setBacklog(state, client, backlog.slice(processed));
      touchSession(state, client, nowMs);
    }
    if (client.backlog.length > 0) state.backlogged.add(client);
    else resumeClient(state, client);
  }
}

function processUntilFull(
  state: ServerState,
  client: Client,
  packets: readonly Uint8Array[],
  nowMs: number,
): number {
  let processed = 0;
  while (
    processed < packets.length &&
    canQueueRequest(state, client) &&
    !isOutputFull(state, client)
  ) {
    processPacket(state, client, packets[processed] as Uint8Array, nowMs);
    processed += 1;
    if (client.ignoresInput) return packets.length;
  }
  return processed;
}

function processPacket(
  state: ServerState,
  client: Client,
  packet: Uint8Array,
  nowMs: number,
): void {
  if (packet.byteLength < HEADER_SIZE) {
    closeClient(state, client, {
      how: "destroy",
      reason: "packet is shorter than the request header",
    });
    return;
  }
  const xid = int32At(packet, 0);
  const op = int32At(packet, 4);
  const parsed = { xid, op, body: viewOf(packet, HEADER_SIZE, packet.byteLength - HEADER_SIZE) };
  switch (routeOf(op)) {
    case "read":
      handleLocal(state, client, parsed, nowMs);
      return;
    case "write":
      handleWrite(state, client, parsed, nowMs);
      return;
    case "reconfig":
      handleReconfig(state, client, parsed, nowMs);
      return;
    case "close":
      handleWrite(state, client, { xid, op, body: EMPTY_BYTES }, nowMs);
      client.ignoresInput = true;
      return;
    case "sync":
      handleSync(state, client, parsed, nowMs);
      return;
    case "auth":
      handleAuth(state, client, parsed, nowMs);
      return;
    case "sasl":
      handleSasl(state, client, parsed, nowMs);
      return;
    case undefined:
      handleUnknown(state, client, parsed, nowMs);
      return;
  }
}

function handleLocal(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  if (client.requests.length > 0 || isReadThrottled(state, parsed.op)) {
    enqueueRequest(state, client, createPendingRequest("local", client, parsed, nowMs));
    if (isExpensiveRead(parsed.op)) client.expensiveReadCount += 1;
    if (client.requests.length === 1) state.throttledReaders.add(client);
    return;
  }
  const { error, response } = executeLocal(state, client, {
    op: parsed.op,
    body: parsed.body,
    identities: client.identities,
  });
  // Executing the request may have closed the connection.
  if (client.phase !== "open") return;
  const zxid = lastZxid(state.tree);
  writeReply(state, client, { xid: parsed.xid, zxid, error, response });
  recordResponse(state, client, { xid: parsed.xid, op: parsed.op, zxid, latencyMs: 0, nowMs });
}

function handleWrite(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  client.sequence += 1;
  const request = createPendingRequest("write", client, parsed, nowMs);
  enqueueRequest(state, client, request);
  forwardNewWrite(state, client, request);
}

/**
 * As in ZooKeeper, a malformed reconfig is the only write that fails without reaching the log or
 * consuming a zxid.
 */
function handleReconfig(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  if (tryDecode(() => reconfigRequest.decode(new Reader(parsed.body))) !== undefined) {
    handleWrite(state, client, parsed, nowMs);
    return;
  }
  queueResponse(state, client, parsed, { zxid: undefined, error: ERRORS.MARSHALLINGERROR, nowMs });
}

/**
 * As in ZooKeeper, an unknown opcode closes the connection but not the session. ZooKeeper responds
 * at once, which can lose earlier responses; Kelp responds in order.
 */
function handleUnknown(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  client.ignoresInput = true;
  const error = ERRORS.UNIMPLEMENTED;
  queueResponse(state, client, parsed, { zxid: -1, error, isLast: true, nowMs });
}

function handleSync(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  scheduleSync(state);
  const request = createPendingRequest("sync", client, parsed, nowMs);
  enqueueRequest(state, client, request);
  client.syncCount += 1;
  state.syncs.push({ tag: state.syncTag, client, request });
}

/** New identities apply immediately to later requests, but the reply is sent in order. */
function handleAuth(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  const credentials = tryDecode(() => authPacket.decode(new Reader(parsed.body)));
  if (credentials === undefined) {
    closeClient(state, client, { how: "destroy", reason: "malformed auth packet" });
    return;
  }
  const identities = authenticate(client, credentials, state.tree.settings.superDigest);
  if (identities !== undefined) {
    client.identities = identities;
    queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.OK, nowMs });
    return;
  }
  state.counts.authFailed += 1;
  client.ignoresInput = true;
  const error = ERRORS.AUTHFAILED;
  queueResponse(state, client, parsed, { zxid: 0, error, isLast: true, nowMs });
}

function handleSasl(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  nowMs: number,
): void {
  // ZooKeeper also closes the connection on a null token.
  if (tryDecode(() => getSASLRequest.decode(new Reader(parsed.body)))?.token === undefined) {
    closeClient(state, client, { how: "destroy", reason: "malformed SASL token" });
    return;
  }
  queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.OK, response: NULL_BUFFER, nowMs });
}

/** Queues a response that is already known. */
function queueResponse(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  result: {
    readonly zxid: number | undefined;
    readonly error: ErrorCode;
    readonly response?: Uint8Array;
    readonly isLast?: boolean;
    readonly nowMs: number;
  },
): void {
  const { zxid, error, response, isLast = false, nowMs } = result;
  const request = createPendingRequest("settled", client, { ...parsed, body: EMPTY_BYTES }, nowMs);
  enqueueRequest(state, client, { ...request, zxid, error, response, isLast });
  sendReadyResponses(state, client, nowMs);
}

/** Sends the responses that are ready at the front of the queue. */
export function sendReadyResponses(state: ServerState, client: Client, nowMs: number): void {
  const { expensiveReadCount } = client;
  drainQueue(state, client, nowMs);
  if (client.expensiveReadCount < expensiveReadCount) forwardHeldWrites(state, client);
}

function drainQueue(state: ServerState, client: Client, nowMs: number): void {
  for (;;) {
    const first = client.requests.first();
    if (first === undefined || first.kind === "write" || first.kind === "sync") return;
    if (first.kind === "local") {
      if (isReadThrottled(state, first.op)) {
        state.throttledReaders.add(client);
        return;
      }
      // If later writes are in flight, the read must run now, before they are applied.
      // `maxOutputBytes` still bounds the output.
      if (isOutputFull(state, client) && client.requests.forwardedCount === 0) return;
      const { error, response } = executeLocal(state, client, first);
      if (client.phase !== "open") return;
      first.error = error;
      first.response = response;
    }
    const { xid, op, error, response, isLast } = first;
    const zxid = first.zxid ?? lastZxid(state.tree);
    writeReply(state, client, { xid, zxid, error, response });
    if (client.phase !== "open") return;
    recordResponse(state, client, { xid, op, zxid, latencyMs: nowMs - first.receivedMs, nowMs });
    dequeueRequest(state, client);
    if (isExpensiveRead(op)) client.expensiveReadCount -= 1;
    if (!isLast) continue;
    closeClient(state, client, { how: "end", ...describeClose(first) });
    return;
  }
}

function describeClose({ op, error }: PendingRequest): Pick<CloseOptions, "reason" | "level"> {
  if (error === ERRORS.AUTHFAILED) return { reason: "authentication failed", level: "warn" };
  if (error === ERRORS.SESSIONEXPIRED) return { reason: "session expired" };
  return { reason: `closed after the response to opcode ${op}`, level: "debug" };
}

function recordResponse(
  state: ServerState,
  { counts }: Client,
  result: {
    readonly xid: number;
    readonly op: number;
    readonly zxid: number;
    readonly latencyMs: number;
    readonly nowMs: number;
  },
): void {
  const { xid, op, zxid, latencyMs, nowMs } = result;
  if (xid >= 0) counts.lastXid = xid;
  counts.lastOp = op;
  counts.lastZxid = zxid;
  counts.lastResponseMs = nowMs;
  counts.lastLatencyMs = latencyMs;
  addLatency(counts.latency, latencyMs);
  addLatency(state.counts.latency, latencyMs);
  addLatency(isWrite(op) ? state.counts.writeLatency : state.counts.readLatency, latencyMs);
}

function createPendingRequest(
  kind: RequestKind,
  client: Client,
  { xid, op, body }: ParsedRequest,
  nowMs: number,
): PendingRequest {
  const { identities, sequence } = client;
  return {
    kind,
    xid,
    op,
    body,
    identities,
    receivedMs: nowMs,
    sequence,
    zxid: undefined,
    error: ERRORS.OK,
    response: undefined,
    isForwarded: false,
    isLast: op === OPCODES.closeSession,
  };
}

/** Returns undefined if decoding fails. */
function tryDecode<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

function int32At(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)
  );
}
