/**
 * ZooKeeper's read-only mode. A member without a quorum serves possibly stale reads, but only to
 * clients that ask for them in their connect request (invariant M7).
 *
 * Such a client gets a local session, which is not in the log, owns no znodes and ends with its
 * connection. Its id is negative, so it cannot be mistaken for a replicated session's.
 */
import type { Client, ServerState } from "./server-state.ts";

/** Number of `serverId` values that fit above the 32-bit connection id in a safe integer. */
const SERVER_ID_RANGE = 2 ** 20;

/** Starts read-only mode once an outage has lasted longer than a normal election. */
export function startReadOnlyIfDue(state: ServerState, nowMs: number): void {
  const { readOnlyDelayMs } = state.options;
  if (readOnlyDelayMs === undefined || state.isServing || state.isReadOnly) return;
  // A member with an empty store would report that no znode exists.
  if (state.tree.epoch === 0 || nowMs - state.servingChangedAtMs < readOnlyDelayMs) return;
  state.isReadOnly = true;
  const message = "serving read-only clients until there is a quorum";
  state.effects.push({ type: "log", level: "warn", message, fields: {} });
}

export function localSessionId({ options }: ServerState, client: Client): number {
  return -((options.serverId % SERVER_ID_RANGE) * 2 ** 32 + client.id);
}

export function hasLocalSession({ session }: Client): boolean {
  return session < 0;
}
