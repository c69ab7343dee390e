/** Builders of Paxos state and messages, with defaults for the fields that a test ignores. */
import type { Membership } from "../../../monitor/message/paxos.ts";
import {
  type ConsensusState,
  createConsensus,
  type MessageOf,
  type NodeId,
  type RecoveredConsensus,
} from "../../../monitor/paxos/state.ts";

export const THREE = [1, 2, 3];
export const FIVE = [1, 2, 3, 4, 5];

export function initialMembership(voters: readonly NodeId[]): Membership {
  return { slot: 0, version: 0, voters, observers: [], config: "" };
}

/** The state of member 1, in incarnation 7. Its store is empty unless `recovered` fills it. */
export function createMember(
  members: readonly NodeId[],
  recovered: Partial<RecoveredConsensus> = {},
  nowMs = 0,
): ConsensusState {
  return createConsensus({
    self: 1,
    members,
    incarnation: 7,
    seed: 1,
    newEnsembleId: 9,
    recovered: { identity: undefined, promise: undefined, entries: [], applied: 0, ...recovered },
    nowMs,
  });
}

/** A hello request from an acceptor of ensemble 9. */
export function hello(fields: Partial<MessageOf<"hello">> = {}): MessageOf<"hello"> {
  return {
    type: "hello",
    membership: initialMembership(THREE),
    address: "",
    storeEpochs: new Map(),
    incarnation: 5,
    replyTo: 0,
    helloSeq: 1,
    peerIncarnation: 0,
    memberState: "acceptor",
    ensembleId: 9,
    promise: { round: 0, node: 0 },
    last: 0,
    commit: 0,
    isLeader: false,
    ...fields,
  };
}

export function heartbeat(
  round: number,
  fields: Partial<MessageOf<"heartbeat">> = {},
): MessageOf<"heartbeat"> {
  const timing = { incarnation: 0, quorumAgeMs: 0, lastAckAtMs: 0 };
  return {
    type: "heartbeat",
    round,
    sender: 5,
    sequence: 1,
    commit: 0,
    slot: 0,
    digest: 0,
    ...timing,
    ...fields,
  };
}
