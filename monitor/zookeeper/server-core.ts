/**
 * The ZooKeeper server as a pure step function. Packets, applied entries and ticks go in; client
 * writes and log entries come out. It reads the tree but never changes it.
 *
 *   packets -> processPackets -> executed locally                  -> write
 *                            \-> forward -> log -> onEntryApplied  -> write
 *
 * The monitor calls `onEntryApplied` (applied.ts) for each entry of a batch, then steps an
 * `applied` event to collect the effects of the whole batch. Effects are ordered: a client's output
 * precedes its close.
 *
 * Limits apply to pending requests (connection.ts), writes in flight (forwarding.ts), unsent output
 * (output.ts), watches (watch-table.ts) and identities (credentials.ts).
 */

import { utf8 } from "../../cluster/base/bytes.ts";
import { POLL_TERMINATOR } from "../../cluster/coordination/status-poll.ts";
import { Ledger } from "../../cluster/net/ledger.ts";
import type { Tick } from "../../cluster/runtime/core.ts";
import type { Identity } from "../tree/batch.ts";
import { isReadThrottled, isThrottled } from "./admission.ts";
import {
  destroyClient,
  endClient,
  evictOverLimit,
  releaseClient,
  removeClient,
  touchSession,
} from "./connection.ts";
import {
  forwardHeldWrites,
  forwardThrottledWrites,
  resendAll,
  resendOverdue,
  resendSkipped,
} from "./forwarding.ts";
import type { ServerInfo } from "./four-letter-commands.ts";
import { runFourLetterCommand } from "./four-letter-commands.ts";
import { startHandshake } from "./handshake.ts";
import { flushOutputs, isOutputFull, retryOutput, setUnsent, writeRaw } from "./output.ts";
import { startReadOnlyIfDue } from "./read-only.ts";
import { processBacklogs, processPackets, sendReadyResponses } from "./requests.ts";
import {
  type Client,
  newClient,
  principalOf,
  type ServerEffect,
  type ServerState,
} from "./server-state.ts";

/** Time allowed for a new connection to request a session, as in ZooKeeper. */
export const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Time allowed for a client to read its final response. */
export const CLOSE_TIMEOUT_MS = 5_000;
const SCAN_INTERVAL_MS = 1_000;
/**
 * The share of a session's timeout after the last confirmed quorum at which it is disconnected. Its
 * last reported ping may be a third of the timeout older, so it can expire at two thirds.
 */
const MAX_UNCONFIRMED_SHARE = 0.6;

export type ServerEvent =
  | {
      readonly type: "clientOpened";
      /** The connection id: a per-process 32-bit counter starting at 1. */
      readonly client: number;
      readonly address: string;
      /** Sixteen random bytes, used as the password if the client creates a session. */
      readonly password: Uint8Array;
    }
  /** The identities that the client's TLS certificate proves. It precedes the first packet. */
  | {
      readonly type: "clientCertified";
      readonly client: number;
      readonly identities: readonly Identity[];
    }
  | {
      readonly type: "clientPackets";
      readonly client: number;
      readonly packets: readonly Uint8Array[];
    }
  /** The client sent a four-letter command instead of a packet. */
  | {
      readonly type: "fourLetterCommand";
      readonly client: number;
      readonly command: string;
      readonly info: ServerInfo;
      /** The response ends with POLL_TERMINATOR, and the client may send another command. */
      readonly keepsOpen?: boolean;
    }
  | { readonly type: "clientClosed"; readonly client: number }
  /** `queuedBytes` of the client's output remain unsent. */
  | { readonly type: "clientDrained"; readonly client: number; readonly queuedBytes: number }
  /** `onEntryApplied` has been called for each entry of a batch. */
  | { readonly type: "applied" }
  | { readonly type: "syncDone"; readonly syncId: number }
  /** The leader changed or reconnected, so forwarded entries may have been lost. */
  | { readonly type: "leaderChanged" }
  /** `minServedTimeoutMs` has fallen, so held output may be sent. */
  | { readonly type: "quorumConfirmed" }
  /** Whether this member has a quorum-confirmed leader and has caught up with it. */
  | { readonly type: "servingChanged"; readonly isServing: boolean };

export function stepServer(
  state: ServerState,
  event: ServerEvent | Tick,
  nowMs: number,
): readonly ServerEffect[] {
  handle(state, event, nowMs);
  return takeEffects(state, nowMs);
}

