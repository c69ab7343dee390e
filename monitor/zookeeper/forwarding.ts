/**
 * Forwarding of client writes to the leader, with flow control and resending.
 *
 * The bytes in flight are limited to what the leader can accept from all members at once. More
 * would be rejected and resent, and would delay the heartbeats that maintain the quorum. Writes
 * over the limit stay in their connection's queue, and connections are served round-robin.
 */
import type { EntryOf } from "../tree/batch.ts";
import { type PendingRequest, requestBytes } from "./request-queue.ts";
import type { Client, ServerState } from "./server-state.ts";

/** Forwards a newly received write, unless it must wait. */
export function forwardNewWrite(state: ServerState, client: Client, request: PendingRequest): void {
  if (client.syncCount > 0 || client.expensiveReadCount > 0) return;
  // Queue behind clients that are already waiting, or a large write could starve.
  if (state.throttledWriters.size > 0 || !forward(state, client, request))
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
    server: state.options.server,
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
function forward(state: ServerState, client: Client, request: PendingRequest): boolean {
  const { limits, forwardedBytes } = state;
  const bytes = requestBytes(request);
  if (forwardedBytes > 0 && forwardedBytes + bytes > limits.forwardedBytes) return false;
  client.requests.markForwarded(request);
  state.forwardedBytes += bytes;
  state.forwards.push(buildRequestEntry(state, client, request));
  return true;
}

/**
 * Requests a sync from the leader at the end of this step, for all waiting clients. It always uses
 * a new tag, because a response already in flight predates the new requests.
 */
export function scheduleSync(state: ServerState): void {
  if (state.needsSync) return;
  state.needsSync = true;
  state.syncTag += 1;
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
    if (client.connecting !== undefined) state.forwards.push(client.connecting);
    resend(state, client, nowMs);
  }
  if (state.syncs.length > 0) scheduleSync(state);
}

export function onWriteSkipped(state: ServerState, client: Client, nowMs: number): void {
  if (nowMs - client.lastResentMs >= MIN_RESEND_INTERVAL_MS) {
    resend(state, client, nowMs);
    return;
  }
  client.needsResend = true;
  state.resending.add(client);
}

/** Performs the resends that the rate limit deferred. Called on every tick. */
export function resendSkipped(state: ServerState, nowMs: number): void {
  for (const client of state.resending) {
    if (nowMs - client.lastResentMs >= MIN_RESEND_INTERVAL_MS) resend(state, client, nowMs);
  }
}

/** Resends requests that have timed out. Called periodically. */
export function resendOverdue(state: ServerState, nowMs: number): void {
  const overdueMs = nowMs - RESEND_TIMEOUT_MS;
  for (const client of state.clients.values()) {
    if (client.lastResentMs > overdueMs) continue;
    if (client.connecting !== undefined) {
      if (client.lastActivityMs > overdueMs) continue;
      client.lastResentMs = nowMs;
      state.forwards.push(client.connecting);
    } else if (client.requests.forwardedCount > 0) {
      const first = client.requests.first();
      const isProgressing = client.counts.lastResponseMs > overdueMs;
      if (!isProgressing && first !== undefined && first.receivedMs <= overdueMs) {
        resend(state, client, nowMs);
      }
    }
  }
  if (state.syncs.length > 0 && state.syncRequestedMs <= overdueMs) scheduleSync(state);
}

function resend(state: ServerState, client: Client, nowMs: number): void {
  client.needsResend = false;
  state.resending.delete(client);
  const writes = client.requests.forwardedWrites();
  if (writes.length === 0) return;
  client.lastResentMs = nowMs;
  for (const request of writes) state.forwards.push(buildRequestEntry(state, client, request));
}
