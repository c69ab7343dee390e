/**
 * Forwarding of client writes to the leader, with flow control and resending.
 *
 * The bytes in flight are limited to what the leader can accept from all members at once. More
 * would be rejected and resent, and would delay the heartbeats that maintain the quorum. Writes
 * over the limit stay in their connection's queue, and connections are served round-robin.
 */
import type { EntryOf } from "../tree/batch.ts";
import { type PendingRequest, requestBytes } from "./request-queue.ts";
import { type Client, principalOf, type ServerState } from "./server-state.ts";

/** A principal with below-average memory may exceed the in-flight write limit by this factor. */
const OVERTAKING_SHARE = 1.04;

/** Forwards a newly received write, unless it must wait. */
export function forwardNewWrite(state: ServerState, client: Client, request: PendingRequest): void {
  if (client.syncCount > 0 || client.expensiveReadCount > 0) return;
  // Queue behind clients that are already waiting, or a large write could starve.
  if (state.throttledWriters.size === 0 && forward(state, client, request)) return;
  const mayOvertake =
    client.requests.length === 1 && !state.memory.isHeavy(principalOf(state, client));
  if (mayOvertake && forward(state, client, request, OVERTAKING_SHARE)) return;
  state.throttledWriters.add(client);
}

/**
 * Forwards a client's held writes. Writes are held behind a pending sync or a deferred expensive
 * read, because a read queued before them must not see their effects.
 */
export function forwardHeldWrites(state: ServerState, client: Client): void {
  if (state.throttledWriters.size === 0) {
    if (!forwardUntilFull(state, client)) state.throttledWriters.add(client);
  } else if (client.requests.heldWrites().length > 0) {
    state.throttledWriters.add(client);
  }
}

/**
 * Resumes throttled clients after writes have completed. A client whose next write does not fit
 * keeps its turn.
 */
export function forwardThrottledWrites(state: ServerState): void {
  for (const client of state.throttledWriters) {
    const { forwardedCount } = client.requests;
    const forwardedAll = forwardUntilFull(state, client);
    const madeProgress = client.requests.forwardedCount > forwardedCount;
    if (forwardedAll || madeProgress) state.throttledWriters.delete(client);
    if (forwardedAll) continue;
    state.throttledWriters.add(client);
    return;
  }
}

/** Builds the log entry for a write. */
function buildRequestEntry(
  state: ServerState,
  client: Client,
  request: PendingRequest,
): EntryOf<"request"> {
  return {
    type: "request",
    session: client.session,
    serverId: state.options.serverId,
    connection: client.id,
    sequence: request.sequence,
    identities: request.identities,
    op: request.op,
    body: request.body,
  };
}

/** Returns false if the in-flight limit stopped some writes. */
function forwardUntilFull(state: ServerState, client: Client): boolean {
  // Writes must not overtake a read that is blocked by a full output buffer.
  if (client.requests.first()?.kind === "local") return true;
  return client.requests.heldWrites().every((request) => forward(state, client, request));
}

/** Returns false if the in-flight limit is reached. */
function forward(state: ServerState, client: Client, request: PendingRequest, share = 1): boolean {
  const { limits, forwardedBytes } = state;
  const bytes = requestBytes(request);
  if (forwardedBytes > 0 && forwardedBytes + bytes > share * limits.forwardedBytes) return false;
  client.requests.markForwarded(request);
  state.forwardedBytes += bytes;
  state.entriesToForward.push(buildRequestEntry(state, client, request));
  return true;
}

/**
 * Requests a sync from the leader at the end of this step, for all waiting clients. It always uses
 * a new id, because a response already in flight predates the new requests.
 */
export function scheduleSync(state: ServerState): void {
  if (state.needsSync) return;
  state.needsSync = true;
  state.lastSyncId += 1;
}

// Resending. Forwarded entries can be lost when the leader fails, and the connection's later
// entries are then skipped as out of sequence. The server resends all pending writes in order.
// Duplicates are ignored when applied (invariant M4), so resending too often is cheap, while
// resending too rarely would hang the client.
//
// One lost request causes every later one to be skipped, so resends after a skip are limited to one
// per MIN_RESEND_INTERVAL_MS. Losing the last request causes no skip, so a connection also resends
// after RESEND_TIMEOUT_MS without any response. A connection that is still getting responses,
// however slowly, does not resend.

export const MIN_RESEND_INTERVAL_MS = 100;
export const RESEND_TIMEOUT_MS = 2_000;

/** Resends everything pending, after a leader change or reconnection. */
export function resendAll(state: ServerState, nowMs: number): void {
  for (const client of state.clients.values()) {
    if (client.handshakeEntry !== undefined) state.entriesToForward.push(client.handshakeEntry);
    resend(state, client, nowMs);
  }
  if (state.syncs.length > 0) scheduleSync(state);
}

export function onWriteSkipped(state: ServerState, client: Client, nowMs: number): void {
  if (nowMs - client.lastResentAtMs >= MIN_RESEND_INTERVAL_MS) {
    resend(state, client, nowMs);
    return;
  }
  state.clientsAwaitingResend.add(client);
}

/** Performs the resends that the rate limit deferred. Called on every tick. */
export function resendSkipped(state: ServerState, nowMs: number): void {
  for (const client of state.clientsAwaitingResend) {
    if (nowMs - client.lastResentAtMs >= MIN_RESEND_INTERVAL_MS) resend(state, client, nowMs);
  }
}

/** Resends requests that have timed out. Called periodically. */
export function resendOverdue(state: ServerState, nowMs: number): void {
  const cutoffAtMs = nowMs - RESEND_TIMEOUT_MS;
  for (const client of state.clients.values()) {
    if (client.lastResentAtMs > cutoffAtMs) continue;
    if (client.handshakeEntry !== undefined) {
      if (client.lastActivityAtMs > cutoffAtMs) continue;
      client.lastResentAtMs = nowMs;
      state.entriesToForward.push(client.handshakeEntry);
    } else if (client.requests.forwardedCount > 0) {
      const first = client.requests.first();
      const isProgressing = client.counts.lastResponseAtMs > cutoffAtMs;
      if (!isProgressing && first !== undefined && first.receivedAtMs <= cutoffAtMs) {
        resend(state, client, nowMs);
      }
    }
  }
  if (state.syncs.length > 0 && state.syncRequestedAtMs <= cutoffAtMs) scheduleSync(state);
}

function resend(state: ServerState, client: Client, nowMs: number): void {
  state.clientsAwaitingResend.delete(client);
  const writes = client.requests.forwardedWrites();
  if (writes.length === 0) return;
  client.lastResentAtMs = nowMs;
  for (const request of writes)
    state.entriesToForward.push(buildRequestEntry(state, client, request));
}
