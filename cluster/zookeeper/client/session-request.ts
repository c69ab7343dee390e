/** Request pipeline of a session: queueing, sending, matching responses in order, and failing. */
import type { Codec } from "../../wire/codec.ts";
import type { Reader } from "../../wire/reader.ts";
import { ERRORS } from "../protocol/errors.ts";
import { PacketEncoder } from "../protocol/packets.ts";
import {
  ADD_WATCH_MODES,
  eventTypeOf,
  type ReplyHeader,
  requestHeader,
  WATCHER_TYPES,
  type WatcherType,
  watcherEvent,
  XIDS,
} from "../protocol/records.ts";
import { OPERATIONS, type OperationName } from "./operations.ts";
import {
  INTERNAL_REQUEST_ID,
  type Outcome,
  type PendingRequest,
  type SessionEffect,
  type SessionEvent,
  type SessionState,
} from "./session-state.ts";
import type { WatchKind } from "./watch-table.ts";

type RequestEvent = Extract<SessionEvent, { type: "requested" }>;
type FailureKind = Extract<Outcome, { type: "failed" }>["kind"];
interface Failure {
  readonly kind: FailureKind;
  readonly detail: string;
}

const MAX_XID = 2 ** 31 - 1;
const packets = new PacketEncoder();

export function encodeRequestPacket(
  operation: OperationName,
  xid: number,
  body: unknown,
): Uint8Array {
  const { code, request } = OPERATIONS[operation];
  packets.append((out) => {
    requestHeader.encode(out, { xid, type: code });
    (request as Codec<unknown>).encode(out, body);
  });
  return packets.take();
}

/** Queues a request. Fails it if the session is closed or expired, or if a limit is exceeded. */
export function enqueue(
  state: SessionState,
  event: RequestEvent,
  nowMs: number,
  effects: SessionEffect[],
): void {
  const { id, operation, body, path, watcher, watchOption } = event;
  const closedFailure = checkSessionOpen(state);
  if (closedFailure !== undefined) {
    effects.push(failureReply(id, closedFailure));
    return;
  }
  const xid = nextXid(state);
  const packet = encodeRequestPacket(operation, xid, body);
  const limitFailure = checkRequestLimits(state, packet.byteLength);
  if (limitFailure !== undefined) {
    effects.push(failureReply(id, limitFailure));
    return;
  }
  state.lastXid = xid;
  state.outstandingCount += 1;
  state.outstandingBytes += packet.byteLength;
  const deadlineMs = nowMs + state.config.sessionTimeoutMs;
  state.queue.push({ id, operation, path, xid, packet, watcher, watchOption, deadlineMs });
}

/** Queues closeSession after all other requests. It is exempt from the limits. */
export function enqueueClose(state: SessionState, nowMs: number): void {
  const xid = nextXid(state);
  state.lastXid = xid;
  const packet = encodeRequestPacket("closeSession", xid, {});
  const deadlineMs = nowMs + state.config.sessionTimeoutMs;
  state.queue.push({ id: INTERNAL_REQUEST_ID, operation: "closeSession", xid, packet, deadlineMs });
}

function nextXid({ lastXid }: SessionState): number {
  return lastXid === MAX_XID ? 1 : lastXid + 1;
}

function checkSessionOpen(state: SessionState): Failure | undefined {
  if (state.closeDeadlineMs !== undefined || state.status === "closed") {
    return { kind: "closed", detail: "the client was closed" };
  }
  if (state.link.type !== "ended") return undefined;
  return state.status === "authFailed"
    ? { kind: "authFailed", detail: "the server did not accept the client's credentials" }
    : { kind: "expired", detail: "the session expired" };
}

function checkRequestLimits(state: SessionState, size: number): Failure | undefined {
  const { maxRequestSize, maxOutstandingRequests, maxOutstandingBytes } = state.config;
  if (size > maxRequestSize) {
    const detail = `request of ${size} bytes exceeds the server limit of ${maxRequestSize}`;
    return { kind: "tooLarge", detail };
  }
  const isFull =
    state.outstandingCount >= maxOutstandingRequests ||
    state.outstandingBytes + size > maxOutstandingBytes;
  if (!isFull) return undefined;
  const { outstandingCount: count, outstandingBytes } = state;
  return {
    kind: "overloaded",
    detail: `too many outstanding requests (${count} requests, ${outstandingBytes} bytes)`,
  };
}

/** Sends all queued requests if connected. */
export function sendQueued(state: SessionState, nowMs: number, effects: SessionEffect[]): void {
  const { link } = state;
  if (link.type !== "live") return;
  for (let next = state.queue.shift(); next !== undefined; next = state.queue.shift()) {
    state.inFlight.push(next);
    effects.push({ type: "send", attempt: link.attempt, packet: next.packet });
    link.lastSentAtMs = nowMs;
  }
}

/** Sends a ping or setWatches request ahead of the queue. It produces no "reply" effect. */
export function sendInternal(
  state: SessionState,
  { operation, xid, body }: { operation: OperationName; xid: number; body: unknown },
  nowMs: number,
  effects: SessionEffect[],
): void {
  const { link } = state;
  if (link.type !== "live") return;
  const packet = encodeRequestPacket(operation, xid, body);
  effects.push({ type: "send", attempt: link.attempt, packet });
  link.lastSentAtMs = nowMs;
  if (xid === XIDS.ping || xid === XIDS.auth) return; // Their responses are not matched through `inFlight`.
  state.inFlight.push({ id: INTERNAL_REQUEST_ID, operation, xid, packet, deadlineMs: nowMs });
}

