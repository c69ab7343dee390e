/**
 * The Paxos state of one ensemble member: its durable state, its view of its peers, and its role.
 *
 * A round has at most one leader (invariant M2), so the round number alone serves as the ballot. An
 * acceptor accepts a round's values in order and without gaps. It therefore holds a prefix of the
 * leader's proposals, which a single slot number describes.
 *
 * An incarnation is one run of a member's process. A hello is the status message that members
 * exchange to bootstrap and rejoin (see bootstrap.ts).
 *
 * The state can be ahead of the disk. Messages that depend on durability are sent from the `then`
 * of a persist effect (invariant R1).
 */

import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, type Prng, randomBetween } from "../../cluster/base/prng.ts";
import type { Persist } from "../../cluster/runtime/core.ts";
import type { VariantOf } from "../../cluster/wire/codec.ts";
import type {
  BallotPromise,
  CONSENSUS_MESSAGES,
  MemberState,
  Membership,
  StoreEpochs,
} from "../message/paxos.ts";
import type { Identity } from "./keys.ts";
import { Log, type LogEntry } from "./log.ts";

/** A member's server id from zoo.cfg. */
export type NodeId = number;

/**
 * Highest allowed round. The round is the upper half of a zxid, which must remain a safe integer.
 */
export const MAX_ROUND = 2 ** 21 - 1;

export type ConsensusMessage = VariantOf<typeof CONSENSUS_MESSAGES>;
export type MessageOf<Type extends ConsensusMessage["type"]> = ConsensusMessage & {
  readonly type: Type;
};

export const HEARTBEAT_INTERVAL_MS = 100;
const MIN_ELECTION_TIMEOUT_MS = 600;
export const MAX_ELECTION_TIMEOUT_MS = 16 * MIN_ELECTION_TIMEOUT_MS;
/**
 * Unit of the election delay after the connection to the leader breaks. Each member waits half a
 * unit longer than the previous one in id order, plus jitter, so that they do not all run at once.
 */
export const FAST_ELECTION_DELAY_MS = 40;
/**
 * Initial delay before resending unacknowledged accepts. It doubles on each attempt, so that
 * resends do not overload a slow follower. Recovery from loss does not depend on it, since a
 * follower reports a gap as soon as it sees one.
 */
export const RESEND_MS = 300;
export const MAX_RESEND_MS = 4_800;
export const HELLO_INTERVAL_MS = 200;
/** Maximum payload per message, unless a single value is larger. */
export const MAX_MESSAGE_BYTES = 1 << 20;
/** Maximum entries per message. */
export const MAX_MESSAGE_SLOTS = 1024;
/** Maximum unacknowledged slots in flight to one follower. */
export const MAX_SLOTS_IN_FLIGHT = 256;

export interface PeerInfo {
  /** The peer's current incarnation, or 0 if unknown. */
  incarnation: number;
  /**
   * The value of `lastHelloSeq` when this incarnation was recorded. Only a response to a later
   * hello can replace the incarnation.
   */
  helloSeq: number;
  memberState: MemberState;
  ensembleId: number | undefined;
  promise: BallotPromise;
  last: number;
  commit: number;
  /** The peer has recorded our current incarnation and ignores messages from earlier ones. */
  knowsOurIncarnation: boolean;
  /** The store epoch that the peer has durably recorded for this monitor. */
  ourStoreEpoch: number;
  /** The peer address that the current incarnation reported for itself. */
  address: string;
  /** The peer address in the last hello, which may be from an unconfirmed incarnation. */
  claimedAddress: string;
  /** When the peer's last message arrived. */
  heardAtMs: number;
  /** The peer's last prepare or heartbeat, after which a heartbeat of that round is expected. */
  lastLead: { readonly round: number; readonly atMs: number } | undefined;
}

/** Replication progress of one follower. It has durably accepted all slots up to `match`. */
export interface Progress {
  match: number;
  next: number;
  /**
   * Start of the resend timer: when the follower last advanced, was up to date, or was resent
   * entries.
   */
  lastProgressAtMs: number;
  /** Current resend delay. */
  resendDelayMs: number;
  /** When `next` was last rewound for a gap, and the slot that the follower reported. */
  rewoundAtMs: number;
  rewoundTo: number;
  /** The last commit index sent to the follower. */
  sentCommit: number;
  /** Send time of the follower's latest heartbeat acknowledgement, on the follower's clock. */
  lastAckAtMs: number;
  /** When the follower last acknowledged an accept or a heartbeat, on the leader's clock. */
  respondedAtMs: number;
}

export interface SnapshotTransfer {
  /** First log slot to retain. The snapshot covers at least all earlier slots. */
  readonly pinnedFrom: number;
  /** Undefined while the transfer is in progress. */
  pinnedUntilMs: number | undefined;
}

