/**
 * Leader election: pre-vote, then Paxos phase 1 (prepare and promise).
 *
 * A new leader re-proposes every value in a quorum's promises that may have been chosen. As in
 * Raft's pre-vote, a member that still has a live leader grants no vote, so a partitioned member
 * cannot disrupt the ensemble when it reconnects.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { randomInt } from "../../cluster/base/prng.ts";
import type { Membership } from "../message/paxos.ts";
import { promiseWrite } from "./keys.ts";
import { becomeLeader, resign } from "./leader.ts";
import { fetchFrom } from "./learner.ts";
import type { LogEntry } from "./log.ts";
import { decodeChange, isQuorum, isVoter } from "./membership.ts";
import {
  becomeFollower,
  type CandidateRole,
  type ConsensusEffect,
  type ConsensusState,
  type Effects,
  FAST_ELECTION_DELAY_MS,
  getPeer,
  isAcceptor,
  logEffect,
  type MessageOf,
  type NodeId,
  restartElectionTimer,
  send,
  splitPayload,
} from "./state.ts";

/** Base delay of the randomized backoff between competing candidates. */
function electionBackoffMs({ electionTimeout }: ConsensusState, nowMs: number): number {
  return electionTimeout.currentMs(nowMs) / 5;
}

export function electionTick(state: ConsensusState, nowMs: number, out: Effects): void {
  if (!isAcceptor(state) || state.role.type === "leader" || nowMs < state.electionDueAtMs) return;
  // A quorum has just granted the pre-vote, so the promises are probably only slow.
  if (state.role.type === "candidate")
    state.electionTimeout.observe(nowMs - state.role.preparedAtMs, nowMs);
  restartElectionTimer(state, nowMs);
  state.leader = undefined;
  if (!isVoter(state, state.self)) return;
  const round = nextRound(state);
  state.role = { type: "preCandidate", round, granted: new Set([state.self]) };
  for (const node of state.others) {
    if (isVoter(state, node)) send(out, node, { type: "preVote", round, commit: state.commit });
  }
  maybePrepare(state, nowMs, out);
}

/** Starts an election early, because no leader is connected. Lower member ids go first. */
export function expediteElection(state: ConsensusState, nowMs: number): void {
  state.leader = undefined;
  state.leaderContactAtMs = Number.NEGATIVE_INFINITY;
  const rank = state.membership.voters.indexOf(state.self);
  const delayMs =
    (rank * FAST_ELECTION_DELAY_MS) / 2 + randomInt(state.prng, FAST_ELECTION_DELAY_MS / 4);
  state.electionDueAtMs = Math.min(state.electionDueAtMs, nowMs + delayMs);
}

export function onPreVote(
  state: ConsensusState,
  from: NodeId,
  { round, commit }: MessageOf<"preVote">,
  nowMs: number,
  out: Effects,
): void {
  if (!isAcceptor(state)) return;
  const granted =
    round > state.promise.round && commit >= state.commit && !hasLiveLeader(state, nowMs);
  if (granted) {
    const backoffMs = electionBackoffMs(state, nowMs);
    const dueAtMs = nowMs + backoffMs + randomInt(state.prng, backoffMs);
    state.electionDueAtMs = Math.max(state.electionDueAtMs, dueAtMs);
  }
  send(out, from, {
    type: "preVoteReply",
    round,
    granted,
    promisedRound: state.promise.round,
    commit: state.commit,
  });
}

export function onPreVoteReply(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"preVoteReply">,
  nowMs: number,
  out: Effects,
): void {
  recordPromisedRound(state, from, message.promisedRound);
  const { role } = state;
  if (role.type !== "preCandidate" || message.round !== role.round) return;
  if (message.granted) role.granted.add(from);
  else if (message.commit > state.commit) fetchFrom(state, from, nowMs, out);
  maybePrepare(state, nowMs, out);
}

/**
 * Handles a refused prepare, accept or heartbeat: the sender promised a higher round or has
 * committed more.
 */
export function onNack(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"nack">,
  nowMs: number,
  out: Effects,
): void {
  recordPromisedRound(state, from, message.promisedRound);
  const { role } = state;
  const isCurrentRound =
    (role.type === "candidate" || role.type === "leader") && role.round === message.round;
  if (!isCurrentRound) return;
  if (role.type === "candidate") state.electionTimeout.observe(nowMs - role.preparedAtMs, nowMs);
  const backoffMs = electionBackoffMs(state, nowMs);
  const isPeerAhead = role.type === "candidate" && message.commit > state.commit;
  if (message.promisedRound > role.round || isPeerAhead) {
    becomeFollower(state, nowMs);
    state.electionDueAtMs = nowMs + randomInt(state.prng, backoffMs);
  } else if (role.type === "candidate") {
    // The sender promised this round to a rival. The remaining members may still form a quorum;
    // retry soon in case they do not. Where round trips exceed the jitter, the lower id gets a head start.
    const headStartMs = from < state.self ? 2 * (nowMs - role.preparedAtMs) : 0;
    state.electionDueAtMs = nowMs + headStartMs + backoffMs + randomInt(state.prng, backoffMs);
  }
  if (message.commit > state.commit) fetchFrom(state, from, nowMs, out);
}

export function onTakeOver(
  state: ConsensusState,
  from: NodeId,
  { round }: MessageOf<"takeOver">,
  nowMs: number,
  out: Effects,
): void {
  if (!isAcceptor(state) || state.promise.round !== round || state.promise.node !== from) return;
  if (!isVoter(state, state.self)) return;
  const message = `taking over leadership from mon.${from}`;
  out.push(logEffect("info", message));
  prepare(state, nowMs, out);
}

