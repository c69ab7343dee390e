/**
 * Checks each step of Paxos when a member takes it, from messages and synced disk contents.
 *
 * A protocol bug leads to two values in one slot only if several further faults follow in the right
 * order. Checking the step itself detects the bug the first time it executes.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import type { Membership } from "../../../monitor/message/paxos.ts";
import type { LogEntry } from "../../../monitor/paxos/log.ts";
import { decodeChange } from "../../../monitor/paxos/membership.ts";
import { type ConsensusState, type NodeId, splitPayload } from "../../../monitor/paxos/state.ts";
import type { AcceptorDisk } from "./acceptor-disk.ts";
import type { Envelope, MessageObserver } from "./message-tap.ts";

type EntriesBySlot = ReadonlyMap<number, LogEntry>;

/** The promises and acknowledgements that a member has sent since its disk was last replaced. */
interface Member {
  readonly disk: AcceptorDisk;
  /** Highest round that the member has prepared, promised or accepted. */
  round: number;
  /** Round of the latest acknowledgement of each slot that the snapshot does not cover yet. */
  readonly acknowledged: Map<number, number>;
  /** The candidate that each round was promised to. */
  readonly promisedTo: Map<number, NodeId>;
  readonly elections: Map<number, Election>;
}

/** The round and commit index of a candidate or leader. */
interface Position {
  readonly round: number;
  readonly commit: number;
}

interface Election {
  /** The candidate's commit index. Promises report the slots after it. */
  readonly baseSlot: number;
  /** Promises received before the first message as leader, including the candidate's own. */
  readonly promises: Map<NodeId, EntriesBySlot>;
}

interface LeaderTerm extends Election {
  readonly leader: NodeId;
  /** The slot of the membership change that the leader has proposed, or infinity. */
  changeSlot: number;
  readonly proposals: Map<number, Uint8Array>;
  /** Last slot that each follower has acknowledged. */
  readonly acknowledgedTo: Map<NodeId, number>;
}

export class PaxosChecker implements MessageObserver {
  readonly #reportViolation: (reason: string) => void;
  readonly #members = new Map<NodeId, Member>();
  /** The rounds that have had a leader. */
  readonly #terms = new Map<number, LeaderTerm>();
  readonly #committed = new Map<number, LogEntry>();
  readonly #initialVoters: readonly NodeId[] | undefined;
  /** The committed membership changes, in order. */
  readonly changes: Membership[] = [];

  /** By default, all members are voters. */
  constructor(reportViolation: (reason: string) => void, initialVoters?: readonly NodeId[]) {
    this.#reportViolation = reportViolation;
    this.#initialVoters = initialVoters;
  }

  /** The voters that govern a slot whose predecessors are committed. */
  votersOf(slot: number): readonly NodeId[] {
    const change = this.changes.findLast((each) => each.slot < slot);
    return change?.voters ?? this.#initialVoters ?? [...this.#members.keys()];
  }

