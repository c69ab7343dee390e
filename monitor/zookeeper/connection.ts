/**
 * Flow control and closing of client connections.
 *
 * Pending requests are limited per connection and per principal. At a limit the server stops
 * reading from the socket, and TCP backpressure throttles the client.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import { chargeMemory, isThrottled } from "./admission.ts";
import { javaHex } from "./java-format.ts";
import { hasLocalSession } from "./read-only.ts";
import { type PendingRequest, requestBytes } from "./request-queue.ts";
import type { Client, ServerState } from "./server-state.ts";

/** Whether another request may be queued. A client with an empty queue may always queue one. */
export function canQueueRequest(state: ServerState, client: Client): boolean {
  const { requests } = client;
  if (requests.length === 0) return true;
  return (
    requests.length < state.limits.requestsPerConnection &&
    requests.bytes < state.limits.requestBytesPerConnection &&
    !isThrottled(state, client)
  );
}

export function enqueueRequest(state: ServerState, client: Client, request: PendingRequest): void {
  client.requests.push(request);
  state.outstanding += 1;
  chargeMemory(state, client);
}

/** Replaces the client's backlog of unprocessed packets. */
export function setBacklog(
  state: ServerState,
  client: Client,
  packets: readonly Uint8Array[],
): void {
  client.backlog = packets;
  client.backlogBytes = packets.reduce((sum, body) => sum + requestBytes({ body }), 0);
  chargeMemory(state, client);
}

/** Closes the largest connections of the largest principals until the memory is within its limit. */
export function evictOverLimit(state: ServerState): void {
  while (state.memory.used > state.limits.maxClientBytes) {
    const client = assertDefined(state.memory.findVictim(), "a client that holds memory");
    state.counts.evictions += 1;
    destroyClient(state, client, "other clients need the memory that it holds", "warn");
  }
}

export function dequeueRequest(state: ServerState, client: Client): void {
  const { requests } = client;
  const { forwardedBytes } = requests;
  requests.shift();
  chargeMemory(state, client);
  state.forwardedBytes -= forwardedBytes - requests.forwardedBytes;
  state.outstanding -= 1;
  state.shouldRetryThrottled = true;
}

export function pauseClient(state: ServerState, client: Client): void {
  if (client.isPaused) return;
  client.isPaused = true;
  state.effects.push({ type: "pause", client: client.id });
}

/**
 * Records session activity. For a paused client any progress counts, because its pings are stuck
 * behind unprocessed requests.
 */
export function touchSession(state: ServerState, client: Client, nowMs: number): void {
  client.lastActivityAtMs = nowMs;
  if (client.isTouched || client.phase !== "open" || hasLocalSession(client)) return;
  client.isTouched = true;
  state.touchedSessions.push(client.session);
}

export function resumeClient(state: ServerState, client: Client): void {
  if (!client.isPaused || client.ignoresInput) return;
  client.isPaused = false;
  state.effects.push({ type: "resume", client: client.id });
}

// Closing. A connection's watches and pending requests are dropped at once, but its session
// remains, so the client can resume it on any server. After a graceful close the client stays in
// the "ending" phase until the socket has closed.

type LogLevel = "warn" | "info" | "debug";

/** Closes the connection after flushing its pending output. */
export function endClient(state: ServerState, client: Client, reason: string, level?: LogLevel) {
  if (client.phase === "ending") return;
  state.pendingCloses.push({ client, mode: "end" });
  beginClose(state, client, reason, level);
}

/** Closes the connection at once, discarding its pending output. */
export function destroyClient(
  state: ServerState,
  client: Client,
  reason: string,
  level?: LogLevel,
) {
  state.pendingCloses.push({ client, mode: "destroy" });
  beginClose(state, client, reason, level);
  removeClient(state, client);
}

function beginClose(state: ServerState, client: Client, reason: string, level: LogLevel = "info") {
  releaseClient(state, client);
  if (client.phase === "ending") return;
  client.phase = "ending";
  const fields = { address: client.address, session: `0x${javaHex(client.session)}` };
  const message = `closing client connection: ${reason}`;
  state.effects.push({ type: "log", level, message, fields });
}

/** Releases the connection's watches, requests and session binding. */
export function releaseClient(state: ServerState, client: Client): void {
  if (state.clientsBySession.get(client.session) === client)
    state.clientsBySession.delete(client.session);
  state.watches.removeConnection(client.id);
  state.outstanding -= client.requests.length;
  state.forwardedBytes -= client.requests.forwardedBytes;
  state.throttledWriters.delete(client);
  state.shouldRetryThrottled = true;
  client.requests.clear();
  setBacklog(state, client, []);
  state.backloggedClients.delete(client);
  state.clientsAwaitingResend.delete(client);
  client.handshakeEntry = undefined;
  client.syncCount = 0;
  client.expensiveReadCount = 0;
  state.throttledReaders.delete(client);
  state.heldClients.delete(client);
  client.ignoresInput = true;
}

/** Removes the connection from the server. */
export function removeClient(state: ServerState, client: Client): void {
  state.memory.delete(client);
  if (!state.clients.delete(client.id)) return;
  state.unsentBytes -= client.unsentBytes;
  client.unsentBytes = 0;
}
