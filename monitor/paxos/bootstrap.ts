/**
 * Ensemble bootstrap and rejoin after disk loss (invariant M1).
 *
 * Paxos is safe only if acceptors remember what they promised and accepted. A member with an empty
 * store therefore does not promise, accept or vote until it has taken one of these paths:
 *
 *   empty --[all members are empty]--> forming   --[all are forming]--------> acceptor
 *   empty --[an ensemble exists]-----> rejoining --[polled all, caught up]--> acceptor
 *
 * Members report their state to each other in `hello` messages. An incarnation is one run of a
 * member's process, identified by a random number. The `forming` state, the `form` message and the
 * `kelp monitor form` command all refer to bootstrap.
 *
 * Bootstrap. Once every member has reported an empty store, the lowest-numbered member picks a
 * random ensemble id and sends it to the current incarnation of each. It becomes an acceptor when
 * all have stored the id durably; the others become acceptors when they see an acceptor of their
 * ensemble. No member promises or accepts anything until all have stored the id, so a disk that is
 * lost before then held no Paxos state. An operator can exclude an unavailable member, which later
 * joins as if it had lost its disk.
 *
 * Rejoin. The lost disk may have held promises and accepted values, and messages reporting them may
 * still be in flight. The member sends a hello to all others. Each one records the new incarnation,
 * ignores messages of earlier incarnations from then on, and reports its highest promised round and
 * last log slot. Every quorum that included the lost disk also includes another member, and a
 * candidate promises a round to itself before it sends prepares, so the maxima of these reports
 * bound what was forgotten. The member learns all chosen values up to that slot, promises that
 * round to itself, fences the lost disk (see store-epochs.ts), and becomes an acceptor.
 *
 * Reports from a majority would bound the slot but not the round, which may be known only to its
 * candidate. Hence all members must report. The exception is a member that is itself rejoining: it
 * has nothing to report, and does not block the rejoin while a majority of acceptors remains.
 *
 * Membership. "All members" are the voters of the latest membership, which a rejoining member takes
 * from the acceptors' hellos and from the log, never from its zoo.cfg. If it learns of a change, it
 * starts over with the new voters. A non-voter, such as a monitor that is about to be added, takes
 * the same path but needs reports from only a majority. They cover every chosen change, so they
 * prove that its id is not a voter's, and a dead voter does not block its own replacement.
 *
 * Two rules cover the candidates that are not polled. A removed candidate needs the promise of a
 * current voter that has not applied the removal, so only reports sent after applying it count. A
 * candidate asks a non-voter only once a majority of the voters has promised (see election.ts), so
 * any majority's reports include that round.
 *
 * Incarnations. All of this depends on knowing each member's current incarnation, so a delayed
 * message from an old incarnation must never replace a newer one. A hello with an unfamiliar
 * incarnation is challenged with a new hello request. The incarnation is recorded only if it
 * responds to a request sent after the known one was recorded, which proves that it is the later of
 * the two.
 */

import { randomInt } from "../../cluster/base/prng.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { BallotPromise, MemberState, Membership } from "../message/paxos.ts";
import {
  generationTick,
  isOlderImage,
  listImages,
  REJOIN_GENERATION_STEP,
  raiseGeneration,
} from "./generations.ts";
import { type Identity, identityWrite, promiseWrite } from "./keys.ts";
import { resetFollower } from "./leader.ts";
import { fetchFrom } from "./learner.ts";
import { isVoter, majorityOf, setMembership } from "./membership.ts";
import {
  becomeFollower,
  type ConsensusEffect,
  type ConsensusState,
  type Effects,
  getPeer,
  HELLO_INTERVAL_MS,
  logEffect,
  type MessageOf,
  type NodeId,
  type PeerInfo,
} from "./state.ts";
import { isReplaced, recordStoreEpochs, storeEpochOf } from "./store-epochs.ts";
import { ERROR_LOG_INTERVAL_MS } from "./validation.ts";

export function memberStateTick(state: ConsensusState, nowMs: number, out: Effects): void {
  advanceMemberState(state, nowMs, out);
  if (generationTick(state, nowMs, out)) broadcastHello(state, out);
  if (nowMs < state.helloDueAtMs) return;
  state.helloDueAtMs = nowMs + HELLO_INTERVAL_MS;
  // A non-voter keeps announcing itself, because any voter may become leader without knowing it.
  const isVoting = state.memberState === "acceptor" && isVoter(state, state.self);
  for (const node of state.others) {
    const peer = getPeer(state, node);
    if (isVoting && peer.knowsOurIncarnation && peer.memberState === "acceptor") continue;
    sendHello(state, node, out);
  }
}