  addMember(node: NodeId, disk: AcceptorDisk): void {
    this.#members.set(node, {
      disk,
      round: 0,
      acknowledged: new Map(),
      promisedTo: new Map(),
      elections: new Map(),
    });
  }

  diskReplaced(node: NodeId): void {
    this.addMember(node, this.#member(node).disk);
  }

  /** Checks the state that a member has just recovered from its disk. */
  restarted(node: NodeId, { promise, log }: Pick<ConsensusState, "promise" | "log">): void {
    const { round, acknowledged } = this.#member(node);
    if (promise.round < round) this.#fail(node, `lost its promise of round ${round} in a restart`);
    const last = Math.max(0, ...acknowledged.keys());
    if (log.last < last) this.#fail(node, `lost acknowledged slot ${last} in a restart`);
  }

  sent(envelope: Envelope): void {
    const { from, message } = envelope;
    if (message.type === "prepare") this.#checkCandidate(from, message);
    else if (message.type === "promise") this.#checkPromise({ ...envelope, message });
    else if (message.type === "accept") this.#checkProposals({ ...envelope, message });
    else if (message.type === "accepted") this.#checkAcknowledgement({ ...envelope, message });
    else if (message.type === "heartbeat") this.#checkLeader(from, message);
    else if (message.type === "heartbeatAck") this.#checkNotStale(from, message.round);
  }

  received(envelope: Envelope): void {
    const { from, to, message } = envelope;
    if (message.type !== "promise" || this.#terms.has(message.round)) return;
    const election = this.#member(to).elections.get(message.round);
    election?.promises.set(from, promisedEntries({ ...envelope, message }));
  }

  /** A member is about to apply a slot. Client responses follow only from applied slots. */
  applying(node: NodeId, slot: number, value: Uint8Array): void {
    if (this.#committed.has(slot)) {
      if (this.#isCommitted(slot, value)) return;
      this.#fail(node, `applied a second value in slot ${slot}`);
      return;
    }
    this.#recordOwnProposal(node, slot);
    const round = [...this.#terms.keys()].findLast((round) =>
      this.#isChosen(slot, { round, value }),
    );
    if (round === undefined) {
      this.#fail(node, `committed slot ${slot} without a durable majority`);
      return;
    }
    this.#committed.set(slot, { round, value: Uint8Array.from(value) });
    const change = decodeChange(value)?.membership;
    if (change !== undefined) this.changes.push({ ...change, slot });
  }

  /** A sole voter commits without sending an accept, so its disk is the only evidence. */
  #recordOwnProposal(node: NodeId, slot: number): void {
    if (!this.#isSoleVoter(node, slot)) return;
    const entry = this.#member(node).disk.entry(slot);
    if (entry === undefined) return;
    this.#checkLeader(node, { round: entry.round, commit: slot - 1 });
    this.#checkProposal(node, slot, entry);
  }

  #isSoleVoter(node: NodeId, slot: number): boolean {
    return this.votersOf(slot).join() === `${node}`;
  }

  #checkCandidate(from: NodeId, { round, commit }: Position): void {
    this.#checkVote({ from, to: from }, round);
    const { elections, disk } = this.#member(from);
    // The voters that a recovered change adds get their prepares after the first promises.
    if (elections.has(round)) return;
    elections.set(round, {
      baseSlot: commit,
      promises: new Map([[from, disk.entriesAfter(commit)]]),
    });
  }

  #checkPromise(envelope: Envelope<"promise">): void {
    const { from, message } = envelope;
    this.#checkVote(envelope, message.round);
    const reported = promisedEntries(envelope);
    for (const [slot, round] of this.#member(from).acknowledged) {
      if (slot <= message.commit || this.#covers(reported.get(slot), { slot, round })) continue;
      this.#fail(from, `omitted slot ${slot} of round ${round} from a promise`);
    }
  }

  #checkVote({ from, to }: Pick<Envelope, "from" | "to">, round: number): void {
    this.#checkDurableRound(from, round);
    // Once a round has a leader, members that voted for its rival may follow it.
    if (this.#terms.get(round)?.leader === to) return;
    const { promisedTo } = this.#member(from);
    const earlier = promisedTo.get(round) ?? to;
    if (earlier !== to) this.#fail(from, `promised round ${round} to mon.${earlier} and mon.${to}`);
    promisedTo.set(round, to);
  }

  #checkAcknowledgement({ from, message: { round, upTo, hasGap } }: Envelope<"accepted">): void {
    this.#checkDurableRound(from, round);
    if (hasGap) return;
    const { disk, acknowledged } = this.#member(from);
    const snapshotSlot = disk.snapshotSlot();
    for (const slot of acknowledged.keys()) if (slot <= snapshotSlot) acknowledged.delete(slot);
    for (let slot = snapshotSlot + 1; slot <= upTo; slot++) {
      if (acknowledged.get(slot) === round) continue;
      acknowledged.set(slot, round);
      if (this.#covers(disk.entry(slot), { slot, round })) continue;
      this.#fail(from, `acknowledged slot ${slot} of round ${round} before it was durable`);
    }
    const acknowledgedTo = this.#terms.get(round)?.acknowledgedTo;
    acknowledgedTo?.set(from, Math.max(upTo, acknowledgedTo.get(from) ?? 0));
  }

  #checkDurableRound(node: NodeId, round: number): void {
    this.#checkNotStale(node, round);
    const member = this.#member(node);
    member.round = round;
    if (member.disk.promisedRound() >= round) return;
    this.#fail(node, `voted in round ${round} before its promise was durable`);
  }

  #checkNotStale(node: NodeId, round: number): void {
    const promised = this.#member(node).round;
    if (round < promised) this.#fail(node, `voted in round ${round} after promising ${promised}`);
  }

  #checkLeader(node: NodeId, { round, commit }: Position): void {
    const term = this.#terms.get(round);
    if (term?.leader === node) return;
    // A sole voter is elected without sending a prepare.
    if (this.#isSoleVoter(node, commit + 1)) this.#checkCandidate(node, { round, commit });
    const election = this.#member(node).elections.get(round);
    if (term !== undefined) {
      this.#fail(node, `leads round ${round}, which belongs to mon.${term.leader}`);
    } else if (
      election === undefined ||
      !isMajority(this.votersOf(election.baseSlot + 1), (voter) => election.promises.has(voter))
    ) {
      this.#fail(node, `leads round ${round} without promises from a majority`);
    } else {
      const progress = {
        proposals: new Map(),
        acknowledgedTo: new Map(),
        changeSlot: Number.POSITIVE_INFINITY,
      };
      this.#terms.set(round, { leader: node, ...election, ...progress });
    }
  }

  #checkProposals({
    from,
    message: { round, prevSlot, commit, sizes },
    payload,
  }: Envelope<"accept">): void {
    this.#checkLeader(from, { round, commit });
    for (const [index, value] of assertDefined(
      splitPayload(sizes, payload),
      "the values",
    ).entries()) {
      this.#checkProposal(from, prevSlot + 1 + index, { round, value });
    }
  }

  #checkProposal(from: NodeId, slot: number, { round, value }: LogEntry): void {
    const term = this.#terms.get(round);
    if (term === undefined) return;
    const problem =
      this.#membershipProblem(term, slot, { round, value }) ??
      this.#proposalProblem(term, slot, { round, value });
    if (problem !== undefined) {
      this.#fail(from, `proposed a value for slot ${slot} in round ${round} that ${problem}`);
    }
    term.proposals.set(slot, value);
  }

  /** Checks the rules of invariant M10, and records the round's change. */
  #membershipProblem(
    term: LeaderTerm,
    slot: number,
    { round, value }: LogEntry,
  ): string | undefined {
    if (slot <= term.baseSlot) return undefined;
    // A deposed leader cannot know of a change that a later round chose. `#isChosen` never counts
    // its proposals beyond that change.
    const hasPassedChange = this.#changesBefore(term, slot).some(
      (each) => (this.#committed.get(each.slot)?.round ?? 0) <= round,
    );
    if (slot > term.changeSlot || hasPassedChange) return "follows a membership change";
    const change = decodeChange(value)?.membership;
    if (change === undefined) return undefined;
    term.changeSlot = slot;
    const isRecovered = [...term.promises.values()].some((entries) => {
      const entry = entries.get(slot);
      return entry !== undefined && equalBytes(entry.value, value);
    });
    if (!isRecovered || isMajority(change.voters, (voter) => term.promises.has(voter)))
      return undefined;
    return "is a recovered change, without promises from the new voters";
  }

  /** The committed changes between the start of the term and `slot`. */
  #changesBefore({ baseSlot }: LeaderTerm, slot: number): Membership[] {
    return this.changes.filter((each) => each.slot > baseSlot && each.slot < slot);
  }

  #proposalProblem(term: LeaderTerm, slot: number, { round, value }: LogEntry): string | undefined {
    const earlier = term.proposals.get(slot);
    if (earlier !== undefined) {
      return equalBytes(earlier, value) ? undefined : "differs from its earlier proposal";
    }
    if (this.#isCommitted(slot, value)) return undefined;
    const committedRound = this.#committed.get(slot)?.round ?? Number.POSITIVE_INFINITY;
    if (slot <= term.baseSlot || committedRound <= round) return "differs from the committed value";
    // The leader may have used any majority of its promises. There must be a majority that reports
    // either no value for the slot, or this value in the highest round.
    const reports = Array.from(term.promises.values(), (entries) => entries.get(slot));
    const valueRound = Math.max(
      ...reports.map((entry) => (entry && equalBytes(entry.value, value) ? entry.round : 0)),
    );
    const isCompatible = (voter: NodeId): boolean => {
      const entries = term.promises.get(voter);
      return entries !== undefined && (entries.get(slot)?.round ?? 0) <= valueRound;
    };
    return isMajority(this.votersOf(term.baseSlot + 1), isCompatible)
      ? undefined
      : "is not the highest round's";
  }

  /** Whether `entry` is the round's proposal for the slot, or has legitimately replaced it. */
  #covers(entry: LogEntry | undefined, { slot, round }: { slot: number; round: number }): boolean {
    if (entry === undefined) return false;
    if (entry.round > round || this.#isCommitted(slot, entry.value)) return true;
    return entry.round === round && this.#wasProposed(slot, entry);
  }

  /**
   * Whether a majority has synced this proposal. An acknowledgement was checked against the disk
   * when it was sent, so it still counts after a later round overwrites the entry. A membership
   * change also needs a majority of the new voters, and no round chooses a slot beyond a change.
   */
  #isChosen(slot: number, proposal: LogEntry): boolean {
    if (!this.#wasProposed(slot, proposal)) return false;
    const term = assertDefined(this.#terms.get(proposal.round), "the proposal's term");
    if (this.#changesBefore(term, slot).length > 0) return false;
    const { acknowledgedTo } = term;
    const hasSynced = (node: NodeId): boolean =>
      (acknowledgedTo.get(node) ?? 0) >= slot ||
      this.#member(node).disk.entry(slot)?.round === proposal.round;
    const voters = this.votersOf(slot);
    const newVoters = decodeChange(proposal.value)?.membership.voters ?? voters;
    return isMajority(voters, hasSynced) && isMajority(newVoters, hasSynced);
  }

  #wasProposed(slot: number, { round, value }: LogEntry): boolean {
    const proposed = this.#terms.get(round)?.proposals.get(slot);
    return proposed !== undefined && equalBytes(proposed, value);
  }

  #isCommitted(slot: number, value: Uint8Array): boolean {
    const committed = this.#committed.get(slot);
    return committed !== undefined && equalBytes(committed.value, value);
  }

  #member(node: NodeId): Member {
    return assertDefined(this.#members.get(node), `member ${node}`);
  }

  #fail(node: NodeId, problem: string): void {
    this.#reportViolation(`mon.${node} ${problem}`);
  }
}

function isMajority(voters: readonly NodeId[], counts: (voter: NodeId) => boolean): boolean {
  return 2 * voters.filter(counts).length > voters.length;
}

function promisedEntries({ message, payload }: Envelope<"promise">): EntriesBySlot {
  const entries = new Map<number, LogEntry>();
  let offset = 0;
  for (const [index, { round, size }] of message.accepted.entries()) {
    const value = payload.subarray(offset, offset + size);
    entries.set(message.commit + 1 + index, { round, value });
    offset += size;
  }
  return entries;
}