export interface PendingHeartbeat {
  readonly sequence: number;
  readonly sentAtMs: number;
  readonly acknowledged: Set<NodeId>;
}

export interface LeaderRole {
  readonly type: "leader";
  readonly round: number;
  /**
   * Earliest start of the timeout after which a leader without a quorum steps down. It begins as
   * the election time and is moved forward by the length of any process stall.
   */
  quorumCheckStartAtMs: number;
  /** The leader's own log is durable up to this slot. */
  durableUpTo: number;
  /** The membership change that this round has proposed. No slot after it may be proposed. */
  change: Membership | undefined;
  readonly followers: Map<NodeId, Progress>;
  sequence: number;
  readonly heartbeats: PendingHeartbeat[];
  heartbeatDueAtMs: number;
  /** Sequence number and send time of the latest heartbeat that a quorum acknowledged. */
  confirmedSequence: number;
  quorumConfirmedAtMs: number;
}

export interface CandidateRole {
  readonly type: "candidate";
  readonly round: number;
  /** The commit index sent in the prepare. Promised entries start after it. */
  readonly preparedCommit: number;
  /** When the prepare was sent. */
  readonly preparedAtMs: number;
  readonly promises: Map<NodeId, readonly LogEntry[]>;
}

export type Role =
  | { readonly type: "follower" }
  | { readonly type: "preCandidate"; readonly round: number; readonly granted: Set<NodeId> }
  | CandidateRole
  | LeaderRole;

export interface ConsensusState {
  readonly self: NodeId;
  /** This monitor's peer address. */
  readonly address: string;
  /** The membership at the commit index. A rejoining member may know a later one. */
  membership: Membership;
  /** The monitors that this one exchanges messages with: the other members, and guests. */
  others: readonly NodeId[];
  incarnation: number;
  /** The random id to use if this member bootstraps the ensemble. */
  readonly newEnsembleId: number;
  /**
   * Members that the operator excluded from bootstrap. They join later as if they had lost their
   * disks.
   */
  readonly absent: ReadonlySet<NodeId>;
  readonly prng: Prng;

  ensembleId: number | undefined;
  memberState: MemberState;
  promise: BallotPromise;
  /** The entry for this monitor is the epoch of its own store. */
  storeEpochs: StoreEpochs;
  /** The promised round and last slot when this process last raised its generation. */
  generationStart?: { readonly round: number; readonly slot: number; readonly atMs: number };
  /** This process has found its store to be an older image (invariant M11). */
  wasOlderImage?: boolean;
  readonly log: Log;
  /** The commit index: all slots up to it are chosen, and are in the log or the snapshot. */
  commit: number;
  /** This member holds the values proposed in `round` through slot `upTo`. */
  accepting: { round: number; upTo: number };
  role: Role;

  readonly peers: Map<NodeId, PeerInfo>;
  /** Sequence number of the last hello request sent by this incarnation. */
  lastHelloSeq: number;
  leader: NodeId | undefined;
  leaderContactAtMs: number;
  /** A leader steps down after this long without a quorum. A follower waits up to twice as long. */
  readonly electionTimeout: AdaptiveTimeout;
  readonly quorumLeaseMs: number;
  electionDueAtMs: number;
  /** The latest local time at which the leader is known to have had a quorum. */
  quorumConfirmedAtMs: number;
  helloDueAtMs: number;
  /** Earliest time for the next fetch request. */
  fetchDueAtMs: number;
  /** While rejoining: upper bounds on the slot, promise and store epoch of the lost disk. */
  rejoinTarget:
    | { readonly slot: number; readonly promise: BallotPromise; readonly storeEpoch: number }
    | undefined;
  /** Outgoing snapshot transfers that are in progress or still pin the log. */
  readonly transfers: Map<NodeId, SnapshotTransfer>;
  /** Retry times of failed transfers. */
  readonly failedTransfers: Map<NodeId, number>;
  /**
   * Slot of the on-disk snapshot, including checkpoints not yet durable. Updated by
   * replica/replica.ts.
   */
  snapshotSlot: number;
  /**
   * The slot that a rejoining member needs the log to reach. An idle leader appends no-ops up to
   * it.
   */
  wantedSlot: number;
  /**
   * The last applied slot and its state digest, sent in heartbeats. Updated by replica/replica.ts.
   */
  applied: { slot: number; digest: number };
  /**
   * The slot to apply before serving clients: the commit index in the first heartbeat of
   * `catchUpRound`.
   */
  catchUpSlot: number;
  catchUpRound: number;
  /** The applied slot and digest from the leader's last heartbeat. */
  leaderApplied: { slot: number; digest: number };
  /** Earliest time to log the next invalid message. */
  errorLogDueAtMs: number;
}