/** Returns the sessions that were active since the last call, for reporting to the leader. */
export function takeTouchedSessions(state: ServerState): readonly number[] {
  const { touchedSessions } = state;
  state.touchedSessions = [];
  for (const session of touchedSessions) {
    const client = state.clientsBySession.get(session);
    if (client !== undefined) client.isTouched = false;
  }
  return touchedSessions;
}

function handle(state: ServerState, event: ServerEvent | Tick, nowMs: number): void {
  switch (event.type) {
    case "clientOpened": {
      const { client: id, address, password } = event;
      state.clients.set(id, newClient({ id, address, password }, nowMs));
      return;
    }
    case "clientCertified": {
      const client = state.clients.get(event.client);
      if (client !== undefined) client.identities = event.identities;
      return;
    }
    case "clientPackets":
      onPackets(state, event.client, event.packets, nowMs);
      return;
    case "fourLetterCommand":
      onFourLetterCommand(state, event, nowMs);
      return;
    case "clientClosed":
      onClosed(state, event.client);
      return;
    case "clientDrained":
      onDrained(state, event, nowMs);
      return;
    case "applied":
      return;
    case "syncDone":
      onSyncDone(state, event.syncId, nowMs);
      return;
    case "leaderChanged":
      resendAll(state, nowMs);
      return;
    case "quorumConfirmed":
      for (const client of state.heldClients) retryOutput(state, client);
      return;
    case "servingChanged":
      onServingChanged(state, event.isServing, nowMs);
      return;
    case "tick":
      tick(state, event.lateMs, nowMs);
      return;
  }
}

function onPackets(
  state: ServerState,
  id: number,
  packets: readonly Uint8Array[],
  nowMs: number,
): void {
  const client = state.clients.get(id);
  if (client === undefined || client.ignoresInput) return;
  if (!state.isServing && !state.isReadOnly) {
    destroyClient(state, client, "this server has no quorum");
    return;
  }
  touchSession(state, client, nowMs);
  client.counts.packetsReceived += packets.length;
  state.counts.packetsReceived += packets.length;
  for (const packet of packets) state.counts.receivedBytes += packet.byteLength + 4;
  const [first] = packets;
  if (client.phase !== "new" || first === undefined) {
    processPackets(state, client, packets, nowMs);
    return;
  }
  startHandshake(state, client, first);
  processPackets(state, client, packets.slice(1), nowMs);
}

function onFourLetterCommand(
  state: ServerState,
  { client: id, command, info, keepsOpen }: Extract<ServerEvent, { type: "fourLetterCommand" }>,
  nowMs: number,
): void {
  const client = state.clients.get(id);
  if (client === undefined || client.ignoresInput) return;
  client.counts.packetsReceived += 1;
  state.counts.packetsReceived += 1;
  const output = runFourLetterCommand(state, command, info, nowMs);
  if (output.byteLength > 0) writeRaw(state, client, output);
  if (keepsOpen) {
    writeRaw(state, client, utf8(POLL_TERMINATOR));
    client.lastActivityAtMs = nowMs;
  } else endClient(state, client, `four-letter command ${command} completed`, "debug");
}

function onClosed(state: ServerState, id: number): void {
  const client = state.clients.get(id);
  if (client === undefined) return;
  releaseClient(state, client);
  removeClient(state, client);
}

function onDrained(
  state: ServerState,
  { client: id, queuedBytes }: Extract<ServerEvent, { type: "clientDrained" }>,
  nowMs: number,
): void {
  const client = state.clients.get(id);
  if (client === undefined) return;
  setUnsent(state, client, queuedBytes);
  if (client.isPaused) touchSession(state, client, nowMs);
  if (client.phase !== "open") return;
  sendReadyResponses(state, client, nowMs);
  forwardHeldWrites(state, client);
  state.shouldRetryThrottled = true;
}

function onSyncDone(state: ServerState, syncId: number, nowMs: number): void {
  const { syncs } = state;
  let doneCount = 0;
  while (doneCount < syncs.length && (syncs[doneCount]?.syncId ?? syncId + 1) <= syncId)
    doneCount += 1;
  for (const { client, request } of syncs.splice(0, doneCount)) {
    if (client.phase !== "open") continue;
    request.kind = "local";
    client.syncCount -= 1;
    sendReadyResponses(state, client, nowMs);
    forwardHeldWrites(state, client);
  }
}

/**
 * Disconnects clients when the member loses its quorum. A client that stayed connected could have
 * its session expired without noticing (invariant M7). Also disconnects read-only clients when
 * the quorum returns, so that they open replicated sessions.
 */
