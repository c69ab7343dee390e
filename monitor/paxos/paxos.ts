/**
 * Multi-Paxos as a pure step function: events in, effects out. It plays the role of Zab in
 * ZooKeeper and of Paxos in the Ceph monitor.
 *
 * Event handlers only update the state. After each event the leader derives the commit index and
 * the messages to send from that state. The caller applies entries up to `commit`.
 */
import { unreachable } from "../../cluster/base/assert.ts";
import type { Persist, Tick } from "../../cluster/runtime/core.ts";
import { onAccept, onHeartbeat, onPrepare } from "./acceptor.ts";
import { isInSameEnsemble, memberStateTick, onForm, onHello, sendHello } from "./bootstrap.ts";
import {
  electionTick,
  expediteElection,
  onNack,
  onPreVote,
  onPreVoteReply,
  onPromise,
  onTakeOver,
  recordPromise,
} from "./election.ts";
import {
  commitAndReplicate,
  extendFollowerDeadlines,
  leaderTick,
  onAccepted,
  onHeartbeatAck,
  resetFollower,
} from "./leader.ts";
import { expireTransfers, onChosen, onFetch, onTransferEnded, retryTransfer } from "./learner.ts";
import { admitGuest, expireGuests } from "./membership.ts";
import {
  type ConsensusEffect,
  type ConsensusEvent,
  type ConsensusMessage,
  type ConsensusState,
  type Effects,
  getPeer,
  type NodeId,
} from "./state.ts";
import { logInvalidMessage, validateMessage } from "./validation.ts";

export function stepConsensus(
  state: ConsensusState,
  event: ConsensusEvent | Tick,
  nowMs: number,
): (ConsensusEffect | Persist<ConsensusEffect>)[] {
  const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
  switch (event.type) {
    case "received":
      onMessage(state, event, nowMs, out);
      break;
    case "durable":
      onDurable(state, event, nowMs, out);
      break;
    case "linkChanged":
      onLinkChanged(state, event, nowMs, out);
      break;
    case "transferEnded":
      onTransferEnded(state, event, nowMs);
      break;
    case "tick":
      // Timeouts must not count this process's own stall against other members (invariant R6). The
      // quorum lease is not extended.
      state.electionDueAtMs += event.lateMs;
      if (event.lateMs > 0) extendFollowerDeadlines(state, event.lateMs);
      expireTransfers(state, nowMs);
      expireGuests(state, nowMs);
      leaderTick(state, nowMs, out);
      electionTick(state, nowMs, out);
      memberStateTick(state, nowMs, out);
      break;
  }
  advanceLeader(state, out);
  return out;
}

/**
 * Commits and replicates, if leading. Call after changing the state outside a step, as `propose`
 * does.
 */
export function advanceLeader(state: ConsensusState, out: Effects): void {
  if (state.role.type === "leader") commitAndReplicate(state, state.role, out);
}

function onMessage(
  state: ConsensusState,
  { from, message, payload }: ConsensusEvent & { type: "received" },
  nowMs: number,
  out: Effects,
): void {
  if (from === state.self) return;
  const problem = validateMessage(state, { message, payload }, nowMs);
  if (problem !== undefined) {
    logInvalidMessage(state, { node: from, problem: `${message.type}: ${problem}` }, nowMs, out);
    return;
  }
  if (!state.others.includes(from)) {
    if (message.type === "hello") admitGuest(state, from, message, nowMs);
    // The sender may have joined through a change that this member has not learned yet.
    else sendHello(state, from, out);
    if (!state.others.includes(from)) return;
  }
  const peer = getPeer(state, from);
  peer.heardAtMs = nowMs;
  if (message.type === "hello") {
    onHello(state, from, message, nowMs, out);
    return;
  }
  if (message.type === "form") {
    onForm(state, from, message, nowMs, out);
    return;
  }
  // The process of a replaced store may still run, and reconnect before any hello (invariant M1).
  const isCurrent = !("sender" in message) || message.sender === peer.incarnation;
  if (isCurrent && isInSameEnsemble(state, from))
    onPeerMessage(state, { from, message, payload }, nowMs, out);
  else sendHello(state, from, out);
}

type PeerMessage = Exclude<ConsensusMessage, { readonly type: "hello" | "form" }>;

function onPeerMessage(
  state: ConsensusState,
  { from, message, payload }: { from: NodeId; message: PeerMessage; payload: Uint8Array },
  nowMs: number,
  out: Effects,
): void {
  switch (message.type) {
    case "preVote":
      onPreVote(state, from, message, nowMs, out);
      break;
    case "preVoteReply":
      onPreVoteReply(state, from, message, nowMs, out);
      break;
    case "prepare":
      onPrepare(state, from, message, nowMs, out);
      break;
    case "promise":
      onPromise(state, from, { message, payload }, nowMs, out);
      break;
    case "nack":
      onNack(state, from, message, nowMs, out);
      break;
    case "accept":
      onAccept(state, from, { message, payload }, nowMs, out);
      break;
    case "accepted":
      onAccepted(state, from, message, nowMs);
      break;
    case "heartbeat":
      if (message.incarnation !== state.incarnation) sendHello(state, from, out);
      onHeartbeat(state, from, message, nowMs, out);
      break;
    case "heartbeatAck":
      onHeartbeatAck(state, from, message, nowMs);
      break;
    case "fetch":
      onFetch(state, from, message, out);
      break;
    case "chosen":
      onChosen(state, from, { message, payload }, nowMs, out);
      break;
    case "takeOver":
      onTakeOver(state, from, message, nowMs, out);
      break;
    default:
      unreachable(message, "a consensus message");
  }
}

function onDurable(
  state: ConsensusState,
  { round, upTo }: ConsensusEvent & { type: "durable" },
  nowMs: number,
  out: Effects,
): void {
  const { role } = state;
  if (role.type === "candidate" && role.round === round) {
    recordPromise(state, role, { from: state.self, entries: [] }, nowMs, out);
  } else if (role.type === "leader" && role.round === round) {
    role.durableUpTo = Math.max(role.durableUpTo, upTo);
  }
}

function onLinkChanged(
  state: ConsensusState,
  { node, isUp }: ConsensusEvent & { type: "linkChanged" },
  nowMs: number,
  out: Effects,
): void {
  if (!state.others.includes(node)) return;
  if (!isUp) {
    if (state.leader === node) expediteElection(state, nowMs);
    return;
  }
  sendHello(state, node, out);
  // A member that has just started may now reach a quorum.
  const isWaiting = state.role.type === "follower" || state.role.type === "preCandidate";
  if (isWaiting && state.leaderContactAtMs === -Infinity) expediteElection(state, nowMs);
  retryTransfer(state, node);
  resetFollower(state, node, { isNewIncarnation: false, nowMs });
}
