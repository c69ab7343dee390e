/**
 * The Paxos acceptor. Promises and accepted values are durable before they are acknowledged
 * (invariant R1).
 *
 * A candidate whose commit index is behind this member's is refused and must catch up first. A
 * promise therefore carries only uncommitted entries, which the leader's in-flight window bounds.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { MESSAGE_LIMITS } from "../../cluster/net/transport.ts";
import { MAX_ENTRIES } from "../message/paxos.ts";
import { entryWrite, promiseWrite } from "./keys.ts";
import type { LogEntry } from "./log.ts";
import {
  becomeFollower,
  type ConsensusEffect,
  type ConsensusState,
  type Effects,
  getPeer,
  isAcceptor,
  logEffect,
  type MessageOf,
  type NodeId,
  restartElectionTimer,
  send,
  splitPayload,
} from "./state.ts";

export function onPrepare(
  state: ConsensusState,
  from: NodeId,
  { round, sender: incarnation, commit }: MessageOf<"prepare">,
  nowMs: number,
  out: Effects,
): void {
  if (!isAcceptor(state)) return;
  if (!mayPromise(state, round, from) || commit < state.commit) {
    sendNack(state, from, round, out);
    return;
  }
  const entries = state.log.slice(commit + 1, state.log.last, Number.POSITIVE_INFINITY);
  if (!fitsPromise(entries)) {
    const message = `cannot promise mon.${from}: the entries accepted after slot ${commit} exceed the message size limit`;
    out.push(logEffect("error", message, { count: entries.length }));
    return;
  }
  const writes = promiseRound(state, round, from, nowMs);
  if (writes.length > 0) {
    state.leader = undefined;
    getPeer(state, from).lastLead = { round, atMs: nowMs };
    restartElectionTimer(state, nowMs);
  }
  const accepted = entries.map((entry) => ({ round: entry.round, size: entry.value.byteLength }));
  const promise: ConsensusEffect = {
    type: "send",
    to: from,
    message: { type: "promise", round, sender: state.incarnation, incarnation, commit, accepted },
    payload: entries.map((entry) => entry.value),
  };
  out.push({ type: "persist", writes, then: [promise] });
}

export function onAccept(
  state: ConsensusState,
  from: NodeId,
  { message, payload }: { message: MessageOf<"accept">; payload: Uint8Array },
  nowMs: number,
  out: Effects,
): void {
  const { round, prevSlot, sizes } = message;
  // A rejoining member learns chosen values but accepts none.
  if (!isAcceptor(state)) return;
  if (round < state.promise.round) {
    sendNack(state, from, round, out);
    return;
  }
  const values = splitPayload(sizes, payload);
  if (values === undefined) return;
  const writes = promiseRound(state, round, from, nowMs);
  recordLeaderContact(state, from, nowMs);
  const { accepting, log } = state;
  const hasGap = prevSlot > accepting.upTo;
  if (!hasGap) {
    for (const [index, value] of values.entries()) {
      const slot = prevSlot + 1 + index;
      if (slot <= accepting.upTo) continue;
      const entry = { round, value };
      log.put(slot, entry);
      writes.push(entryWrite(slot, entry));
      accepting.upTo = slot;
    }
    learnCommit(state, message.commit);
  }
  if (values.length === 0 && !hasGap && writes.length === 0) return;
  const response: ConsensusEffect = {
    type: "send",
    to: from,
    message: {
      type: "accepted",
      round,
      incarnation: state.incarnation,
      upTo: accepting.upTo,
      hasGap,
    },
  };
  out.push({ type: "persist", writes, then: [response] });
}

export function onHeartbeat(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"heartbeat">,
  nowMs: number,
  out: Effects,
): void {
  const { round, sequence } = message;
  // The heartbeat of a deposed leader counts too: it shows that the election was unnecessary.
  const peer = getPeer(state, from);
  if (peer.lastLead?.round === round)
    state.electionTimeout.observe(nowMs - peer.lastLead.atMs, nowMs);
  peer.lastLead = { round, atMs: nowMs };
  if (round < state.promise.round) {
    sendNack(state, from, round, out);
    return;
  }
  recordLeaderContact(state, from, nowMs);
  if (state.catchUpRound !== round) {
    state.catchUpRound = round;
    state.catchUpSlot = message.commit;
  }
  // Catching up after a restart delays the next heartbeat even on an idle machine.
  if (state.applied.slot < state.catchUpSlot) peer.lastLead = undefined;
  // `lastAckAtMs` is a reading of the clock of `message.incarnation`, so it is usable only if that
  // is this member's current incarnation.
  if (message.incarnation === state.incarnation) {
    state.quorumConfirmedAtMs = Math.max(
      state.quorumConfirmedAtMs,
      message.lastAckAtMs - message.quorumAgeMs,
    );
  }
  state.leaderApplied = { slot: message.slot, digest: message.digest };
  // A non-acceptor may have forgotten a higher promise, so it must not count towards the leader's
  // quorum.
  if (!isAcceptor(state)) return;
  const writes = promiseRound(state, round, from, nowMs);
  if (writes.length > 0) out.push({ type: "persist", writes, then: [] });
  learnCommit(state, message.commit);
  send(out, from, {
    type: "heartbeatAck",
    round,
    incarnation: state.incarnation,
    sequence,
    sentAtMs: nowMs,
  });
}

/**
 * Whether the entries fit into one promise message. They normally do (see message/limits.ts),
 * unless successive leaders each left a large value behind. A partial promise would be unsafe, and
 * sending an oversized message would crash the process.
 */
