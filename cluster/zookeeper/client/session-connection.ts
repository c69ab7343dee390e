/**
 * Connection life cycle of a session: the connect handshake, authentication, watch restoration,
 * reconnect backoff, expiry and close.
 */

import { exponentialBackoffMs, STALL_THRESHOLD_MS } from "../../base/clock.ts";
import { randomBetween } from "../../base/prng.ts";
import type { Reader } from "../../wire/reader.ts";
import { ERRORS } from "../protocol/errors.ts";
import { PacketEncoder } from "../protocol/packets.ts";
import type { SetWatches2 } from "../protocol/records.ts";
import {
  connectRequest,
  connectResponse,
  NO_SESSION,
  PROTOCOL_VERSION,
  XIDS,
} from "../protocol/records.ts";
import {
  encodeRequestPacket,
  failAuths,
  failInFlight,
  failOutstanding,
  sendInternal,
} from "./session-request.ts";
import {
  type Auth,
  noSession,
  type SessionEffect,
  type SessionEvent,
  type SessionState,
  type SessionStatus,
} from "./session-state.ts";

/** Range of the delay between connection attempts. */
const MIN_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2000;
/** A connection that is lost sooner than this counts as a failed attempt. */
const STABLE_MS = 1000;

/**
 * A monitor must confirm its quorum, which takes two round trips, three times per session timeout
 * (invariant M7).
 */
const ROUND_TRIPS_PER_TIMEOUT = 6;

/** Makes the next connection request a longer session timeout if a response was slow. */
export function observeLatency(state: SessionState, sentAtMs: number, nowMs: number): void {
  const { wantedTimeout, requestedTimeoutMs } = state;
  const latencyMs = nowMs - sentAtMs;
  // A lengthened session stays so until all responses are fast again.
  if (requestedTimeoutMs > wantedTimeout.minMs && latencyMs > STALL_THRESHOLD_MS)
    wantedTimeout.observe(wantedTimeout.minMs, nowMs);
  const neededMs = ROUND_TRIPS_PER_TIMEOUT * latencyMs;
  wantedTimeout.observe(Math.min(neededMs, wantedTimeout.maxMs), nowMs);
}

/** Drops the connection and schedules a reconnect. The session may still be valid. */
export function dropConnection(
  state: SessionState,
  reason: string,
  nowMs: number,
  effects: SessionEffect[],
): void {
  const { link } = state;
  if (link.type !== "live" && link.type !== "connecting") return;
  effects.push({ type: "disconnect", attempt: link.attempt });
  state.lastFailure = `${link.server}: ${reason}`;
  state.authsInFlight = [];
  const wasStable = link.type === "live" && nowMs - link.connectedAtMs >= STABLE_MS;
  state.failureCount = wasStable ? 0 : state.failureCount + 1;
  state.link = { type: "waiting", retryAtMs: nowMs + backoffMs(state) };
  const hasTimedOut = link.type === "connecting" && nowMs >= link.deadlineMs;
  state.timeoutCount = hasTimedOut ? state.timeoutCount + 1 : 0;
  if (hasTimedOut && state.timeoutCount >= state.servers.length)
    observeLatency(state, link.startedAtMs, nowMs);
  if (link.type === "connecting") return;
  state.lastContactAtMs = link.lastReceivedAtMs;
  changeStatus(state, "disconnected", state.lastFailure, effects);
  failInFlight(state, { kind: "connectionLost", detail: state.lastFailure }, effects);
  // A pending closeSession request was lost with the connection.
  if (state.closeDeadlineMs !== undefined) endSession(state, "closed", state.lastFailure, effects);
}

/** Replaces an idle connection. The status stays "connected" until `handoverDeadlineMs`. */
export function startHandover(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  // Reuse the server that has just responded. An attempt at a dead one could outlast the session.
  state.nextServer += state.servers.length - 1;
  effects.push({ type: "disconnect", attempt: state.attempt });
  state.link = { type: "waiting", retryAtMs: nowMs };
  state.authsInFlight = [];
  state.lastContactAtMs = nowMs;
}

/**
 * The last response proves the session for only a third of its timeout (invariant M7). The new
 * connection may also have shortened the timeout already.
 */
export function handoverDeadlineMs(state: SessionState): number {
  const { status, link, session, wantedTimeout, lastContactAtMs } = state;
  if (status !== "connected" || link.type === "live") return Number.POSITIVE_INFINITY;
  return lastContactAtMs + Math.min(session.timeoutMs, 2 * wantedTimeout.minMs) / 3;
}

/**
 * The first pass over the servers has no delay. Later passes back off exponentially. With an open
 * session, a pass must stay well within its timeout, because only one server may accept the client.
 */
function backoffMs({ failureCount, servers, session, prng }: SessionState): number {
  const round = Math.floor(failureCount / servers.length);
  if (round === 0) return 0;
  const limitMs =
    session.id === NO_SESSION
      ? MAX_BACKOFF_MS
      : Math.max(MIN_BACKOFF_MS, Math.floor(session.timeoutMs / 3 / servers.length));
  const bound = exponentialBackoffMs(round - 1, MIN_BACKOFF_MS, Math.min(MAX_BACKOFF_MS, limitMs));
  return randomBetween(prng, Math.ceil(bound / 2), bound);
}

/** Handles the server's report that the session has expired. */
function expireSession(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  if (!state.config.renews || state.closeDeadlineMs !== undefined) {
    const status = state.closeDeadlineMs === undefined ? "expired" : "closed";
    endSession(state, status, "the session expired", effects);
    return;
  }
  effects.push({ type: "disconnect", attempt: state.attempt });
  state.link = { type: "waiting", retryAtMs: nowMs + backoffMs(state) };
  state.session = noSession(state.config.sessionTimeoutMs);
  changeStatus(state, "expired", "the session expired; opening a new one", effects);
  failOutstanding(state, { kind: "expired", detail: "the session expired" }, effects);
  clearWatches(state, effects);
}

