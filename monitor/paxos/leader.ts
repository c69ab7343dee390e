/**
 * The Paxos leader (phase 2). It proposes values in consecutive slots and commits a slot once a
 * quorum holds it durably. Its own fsync runs in parallel with the followers' and counts as one
 * acknowledgement.
 *
 * Accepts are pipelined, as in etcd/raft. When a follower reports a gap, the leader resends from
 * that point.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { Membership } from "../message/paxos.ts";
import { entryWrite } from "./keys.ts";
import { isTransferring, startTransfer } from "./learner.ts";
import { encodeChange, isQuorum, isVoter, majorityOf } from "./membership.ts";
import {
  becomeFollower,
  type ConsensusState,
  type Effects,
  getPeer,
  HEARTBEAT_INTERVAL_MS,
  type LeaderRole,
  logEffect,
  MAX_ELECTION_TIMEOUT_MS,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGE_SLOTS,
  MAX_RESEND_MS,
  MAX_SLOTS_IN_FLIGHT,
  type MessageOf,
  type NodeId,
  newProgress,
  type Progress,
  progressOf,
  RESEND_MS,
  send,
} from "./state.ts";

/**
 * Window in which repeated reports of the same gap are ignored: they were sent before the follower
 * got the resent entries.
 */
const DUPLICATE_GAP_WINDOW_MS = 50;
/** Saves a slow leader's CPU, and still suits a follower whose timeout has not backed off. */
const SLOW_HEARTBEAT_INTERVAL_MS = 300;
/** Maximum unconfirmed heartbeats to track. Older ones are dropped. */
const MAX_PENDING_HEARTBEATS = MAX_ELECTION_TIMEOUT_MS / HEARTBEAT_INTERVAL_MS;
/** How far a follower may be behind the commit index and still count as caught up. */
const MAX_CAUGHT_UP_LAG_SLOTS = 64;

/**
 * Takes leadership and proposes `values`, recovered from the promises, in the slots after `commit`.
 */
export function becomeLeader(
  state: ConsensusState,
  options: {
    readonly round: number;
    /**
     * When the prepare was sent. The promises came later, so a quorum supported the round at that
     * time.
     */
    readonly preparedAtMs: number;
    readonly values: readonly Uint8Array[];
    /** Set if the last value is a membership change. */
    readonly change?: Membership | undefined;
  },
  nowMs: number,
  out: Effects,
): void {
  const { round, preparedAtMs, values, change } = options;
  const { commit, log } = state;
  const writes: Write[] = [];
  for (const [index, value] of values.entries()) {
    const slot = commit + 1 + index;
    log.put(slot, { round, value });
    writes.push(entryWrite(slot, { round, value }));
  }
  const last = commit + values.length;
  assert(
    last === (change?.slot ?? log.last),
    "the recovered values must cover the leader's own log",
  );
  state.accepting = { round, upTo: last };
  state.leader = state.self;
  state.role = {
    type: "leader",
    round,
    quorumCheckStartAtMs: nowMs,
    durableUpTo: commit,
    change,
    followers: new Map(state.others.map((node) => [node, newProgress(commit + 1, nowMs)])),
    sequence: 0,
    heartbeats: [],
    heartbeatDueAtMs: nowMs,
    confirmedSequence: 0,
    quorumConfirmedAtMs: preparedAtMs,
  };
  out.push({ type: "persist", writes, then: [{ type: "durable", round, upTo: last }] });
  out.push(logEffect("info", `elected leader of round ${round}, starting at slot ${commit + 1}`));
}

/** Whether this member leads a round that has not ended with a membership change. */
export function canPropose({ role }: ConsensusState): boolean {
  return role.type === "leader" && role.change === undefined;
}

export function propose(state: ConsensusState, value: Uint8Array, out: Effects): number {
  const { role, log } = state;
  assert(role.type === "leader", "cannot propose: not the leader");
  assert(role.change === undefined, "cannot propose after a membership change");
  const slot = log.last + 1;
  const entry = { round: role.round, value };
  log.put(slot, entry);
  state.accepting.upTo = slot;
  out.push({
    type: "persist",
    writes: [entryWrite(slot, entry)],
    then: [{ type: "durable", round: role.round, upTo: slot }],
  });
  return slot;
}