/** Makes the leader run for a new round, which restarts batch indexes and zxid counters. */
export function renewRound(state: ConsensusState, nowMs: number, out: Effects): void {
  assert(state.role.type === "leader", "cannot renew the round: not the leader");
  restartElectionTimer(state, nowMs);
  prepare(state, nowMs, out);
}

/** Ends the leader's round after its membership change has taken effect (invariant M10). */
export function endRound(state: ConsensusState, nowMs: number, out: Effects): void {
  if (isVoter(state, state.self)) {
    renewRound(state, nowMs, out);
    return;
  }
  const hasResigned = resign(state, nowMs, out);
  assert(hasResigned, "a majority of the new voters must hold a chosen change");
}

export function onPromise(
  state: ConsensusState,
  from: NodeId,
  { message, payload }: { message: MessageOf<"promise">; payload: Uint8Array },
  nowMs: number,
  out: Effects,
): void {
  const { role } = state;
  if (role.type !== "candidate" || message.round !== role.round) return;
  // An earlier incarnation that lost its disk may have prepared the same round. Promises made to it
  // may be stale.
  if (message.incarnation !== state.incarnation || message.commit !== role.preparedCommit) return;
  const sizes = message.accepted.map(({ size }) => size);
  const values = splitPayload(sizes, payload);
  if (values === undefined) return;
  const entries = values.map((value, index) => ({
    round: assertDefined(message.accepted[index], "the round of a value").round,
    value,
  }));
  recordPromise(state, role, { from, entries }, nowMs, out);
}

function maybePrepare(state: ConsensusState, nowMs: number, out: Effects): void {
  const { role } = state;
  if (role.type !== "preCandidate" || !isQuorum(state, role.granted)) return;
  restartElectionTimer(state, nowMs);
  prepare(state, nowMs, out);
}

/**
 * Starts phase 1. Prepares are sent only after the candidate's own promise is durable, so that it
 * cannot reuse the round after a restart and confuse the responses.
 */
function prepare(state: ConsensusState, nowMs: number, out: Effects): void {
  const round = nextRound(state);
  const preparedCommit = state.commit;
  state.promise = { round, node: state.self };
  state.role = {
    type: "candidate",
    round,
    preparedCommit,
    preparedAtMs: nowMs,
    promises: new Map(),
  };
  state.leader = undefined;
  const message = prepareMessage(state, state.role);
  const voters = state.others.filter((node) => isVoter(state, node));
  const then: ConsensusEffect[] = voters.map((to) => ({ type: "send", to, message }));
  then.push({ type: "durable", round, upTo: state.log.last });
  out.push({ type: "persist", writes: [promiseWrite(state.promise)], then });
}

function prepareMessage(
  { incarnation }: ConsensusState,
  { round, preparedCommit }: CandidateRole,
): MessageOf<"prepare"> {
  return { type: "prepare", round, sender: incarnation, commit: preparedCommit };
}

/** Counts a promise. The candidate's own needs no `entries`: they are read from its log. */
export function recordPromise(
  state: ConsensusState,
  role: CandidateRole,
  { from, entries }: { from: NodeId; entries: readonly LogEntry[] },
  nowMs: number,
  out: Effects,
): void {
  role.promises.set(from, entries);
  if (!isQuorum(state, role.promises) || !role.promises.has(state.self)) return;
  const { commit, log } = state;
  assert(commit === role.preparedCommit, "a candidate's commit index must not change");
  const ownEntries = log.slice(commit + 1, log.last, Number.POSITIVE_INFINITY);
  const accepted = [ownEntries, ...role.promises.values()];
  const values = selectHighestRoundValues(accepted);
  const change = findPendingChange(state, values);
  if (!isQuorum(state, role.promises, change)) {
    // Prepare the joining voters only after a majority of the current voters has promised. A
    // non-voter that loses its disk learns this round from that majority (invariant M1).
    for (const node of state.others) {
      const isJoining = change?.voters.includes(node) && !isVoter(state, node);
      if (isJoining && !role.promises.has(node)) send(out, node, prepareMessage(state, role));
    }
    return;
  }
  // Later slots belong to the new voters, whose accepted values these promises may not include.
  if (change !== undefined) values.length = change.slot - commit;
  const { round, preparedAtMs } = role;
  becomeLeader(state, { round, preparedAtMs, values, change }, nowMs, out);
}

/** Returns the first change among the values that has not already taken effect. */
function findPendingChange(
  state: ConsensusState,
  values: readonly Uint8Array[],
): Membership | undefined {
  return values
    .map((value) => decodeChange(value)?.membership)
    .find((change) => change !== undefined && change.slot > state.membership.slot);
}

/**
 * Picks, for each slot, the value accepted in the highest round. If an earlier round chose a value,
 * it is this one. Acceptor logs have no gaps, so neither does the result.
 */
function selectHighestRoundValues(promises: readonly (readonly LogEntry[])[]): Uint8Array[] {
  const latest: LogEntry[] = [];
  for (const entries of promises) {
    for (const [index, entry] of entries.entries()) {
      const known = latest[index];
      if (known === undefined || entry.round > known.round) latest[index] = entry;
    }
  }
  return latest.map(({ value }) => value);
}

function hasLiveLeader(state: ConsensusState, nowMs: number): boolean {
  if (state.role.type === "leader") return true;
  const silentMs = nowMs - state.leaderContactAtMs;
  return state.leader !== undefined && silentMs < state.electionTimeout.currentMs(nowMs);
}

function recordPromisedRound(state: ConsensusState, node: NodeId, round: number): void {
  const peer = getPeer(state, node);
  if (round > peer.promise.round) peer.promise = { round, node: 0 };
}

function nextRound({ promise, peers }: ConsensusState): number {
  let round = promise.round;
  for (const peer of peers.values()) round = Math.max(round, peer.promise.round);
  return round + 1;
}
