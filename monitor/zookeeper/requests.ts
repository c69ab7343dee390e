/**
 * The request pipeline of a client with a session. Packets are processed in order, and responses
 * are sent in the same order. A read bypasses the queue when nothing is pending before it.
 */

import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { viewOf } from "../../cluster/wire/reader.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  authPacket,
  getSASLRequest,
  OPCODES,
  reconfigRequest,
  setSASLResponse,
  XIDS,
} from "../../cluster/zookeeper/protocol/records.ts";
import { lastZxid } from "../tree/state.ts";
import { isReadThrottled, mustPause } from "./admission.ts";
import {
  canQueueRequest,
  dequeueRequest,
  destroyClient,
  endClient,
  enqueueRequest,
  pauseClient,
  resumeClient,
  setBacklog,
  touchSession,
} from "./connection.ts";
import { authenticate, hasRequiredAuth } from "./credentials.ts";
import { forwardHeldWrites, forwardNewWrite, scheduleSync } from "./forwarding.ts";
import { tryDecode } from "./handshake.ts";
import { executeLocal } from "./local-requests.ts";
import { isOutputFull, writeReply } from "./output.ts";
import { hasLocalSession } from "./read-only.ts";
import type { PendingRequest, RequestKind } from "./request-queue.ts";
import { isExpensiveRead, isWrite, routeOf } from "./request-queue.ts";
import { evaluateSaslToken } from "./sasl.ts";
import type { Client, ServerState } from "./server-state.ts";
import { addLatency } from "./server-state.ts";

const HEADER_SIZE = 8;
const MAX_BACKLOGS_PER_STEP = 256;
/** ZooKeeper's response to SASL when it is disabled or has failed: a null token. */
const NULL_BUFFER = new Uint8Array([0xff, 0xff, 0xff, 0xff]);

type ParsedRequest = Pick<PendingRequest, "xid" | "op" | "body" | "receivedAtMs">;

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
  let processedCount = 0;
  if (client.backlog.length === 0 && client.phase === "open") {
    processedCount = processUntilFull(state, client, packets, nowMs);
  }
  if (client.ignoresInput) return;
  if (processedCount < packets.length)
    setBacklog(state, client, [...client.backlog, ...packets.slice(processedCount)]);
  if (!mustPause(state, client)) return;
  if (client.phase === "open") state.backloggedClients.add(client);
  pauseClient(state, client);
}

/**
 * Resumes backlogged clients round-robin. Each call visits a limited number of clients, so that
 * handling one event does not block the event loop for long.
 */
export function processBacklogs(state: ServerState, nowMs: number): void {
  let remainingTurns = Math.min(MAX_BACKLOGS_PER_STEP, state.backloggedClients.size);
  // If some clients get no turn now, run again when the server handles its next event.
  if (remainingTurns < state.backloggedClients.size) state.shouldRetryThrottled = true;
  for (const client of state.backloggedClients) {
    if (remainingTurns === 0) return;
    remainingTurns -= 1;
    state.backloggedClients.delete(client);
    const { backlog } = client;
    const processedCount = processUntilFull(state, client, backlog, nowMs);
    if (client.ignoresInput) {
      setBacklog(state, client, []);
      continue;
    }
    if (processedCount > 0) {
      setBacklog(state, client, backlog.slice(processedCount));
      touchSession(state, client, nowMs);
    }
    if (mustPause(state, client)) state.backloggedClients.add(client);
    else resumeClient(state, client);
  }
}

function processUntilFull(
  state: ServerState,
  client: Client,
  packets: readonly Uint8Array[],
  nowMs: number,
): number {
  let processedCount = 0;
  while (
    processedCount < packets.length &&
    canQueueRequest(state, client) &&
    !isOutputFull(state, client)
  ) {
    processPacket(state, client, packets[processedCount] as Uint8Array, nowMs);
    processedCount += 1;
    if (client.ignoresInput) return packets.length;
  }
  return processedCount;
}

