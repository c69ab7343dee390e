/**
 * ZooKeeper client session as a pure state machine, the counterpart of ClientCnxn in the Java
 * client. It chooses servers, enforces timeouts and matches responses to requests. session-shell.ts
 * does its I/O.
 *
 *             ┌───────────┐ backoff ends  ┌────────────┐  ConnectResponse   ┌──────┐
 *   start ──> │  waiting  │ ────────────> │ connecting │ ─────────────────> │ live │
 *             └───────────┘ <──────────── └────────────┘                    └──────┘
 *                   ^      error or timeout               error or timeout      │
 *                   └───────────────────────────────────────────────────────────┘
 *
 * - Responses arrive in request order. An out-of-order response closes the connection.
 * - In-flight requests fail with "connectionLost" and are never resent (invariant M9). Unsent
 *   requests wait for the next connection, for at most the session timeout.
 * - After reconnecting, the client sends its credentials, then its watches, then queued requests.
 *   The server immediately fires the watches that changed after the client's last zxid.
 * - Only a server can declare the session expired. Until then the status is "disconnected", and the
 *   fate of the session's ephemeral znodes is unknown.
 */
import { unreachable } from "../../base/assert.ts";
import { randomInt, randomShuffle } from "../../base/prng.ts";
import type { Tick } from "../../runtime/core.ts";
import { CodecError } from "../../wire/codec-error.ts";
import { Reader } from "../../wire/reader.ts";
import { ERRORS, errorName } from "../protocol/errors.ts";
import { NO_SESSION, type ReplyHeader, replyHeader, XIDS } from "../protocol/records.ts";
import {
  addAuth,
  changeStatus,
  dropConnection,
  endSession,
  handoverDeadlineMs,
  observeLatency,
  receiveAuthReply,
  receiveConnectResponse,
  sendConnectRequest,
  startHandover,
} from "./session-connection.ts";
import {
  completeRequest,
  enqueue,
  enqueueClose,
  failTimedOutRequests,
  receiveEvent,
  sendInternal,
  sendQueued,
} from "./session-request.ts";
import type { SessionEffect, SessionEvent, SessionState } from "./session-state.ts";

const MIN_CONNECT_TIMEOUT_MS = 200;
const MAX_CLOSE_WAIT_MS = 5000;
const PROMPT_MS = 500;
/** Clients renegotiate after one in this many responses, so that they do not all reconnect at once. */
const RENEGOTIATION_SPREAD = 4;

export function stepSession(
  state: SessionState,
  event: SessionEvent | Tick,
  nowMs: number,
): SessionEffect[] {
  const effects: SessionEffect[] = [];
  handleEvent(state, event, nowMs, effects);
  advance(state, nowMs, effects);
  return effects;
}

/** Returns the time of the next timeout or ping, when the state machine needs a tick. */
export function wakeAtMs(state: SessionState): number {
  const { link, closeDeadlineMs = Number.POSITIVE_INFINITY } = state;
  const queueDeadlineMs = state.queue.peek()?.deadlineMs ?? Number.POSITIVE_INFINITY;
  switch (link.type) {
    case "waiting":
      return Math.min(link.retryAtMs, queueDeadlineMs, closeDeadlineMs, handoverDeadlineMs(state));
    case "connecting":
      return Math.min(link.deadlineMs, queueDeadlineMs, closeDeadlineMs, handoverDeadlineMs(state));
    case "live":
      return Math.min(nextPingAtMs(state), readDeadlineMs(state), closeDeadlineMs);
    case "ended":
      return Number.POSITIVE_INFINITY;
    default:
      return unreachable(link, "link");
  }
}

function handleEvent(
  state: SessionState,
  event: SessionEvent | Tick,
  nowMs: number,
  effects: SessionEffect[],
): void {
  switch (event.type) {
    case "tick":
      extendDeadlines(state, event.lateMs);
      state.wantedTimeout.observe(event.lateMs, nowMs);
      break;
    case "connected":
      sendConnectRequest(state, event.attempt, nowMs, effects);
      break;
    case "packetReceived":
      receive(state, event, nowMs, effects);
      break;
    case "disconnected":
      if (isCurrent(state, event.attempt)) dropConnection(state, event.reason, nowMs, effects);
      break;
    case "requested":
      enqueue(state, event, nowMs, effects);
      break;
    case "authRequested":
      addAuth(state, event, nowMs, effects);
      break;
    case "serversChanged":
      state.servers = randomShuffle(state.prng, [...event.servers]);
      break;
    case "closeRequested":
      startClosing(state, nowMs, effects);
      break;
    default:
      unreachable(event, "event");
  }
}

function advance(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  if (state.closeDeadlineMs !== undefined && nowMs >= state.closeDeadlineMs) {
    endSession(state, "closed", "timed out waiting for the server to close the session", effects);
  }
  if (nowMs >= handoverDeadlineMs(state)) {
    changeStatus(state, "disconnected", "timed out renegotiating the session timeout", effects);
  }
  if (state.link.type === "connecting" && nowMs >= state.link.deadlineMs) {
    dropConnection(state, "connection attempt timed out", nowMs, effects);
  }
  if (state.link.type === "live" && nowMs >= readDeadlineMs(state)) {
    dropConnection(state, "server heartbeat timed out", nowMs, effects);
  }
  if (state.link.type === "live" && nowMs >= nextPingAtMs(state)) {
    sendInternal(state, { operation: "ping", xid: XIDS.ping, body: {} }, nowMs, effects);
  }
  if (state.link.type === "waiting" && nowMs >= state.link.retryAtMs)
    connect(state, nowMs, effects);
  sendQueued(state, nowMs, effects);
  failTimedOutRequests(state, nowMs, effects);
}

