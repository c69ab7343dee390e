/**
 * Paxos messages. Values are concatenated in the payload and delimited by their sizes, so that a
 * batch is encoded once and never copied into a message.
 *
 * `round` is the Paxos ballot number, `commit` the sender's commit index and `last` its last log
 * slot. `incarnation` is a random number chosen at process start. It lets the receiver recognize
 * messages from an earlier run of the sender.
 */
import {
  bool,
  f64,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

/** Maximum entries that a message may list. Legitimate messages stay below it. */
export const MAX_ENTRIES = 4096;

/**
 * Member states (see paxos/bootstrap.ts). Only an acceptor promises, accepts, votes or counts
 * towards the leader's quorum. `forming` means that the member is bootstrapping a new ensemble.
 */
const MEMBER_STATES = ["empty", "forming", "rejoining", "acceptor"] as const;
export type MemberState = (typeof MEMBER_STATES)[number];

/**
 * The highest round that an acceptor has promised, and the node it was promised to (invariant M2).
 */
export const promiseCodec = record({ round: u53, node: u32 });
export type BallotPromise = TypeOf<typeof promiseCodec>;

const MAX_MEMBERS = 1_024;
export const membersCodec = list(u32, { max: MAX_MEMBERS });

/** The members of the ensemble (see paxos/membership.ts). */
export const membershipCodec = record({
  /** The slot in which this membership was chosen, or 0 for the initial one. */
  slot: u53,
  /** ZooKeeper's configuration version. While it is 0, addresses and observers are in zoo.cfg. */
  version: u53,
  /** Member ids, ascending. */
  voters: membersCodec,
  observers: membersCodec,
  /** The contents of /zookeeper/config, or empty if `version` is 0. */
  config: str,
});
export type Membership = TypeOf<typeof membershipCodec>;

export const MAX_STORE_EPOCHS = 1_024;
/** The monitors' latest store epochs and generations (see paxos/store-epochs.ts). */
export const storeEpochsCodec = map(u32, u53, { max: MAX_STORE_EPOCHS });
export type StoreEpochs = TypeOf<typeof storeEpochsCodec>;

const acceptedEntry = record({ round: u53, size: u32 });

export const CONSENSUS_MESSAGES = {
  /**
   * Status exchange between members, used for bootstrap and rejoin. Announces the sender's state.
   *
   * - `replyTo`: 0 in a request; in a response, the requester's incarnation.
   * - `helloSeq`: chosen by the requester and echoed in the response.
   * - `peerIncarnation`: the receiver's incarnation as the sender has recorded it.
   */
  hello: {
    id: 0x0200,
    body: versioned(
      4,
      record({
        incarnation: u53,
        replyTo: u53,
        helloSeq: u53,
        peerIncarnation: u53,
        memberState: oneOf(...MEMBER_STATES),
        ensembleId: optional(u53),
        promise: promiseCodec,
        last: u53,
        commit: u53,
        isLeader: bool,
        membership: membershipCodec,
        /** The sender's peer address, from its own zoo.cfg. */
        address: str,
        storeEpochs: storeEpochsCodec,
      }),
    ),
  },
  /**
   * Bootstrap request: the bootstrap leader asks an empty member to store this ensemble id. Valid
   * only for the given incarnation of the receiver.
   */
  form: { id: 0x0201, body: versioned(1, record({ ensembleId: u53, incarnation: u53 })) },

  /** Asks whether the receiver would promise this round, without changing its state. */
  preVote: { id: 0x0210, body: versioned(1, record({ round: u53, commit: u53 })) },
  preVoteReply: {
    id: 0x0211,
    body: versioned(1, record({ round: u53, granted: bool, promisedRound: u53, commit: u53 })),
  },
  /** Phase 1a. In this and the following messages, `sender` is the sender's incarnation. */
  prepare: {
    id: 0x0212,
    body: versioned(1, record({ round: u53, sender: u53, commit: u53 })),
  },
  /**
   * Phase 1b: the entries accepted after the prepare's `commit`, without gaps. `incarnation` is the
   * candidate's, and the values are in the payload.
   */
  promise: {
    id: 0x0213,
    body: versioned(
      2,
      record({
        round: u53,
        sender: u53,
        incarnation: u53,
        commit: u53,
        accepted: list(acceptedEntry, { max: MAX_ENTRIES }),
      }),
    ),
  },
  /** Rejects a superseded round, or a candidate whose commit index is behind. */
  nack: { id: 0x0214, body: versioned(1, record({ round: u53, promisedRound: u53, commit: u53 })) },

  /** Phase 2a: values for the slots after `prevSlot`. With no values it only advances `commit`. */
  accept: {
    id: 0x0220,
    body: versioned(
      2,
      record({
        round: u53,
        sender: u53,
        prevSlot: u53,
        commit: u53,
        sizes: list(u32, { max: MAX_ENTRIES }),
      }),
    ),
  },
  /**
   * Phase 2b: slots through `upTo` are durably accepted in `round`. `hasGap` means that the accept
   * started after `upTo`.
   */
  accepted: {
    id: 0x0221,
    body: versioned(1, record({ round: u53, incarnation: u53, upTo: u53, hasGap: bool })),
  },
  /**
   * `quorumAgeMs` is the age of the latest heartbeat that a quorum acknowledged. `lastAckAtMs` is
   * the send time of the receiver's latest acknowledgement, on the receiver's clock. So the leader
   * had a quorum at `lastAckAtMs - quorumAgeMs` or later on that clock, however long this message
   * was delayed. `incarnation` identifies the receiver's clock. `slot` and `digest` describe the
   * leader's applied state.
   */
  heartbeat: {
    id: 0x0222,
    body: versioned(
      2,
      record({
        round: u53,
        sender: u53,
        sequence: u53,
        incarnation: u53,
        commit: u53,
        quorumAgeMs: f64,
        lastAckAtMs: f64,
        slot: u53,
        digest: u53,
      }),
    ),
  },
  heartbeatAck: {
    id: 0x0223,
    body: versioned(1, record({ round: u53, incarnation: u53, sequence: u53, sentAtMs: f64 })),
  },

  /**
   * Requests chosen entries starting at `from`. The requester needs the log to reach `wantedSlot`.
   */
  fetch: { id: 0x0230, body: versioned(1, record({ from: u53, wantedSlot: u53 })) },
  chosen: {
    id: 0x0231,
    body: versioned(
      1,
      record({ prevSlot: u53, commit: u53, entries: list(acceptedEntry, { max: MAX_ENTRIES }) }),
    ),
  },
  /** Leadership transfer: start an election now, like TimeoutNow in Raft. */
  takeOver: { id: 0x0232, body: versioned(1, record({ round: u53 })) },
} as const;