function onServingChanged(state: ServerState, isServing: boolean, nowMs: number): void {
  const wasReadOnly = state.isReadOnly;
  state.isServing = isServing;
  state.servingChangedAtMs = nowMs;
  state.isReadOnly = false;
  if (isServing && !wasReadOnly) return;
  const reason = wasReadOnly ? "read-only mode has ended" : "this server has no quorum";
  for (const client of [...state.clients.values()]) {
    if (client.phase === "new") continue; // It may still send a four-letter command.
    destroyClient(state, client, reason, "debug");
  }
  state.syncs.length = 0;
  state.touchedSessions = [];
}

function tick(state: ServerState, lateMs: number, nowMs: number): void {
  if (lateMs > 0) {
    // This process stalled, so client packets may be waiting unread (invariant R6).
    for (const client of state.clients.values()) client.lastActivityAtMs += lateMs;
  }
  if (state.minServedTimeoutMs > 0) closeUnconfirmedSessions(state);
  startReadOnlyIfDue(state, nowMs);
  resumeExpensiveReads(state, nowMs);
  resendSkipped(state, nowMs);
  if (nowMs - state.lastScanAtMs < SCAN_INTERVAL_MS) return;
  state.lastScanAtMs = nowMs;
  if (state.isServing) resendOverdue(state, nowMs);
  for (const client of state.clients.values()) {
    // The pings of a throttled client wait unread, so it counts as alive while it reads responses.
    if (client.isPaused && isThrottled(state, client) && !isOutputFull(state, client))
      touchSession(state, client, nowMs);
    closeIfIdle(state, client, nowMs);
  }
}

/** A client's own timeout runs from its last response, and may outlast the session (invariant M7). */
function closeUnconfirmedSessions(state: ServerState): void {
  const quorumAgeMs = state.minServedTimeoutMs / 3;
  for (const client of state.clientsBySession.values()) {
    if (client.wasServed && quorumAgeMs > MAX_UNCONFIRMED_SHARE * client.timeoutMs)
      destroyClient(state, client, "this server has no quorum", "debug");
  }
}

/** Resets the visit budget and resumes deferred expensive reads, round-robin by principal. */
function resumeExpensiveReads(state: ServerState, nowMs: number): void {
  const { throttledReaders } = state;
  if (state.visits.used > 0) state.visits = new Ledger();
  for (const client of [...throttledReaders]) {
    if (isReadThrottled(state, client, client.requests.first()?.op ?? 0)) continue;
    throttledReaders.delete(client);
    sendReadyResponses(state, client, nowMs);
  }
  for (const client of [...throttledReaders]) {
    if (state.visits.usedBy(principalOf(state, client)) === 0) continue;
    throttledReaders.delete(client);
    throttledReaders.add(client);
  }
}

function closeIfIdle(state: ServerState, client: Client, nowMs: number): void {
  const idleMs = nowMs - client.lastActivityAtMs;
  if (client.phase === "ending") {
    client.closingAtMs ??= nowMs;
    if (nowMs - client.closingAtMs <= CLOSE_TIMEOUT_MS) return;
    destroyClient(state, client, "the client did not read its final response");
  } else if (client.phase === "new" && idleMs > HANDSHAKE_TIMEOUT_MS) {
    destroyClient(state, client, "no connect request received", "debug");
  } else if (client.phase !== "new" && idleMs > client.timeoutMs) {
    // A client waiting for a response is not idle.
    if (client.requests.length > 0) return;
    destroyClient(state, client, "no packet received within the session timeout");
  }
}

function takeEffects(state: ServerState, nowMs: number): readonly ServerEffect[] {
  if (state.shouldRetryThrottled) {
    state.shouldRetryThrottled = false;
    if (state.throttledWriters.size > 0) forwardThrottledWrites(state);
    if (state.backloggedClients.size > 0) processBacklogs(state, nowMs);
  }
  flushOutputs(state);
  evictOverLimit(state);
  for (const { client, mode } of state.pendingCloses)
    state.effects.push({ type: mode, client: client.id });
  if (state.entriesToForward.length > 0)
    state.effects.push({ type: "forward", entries: state.entriesToForward });
  if (state.needsSync) {
    state.syncRequestedAtMs = nowMs;
    state.effects.push({ type: "sync", syncId: state.lastSyncId });
  }
  const { effects } = state;
  state.effects = [];
  state.pendingCloses = [];
  state.entriesToForward = [];
  state.needsSync = false;
  return effects;
}