/**
 * Sends this member's state once it is durable: as a response to `request` if given, otherwise as a
 * new request.
 */
export function sendHello(
  state: ConsensusState,
  to: NodeId,
  out: Effects,
  request?: { readonly incarnation: number; readonly helloSeq: number },
): void {
  const { incarnation, memberState, ensembleId, promise, log, commit, role } = state;
  if (request === undefined) state.lastHelloSeq += 1;
  const hello: ConsensusEffect = {
    type: "send",
    to,
    message: {
      type: "hello",
      incarnation,
      replyTo: request?.incarnation ?? 0,
      helloSeq: request?.helloSeq ?? state.lastHelloSeq,
      peerIncarnation: state.peers.get(to)?.incarnation ?? 0,
      memberState,
      ensembleId,
      promise,
      last: log.last,
      commit,
      isLeader: role.type === "leader",
      membership: state.membership,
      address: state.address,
      storeEpochs: state.storeEpochs,
    },
  };
  out.push({ type: "persist", writes: [], then: [hello] });
}

function broadcastHello(state: ConsensusState, out: Effects): void {
  for (const node of state.others) sendHello(state, node, out);
}

export function onHello(
  state: ConsensusState,
  from: NodeId,
  hello: MessageOf<"hello">,
  nowMs: number,
  out: Effects,
): void {
  if (isReplaced(state.self, state, hello)) {
    const reason = `this store is outdated, because mon.${state.self} has since rejoined with another disk`;
    out.push({ type: "fatal", code: "STORE_CORRUPT", reason });
    return;
  }
  const message = checkSender(state, from, hello, nowMs, out);
  if (isOlderImage(state, message)) rejoinFromImage(state, message, nowMs, out);
  const { incarnation, replyTo, helloSeq, peerIncarnation } = message;
  // Ignore responses addressed to an earlier incarnation of this member.
  if (replyTo !== 0 && replyTo !== state.incarnation) return;
  const isRequest = replyTo === 0;
  const peer = getPeer(state, from);
  peer.claimedAddress = message.address;
  const isUnchanged =
    peer.incarnation === incarnation && [0, state.incarnation].includes(peerIncarnation);
  if (state.memberState === "rejoining" && peer.knowsOurIncarnation && !isUnchanged) {
    // Since its report, the peer may have counted the votes of another process with our id.
    peer.knowsOurIncarnation = false;
    state.rejoinTarget = undefined;
  }
  if (peer.incarnation !== incarnation) {
    // This may be a delayed hello from a dead incarnation. Only a response to a request sent after
    // the known incarnation was recorded proves that it is newer.
    const isNewest = peer.incarnation === 0 || (!isRequest && helloSeq > peer.helloSeq);
    if (isNewest) recordIncarnation(state, from, message, nowMs);
    // Challenge an unproven incarnation, or confirm a newly recorded one. If this hello is a
    // request, the response below serves as the confirmation.
    if (isNewest !== isRequest) sendHello(state, from, out);
  }
  if (isRequest) sendHello(state, from, out, { incarnation, helloSeq });
  if (peer.incarnation !== incarnation) return;
  updatePeer(peer, message);
  if (peerIncarnation === state.incarnation) peer.knowsOurIncarnation = true;
  if (isForeign(state, peer)) reportForeignEnsemble(state, from, out);
  if (state.memberState === "empty" && peer.memberState === "acceptor")
    bootstrapOrRejoin(state, out);
  if (isInSameEnsemble(state, from) && message.ensembleId === state.ensembleId) {
    peer.ourStoreEpoch = Math.max(peer.ourStoreEpoch, storeEpochOf(message, state.self));
    learnStoreEpochs(state, message, out);
  }
  if (message.memberState === "acceptor" && isInSameEnsemble(state, from))
    learnMembership(state, from, message.membership, nowMs, out);
  advanceMemberState(state, nowMs, out);
}

function learnStoreEpochs(state: ConsensusState, hello: MessageOf<"hello">, out: Effects): void {
  const epochs = [...hello.storeEpochs].filter(([node]) => node !== state.self);
  if (recordStoreEpochs(state, epochs, out)) broadcastHello(state, out);
}

/** Stops voting until this monitor has rejoined (invariant M11). */
function rejoinFromImage(
  state: ConsensusState,
  hello: MessageOf<"hello">,
  nowMs: number,
  out: Effects,
): void {
  if (hello.ensembleId === undefined) return;
  out.push(logEffect("warn", "the store is an older image; not voting until it has caught up"));
  state.wasOlderImage = true;
  state.leader = undefined;
  state.rejoinTarget = undefined;
  becomeFollower(state, nowMs);
  // Peers consider an incarnation an acceptor for good, and must all report to the new one.
  state.incarnation = 1 + randomInt(state.prng, Number.MAX_SAFE_INTEGER);
  for (const peer of state.peers.values()) peer.knowsOurIncarnation = false;
  setMemberState(state, { memberState: "rejoining", ensembleId: hello.ensembleId }, out);
  learnStoreEpochs(state, hello, out);
}