function processPacket(
  state: ServerState,
  client: Client,
  packet: Uint8Array,
  nowMs: number,
): void {
  if (packet.byteLength < HEADER_SIZE) {
    destroyClient(state, client, "packet is shorter than the request header");
    return;
  }
  const op = int32At(packet, 4);
  // As in ZooKeeper, the response to a ping has the reserved xid even if the request does not.
  const xid = op === OPCODES.ping ? XIDS.ping : int32At(packet, 0);
  const body = viewOf(packet, HEADER_SIZE, packet.byteLength - HEADER_SIZE);
  const parsed = { xid, op, body, receivedAtMs: nowMs };
  const route = routeOf(op);
  if (route !== "auth" && route !== "sasl" && !maySendRequests(state, client)) {
    rejectUnauthenticated(state, client, { ...parsed, xid: int32At(packet, 0) });
    return;
  }
  if (hasLocalSession(client) && (isWrite(op) || route === "sync")) {
    handleWithoutQuorum(state, client, parsed);
    return;
  }
  switch (route) {
    case "read":
      handleLocal(state, client, parsed);
      return;
    case "write":
      handleWrite(state, client, parsed);
      return;
    case "reconfig":
      handleReconfig(state, client, parsed);
      return;
    case "close":
      handleWrite(state, client, { ...parsed, body: EMPTY_BYTES });
      client.ignoresInput = true;
      return;
    case "sync":
      handleSync(state, client, parsed);
      return;
    case "auth":
      handleAuth(state, client, parsed);
      return;
    case "sasl":
      handleSasl(state, client, parsed);
      return;
    case undefined:
      // As in ZooKeeper, an unknown opcode closes the connection but not the session. ZooKeeper
      // responds at once, which can lose earlier responses; Kelp responds in order.
      client.ignoresInput = true;
      queueResponse(state, client, parsed, { zxid: -1, error: ERRORS.UNIMPLEMENTED, isLast: true });
      return;
  }
}

function maySendRequests({ options: { requiredAuth } }: ServerState, client: Client): boolean {
  return requiredAuth === undefined || hasRequiredAuth(requiredAuth, client.identities);
}

/** As in ZooKeeper, the error is the same for all schemes, and the session is left to expire. */
function rejectUnauthenticated(state: ServerState, client: Client, parsed: ParsedRequest): void {
  state.counts.authFailures += 1;
  client.ignoresInput = true;
  const error = ERRORS.SESSIONCLOSEDREQUIRESASLAUTH;
  queueResponse(state, client, parsed, { zxid: 0, error, isLast: true });
}

/** Handles a local session's request that would need the leader. Only closeSession succeeds. */
function handleWithoutQuorum(state: ServerState, client: Client, parsed: ParsedRequest): void {
  const isLast = parsed.op === OPCODES.closeSession;
  if (isLast) client.ignoresInput = true;
  const error = isLast ? ERRORS.OK : ERRORS.NOTREADONLY;
  queueResponse(state, client, parsed, { zxid: undefined, error, isLast });
}

function handleLocal(state: ServerState, client: Client, parsed: ParsedRequest): void {
  if (client.requests.length > 0 || isReadThrottled(state, client, parsed.op)) {
    enqueueRequest(state, client, createPendingRequest("local", client, parsed));
    if (isExpensiveRead(parsed.op)) client.expensiveReadCount += 1;
    if (client.requests.length === 1) state.throttledReaders.add(client);
    return;
  }
  const { xid, op, body, receivedAtMs: nowMs } = parsed;
  const { identities } = client;
  const { error, response } = executeLocal(state, client, { op, body, identities });
  // Executing the request may have closed the connection.
  if (client.phase !== "open") return;
  const zxid = lastZxid(state.tree);
  writeReply(state, client, { xid, zxid, error, response });
  recordResponse(state, client, { xid, op, zxid, latencyMs: 0, nowMs });
}

function handleWrite(state: ServerState, client: Client, parsed: ParsedRequest): void {
  client.sequence += 1;
  const request = createPendingRequest("write", client, parsed);
  enqueueRequest(state, client, request);
  forwardNewWrite(state, client, request);
}

/**
 * As in ZooKeeper, a malformed reconfig is the only write that fails without reaching the log or
 * consuming a zxid.
 */
function handleReconfig(state: ServerState, client: Client, parsed: ParsedRequest): void {
  if (tryDecode(reconfigRequest, parsed.body) !== undefined) {
    handleWrite(state, client, parsed);
    return;
  }
  queueResponse(state, client, parsed, { zxid: undefined, error: ERRORS.MARSHALLINGERROR });
}

function handleSync(state: ServerState, client: Client, parsed: ParsedRequest): void {
  scheduleSync(state);
  const request = createPendingRequest("sync", client, parsed);
  enqueueRequest(state, client, request);
  client.syncCount += 1;
  state.syncs.push({ syncId: state.lastSyncId, client, request });
}