/**
 * Completes the oldest in-flight request and returns it, or returns undefined if the xid does not
 * match. Throws CodecError on a malformed response, leaving the request in flight.
 */
export function completeRequest(
  state: SessionState,
  { header, input }: { header: ReplyHeader; input: Reader },
  effects: SessionEffect[],
): PendingRequest | undefined {
  const pending = state.inFlight.peek();
  if (pending?.xid !== header.xid) return undefined;
  const { id, operation } = pending;
  const { err: code, zxid } = header;
  const isOk = code === ERRORS.OK;
  const response = isOk ? OPERATIONS[operation].response.decode(input) : undefined;
  state.inFlight.shift();
  releaseLimits(state, pending);
  registerWatch(state, pending, code);
  if (id !== INTERNAL_REQUEST_ID) {
    const outcome: Outcome = isOk ? { type: "ok", response, zxid } : { type: "serverError", code };
    effects.push({ type: "reply", id, outcome });
  }
  if (operation === "removeWatches" && isOk) removeWatches(state, pending, effects);
  return pending;
}

function registerWatch({ watches }: SessionState, pending: PendingRequest, code: number): void {
  const { watcher, path } = pending;
  if (watcher === undefined || path === undefined) return;
  const kind = watchKindOf(pending, code);
  if (kind !== undefined) watches.add(kind, path, watcher);
}

function watchKindOf(
  { operation, watchOption }: PendingRequest,
  code: number,
): WatchKind | undefined {
  if (operation === "exists" && code === ERRORS.NONODE) return "exist";
  if (code !== ERRORS.OK) return undefined;
  switch (operation) {
    case "exists":
    case "getData":
      return "data";
    case "getChildren":
    case "getChildren2":
      return "child";
    case "addWatch":
      return watchOption === ADD_WATCH_MODES.persistent ? "persistent" : "recursive";
    default:
      return undefined;
  }
}

function removeWatches(
  { watches }: SessionState,
  { path, watchOption }: PendingRequest,
  effects: SessionEffect[],
): void {
  const names = Object.keys(WATCHER_TYPES) as WatcherType[];
  const type = names.find((name) => WATCHER_TYPES[name] === watchOption);
  if (path === undefined || type === undefined) return;
  for (const removed of watches.remove(path, type)) {
    const { watchers } = removed;
    effects.push({ type: "notify", watchers, event: { type: removed.type, path } });
  }
}

/** Handles a watch notification. Ignores unknown event types; throws CodecError if malformed. */
export function receiveEvent(state: SessionState, input: Reader, effects: SessionEffect[]): void {
  const { type: code, path } = watcherEvent.decode(input);
  const type = eventTypeOf(code);
  if (type === undefined || type === "none") return;
  const watchers = state.watches.fire(type, path);
  if (watchers.length > 0) effects.push({ type: "notify", watchers, event: { type, path } });
}

/** Fails requests that have waited for a connection for longer than the session timeout. */
export function failTimedOutRequests(
  state: SessionState,
  nowMs: number,
  effects: SessionEffect[],
): void {
  for (;;) {
    const next = state.queue.peek();
    if (next === undefined || next.deadlineMs > nowMs) return;
    state.queue.shift();
    releaseLimits(state, next);
    const detail = `not sent: no server is reachable (last error: ${state.lastFailure})`;
    if (next.id !== INTERNAL_REQUEST_ID)
      effects.push(failureReply(next.id, { kind: "unreachable", detail }));
  }
}

export function failInFlight(
  state: SessionState,
  failure: Failure,
  effects: SessionEffect[],
): void {
  failQueue(state, state.inFlight, failure, effects);
}

/** Fails both in-flight and queued requests. */
export function failOutstanding(
  state: SessionState,
  failure: Failure,
  effects: SessionEffect[],
): void {
  failQueue(state, state.inFlight, failure, effects);
  failQueue(state, state.queue, failure, effects);
}

export function failAuths(state: SessionState, failure: Failure, effects: SessionEffect[]): void {
  for (const { id, isAccepted } of state.auths) {
    if (!isAccepted) effects.push(failureReply(id, failure));
  }
  state.auths.length = 0;
  state.authsInFlight = [];
}

function failQueue(
  state: SessionState,
  queue: SessionState["queue"],
  failure: Failure,
  effects: SessionEffect[],
): void {
  for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
    releaseLimits(state, next);
    if (next.id !== INTERNAL_REQUEST_ID) effects.push(failureReply(next.id, failure));
  }
}

function releaseLimits(state: SessionState, { id, packet }: PendingRequest): void {
  if (id === INTERNAL_REQUEST_ID) return;
  state.outstandingCount -= 1;
  state.outstandingBytes -= packet.byteLength;
}

function failureReply(id: number, { kind, detail }: Failure): SessionEffect {
  return { type: "reply", id, outcome: { type: "failed", kind, detail } };
}
