/**
 * The monitor's logic, as a step function without I/O. It connects the ZooKeeper server to the
 * Paxos replica of the znode tree: writes go to the leader, applied entries come back to clients,
 * and session activity reaches the leader, which expires sessions.
 *
 *   client packet -> server -> forward -> leader: batch -> log -> chosen -> tree -> server -> reply
 *
 * A partitioned member stops serving (invariant M7). It serves clients only while it knows, by its
 * own clock and regardless of message delay, that its leader recently had a quorum.
 */

import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { unreachable } from "../../cluster/base/assert.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import type { Persist, Tick } from "../../cluster/runtime/core.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import { MAX_ENTRY_BYTES } from "../message/limits.ts";
import { renewRound } from "../paxos/election.ts";
import { resign } from "../paxos/leader.ts";
import { isMember } from "../paxos/membership.ts";
import type { NodeId } from "../paxos/state.ts";
import { logInvalidMessage } from "../paxos/validation.ts";
import {
  isLeader,
  type ReplicaEvent,
  type ReplicaState,
  stepReplica,
  submitEntry,
} from "../replica/replica.ts";
import type { Entry } from "../tree/batch.ts";
import { isSameSettings, type TreeSettings } from "../tree/settings.ts";
import { zxidsLeft } from "../tree/state.ts";
import { findReapable } from "../tree/write.ts";
import { onEntryApplied } from "../zookeeper/applied.ts";
import { type ServerEvent, stepServer, takeTouchedSessions } from "../zookeeper/server-core.ts";
import type { ServerState } from "../zookeeper/server-state.ts";
import type { SessionTracker } from "../zookeeper/session-tracker.ts";
import {
  decodeEntries,
  encodeEntries,
  entryBytes,
  fitsInBatch,
  isSubmitted,
  markSubmitted,
  splitEntries,
  unmarkSubmitted,
} from "./forwarding.ts";
import type {
  MonitorEffect,
  MonitorEvent,
  MonitorState,
  ReconfigOptions,
} from "./monitor-state.ts";
import { decideReconfig, mayReconfigure } from "./reconfig.ts";
import {
  reportTouchedSessions,
  startTracking,
  takeExpiredSessions,
  trackSession,
} from "./sessions.ts";
import { buildFollowingLog, buildServingLog } from "./status.ts";
import {
  advanceSyncs,
  awaitConfirmation,
  createSyncQueue,
  dropUnconfirmedSyncs,
  onSyncResponse,
  requestSync,
} from "./syncs.ts";
import type { TreeStateMachine } from "./tree-state-machine.ts";

/** Maximum container and TTL znode removals proposed per interval. */
const MAX_REAP_COUNT = 10_000;
/** Delay before resending entries that the leader rejected. */
const REJECTED_RETRY_MS = 100;
/** When to log why this member is not serving: first after startup, then periodically. */
const FIRST_STATUS_LOG_MS = 2_000;
const STATUS_LOG_INTERVAL_MS = 10_000;
/**
 * When fewer zxids than this remain in the epoch, the leader starts a new Paxos round, and with it
 * a new epoch.
 */
const MIN_ZXIDS_LEFT = 2 ** 24;
const MAX_LEASE_BACKOFF = 8;