/** New identities apply immediately to later requests, but the reply is sent in order. */
function handleAuth(state: ServerState, client: Client, parsed: ParsedRequest): void {
  const credentials = tryDecode(authPacket, parsed.body);
  if (credentials === undefined) {
    destroyClient(state, client, "malformed auth packet");
    return;
  }
  const superDigests = [state.tree.settings.superDigest, ...(state.options.superDigests ?? [])];
  const identities = authenticate(client, credentials, superDigests, state.options.roleDigests);
  if (identities !== undefined) {
    client.identities = identities;
    queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.OK });
    return;
  }
  state.counts.authFailures += 1;
  client.ignoresInput = true;
  queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.AUTHFAILED, isLast: true });
}

function handleSasl(state: ServerState, client: Client, parsed: ParsedRequest): void {
  // ZooKeeper also closes the connection on a null token.
  const token = tryDecode(getSASLRequest, parsed.body)?.token;
  if (token === undefined) {
    destroyClient(state, client, "malformed SASL token");
    return;
  }
  const { sasl, requiredAuth } = state.options;
  if (sasl === undefined) {
    queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.OK, response: NULL_BUFFER });
    return;
  }
  const wasFinished = client.sasl.phase === "finished";
  const result = evaluateSaslToken(sasl, client, token);
  if ("token" in result) {
    const response = encode(setSASLResponse, { token: result.token });
    queueResponse(state, client, parsed, { zxid: 0, error: ERRORS.OK, response });
    return;
  }
  // Report one failure per connection: a client that stays connected could flood the log.
  if (!wasFinished) {
    state.counts.authFailures += 1;
    const message = `SASL authentication failed: ${result.problem}`;
    state.effects.push({
      type: "log",
      level: "warn",
      message,
      fields: { address: client.address },
    });
  }
  const optionalError = sasl.allowFailedClients ? ERRORS.OK : ERRORS.AUTHFAILED;
  const isRequired = requiredAuth?.schemes.includes("sasl") === true;
  const error = isRequired ? ERRORS.SESSIONCLOSEDREQUIRESASLAUTH : optionalError;
  const isLast = error !== ERRORS.OK;
  if (isLast) client.ignoresInput = true;
  queueResponse(state, client, parsed, { zxid: 0, error, response: NULL_BUFFER, isLast });
}

/** Queues a response that is already known. */
function queueResponse(
  state: ServerState,
  client: Client,
  parsed: ParsedRequest,
  result: Pick<PendingRequest, "zxid" | "error"> &
    Partial<Pick<PendingRequest, "response" | "isLast">>,
): void {
  const { zxid, error, response, isLast = false } = result;
  const request = createPendingRequest("completed", client, { ...parsed, body: EMPTY_BYTES });
  enqueueRequest(state, client, { ...request, zxid, error, response, isLast });
  sendReadyResponses(state, client, parsed.receivedAtMs);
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
      if (isReadThrottled(state, client, first.op)) {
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
    recordResponse(state, client, { xid, op, zxid, latencyMs: nowMs - first.receivedAtMs, nowMs });
    dequeueRequest(state, client);
    if (isExpensiveRead(op)) client.expensiveReadCount -= 1;
    if (!isLast) continue;
    if (error === ERRORS.AUTHFAILED) endClient(state, client, "authentication failed", "warn");
    else if (error === ERRORS.SESSIONCLOSEDREQUIRESASLAUTH)
      endClient(state, client, "the client has not authenticated with a required scheme", "warn");
    else if (error === ERRORS.SESSIONEXPIRED) endClient(state, client, "session expired");
    else endClient(state, client, `closed after the response to opcode ${op}`, "debug");
    return;
  }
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
  counts.lastResponseAtMs = nowMs;
  counts.lastLatencyMs = latencyMs;
  addLatency(counts.latency, latencyMs);
  addLatency(state.counts.latency, latencyMs);
  addLatency(isWrite(op) ? state.counts.writeLatency : state.counts.readLatency, latencyMs);
}

function createPendingRequest(
  kind: RequestKind,
  client: Client,
  parsed: ParsedRequest,
): PendingRequest {
  const { xid, op, body, receivedAtMs } = parsed;
  const { identities, sequence } = client;
  return {
    kind,
    xid,
    op,
    body,
    identities,
    receivedAtMs,
    sequence,
    zxid: undefined,
    error: ERRORS.OK,
    response: undefined,
    isForwarded: false,
    isLast: op === OPCODES.closeSession,
  };
}

function int32At(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)
  );
}