/**
 * A rejoining member adopts an acceptor's membership. An acceptor changes its own only by applying
 * the log, so without a leader it fetches the missing slots.
 */
function learnMembership(
  state: ConsensusState,
  from: NodeId,
  theirs: Membership,
  nowMs: number,
  out: Effects,
): void {
  const ours = state.membership;
  if (state.memberState === "acceptor") {
    if (theirs.slot > ours.slot && state.leader === undefined) fetchFrom(state, from, nowMs, out);
    return;
  }
  const shouldAdopt = theirs.slot > ours.slot || contradicts(theirs, ours);
  if (state.memberState !== "rejoining" || !shouldAdopt) return;
  const { observers } = theirs.version === 0 ? ours : theirs;
  setMembership(state, { ...theirs, observers }, nowMs, out);
}

function contradicts(left: Membership, right: Membership): boolean {
  return left.slot === right.slot && left.voters.join() !== right.voters.join();
}

/**
 * Checks that the sender has the same member set. Quorums of different sets need not intersect, so
 * a sender with another set is treated as belonging to no ensemble and is never counted. Dropping
 * its hello would not be enough, because the member state recorded for its previous incarnation
 * would remain in effect. A monitor that joins an existing ensemble may have any member set, since
 * it adopts the ensemble's. A sender whose store was replaced is excluded in the same way.
 */
function checkSender(
  state: ConsensusState,
  from: NodeId,
  hello: MessageOf<"hello">,
  nowMs: number,
  out: Effects,
): MessageOf<"hello"> {
  const excluded = { memberState: "empty", ensembleId: undefined, peerIncarnation: 0 } as const;
  if (isReplaced(from, hello, state)) return { ...hello, ...excluded };
  const states = [hello.memberState, state.memberState];
  const mustAgree = states.every(isBootstrapping) || states.every((each) => each === "acceptor");
  if (!mustAgree || !contradicts(hello.membership, state.membership)) return hello;
  const theirMembers = hello.membership.voters.join(", ");
  const ourMembers = state.membership.voters.join(", ");
  if (nowMs >= state.errorLogDueAtMs) {
    state.errorLogDueAtMs = nowMs + ERROR_LOG_INTERVAL_MS;
    const message =
      `ignoring mon.${from}: it has members ${theirMembers}, but this monitor has ${ourMembers}; ` +
      "every zoo.cfg must list the same server ids";
    out.push(logEffect("error", message));
  }
  return { ...hello, ...excluded };
}

function isBootstrapping(memberState: MemberState): boolean {
  return memberState === "empty" || memberState === "forming";
}

export function onForm(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"form">,
  nowMs: number,
  out: Effects,
): void {
  if (
    !isBootstrapping(state.memberState) ||
    message.incarnation !== state.incarnation ||
    from !== bootstrapLeader(state)
  )
    return;
  if (state.ensembleId !== message.ensembleId) {
    setMemberState(state, { memberState: "forming", ensembleId: message.ensembleId }, out);
  }
  sendHello(state, from, out);
  advanceMemberState(state, nowMs, out);
}

/** Paxos messages are accepted only from members of the same ensemble. */
export function isInSameEnsemble(state: ConsensusState, node: NodeId): boolean {
  const { ensembleId } = getPeer(state, node);
  return ensembleId !== undefined && ensembleId === state.ensembleId;
}

function isForeign(state: ConsensusState, peer: PeerInfo): boolean {
  if (peer.ensembleId === undefined || state.ensembleId === undefined) return false;
  return peer.ensembleId !== state.ensembleId && peer.memberState === "acceptor";
}

/**
 * Reports an ensemble id mismatch. It is fatal if a majority agrees on the other id, because then
 * this member has the wrong store.
 */
function reportForeignEnsemble(state: ConsensusState, from: NodeId, out: Effects): void {
  const { ensembleId } = getPeer(state, from);
  const foreignMembers = otherVoters(state).filter((node) => {
    const peer = getPeer(state, node);
    return isForeign(state, peer) && peer.ensembleId === ensembleId;
  });
  if (foreignMembers.length < majorityOf(state.membership)) {
    const message = `mon.${from} belongs to another ensemble; check dataDir on both monitors`;
    out.push(logEffect("warn", message));
    return;
  }
  const reason =
    `this store belongs to a different ensemble than members ${foreignMembers.join(", ")}; ` +
    "correct dataDir or the server lines";
  out.push({ type: "fatal", code: "CONFIG_INVALID", reason });
}