function nextPingAtMs({ link, session }: SessionState): number {
  return link.type === "live"
    ? link.lastSentAtMs + session.timeoutMs / 3
    : Number.POSITIVE_INFINITY;
}

function readDeadlineMs({ link, session }: SessionState): number {
  if (link.type !== "live") return Number.POSITIVE_INFINITY;
  return link.lastReceivedAtMs + (session.timeoutMs * 2) / 3;
}

/**
 * Extends the timeouts after a local stall, because the server's packets may still be unread
 * (invariant R6).
 */
function extendDeadlines({ link }: SessionState, lateMs: number): void {
  if (link.type === "live") link.lastReceivedAtMs += lateMs;
  if (link.type === "connecting") link.deadlineMs += lateMs;
}

function isCurrent({ link }: SessionState, attempt: number): boolean {
  return (link.type === "connecting" || link.type === "live") && link.attempt === attempt;
}

function connect(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  const { servers, session, wantedTimeout } = state;
  const server = servers[state.nextServer % servers.length] as string;
  state.nextServer = (state.nextServer + 1) % servers.length;
  state.attempt += 1;
  // If every server has timed out, they may all be slow. Each pass then allows twice the time.
  const share = Math.min(2 ** Math.floor(state.timeoutCount / servers.length) / servers.length, 1);
  const wantedMs = wantedTimeout.currentMs(nowMs);
  const sessionMs = wantedMs > 2 * wantedTimeout.minMs ? wantedMs : session.timeoutMs;
  const timeoutMs = Math.max(share * sessionMs, MIN_CONNECT_TIMEOUT_MS);
  const { attempt } = state;
  state.link = {
    type: "connecting",
    attempt,
    server,
    startedAtMs: nowMs,
    deadlineMs: nowMs + timeoutMs,
  };
  effects.push({ type: "connect", attempt, server });
}

function receive(
  state: SessionState,
  { attempt, packet }: { attempt: number; packet: Uint8Array },
  nowMs: number,
  effects: SessionEffect[],
): void {
  if (!isCurrent(state, attempt)) return;
  try {
    const input = new Reader(packet);
    if (state.link.type === "connecting") receiveConnectResponse(state, input, nowMs, effects);
    else receiveReply(state, input, nowMs, effects);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    dropConnection(state, `malformed response: ${error.message}`, nowMs, effects);
  }
}

function receiveReply(
  state: SessionState,
  input: Reader,
  nowMs: number,
  effects: SessionEffect[],
): void {
  const { link } = state;
  const header = replyHeader.decode(input);
  if (link.type !== "live") return;
  const sentAtMs = Math.max(link.lastSentAtMs, link.lastReceivedAtMs);
  if (header.xid !== XIDS.notification) observeLatency(state, sentAtMs, nowMs);
  link.lastReceivedAtMs = nowMs;
  switch (header.xid) {
    case XIDS.ping:
      break;
    case XIDS.notification:
      receiveEvent(state, input, effects);
      break;
    case XIDS.auth:
      receiveAuthReply(state, header.err, effects);
      break;
    default:
      receiveResponse(state, { header, input }, nowMs, effects);
  }
  if (state.link === link && shouldRenegotiate(state, nowMs - sentAtMs, nowMs))
    startHandover(state, nowMs, effects);
}

/**
 * Only a new connection can change the timeout. That is expensive for a slow server, so it waits for
 * repeated delays or a full recovery, and then for a prompt response.
 */
function shouldRenegotiate(state: SessionState, latencyMs: number, nowMs: number): boolean {
  const { wantedTimeout, requestedTimeoutMs, inFlight, closeDeadlineMs, prng } = state;
  if (inFlight.size > 0 || closeDeadlineMs !== undefined || latencyMs > PROMPT_MS) return false;
  const wantedMs = wantedTimeout.currentMs(nowMs);
  const isAtLimit = wantedMs === wantedTimeout.minMs || wantedMs === wantedTimeout.maxMs;
  return (
    isAtLimit && wantedMs !== requestedTimeoutMs && randomInt(prng, RENEGOTIATION_SPREAD) === 0
  );
}

function receiveResponse(
  state: SessionState,
  { header, input }: { header: ReplyHeader; input: Reader },
  nowMs: number,
  effects: SessionEffect[],
): void {
  const pending = completeRequest(state, { header, input }, effects);
  if (pending === undefined) {
    dropConnection(state, `out-of-order response with xid ${header.xid}`, nowMs, effects);
    return;
  }
  state.lastZxid = Math.max(state.lastZxid, header.zxid);
  if (pending.operation === "closeSession")
    endSession(state, "closed", "closed by the client", effects);
  if (header.xid === XIDS.setWatches && header.err !== ERRORS.OK) {
    dropConnection(
      state,
      `the server refused to restore watches (${errorName(header.err) ?? header.err})`,
      nowMs,
      effects,
    );
  }
}

function startClosing(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  if (state.link.type === "ended" || state.closeDeadlineMs !== undefined) return;
  if (state.session.id === NO_SESSION) {
    endSession(state, "closed", "closed by the client", effects);
    return;
  }
  enqueueClose(state, nowMs);
  state.closeDeadlineMs = nowMs + Math.min(state.session.timeoutMs, MAX_CLOSE_WAIT_MS);
}