function fitsPromise(entries: readonly LogEntry[]): boolean {
  const bytes = entries.reduce((sum, { value }) => sum + value.byteLength, 0);
  return entries.length <= MAX_ENTRIES && bytes <= MESSAGE_LIMITS.maxPayloadSize;
}

/** Adopts the leader's commit index, but only for slots accepted in that leader's round. */
function learnCommit(state: ConsensusState, commit: number): void {
  state.commit = Math.max(state.commit, Math.min(commit, state.accepting.upTo));
}

/** A round is promised to at most one candidate (invariant M2). */
function mayPromise({ promise }: ConsensusState, round: number, from: NodeId): boolean {
  if (round !== promise.round) return round > promise.round;
  return promise.node === from;
}

/**
 * Promises `round` to `node` and returns the writes that must be durable before responding.
 *
 * The sender of an accept or heartbeat holds promises from a quorum, so it is the round's only
 * leader. If this member promised the same round to a candidate that lost, the promise is
 * transferred to the leader.
 */
function promiseRound(state: ConsensusState, round: number, node: NodeId, nowMs: number): Write[] {
  assert(node !== state.self, "a message must not come from this member itself");
  const { role } = state;
  const isRival = role.type === "leader" && role.round === round;
  assert(!isRival, `round ${round} has two leaders: ${state.self} and ${node}`);
  if (state.accepting.round !== round) state.accepting = { round, upTo: state.commit };
  if (round === state.promise.round && node === state.promise.node) {
    if (role.type === "preCandidate") becomeFollower(state, nowMs);
    return [];
  }
  state.promise = { round, node };
  if (role.type !== "follower") becomeFollower(state, nowMs);
  return [promiseWrite(state.promise)];
}

function recordLeaderContact(state: ConsensusState, node: NodeId, nowMs: number): void {
  state.leader = node;
  state.leaderContactAtMs = nowMs;
  restartElectionTimer(state, nowMs);
}

function sendNack(state: ConsensusState, to: NodeId, round: number, out: Effects): void {
  const { promise, commit } = state;
  // The promise may not be durable yet. Sending at once is safe, because a NACK commits this
  // member to nothing.
  send(out, to, { type: "nack", round, promisedRound: promise.round, commit });
}