export function createMonitor(options: {
  readonly replica: ReplicaState<Entry>;
  readonly stateMachine: TreeStateMachine;
  readonly server: ServerState;
  readonly tracker: SessionTracker;
  readonly settings: TreeSettings;
  readonly reconfig?: ReconfigOptions | undefined;
  readonly quorumLeaseMs: number;
  readonly reapIntervalMs: number;
  readonly nowMs: number;
  /** Random seed for `syncIdBase`, in [1, 2^53). */
  readonly syncIdSeed: number;
}): MonitorState {
  const {
    syncIdSeed,
    quorumLeaseMs,
    reconfig = { isEnabled: false, servers: [] },
    ...parts
  } = options;
  const { stateMachine, nowMs } = parts;
  const state: MonitorState = {
    ...parts,
    reconfig,
    // Halved so that adding a sync id still gives a safe integer.
    syncIdBase: Math.floor(syncIdSeed / 2),
    isServing: false,
    statusLogDueAtMs: nowMs + FIRST_STATUS_LOG_MS,
    quorumLease: new AdaptiveTimeout(quorumLeaseMs, MAX_LEASE_BACKOFF * quorumLeaseMs),
    quorumConfirmedAtMs: Number.NEGATIVE_INFINITY,
    confirmedRound: 0,
    leadership: { leader: undefined, round: 0 },
    leaderEpoch: 0,
    submittedRound: 0,
    submitted: new Map(),
    unconfirmedTouches: new Map(),
    syncs: createSyncQueue(),
    resendDueAtMs: Number.POSITIVE_INFINITY,
    reapDueAtMs: nowMs + parts.reapIntervalMs,
    isResigning: false,
    appliedCount: 0,
    out: [],
  };
  stateMachine.observer = {
    entryApplied: (entry, outcome) => {
      state.appliedCount += 1;
      unmarkSubmitted(state.submitted, entry);
      onEntryApplied(state.server, entry, outcome, state.nowMs);
      trackSession(state, entry, outcome);
    },
    treeReplaced: (tree) => {
      // Disconnect all clients: their watches did not fire for the changes that the snapshot
      // skipped.
      runServer(state, { type: "servingChanged", isServing: false });
      state.isServing = false;
      state.server.tree = tree;
    },
  };
  return state;
}

export function stepMonitor(
  state: MonitorState,
  event: MonitorEvent | Tick,
  nowMs: number,
): (MonitorEffect | Persist<MonitorEffect>)[] {
  state.nowMs = nowMs;
  switch (event.type) {
    case "sessionMessage":
      onSessionMessage(state, event);
      break;
    case "resign":
      state.isResigning = true;
      break;
    case "clientOpened":
    case "clientCertified":
    case "clientPackets":
    case "fourLetterCommand":
    case "clientClosed":
    case "clientDrained":
    case "applied":
    case "syncDone":
    case "leaderChanged":
    case "quorumConfirmed":
    case "servingChanged":
      runServer(state, event);
      break;
    case "tick":
      state.tracker.delay(event.lateMs);
      runReplica(state, event);
      runServer(state, event);
      tick(state);
      break;
    default:
      if (event.type === "received") reportTouchedSessions(state, event);
      runReplica(state, event);
      if (event.type === "linkChanged" && event.isUp && event.node === state.leadership.leader) {
        // Entries sent on the old connection may have been lost.
        runServer(state, { type: "leaderChanged" });
      }
      break;
  }
  updateLeadership(state);
  for (const syncId of advanceSyncs(state)) runServer(state, { type: "syncDone", syncId });
  if (state.isResigning) tryResign(state);
  const { out } = state;
  state.out = [];
  return out;
}

function runReplica(state: MonitorState, event: ReplicaEvent | Tick): void {
  state.appliedCount = 0;
  state.out.push(...stepReplica(state.replica, event, state.nowMs));
  if (state.appliedCount > 0) runServer(state, { type: "applied" });
}

/** Steps the ZooKeeper server and handles its forward and sync effects. */
function runServer(state: MonitorState, event: ServerEvent | Tick): void {
  // A lease that has backed off is too long for the shorter sessions (invariant M7).
  const ageMs = state.nowMs - state.quorumConfirmedAtMs;
  const isOverdue = state.isServing && ageMs > state.quorumLease.minMs;
  state.server.minServedTimeoutMs = isOverdue ? 3 * ageMs : 0;
  for (const effect of stepServer(state.server, event, state.nowMs)) {
    if (effect.type === "forward") forward(state, effect.entries);
    else if (effect.type === "sync") requestSync(state, effect.syncId);
    else state.out.push(effect);
  }
}

/**
 * Drops entries too large for any batch, which would otherwise be resent forever. The client port's
 * limits should make this unreachable.
 */
function dropOversized(
  state: MonitorState,
  entries: readonly Entry[],
  from: NodeId,
): readonly Entry[] {
  if (entries.every(fitsInBatch)) return entries;
  const sizes = entries.map(entryBytes).filter((bytes) => bytes > MAX_ENTRY_BYTES);
  const problem = `a request of ${Math.max(...sizes)} bytes exceeds the limit of ${MAX_ENTRY_BYTES}`;
  logInvalidMessage(state.replica.consensus, { node: from, problem }, state.nowMs, state.out);
  return entries.filter(fitsInBatch);
}

