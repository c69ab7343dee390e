/** Log messages about a member's status: its leader, and why it is not serving clients. */
import { isMember, isVoter, majorityOf } from "../paxos/membership.ts";
import { type ConsensusState, type LogEffect, logEffect, type NodeId } from "../paxos/state.ts";

export function buildFollowingLog({ promise }: ConsensusState, leader: NodeId): LogEffect {
  return logEffect("info", `following ${monitorName(leader)} in round ${promise.round}`);
}

export function buildServingLog(
  { consensus, applied }: { readonly consensus: ConsensusState; readonly applied: number },
  isServing: boolean,
): LogEffect {
  if (isServing) return logEffect("info", "serving clients");
  return logEffect("warn", `not serving clients: ${whyNotServing(consensus, applied)}`);
}

export function whyNotServing(state: ConsensusState, applied: number): string {
  const { memberState, leader, membership, catchUpSlot, rejoinTarget } = state;
  const members = membership.voters;
  switch (memberState) {
    case "empty":
      if (hasDifferentlyRestoredPeer(state))
        return 'the members were not restored from the same snapshot; run "kelp monitor restore" on each';
      // Only a restore gives a member a promise before it has joined an ensemble.
      return `the store ${state.promise.round > 0 ? "was restored" : "is empty"}; waiting for all members to bootstrap the ensemble${describeMissingPeers(state)}`;
    case "forming":
      return `bootstrapping the ensemble; waiting for the other members${describeMissingPeers(state)}`;
    case "rejoining":
      return rejoinTarget === undefined
        ? `rejoining with an empty or outdated store; waiting for the other members (start a lost one with an empty store)${describeMissingPeers(state)}`
        : `rejoining with an empty or outdated store; catching up to slot ${rejoinTarget.slot}`;
    case "acceptor":
      break;
  }
  if (!isMember(state, state.self))
    return `not a member of the ensemble (voters: ${members.join(", ")}); add this monitor with "kelp monitor add", or stop it`;
  if (leader === undefined) {
    const needed = `a quorum needs ${majorityOf(membership)} of the members ${members.join(", ")}`;
    return members.length === 1 && isVoter(state, state.self)
      ? "leader election in progress"
      : `no leader: ${needed}${describeMissingPeers(state)}`;
  }
  if (leader === state.self) return "elected leader; waiting for a quorum to confirm";
  if (applied < catchUpSlot) return `catching up with the leader, ${monitorName(leader)}`;
  return `no recent quorum confirmation from the leader, ${monitorName(leader)}`;
}

function hasDifferentlyRestoredPeer({ peers, promise }: ConsensusState): boolean {
  return [...peers.values()].some(
    (peer) =>
      peer.incarnation !== 0 &&
      peer.memberState === "empty" &&
      peer.promise.round !== promise.round,
  );
}

/** Lists the voters that have not contacted this process since it started. */
function describeMissingPeers({ self, membership, peers }: ConsensusState): string {
  const missing = membership.voters.filter(
    (node) => node !== self && (peers.get(node)?.incarnation ?? 0) === 0,
  );
  return missing.length === 0 ? "" : `; no contact yet with ${missing.map(monitorName).join(", ")}`;
}

function monitorName(node: NodeId): string {
  return `mon.${node}`;
}
