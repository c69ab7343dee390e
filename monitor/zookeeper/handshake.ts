/**
 * The session handshake. A connect request becomes a createSession or attachSession entry, and the
 * response is sent once that entry is applied locally. Other packets from the client wait until
 * then.
 *
 * Only the log decides whether a session is alive and its password is correct, so a lagging member
 * cannot accept a session that has expired (invariant M7).
 */
import { encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  type ConnectRequest,
  connectRequest,
  connectResponse,
  NO_SESSION,
  PASSWORD_SIZE,
  PROTOCOL_VERSION,
} from "../../cluster/zookeeper/protocol/records.ts";
import type { Entry, EntryOf, Outcome } from "../tree/batch.ts";
import type { ConnectionRef, SessionId } from "../tree/session-table.ts";
import { lastZxid } from "../tree/state.ts";
import { destroyClient, endClient, resumeClient } from "./connection.ts";
import { initialIdentities } from "./credentials.ts";
import { writeRaw } from "./output.ts";
import { hasLocalSession, localSessionId } from "./read-only.ts";
import type { Client, ServerState } from "./server-state.ts";

const LENGTH_PREFIX_SIZE = 4;
const NO_PASSWORD = new Uint8Array(PASSWORD_SIZE);

/** Handles a client's first packet. */
export function startHandshake(state: ServerState, client: Client, packet: Uint8Array): void {
  const request = tryDecode(connectRequest, packet);
  if (request === undefined) {
    destroyClient(state, client, "the first packet is not a connect request");
    return;
  }
  const zxid = lastZxid(state.tree);
  if (request.lastZxidSeen > zxid) {
    const reason =
      `the client has seen zxid 0x${request.lastZxidSeen.toString(16)}, but this server is at ` +
      `0x${zxid.toString(16)}; the client must try another server`;
    destroyClient(state, client, reason);
    return;
  }
  state.counts.connectRequests += 1;
  client.timeoutMs = negotiateTimeout(state, request);
  client.sentReadOnly = request.readOnly !== undefined;
  client.identities = initialIdentities(client.address, client.identities);
  const entry = buildSessionEntry(state, client, request);
  if (entry === undefined) {
    rejectSession(state, client, "invalid session id or password");
    return;
  }
  if (state.isReadOnly) {
    openLocalSession(state, client, request);
    return;
  }
  client.phase = "connecting";
  client.handshakeEntry = entry;
  state.entriesToForward.push(entry);
}

function openLocalSession(state: ServerState, client: Client, request: ConnectRequest): void {
  if (request.readOnly !== true) {
    destroyClient(state, client, "this server has no quorum and is read-only", "debug");
  } else if (request.sessionId !== NO_SESSION) {
    // Without a quorum, this member can neither renew the session nor declare it expired.
    destroyClient(state, client, "a session cannot be resumed in read-only mode", "debug");
  } else {
    client.session = localSessionId(state, client);
    client.phase = "open";
    writeResponse(state, client, client.password);
  }
}

/** Completes the handshake with the outcome of its log entry. */
export function finishHandshake(
  state: ServerState,
  client: Client,
  outcome: Outcome,
  nowMs: number,
): void {
  const entry = client.handshakeEntry;
  if (entry === undefined) return;
  client.handshakeEntry = undefined;
  const session = outcome.session ?? 0;
  if (outcome.error !== ERRORS.OK || session === 0) {
    rejectSession(state, client, `session rejected with error ${outcome.error}`);
    return;
  }
  const previousClient = state.clientsBySession.get(session);
  if (previousClient !== undefined && previousClient !== client) {
    destroyClient(state, previousClient, "session moved to a new connection");
  }
  if (entry.type === "attachSession") state.counts.reattachments += 1;
  client.session = session;
  client.phase = "open";
  client.lastActivityAtMs = nowMs;
  client.isTouched = true;
  state.touchedSessions.push(session);
  state.clientsBySession.set(session, client);
  const password =
    entry.type === "attachSession" || entry.type === "createSession" ? entry.password : NO_PASSWORD;
  writeResponse(state, client, password);
  if (client.backlog.length > 0) state.backloggedClients.add(client);
  else resumeClient(state, client);
  state.shouldRetryThrottled = true;
}