/**
 * Sends entries to the leader. The server resends lost ones after a leader change, a sequence gap
 * or a timeout.
 */
function forward(state: MonitorState, requested: readonly Entry[]): void {
  const { leader } = state.leadership;
  const entries = dropOversized(state, requested, state.replica.consensus.self);
  if (isLeader(state.replica)) {
    if (!submitAll(state, entries)) state.resendDueAtMs = state.nowMs + REJECTED_RETRY_MS;
    return;
  }
  if (leader === undefined) return;
  for (const part of splitEntries(entries)) {
    const message = { type: "forward" } as const;
    state.out.push({
      type: "sendSessionMessage",
      to: leader,
      message,
      payload: encodeEntries(part),
    });
  }
}

/**
 * Stops and returns false at the first rejected entry, since later ones would be out of sequence.
 */
function submitAll(state: MonitorState, entries: readonly Entry[]): boolean {
  if (state.isResigning) return false;
  return entries.every((entry) => {
    if (isSubmitted(state.submitted, entry)) return true;
    const isReconfig = entry.type === "request" && entry.op === OPCODES.reconfig;
    const decide =
      isReconfig && mayReconfigure(state, entry) ? () => decideReconfig(state, entry) : undefined;
    const pending = { entry, bytes: entryBytes(entry), decide };
    const isAccepted = submitEntry(state.replica, pending, state.out);
    if (isAccepted) markSubmitted(state.submitted, entry);
    return isAccepted;
  });
}

function onSessionMessage(
  state: MonitorState,
  { from, message, payload }: MonitorEvent & { type: "sessionMessage" },
): void {
  // Ignore senders that are neither members nor guests.
  if (!state.replica.consensus.others.includes(from)) return;
  switch (message.type) {
    case "forward":
      onForward(state, from, payload);
      return;
    case "forwardRejected":
      state.resendDueAtMs = Math.min(state.resendDueAtMs, state.nowMs + REJECTED_RETRY_MS);
      return;
    case "touchSessions":
      state.tracker.touchAll(message.sessions, state.nowMs);
      return;
    case "syncRequest":
      if (isLeader(state.replica)) awaitConfirmation(state.syncs, { from, syncId: message.syncId });
      return;
    case "syncResponse":
      onSyncResponse(state, message);
      return;
    default:
      unreachable(message, "a message between monitors");
  }
}

function onForward(state: MonitorState, from: NodeId, payload: Uint8Array): void {
  try {
    if (submitAll(state, dropOversized(state, decodeEntries(payload), from))) return;
    state.out.push({ type: "sendSessionMessage", to: from, message: { type: "forwardRejected" } });
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    const problem = `forward: ${error.message}`;
    logInvalidMessage(state.replica.consensus, { node: from, problem }, state.nowMs, state.out);
  }
}

function tick(state: MonitorState): void {
  const { nowMs, replica, server, tracker } = state;
  if (nowMs >= state.resendDueAtMs) {
    state.resendDueAtMs = Number.POSITIVE_INFINITY;
    runServer(state, { type: "leaderChanged" });
  }
  if (state.leaderEpoch === 0) return;
  const { role } = replica.consensus;
  if (role.type !== "leader") return;
  tracker.touchAll(takeTouchedSessions(server), nowMs);
  for (const session of takeExpiredSessions(state, role)) {
    if (!submitAll(state, [{ type: "expireSession", session }])) tracker.cancelExpiry(session);
  }
  if (nowMs >= state.reapDueAtMs) reap(state);
  if (zxidsLeft(state.stateMachine.tree) < MIN_ZXIDS_LEFT)
    renewRound(replica.consensus, nowMs, state.out);
}

/**
 * Proposes the removal of empty containers and expired TTL znodes. Applying checks the conditions
 * again.
 */
function reap(state: MonitorState): void {
  const { stateMachine, replica, nowMs } = state;
  state.reapDueAtMs = nowMs + state.reapIntervalMs;
  const wallMs = nowMs + replica.wallOffsetMs;
  const reapable = findReapable(stateMachine.tree, { wallMs, maxCount: MAX_REAP_COUNT });
  const entries = reapable.map((znode): Entry => ({ type: "reap", ...znode }));
  submitAll(state, entries);
}