export type ConsensusEvent =
  | {
      readonly type: "received";
      readonly from: NodeId;
      readonly message: ConsensusMessage;
      readonly payload: Uint8Array;
    }
  /** This member's own promise or log entries of `round` became durable. */
  | { readonly type: "durable"; readonly round: number; readonly upTo: number }
  | { readonly type: "linkChanged"; readonly node: NodeId; readonly isUp: boolean }
  /** A snapshot transfer ended. `slot` is the snapshot's slot, or undefined on failure. */
  | { readonly type: "transferEnded"; readonly node: NodeId; readonly slot: number | undefined };

export type ConsensusEffect =
  | {
      readonly type: "send";
      readonly to: NodeId;
      readonly message: ConsensusMessage;
      readonly payload?: readonly Uint8Array[];
    }
  /** Fed back as a `durable` event. */
  | { readonly type: "durable"; readonly round: number; readonly upTo: number }
  /**
   * Send a snapshot to a member that is behind the start of the log. Results in `transferEnded`.
   */
  | { readonly type: "transfer"; readonly node: NodeId }
  /** Update the routes to the members. */
  | { readonly type: "membershipChanged"; readonly membership: Membership }
  | FatalEffect
  | LogEffect;

/** The process must exit: its configuration, version or store is unusable. */
export interface FatalEffect {
  readonly type: "fatal";
  readonly code: "CONFIG_INVALID" | "PROGRAM_OUTDATED" | "STORE_CORRUPT";
  readonly reason: string;
}