/** Proposes a batch that also changes the membership. It is the last proposal of the round. */
export function proposeChange(
  state: ConsensusState,
  { change, batch }: { readonly change: Omit<Membership, "slot">; readonly batch: Uint8Array },
  out: Effects,
): void {
  const { role, log } = state;
  assert(role.type === "leader", "cannot change the membership: not the leader");
  const membership = { slot: log.last + 1, ...change };
  propose(state, encodeChange({ membership, batch }), out);
  role.change = membership;
}

/** Whether a monitor is a responsive acceptor whose log is close to the leader's commit index. */
export function isCaughtUp(state: ConsensusState, node: NodeId, nowMs: number): boolean {
  const { role, commit } = state;
  if (node === state.self) return true;
  const peer = state.peers.get(node);
  if (role.type !== "leader" || peer?.memberState !== "acceptor") return false;
  const { match, respondedAtMs } = progressOf(role, node);
  const isResponsive = nowMs - respondedAtMs < state.electionTimeout.currentMs(nowMs);
  return isResponsive && match > 0 && match >= commit - MAX_CAUGHT_UP_LAG_SLOTS;
}

export function onAccepted(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"accepted">,
  nowMs: number,
): void {
  const { role } = state;
  if (role.type !== "leader" || message.round !== role.round) return;
  // Ignore an old or unknown incarnation: its disk may have been lost since.
  if (getPeer(state, from).incarnation !== message.incarnation) return;
  const progress = progressOf(role, from);
  progress.respondedAtMs = nowMs;
  if (message.hasGap) {
    if (
      nowMs - progress.rewoundAtMs < DUPLICATE_GAP_WINDOW_MS &&
      progress.rewoundTo === message.upTo
    )
      return;
    progress.next = Math.max(progress.match, message.upTo) + 1;
    progress.rewoundAtMs = nowMs;
    progress.rewoundTo = message.upTo;
    return;
  }
  if (message.upTo <= progress.match) return;
  progress.match = message.upTo;
  progress.next = Math.max(progress.next, message.upTo + 1);
  progress.lastProgressAtMs = nowMs;
  progress.resendDelayMs = RESEND_MS;
}

export function onHeartbeatAck(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"heartbeatAck">,
  nowMs: number,
): void {
  const { role, electionTimeout } = state;
  // An acknowledgement after a step-down shows that the follower was only slow.
  if (state.leader === undefined) electionTimeout.observe(nowMs - state.quorumConfirmedAtMs, nowMs);
  if (role.type !== "leader" || message.round !== role.round) return;
  if (getPeer(state, from).incarnation !== message.incarnation) return;
  const progress = progressOf(role, from);
  progress.respondedAtMs = nowMs;
  progress.lastAckAtMs = Math.max(progress.lastAckAtMs, message.sentAtMs);
  const index = role.heartbeats.findIndex(({ sequence }) => sequence === message.sequence);
  const heartbeat = role.heartbeats[index];
  if (heartbeat === undefined) return;
  heartbeat.acknowledged.add(from);
  if (!isQuorum(state, heartbeat.acknowledged, role.change)) return;
  electionTimeout.observe(nowMs - role.quorumConfirmedAtMs, nowMs);
  confirmHeartbeat(role, heartbeat);
  role.heartbeats.splice(0, index + 1);
}

/**
 * Resets replication to a follower after it restarted or reconnected. Unacknowledged entries are
 * resent.
 */
