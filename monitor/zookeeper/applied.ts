/**
 * Delivers applied log entries to this server's clients.
 *
 * The server is called after each entry is applied and before the next. A read queued behind a
 * write runs at that point, so it sees that write but none that the client sent later.
 *
 * For each entry, watch events are sent before responses. Since output is ordered, a client
 * receives the watch event before it can read the change, as ZooKeeper guarantees.
 */
import { PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import { isAllowed } from "../tree/acl.ts";
import type { Entry, EntryOf, Outcome, Trigger } from "../tree/batch.ts";
import { destroyClient } from "./connection.ts";
import { onWriteSkipped } from "./forwarding.ts";
import { finishHandshake, retryAttach } from "./handshake.ts";
import { encodeEvent, writeEvent } from "./output.ts";
import { sendReadyResponses } from "./requests.ts";
import type { Client, ServerState } from "./server-state.ts";

export const QUOTA_WARNING_INTERVAL_MS = 10_000;

export function onEntryApplied(
  state: ServerState,
  entry: Entry,
  outcome: Outcome,
  nowMs: number,
): void {
  state.counts.entriesApplied += 1;
  fireWatches(state, outcome);
  switch (entry.type) {
    case "request":
      onRequestApplied(state, entry, outcome, nowMs);
      return;
    case "createSession":
      if (entry.serverId === state.options.serverId) onSessionApplied(state, entry, outcome, nowMs);
      return;
    case "attachSession":
      if (entry.serverId === state.options.serverId) onSessionApplied(state, entry, outcome, nowMs);
      else if (outcome.kind === "applied" && outcome.error === ERRORS.OK)
        disconnectSession(state, entry.session, "session moved");
      return;
    case "expireSession":
      if (outcome.error === ERRORS.OK) disconnectSession(state, entry.session, "session expired");
      return;
    case "reap":
    case "settings":
      return;
  }
}

function fireWatches(state: ServerState, { triggers }: Outcome): void {
  if (triggers.length === 0 || state.watches.size === 0) return;
  for (const trigger of triggers) {
    const { type, path, zxid } = trigger;
    const watchers = state.watches.trigger(type, path);
    if (watchers.size === 0) continue;
    const packet = encodeEvent(type, path, zxid);
    for (const id of watchers) {
      const client = state.clients.get(id);
      if (client === undefined || !canRead(state, client, trigger)) continue;
      writeEvent(state, client, packet);
    }
  }
}

/** If the client may not read the znode, its watch is consumed without an event. */
function canRead({ tree }: ServerState, { identities }: Client, { acl }: Trigger): boolean {
  return isAllowed(acl, { perm: PERMS.READ, identities, settings: tree.settings });
}

function onRequestApplied(
  state: ServerState,
  entry: EntryOf<"request">,
  outcome: Outcome,
  nowMs: number,
): void {
  const isLocal = entry.serverId === state.options.serverId;
  const client = isLocal ? state.clients.get(entry.connection) : undefined;
  if (client !== undefined && client.session === entry.session) {
    logQuotaWarning(state, client, outcome, nowMs);
    completeWrite(state, client, { sequence: entry.sequence, outcome, nowMs });
  }
  if (entry.op !== OPCODES.closeSession || outcome.kind !== "applied") return;
  if (isLocal && outcome.error === ERRORS.SESSIONMOVED) {
    // As in ZooKeeper, closeSession ends the session even if it has moved since. A client that
    // takes over a session in order to close it races with the previous owner's reconnect.
    state.entriesToForward.push({ type: "expireSession", session: entry.session });
  }
  if (outcome.error !== ERRORS.OK) return;
  // The connection that sent closeSession is closed after its response instead.
  const attached = state.clientsBySession.get(entry.session);
  if (attached !== client) disconnectSession(state, entry.session, "session closed");
}

function logQuotaWarning(
  state: ServerState,
  { address }: Client,
  { quotaWarning: message }: Outcome,
  nowMs: number,
): void {
  if (message === undefined) return;
  if (nowMs - state.lastQuotaWarningAtMs < QUOTA_WARNING_INTERVAL_MS) return;
  state.lastQuotaWarningAtMs = nowMs;
  state.effects.push({ type: "log", level: "warn", message, fields: { address } });
}

function completeWrite(
  state: ServerState,
  client: Client,
  { sequence, outcome, nowMs }: { sequence: number; outcome: Outcome; nowMs: number },
): void {
  const request = client.requests.findWrite(sequence);
  if (request === undefined) return; // Already completed, or the client disconnected.
  if (outcome.kind === "skipped") {
    onWriteSkipped(state, client, nowMs);
    return;
  }
  if (outcome.kind === "duplicate") {
    const reason = "the result of a request was lost; its outcome is unknown";
    destroyClient(state, client, reason, "warn");
    return;
  }
  if (outcome.error === ERRORS.SESSIONMOVED) {
    destroyClient(state, client, "session moved");
    return;
  }
  if (outcome.error === ERRORS.SESSIONEXPIRED) request.isLast = true;
  request.kind = "completed";
  request.error = outcome.error;
  request.response = outcome.response;
  sendReadyResponses(state, client, nowMs);
}

function onSessionApplied(
  state: ServerState,
  entry: EntryOf<"createSession" | "attachSession">,
  outcome: Outcome,
  nowMs: number,
): void {
  const client = state.clients.get(entry.connection);
  if (client?.phase !== "connecting") return;
  if (entry.type === "attachSession" && outcome.kind === "skipped")
    retryAttach(state, client, entry);
  else finishHandshake(state, client, outcome, nowMs);
}

function disconnectSession(state: ServerState, session: number, reason: string): void {
  const client = state.clientsBySession.get(session);
  if (client !== undefined) destroyClient(state, client, reason);
}
