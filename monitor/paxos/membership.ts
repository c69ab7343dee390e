/**
 * Membership of the ensemble, and changes to it through the log (invariant M10).
 *
 * A slot is governed by the voters of the last change chosen before it. Three rules make that safe
 * while the leader pipelines slots:
 *
 * 1. A round has one membership: the one at its candidate's commit index.
 * 2. A change is the last value of its round. A candidate that recovers a change re-proposes the
 *    values up to it and no later ones. When the change is chosen, the new voters run phase 1.
 * 3. A round that contains a change needs a majority of both the old and the new voters, for its
 *    promises, its heartbeats and the slot of the change (joint consensus, as in Raft).
 *
 * Let a change be first chosen in slot s and round r. Every later round of the old voters recovers
 * it, so by rule 2 only rounds below r can have proposed beyond s. By rule 3 a majority of the new
 * voters has promised r, so their rounds are above r and supersede those proposals. Rule 3 also
 * makes the quorums of any two leaders intersect, on which invariants M2, M7 and M9 rely.
 *
 * Acceptors need not know the membership, because only candidates and leaders count votes. Any
 * monitor of the ensemble may therefore follow the log without being a voter. An observer is a
 * non-voter that the membership lists. A guest is one that it does not list: a monitor that is
 * about to be added, one that was removed, or a voter added by a change that this monitor has not
 * applied yet.
 */
import { concatBytes } from "../../cluster/base/bytes.ts";
import { bytes, decode, encode, record } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type Membership, membershipCodec } from "../message/paxos.ts";
import { membershipWrite } from "./keys.ts";
import {
  becomeFollower,
  type ConsensusState,
  type Effects,
  logEffect,
  type MessageOf,
  type NodeId,
  newProgress,
} from "./state.ts";

/** Maximum guests per monitor. Hellos from further monitors are ignored. */
export const MAX_GUESTS = 16;
/** A guest is forgotten after it has been silent for this long. */
export const GUEST_TIMEOUT_MS = 10_000;

export function isVoter({ membership }: ConsensusState, node: NodeId): boolean {
  return membership.voters.includes(node);
}

/** Whether the node is a voter or an observer. */
export function isMember(state: ConsensusState, node: NodeId): boolean {
  return isVoter(state, node) || state.membership.observers.includes(node);
}

export function majorityOf({ voters }: Pick<Membership, "voters">): number {
  return Math.floor(voters.length / 2) + 1;
}

/** Whether `nodes` has a majority of the voters, and of the voters of `change` if there is one. */
export function isQuorum(
  state: ConsensusState,
  nodes: { has(node: NodeId): boolean },
  change?: Membership,
): boolean {
  const hasMajority = (membership: Membership): boolean =>
    membership.voters.filter((node) => nodes.has(node)).length >= majorityOf(membership);
  return hasMajority(state.membership) && (change === undefined || hasMajority(change));
}

/**
 * Switches to a membership that is known to be chosen. An acceptor must write a snapshot that
 * covers the change in the same step, so that a restart cannot return it to the old voters.
 */
export function setMembership(
  state: ConsensusState,
  membership: Membership,
  nowMs: number,
  out: Effects,
): void {
  const { voters, observers } = membership;
  state.membership = membership;
  // The rejoin target came from the old voters, which may not know the latest round.
  state.rejoinTarget = undefined;
  if (state.role.type === "preCandidate") becomeFollower(state, nowMs);
  for (const node of [...voters, ...observers]) addPeer(state, node, nowMs);
  out.push({ type: "persist", writes: [membershipWrite(membership)], then: [] });
  out.push({ type: "membershipChanged", membership });
  out.push(logEffect("info", `the voting members are now ${voters.join(", ")}`, { observers }));
}

/** Admits the sender of a hello as a guest, unless it belongs to another ensemble. */
export function admitGuest(
  state: ConsensusState,
  from: NodeId,
  { memberState, ensembleId = state.ensembleId }: MessageOf<"hello">,
  nowMs: number,
): void {
  // Only the configured members take part in bootstrap.
  if (memberState !== "acceptor" && state.memberState !== "acceptor") return;
  if (state.ensembleId !== undefined && ensembleId !== state.ensembleId) return;
  const guests = state.others.filter((node) => !isMember(state, node));
  if (guests.length < MAX_GUESTS) addPeer(state, from, nowMs);
}

export function expireGuests(state: ConsensusState, nowMs: number): void {
  const { peers, role } = state;
  for (const node of state.others) {
    const heardAtMs = peers.get(node)?.heardAtMs ?? Number.NEGATIVE_INFINITY;
    if (isMember(state, node) || nowMs - heardAtMs < GUEST_TIMEOUT_MS) continue;
    state.others = state.others.filter((other) => other !== node);
    peers.delete(node);
    if (role.type === "leader") role.followers.delete(node);
  }
}

function addPeer(state: ConsensusState, node: NodeId, nowMs: number): void {
  const { role, others } = state;
  if (node === state.self || others.includes(node)) return;
  state.others = [...others, node];
  if (role.type === "leader") role.followers.set(node, newProgress(state.commit + 1, nowMs));
}

// A change in the log: a marker, the new membership, and an ordinary batch for the state machine.

export interface MembershipChange {
  readonly membership: Membership;
  readonly batch: Uint8Array;
}

/** No batch may start with these bytes. Older releases read them as a newer batch format. */
const CHANGE_MARKER = new Uint8Array(8).fill(0xff);
const changeCodec = versioned(1, record({ membership: membershipCodec, batch: bytes }));

export function encodeChange(change: MembershipChange): Uint8Array {
  return concatBytes(CHANGE_MARKER, encode(changeCodec, change));
}

/** Returns undefined if the value is not a well-formed membership change. */
export function decodeChange(value: Uint8Array): MembershipChange | undefined {
  if (!CHANGE_MARKER.every((byte, index) => value[index] === byte)) return undefined;
  try {
    return decode(changeCodec, value.subarray(CHANGE_MARKER.byteLength));
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}