/**
 * Chooses the session timeout. Sessions are created before clients authenticate, so no sessions can
 * be reserved for the cluster's daemons. Instead, new sessions get the minimum timeout while the
 * session count is high, so that abandoned ones expire before they can fill the table. An existing
 * session keeps its timeout, because its locks depend on it.
 */
function negotiateTimeout({ options, limits, tree }: ServerState, request: ConnectRequest): number {
  const { minSessionTimeoutMs, maxSessionTimeoutMs } = options;
  const timeoutMs = Math.min(Math.max(request.timeOut, minSessionTimeoutMs), maxSessionTimeoutMs);
  if (tree.sessions.count < limits.minTimeoutSessionCount) return timeoutMs;
  if (request.sessionId === NO_SESSION) return minSessionTimeoutMs;
  return tree.sessions.find(Number(request.sessionId))?.timeoutMs ?? timeoutMs;
}

/** Returns undefined if the session id or password cannot be one that Kelp issued. */
function buildSessionEntry(
  state: ServerState,
  client: Client,
  { sessionId, passwd }: ConnectRequest,
): Entry | undefined {
  const connectionRef = { serverId: state.options.serverId, connection: client.id };
  const { timeoutMs } = client;
  if (sessionId === NO_SESSION) {
    return { type: "createSession", ...connectionRef, timeoutMs, password: client.password };
  }
  const session = Number(sessionId);
  const isValidId = session > 0 && Number.isSafeInteger(session);
  if (!isValidId || passwd?.byteLength !== PASSWORD_SIZE) return undefined;
  // Copy, so that the password does not keep the socket buffer alive.
  const password = Uint8Array.from(passwd);
  const from = currentConnection(state, session);
  return { type: "attachSession", session, ...connectionRef, timeoutMs, password, from };
}

/**
 * The connection that currently owns the session, or zeros if this member does not know the session
 * yet.
 */
function currentConnection({ tree }: ServerState, session: SessionId): ConnectionRef {
  const { serverId, connection } = tree.sessions.find(session) ?? { serverId: 0, connection: 0 };
  return { serverId, connection };
}

/**
 * Retries an attachSession that was skipped because the session had moved. This member now knows
 * its current connection.
 */
export function retryAttach(
  state: ServerState,
  client: Client,
  { from }: EntryOf<"attachSession">,
): void {
  const entry = client.handshakeEntry;
  if (entry?.type !== "attachSession") return;
  // The entry may have been sent several times. Retry only once.
  if (entry.from.serverId !== from.serverId || entry.from.connection !== from.connection) return;
  client.handshakeEntry = { ...entry, from: currentConnection(state, entry.session) };
  state.entriesToForward.push(client.handshakeEntry);
}

function rejectSession(state: ServerState, client: Client, reason: string): void {
  client.session = 0;
  client.timeoutMs = 0;
  writeResponse(state, client, NO_PASSWORD);
  endClient(state, client, reason);
}

function writeResponse(state: ServerState, client: Client, passwd: Uint8Array): void {
  const body = encode(connectResponse, {
    protocolVersion: PROTOCOL_VERSION,
    timeOut: client.timeoutMs,
    sessionId: BigInt(client.session),
    passwd,
    readOnly: client.sentReadOnly ? hasLocalSession(client) : undefined,
  });
  const packet = new Uint8Array(LENGTH_PREFIX_SIZE + body.byteLength);
  new DataView(packet.buffer).setInt32(0, body.byteLength, false);
  packet.set(body, LENGTH_PREFIX_SIZE);
  writeRaw(state, client, packet);
}

/** Returns undefined if the bytes are malformed. As in ZooKeeper, trailing bytes are ignored. */
export function tryDecode<T>(
  codec: { decode(input: Reader): T },
  bytes: Uint8Array,
): T | undefined {
  try {
    return codec.decode(new Reader(bytes));
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}