/** Reacts to changes of leader, role and serving status. Runs after every event. */
function updateLeadership(state: MonitorState): void {
  const { replica, stateMachine } = state;
  const { consensus } = replica;
  const { leader, promise, role } = consensus;
  const hasLeaderChanged =
    leader !== state.leadership.leader || promise.round !== state.leadership.round;
  if (hasLeaderChanged) {
    state.leadership = { leader, round: promise.round };
    const isFollower = leader !== undefined && leader !== consensus.self;
    if (isFollower) state.out.push(buildFollowingLog(consensus, leader));
  }
  if (role.type !== "leader" || role.round !== state.submittedRound) {
    state.submitted.clear();
    state.submittedRound = role.type === "leader" ? role.round : 0;
  }
  if (role.type !== "leader" && state.leaderEpoch !== 0) {
    state.leaderEpoch = 0;
    state.tracker.clear();
    dropUnconfirmedSyncs(state.syncs);
  }
  const isEpochApplied = role.type === "leader" && stateMachine.tree.epoch === role.round;
  if (isEpochApplied && state.leaderEpoch !== role.round) {
    state.leaderEpoch = role.round;
    startTracking(state);
    proposeSettings(state);
  }
  const shouldServe = mayServe(state);
  const hasServingChanged = shouldServe !== state.isServing;
  if (hasServingChanged) {
    state.isServing = shouldServe;
    runServer(state, { type: "servingChanged", isServing: shouldServe });
    if (shouldServe) state.out.push({ type: "serving" });
  }
  if (hasServingChanged || (!shouldServe && state.nowMs >= state.statusLogDueAtMs)) {
    state.statusLogDueAtMs = state.nowMs + STATUS_LOG_INTERVAL_MS;
    state.out.push(buildServingLog(replica, shouldServe));
  }
  if (hasLeaderChanged && leader !== undefined) runServer(state, { type: "leaderChanged" });
}

/**
 * A member that is already serving continues through a short election: writes wait for the next
 * leader, and reads are at most `quorumLease` stale. To start serving, a member must know the
 * leader and have caught up with it. A removed member lets its lease run out, which gives it time
 * to respond to the requests in flight.
 */
function mayServe(state: MonitorState): boolean {
  const { consensus, applied } = state.replica;
  const { role, leader, memberState } = consensus;
  const isLeading = role.type === "leader";
  if (isMember(consensus, consensus.self))
    renewLease(state, isLeading ? role.quorumConfirmedAtMs : consensus.quorumConfirmedAtMs);
  const leaseMs = state.quorumLease.currentMs(state.nowMs);
  if (memberState !== "acceptor" || state.nowMs - state.quorumConfirmedAtMs > leaseMs) return false;
  if (state.isServing) return true;
  if (leader === undefined) return false;
  return isLeading ? state.leaderEpoch === role.round : applied >= consensus.catchUpSlot;
}

function renewLease(state: MonitorState, confirmedAtMs: number): void {
  const { quorumLease, quorumConfirmedAtMs, leadership, nowMs } = state;
  if (confirmedAtMs <= quorumConfirmedAtMs) return;
  // A gap between two rounds is a failover, and does not show that the members are slow.
  if (leadership.round === state.confirmedRound)
    quorumLease.observe(nowMs - quorumConfirmedAtMs, nowMs);
  state.quorumConfirmedAtMs = confirmedAtMs;
  state.confirmedRound = leadership.round;
  if (state.server.heldClients.size > 0) runServer(state, { type: "quorumConfirmed" });
}

function proposeSettings(state: MonitorState): void {
  const { version, config } = state.replica.consensus.membership;
  const settings = version === 0 ? state.settings : { ...state.settings, config: utf8(config) };
  if (isSameSettings(state.stateMachine.tree.settings, settings)) return;
  submitAll(state, [{ type: "settings", settings }]);
}

function tryResign(state: MonitorState): void {
  const { consensus } = state.replica;
  if (consensus.role.type === "leader" && consensus.membership.voters.length > 1) {
    if (!resign(consensus, state.nowMs, state.out)) return;
  }
  state.isResigning = false;
  state.out.push({ type: "resigned" });
}