export function resetFollower(
  state: ConsensusState,
  node: NodeId,
  { isNewIncarnation, nowMs }: { readonly isNewIncarnation: boolean; readonly nowMs: number },
): void {
  const { role } = state;
  if (role.type !== "leader") return;
  const progress = progressOf(role, node);
  if (isNewIncarnation) {
    // The previous incarnation's disk may be gone, and its clock no longer applies.
    progress.match = 0;
    progress.lastAckAtMs = Number.NEGATIVE_INFINITY;
  }
  progress.next = Math.min(progress.next, Math.max(progress.match, state.commit) + 1);
  progress.lastProgressAtMs = nowMs;
  progress.resendDelayMs = RESEND_MS;
  progress.sentCommit = 0;
  progress.rewoundAtMs = Number.NEGATIVE_INFINITY;
}

/**
 * Sends a heartbeat and returns its sequence number. A quorum's acknowledgement of it proves that
 * this member was still the leader after the call (as in Raft's ReadIndex).
 */
export function requestConfirmation(state: ConsensusState, nowMs: number, out: Effects): number {
  const { role } = state;
  assert(role.type === "leader", "cannot confirm leadership: not the leader");
  sendHeartbeats(state, role, nowMs, out);
  return role.sequence;
}

/**
 * Extends the followers' deadlines after this process stalled for `lateMs`, since their
 * acknowledgements may be queued unread (invariant R6). `quorumConfirmedAtMs`, which gates serving
 * clients and expiring sessions, is not extended.
 */
export function extendFollowerDeadlines({ role }: ConsensusState, lateMs: number): void {
  if (role.type !== "leader") return;
  role.quorumCheckStartAtMs =
    Math.max(role.quorumConfirmedAtMs, role.quorumCheckStartAtMs) + lateMs;
  for (const progress of role.followers.values()) progress.lastProgressAtMs += lateMs;
}

export function leaderTick(state: ConsensusState, nowMs: number, out: Effects): void {
  const { role } = state;
  if (role.type !== "leader") return;
  if (nowMs >= role.heartbeatDueAtMs) sendHeartbeats(state, role, nowMs, out);
  if (
    nowMs - Math.max(role.quorumConfirmedAtMs, role.quorumCheckStartAtMs) >
    state.electionTimeout.currentMs(nowMs)
  ) {
    out.push(logEffect("warn", `lost quorum in round ${role.round}; stepping down`));
    state.leader = undefined;
    becomeFollower(state, nowMs);
    return;
  }
  const last = lastProposedSlot(state, role);
  for (const progress of role.followers.values()) {
    const { match, lastProgressAtMs, resendDelayMs } = progress;
    // A follower that is up to date is idle, not stalled. Keep its resend timer fresh.
    if (match >= last) progress.lastProgressAtMs = nowMs;
    if (match >= last || nowMs - lastProgressAtMs < resendDelayMs) continue;
    progress.next = Math.min(progress.next, Math.max(match + 1, state.log.first));
    // Force an accept even if there are no entries to send: the response reveals any gap.
    progress.sentCommit = 0;
    progress.lastProgressAtMs = nowMs;
    progress.resendDelayMs = Math.min(2 * resendDelayMs, MAX_RESEND_MS);
  }
}

/** Advances the commit index and sends new entries to each follower. Runs after every event. */
export function commitAndReplicate(state: ConsensusState, role: LeaderRole, out: Effects): void {
  state.commit = Math.max(state.commit, quorumMatchSlot(state, role));
  for (const [node, progress] of role.followers) replicate(state, role, { node, progress }, out);
}

/**
 * Transfers leadership to an up-to-date voter. Returns false if there is none or slots are in
 * flight.
 */
export function resign(state: ConsensusState, nowMs: number, out: Effects): boolean {
  const { role, commit } = state;
  if (role.type !== "leader" || commit < lastProposedSlot(state, role)) return false;
  for (const [node, { match }] of role.followers) {
    if (match < commit || !isVoter(state, node)) continue;
    send(out, node, { type: "takeOver", round: role.round });
    state.leader = undefined;
    becomeFollower(state, nowMs);
    return true;
  }
  return false;
}

/**
 * The highest slot that a quorum holds durably. All slots after `commit` belong to this leader's
 * round.
 */