export interface LogEffect {
  readonly type: "log";
  readonly level: "error" | "warn" | "info" | "debug";
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** A sink for effects. Callers may pass an array of a wider effect type. */
export interface Effects {
  push(...effects: (ConsensusEffect | Persist<ConsensusEffect>)[]): unknown;
}

/** The Paxos state read from disk at startup. */
export interface RecoveredConsensus {
  readonly identity: Identity | undefined;
  readonly promise: BallotPromise | undefined;
  /** If present, it overrides the configured members. */
  readonly membership?: Membership | undefined;
  readonly storeEpochs?: StoreEpochs | undefined;
  /** In order, without gaps. */
  readonly entries: readonly { readonly slot: number; readonly entry: LogEntry }[];
  /** The slot of the on-disk snapshot. */
  readonly applied: number;
}

/** The members according to zoo.cfg. */
export interface ConfiguredMembers {
  readonly self: NodeId;
  readonly address?: string | undefined;
  /** The voters. */
  readonly members: readonly NodeId[];
  readonly observers?: readonly NodeId[];
}

export function createConsensus(
  options: ConfiguredMembers & {
    readonly incarnation: number;
    readonly seed: number;
    /** The quorum lease before any backoff (invariant M7). */
    readonly quorumLeaseMs?: number;
    readonly newEnsembleId: number;
    readonly absent?: readonly NodeId[];
    readonly recovered: RecoveredConsensus;
    readonly nowMs: number;
  },
): ConsensusState {
  const { self, recovered, nowMs } = options;
  const membership = recoverMembership(options, recovered.membership);
  const { voters, observers } = membership;
  const { absent = [] } = options;
  assert(!absent.includes(self), "a member cannot exclude itself from bootstrap");
  const { identity, applied } = recovered;
  const promise = recovered.promise ?? { round: 0, node: 0 };
  const prng = createPrng(options.seed);
  // Stagger the first election of members that start together. A single member need not wait.
  const electionDelayMs = voters.length === 1 ? 0 : randomBetween(prng, 1, MIN_ELECTION_TIMEOUT_MS);
  const log = recoverLog(recovered);
  return {
    self,
    address: options.address ?? "",
    membership,
    others: [...new Set([...voters, ...observers])].filter((member) => member !== self),
    incarnation: options.incarnation,
    newEnsembleId: options.newEnsembleId,
    absent: new Set(absent),
    prng,
    ensembleId: identity?.ensembleId,
    memberState: identity?.memberState ?? "empty",
    promise,
    storeEpochs: recovered.storeEpochs ?? new Map(),
    log,
    commit: applied,
    accepting: { round: 0, upTo: applied },
    role: { type: "follower" },
    peers: new Map(),
    lastHelloSeq: 0,
    leader: undefined,
    leaderContactAtMs: Number.NEGATIVE_INFINITY,
    electionTimeout: new AdaptiveTimeout(MIN_ELECTION_TIMEOUT_MS, MAX_ELECTION_TIMEOUT_MS),
    quorumLeaseMs: options.quorumLeaseMs ?? Number.POSITIVE_INFINITY,
    electionDueAtMs: nowMs + electionDelayMs,
    quorumConfirmedAtMs: Number.NEGATIVE_INFINITY,
    helloDueAtMs: nowMs,
    fetchDueAtMs: nowMs,
    rejoinTarget: undefined,
    transfers: new Map(),
    failedTransfers: new Map(),
    snapshotSlot: applied,
    wantedSlot: 0,
    applied: { slot: applied, digest: 0 },
    catchUpSlot: Number.POSITIVE_INFINITY,
    catchUpRound: 0,
    leaderApplied: { slot: 0, digest: 0 },
    errorLogDueAtMs: Number.NEGATIVE_INFINITY,
  };
}

function recoverMembership(
  { self, members, observers = [] }: ConfiguredMembers,
  stored: Membership | undefined,
): Membership {
  const all = [...members, ...observers];
  assert(all.includes(self), `member ${self} is not among the members ${all.join(", ")}`);
  assert(new Set(all).size === all.length, "duplicate member id");
  if (stored !== undefined) return stored.version === 0 ? { ...stored, observers } : stored;
  const voters = members.toSorted((left, right) => left - right);
  return { slot: 0, version: 0, voters, observers, config: "" };
}

function recoverLog({ entries, applied }: RecoveredConsensus): Log {
  const [first] = entries;
  const log = new Log(first === undefined ? applied + 1 : first.slot);
  assert(
    log.first <= applied + 1,
    `the log starts at slot ${log.first}, leaving a gap after the snapshot at slot ${applied}`,
  );
  for (const { slot, entry } of entries) log.put(slot, entry);
  // The snapshot covers the whole log.
  if (log.last < applied) log.restart(applied + 1);
  return log;
}

export function logEffect(level: LogEffect["level"], message: string, fields = {}): LogEffect {
  return { type: "log", level, message, fields };
}

export function isAcceptor(state: ConsensusState): boolean {
  return state.memberState === "acceptor";
}

export function send(
  out: Effects,
  to: NodeId,
  message: ConsensusMessage,
  payload?: readonly Uint8Array[],
): void {
  out.push(
    payload === undefined ? { type: "send", to, message } : { type: "send", to, message, payload },
  );
}

/** Returns the last reported state of a peer, creating an empty record if needed. */
export function getPeer(state: ConsensusState, node: NodeId): PeerInfo {
  let peer = state.peers.get(node);
  if (peer === undefined) {
    peer = {
      incarnation: 0,
      helloSeq: 0,
      memberState: "empty",
      ensembleId: undefined,
      promise: { round: 0, node: 0 },
      last: 0,
      commit: 0,
      knowsOurIncarnation: false,
      ourStoreEpoch: 0,
      address: "",
      claimedAddress: "",
      heardAtMs: Number.NEGATIVE_INFINITY,
      lastLead: undefined,
    };
    state.peers.set(node, peer);
  }
  return peer;
}

export function newProgress(next: number, nowMs: number): Progress {
  return {
    match: 0,
    next,
    lastProgressAtMs: nowMs,
    resendDelayMs: RESEND_MS,
    rewoundAtMs: Number.NEGATIVE_INFINITY,
    rewoundTo: 0,
    sentCommit: 0,
    lastAckAtMs: Number.NEGATIVE_INFINITY,
    respondedAtMs: Number.NEGATIVE_INFINITY,
  };
}

export function progressOf(role: LeaderRole, node: NodeId): Progress {
  return assertDefined(role.followers.get(node), `the progress of member ${node}`);
}

export function restartElectionTimer(state: ConsensusState, nowMs: number): void {
  const timeoutMs = state.electionTimeout.currentMs(nowMs);
  state.electionDueAtMs = nowMs + randomBetween(state.prng, timeoutMs, 2 * timeoutMs);
}

export function becomeFollower(state: ConsensusState, nowMs: number): void {
  const { role } = state;
  if (role.type === "leader")
    state.quorumConfirmedAtMs = Math.max(state.quorumConfirmedAtMs, role.quorumConfirmedAtMs);
  state.role = { type: "follower" };
  restartElectionTimer(state, nowMs);
}

/**
 * Splits a payload of concatenated values. Returns undefined if the sizes do not add up to its
 * length.
 */
export function splitPayload(
  sizes: readonly number[],
  payload: Uint8Array,
): Uint8Array[] | undefined {
  const values: Uint8Array[] = [];
  let at = 0;
  for (const size of sizes) {
    values.push(payload.subarray(at, at + size));
    at += size;
  }
  return at === payload.byteLength ? values : undefined;
}