/** Moves the client to its final state and fails everything outstanding. */
export function endSession(
  state: SessionState,
  status: "expired" | "authFailed" | "closed",
  reason: string,
  effects: SessionEffect[],
): void {
  if (state.link.type === "ended") return;
  if (state.link.type !== "waiting") {
    effects.push({ type: "disconnect", attempt: state.link.attempt });
  }
  state.link = { type: "ended" };
  changeStatus(state, status, reason, effects);
  failOutstanding(state, { kind: status, detail: reason }, effects);
  failAuths(state, { kind: status, detail: reason }, effects);
  clearWatches(state, effects);
}

function clearWatches(state: SessionState, effects: SessionEffect[]): void {
  for (const { watchers, path, type } of state.watches.clear()) {
    effects.push({ type: "notify", watchers, event: { type, path } });
  }
}

export function changeStatus(
  state: SessionState,
  status: SessionStatus,
  reason: string,
  effects: SessionEffect[],
): void {
  if (state.status === status) return;
  state.status = status;
  effects.push({ type: "statusChanged", status, reason });
}

const MAX_CREDENTIALS = 100;

const connectEncoder = new PacketEncoder(256);

export function sendConnectRequest(
  state: SessionState,
  attempt: number,
  nowMs: number,
  effects: SessionEffect[],
): void {
  if (state.link.type !== "connecting" || state.link.attempt !== attempt) return;
  const { session, lastZxid } = state;
  state.requestedTimeoutMs = state.wantedTimeout.currentMs(nowMs);
  connectEncoder.append((out) =>
    connectRequest.encode(out, {
      protocolVersion: PROTOCOL_VERSION,
      lastZxidSeen: lastZxid,
      timeOut: state.requestedTimeoutMs,
      sessionId: session.id,
      passwd: session.password,
      readOnly: false,
    }),
  );
  effects.push({ type: "send", attempt, packet: connectEncoder.take() });
}

export function receiveConnectResponse(
  state: SessionState,
  input: Reader,
  nowMs: number,
  effects: SessionEffect[],
): void {
  const { attempt } = state;
  const { sessionId, timeOut, passwd } = connectResponse.decode(input);
  if (state.link.type === "connecting" && state.session.id !== NO_SESSION) {
    observeLatency(state, state.link.startedAtMs, nowMs);
    state.wantedTimeout.observe(nowMs - state.lastContactAtMs, nowMs);
  }
  if (timeOut <= 0 || sessionId === NO_SESSION) {
    expireSession(state, nowMs, effects);
    return;
  }
  state.session = {
    id: sessionId,
    // Copy, because a view would retain the whole socket chunk.
    password: Uint8Array.from(passwd ?? state.session.password),
    timeoutMs: timeOut,
  };
  state.link = {
    type: "live",
    attempt,
    connectedAtMs: nowMs,
    lastSentAtMs: nowMs,
    lastReceivedAtMs: nowMs,
    server: state.link.type === "connecting" ? state.link.server : "",
  };
  changeStatus(state, "connected", state.link.server, effects);
  for (const auth of state.auths) sendAuth(state, auth, nowMs, effects);
  for (const body of state.watches.replay(state.lastZxid)) {
    const operation = hasPersistent(body) ? "setWatches2" : "setWatches";
    sendInternal(state, { operation, xid: XIDS.setWatches, body }, nowMs, effects);
  }
}

/** Servers before ZooKeeper 3.6 lack setWatches2, so use it only for persistent watches. */
function hasPersistent(body: SetWatches2): boolean {
  return body.persistentWatches.length + body.persistentRecursiveWatches.length > 0;
}

export function addAuth(
  state: SessionState,
  { id, body }: Extract<SessionEvent, { type: "authRequested" }>,
  nowMs: number,
  effects: SessionEffect[],
): void {
  const isEnded = state.link.type === "ended" || state.closeDeadlineMs !== undefined;
  if (isEnded || state.auths.length >= MAX_CREDENTIALS) {
    const kind = isEnded ? "closed" : "overloaded";
    const detail = isEnded
      ? "the session has ended"
      : `at most ${MAX_CREDENTIALS} credentials can be added`;
    effects.push({ type: "reply", id, outcome: { type: "failed", kind, detail } });
    return;
  }
  const auth = { id, packet: encodeRequestPacket("auth", XIDS.auth, body), isAccepted: false };
  state.auths.push(auth);
  if (state.link.type === "live") sendAuth(state, auth, nowMs, effects);
}

function sendAuth(state: SessionState, auth: Auth, nowMs: number, effects: SessionEffect[]): void {
  if (state.link.type !== "live") return;
  state.link.lastSentAtMs = nowMs;
  state.authsInFlight.push(auth);
  effects.push({ type: "send", attempt: state.link.attempt, packet: auth.packet });
}

export function receiveAuthReply(
  state: SessionState,
  code: number,
  effects: SessionEffect[],
): void {
  const auth = state.authsInFlight.shift();
  if (auth === undefined) return;
  if (code !== ERRORS.OK) {
    if (!auth.isAccepted) {
      auth.isAccepted = true; // Prevents `endSession` from replying a second time.
      effects.push({ type: "reply", id: auth.id, outcome: { type: "serverError", code } });
    }
    endSession(state, "authFailed", `error ${code}`, effects);
    return;
  }
  if (auth.isAccepted) return;
  auth.isAccepted = true;
  const outcome = { type: "ok", response: {}, zxid: 0 } as const;
  effects.push({ type: "reply", id: auth.id, outcome });
}