/** Takes the next step towards becoming an acceptor. Level-triggered and idempotent. */
function advanceMemberState(state: ConsensusState, nowMs: number, out: Effects): void {
  switch (state.memberState) {
    case "empty":
      bootstrapOrRejoin(state, out);
      break;
    case "forming":
      finishBootstrap(state, out);
      break;
    case "rejoining":
      rejoin(state, nowMs, out);
      break;
    case "acceptor":
      break;
  }
}

function bootstrapOrRejoin(state: ConsensusState, out: Effects): void {
  const peers = state.others.map((node) => getPeer(state, node));
  // A restored store starts with a promise above every round of the ensemble that it replaces, and
  // must not join a survivor of that ensemble (invariant L9).
  const ensembleId = peers.find(
    ({ memberState, promise }) =>
      memberState === "acceptor" && promise.round >= state.promise.round,
  )?.ensembleId;
  if (ensembleId !== undefined) {
    const message =
      "the store is empty but the ensemble exists; rejoining as a non-voting member until caught up";
    out.push(logEffect("warn", message));
    setMemberState(state, { memberState: "rejoining", ensembleId }, out);
    return;
  }
  if (state.self !== bootstrapLeader(state) || !canBootstrap(state)) return;
  setMemberState(state, { memberState: "forming", ensembleId: state.newEnsembleId }, out);
  finishBootstrap(state, out);
}

/** The member that bootstraps the ensemble: the lowest id that the operator has not excluded. */
function bootstrapLeader({ membership, absent }: ConsensusState): NodeId | undefined {
  return membership.voters.find((node) => !absent.has(node));
}

function otherVoters(state: ConsensusState): NodeId[] {
  return state.others.filter((node) => isVoter(state, node));
}

function bootstrapPeers(state: ConsensusState): PeerInfo[] {
  return otherVoters(state)
    .filter((node) => !state.absent.has(node))
    .map((node) => getPeer(state, node));
}

/**
 * Requires equal rounds, so that either all stores are restored or none is. Empty members could
 * otherwise form a quorum and overwrite the restored tree (invariant L9).
 */
function canBootstrap(state: ConsensusState): boolean {
  const peers = bootstrapPeers(state);
  return peers.every(
    ({ knowsOurIncarnation, memberState, promise }) =>
      knowsOurIncarnation && isBootstrapping(memberState) && promise.round === state.promise.round,
  );
}

function finishBootstrap(state: ConsensusState, out: Effects): void {
  const { ensembleId, others, self } = state;
  if (ensembleId === undefined) return;
  const peers = others.map((node) => ({ node, peer: getPeer(state, node) }));
  const hasAcceptor = peers.some(
    ({ peer }) => peer.memberState === "acceptor" && peer.ensembleId === ensembleId,
  );
  if (hasAcceptor) {
    setMemberState(state, { memberState: "acceptor", ensembleId }, out);
    return;
  }
  if (self !== bootstrapLeader(state)) return;
  const missing = peers.filter(
    ({ node, peer }) =>
      isVoter(state, node) &&
      !state.absent.has(node) &&
      (peer.memberState !== "forming" || peer.ensembleId !== ensembleId),
  );
  if (missing.length === 0) {
    setMemberState(state, { memberState: "acceptor", ensembleId }, out);
    broadcastHello(state, out);
    return;
  }
  if (!canBootstrap(state)) return;
  const then: ConsensusEffect[] = missing.map(({ node, peer }) => ({
    type: "send",
    to: node,
    message: { type: "form", ensembleId, incarnation: peer.incarnation },
  }));
  out.push({ type: "persist", writes: [], then });
}

