/**
 * Admission control for client memory and expensive reads (invariant R11, cluster/net/ledger.ts).
 *
 * Under pressure, only the principals that hold at least the average are throttled. The server
 * keeps reading from the others, and from every connection that has nothing pending.
 */
import { CLUSTER } from "../../cluster/net/ledger.ts";
import { isExpensiveRead } from "./request-queue.ts";
import { type Client, principalOf, type ServerState } from "./server-state.ts";

/** A throttled connection is still read while it has less than this pending. */
const MAX_THROTTLED_BYTES = 64 << 10;

/** Call after a change to the client's pending requests, backlog or unsent output. */
export function chargeMemory(state: ServerState, client: Client): void {
  const { requests, backlogBytes, unsentBytes } = client;
  // The client port reports drained output late, so a small amount has usually been sent already.
  const outputBytes = 2 * unsentBytes >= state.limits.pauseOutputBytes ? unsentBytes : 0;
  const heldBytes = client.timeoutMs < state.minServedTimeoutMs ? (client.output?.bytes ?? 0) : 0;
  const bytes = requests.bytes + backlogBytes + outputBytes + heldBytes;
  state.memory.set(client, principalOf(state, client), bytes);
}

/** Whether the client may have only one pending request. */
export function isThrottled(state: ServerState, client: Client): boolean {
  const { memory, outstanding, limits } = state;
  const isUnderPressure = memory.used >= limits.throttleBytes || outstanding >= limits.requests;
  return isUnderPressure && memory.isHeavy(principalOf(state, client));
}

/** Whether the server must stop reading from the client. */
export function mustPause(state: ServerState, client: Client): boolean {
  if (client.backlog.length > 0) return true;
  return client.requests.bytes >= MAX_THROTTLED_BYTES && isThrottled(state, client);
}

/** Counts the znodes that an expensive read has visited. */
export function chargeVisits(state: ServerState, client: Client, count: number): void {
  const { visits, limits } = state;
  const principal = principalOf(state, client);
  const total = Math.min(visits.usedBy(principal) + count, limits.visitsPerTick);
  visits.set(principal, principal, total);
}

/** Whether this operation must wait for the next tick. */
export function isReadThrottled(state: ServerState, client: Client, op: number): boolean {
  if (!isExpensiveRead(op)) return false;
  const { visits, limits } = state;
  const principal = principalOf(state, client);
  if (visits.usedBy(principal) >= limits.visitsPerTick) return true;
  return principal !== CLUSTER && visits.used >= 2 * limits.visitsPerTick;
}