function quorumMatchSlot(state: ConsensusState, role: LeaderRole): number {
  const slot = majorityMatchSlot(state, role, state.membership);
  const { change } = role;
  if (change === undefined) return slot;
  const isHeldByNewVoters = majorityMatchSlot(state, role, change) >= change.slot;
  return Math.min(slot, isHeldByNewVoters ? change.slot : change.slot - 1);
}

function majorityMatchSlot(
  { self }: ConsensusState,
  { durableUpTo, followers }: LeaderRole,
  membership: Membership,
): number {
  const matches = membership.voters.map((node) =>
    node === self ? durableUpTo : (followers.get(node)?.match ?? 0),
  );
  matches.sort((left, right) => right - left);
  return matches[majorityOf(membership) - 1] ?? 0;
}

/** Beyond a recovered change, the leader's log may still hold entries from other rounds. */
function lastProposedSlot({ log }: ConsensusState, { change }: LeaderRole): number {
  return change?.slot ?? log.last;
}

function replicate(
  state: ConsensusState,
  role: LeaderRole,
  { node, progress }: { readonly node: NodeId; readonly progress: Progress },
  out: Effects,
): void {
  const { log, commit } = state;
  if (getPeer(state, node).memberState !== "acceptor" || isTransferring(state, node)) return;
  if (progress.next < log.first) {
    startTransfer(state, node, out);
    return;
  }
  const last = lastProposedSlot(state, role);
  const to = Math.min(last, Math.max(progress.match, commit) + MAX_SLOTS_IN_FLIGHT);
  do {
    const end = Math.min(to, progress.next + MAX_MESSAGE_SLOTS - 1);
    const entries = log.slice(progress.next, end, MAX_MESSAGE_BYTES);
    if (entries.length === 0 && progress.sentCommit >= commit) return;
    const values = entries.map(({ value }) => value);
    const sizes = values.map(({ byteLength }) => byteLength);
    const prevSlot = progress.next - 1;
    const sender = state.incarnation;
    send(out, node, { type: "accept", round: role.round, sender, prevSlot, commit, sizes }, values);
    progress.next += entries.length;
    progress.sentCommit = commit;
  } while (progress.next <= to);
}

function sendHeartbeats(
  state: ConsensusState,
  role: LeaderRole,
  nowMs: number,
  out: Effects,
): void {
  role.sequence += 1;
  const isSlow = state.electionTimeout.currentMs(nowMs) > 2 * state.electionTimeout.minMs;
  // A follower's last confirmed quorum is up to three intervals old, which must fit into its lease.
  const slowMs = Math.min(SLOW_HEARTBEAT_INTERVAL_MS, state.quorumLeaseMs / 4);
  role.heartbeatDueAtMs = nowMs + (isSlow ? slowMs : HEARTBEAT_INTERVAL_MS);
  const heartbeat = {
    sequence: role.sequence,
    sentAtMs: nowMs,
    acknowledged: new Set([state.self]),
  };
  if (isQuorum(state, heartbeat.acknowledged, role.change)) confirmHeartbeat(role, heartbeat);
  else role.heartbeats.push(heartbeat);
  if (role.heartbeats.length > MAX_PENDING_HEARTBEATS) role.heartbeats.shift();
  const { slot, digest } = state.applied;
  for (const node of state.others) {
    send(out, node, {
      type: "heartbeat",
      round: role.round,
      sender: state.incarnation,
      sequence: role.sequence,
      incarnation: getPeer(state, node).incarnation,
      commit: state.commit,
      quorumAgeMs: nowMs - role.quorumConfirmedAtMs,
      lastAckAtMs: progressOf(role, node).lastAckAtMs,
      slot,
      digest,
    });
  }
}

function confirmHeartbeat(
  role: LeaderRole,
  { sequence, sentAtMs }: { sequence: number; sentAtMs: number },
): void {
  role.confirmedSequence = Math.max(role.confirmedSequence, sequence);
  role.quorumConfirmedAtMs = Math.max(role.quorumConfirmedAtMs, sentAtMs);
}