function rejoin(state: ConsensusState, nowMs: number, out: Effects): void {
  const { ensembleId } = state;
  if (ensembleId === undefined) return;
  const peers = otherVoters(state).map((node) => getPeer(state, node));
  const hasReported = (peer: PeerInfo, memberState: MemberState): boolean =>
    peer.knowsOurIncarnation && peer.memberState === memberState && peer.ensembleId === ensembleId;
  // An acceptor that has not applied the latest change may still promise a removed candidate.
  const isCurrentAcceptor = (peer: PeerInfo): boolean =>
    hasReported(peer, "acceptor") && peer.commit >= state.membership.slot;
  const acceptors = peers.filter(isCurrentAcceptor);
  const vacancies = majorityOf(state.membership) - acceptors.length;
  const hasQuorum = vacancies <= 0;
  if (!hasQuorum && !listImages(state).slice(0, vacancies).includes(state.self)) return;
  // A peer that also lost its disk has nothing to report, and the promises and prepares of its old
  // incarnation no longer count.
  const haveAllReported = peers.every(
    (peer) => isCurrentAcceptor(peer) || hasReported(peer, "rejoining"),
  );
  if (!haveAllReported && isVoter(state, state.self)) return;
  state.rejoinTarget ??= {
    slot: Math.max(state.membership.slot, ...acceptors.map(({ last }) => last)),
    promise: highestPromise(hasQuorum ? acceptors : peers),
    storeEpoch: Math.max(...peers.map(({ ourStoreEpoch }) => ourStoreEpoch)),
  };
  const { promise, storeEpoch } = state.rejoinTarget;
  // Without a quorum, nothing more is chosen. The next election recovers the acceptors' later slots.
  const slot = hasQuorum ? state.rejoinTarget.slot : Math.max(...peers.map(({ commit }) => commit));
  if (state.commit < slot) {
    // The holder of the highest promise is probably the leader. Switching to the leader later would
    // restart a snapshot transfer.
    const isAhead = (node: NodeId): boolean => (state.peers.get(node)?.commit ?? 0) > state.commit;
    const source = state.leader ?? [promise.node, ...state.others].find(isAhead);
    if (source !== undefined) fetchFrom(state, source, nowMs, out, slot);
    return;
  }
  // After a restart, the commit index is the snapshot's slot. It must not precede the membership.
  if (state.snapshotSlot < state.membership.slot) return;
  // The old store is fenced last, so that it remains usable if this one cannot catch up.
  // An image keeps its epoch, so that the same image can be restored again.
  if (!state.wasOlderImage && recordStoreEpochs(state, [[state.self, storeEpoch + 1]], out))
    broadcastHello(state, out);
  const ownEpoch = storeEpochOf(state, state.self);
  const informed = acceptors.filter(({ ourStoreEpoch }) => ourStoreEpoch >= ownEpoch);
  const required = isVoter(state, state.self) ? acceptors.length : majorityOf(state.membership);
  if (informed.length < required) return;
  const writes: Write[] = [];
  if (promise.round > state.promise.round) {
    // The lost disk may have promised this round to any candidate, so no candidate gets it again.
    state.promise = { round: promise.round, node: state.self };
    writes.push(promiseWrite(state.promise));
  }
  raiseGeneration(state, REJOIN_GENERATION_STEP, out);
  setMemberState(state, { memberState: "acceptor", ensembleId }, out, writes);
  broadcastHello(state, out);
}

function highestPromise(members: readonly PeerInfo[]): BallotPromise {
  let highest: BallotPromise = { round: 0, node: 0 };
  for (const { promise } of members) if (promise.round > highest.round) highest = promise;
  return highest;
}

function setMemberState(
  state: ConsensusState,
  { memberState, ensembleId }: Pick<Identity, "memberState" | "ensembleId">,
  out: Effects,
  writes: readonly Write[] = [],
): void {
  state.memberState = memberState;
  state.ensembleId = ensembleId;
  const identity = identityWrite({
    ensembleId,
    node: state.self,
    memberState,
    members: state.membership.voters,
  });
  out.push({ type: "persist", writes: [...writes, identity], then: [] });
  out.push(logEffect("info", `member state is now ${memberState} (ensemble ${ensembleId})`));
}

function recordIncarnation(
  state: ConsensusState,
  from: NodeId,
  { incarnation, memberState, ensembleId, last, commit }: MessageOf<"hello">,
  nowMs: number,
): void {
  const peer = getPeer(state, from);
  const { lastHelloSeq: helloSeq } = state;
  Object.assign(peer, {
    incarnation,
    helloSeq,
    memberState,
    ensembleId,
    last,
    commit,
    knowsOurIncarnation: false,
    ourStoreEpoch: 0,
  });
  resetFollower(state, from, { isNewIncarnation: true, nowMs });
}

/**
 * Hellos can be reordered, so fields that only advance within an incarnation are never moved back.
 */
function updatePeer(peer: PeerInfo, message: MessageOf<"hello">): void {
  if (peer.memberState !== "acceptor") {
    peer.memberState = message.memberState;
    peer.ensembleId = message.ensembleId;
  }
  peer.address = message.address;
  peer.last = Math.max(peer.last, message.last);
  peer.commit = Math.max(peer.commit, message.commit);
  if (message.promise.round >= peer.promise.round) peer.promise = message.promise;
}
