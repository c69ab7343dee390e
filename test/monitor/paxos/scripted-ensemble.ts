/**
 * An ensemble whose messages and disk syncs are delivered by hand, for tests that control the order
 * of events. Messages wait in `inFlight` until delivered or lost, and writes wait until `sync`. A
 * crash discards unsynced writes; a wipe also discards the disk.
 *
 * Each incarnation has its own clock. After every step, chosen values are checked for agreement
 * across members.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, EMPTY_BYTES, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { Persist, Tick } from "../../../cluster/runtime/core.ts";
import type { Membership } from "../../../monitor/message/paxos.ts";
import { endRound } from "../../../monitor/paxos/election.ts";
import {
  IDENTITY_KEY,
  MEMBERSHIP_KEY,
  PROMISE_KEY,
  readEntry,
  readIdentity,
  readMembership,
  readPromise,
  readStoreEpochs,
  STORE_EPOCHS_KEY,
} from "../../../monitor/paxos/keys.ts";
import {
  propose,
  proposeChange,
  requestConfirmation,
  resign,
} from "../../../monitor/paxos/leader.ts";
import { canInstallSnapshot, installSnapshot, trimLog } from "../../../monitor/paxos/learner.ts";
import { decodeChange, setMembership } from "../../../monitor/paxos/membership.ts";
import { advanceLeader, stepConsensus } from "../../../monitor/paxos/paxos.ts";
import {
  type ConsensusEffect,
  type ConsensusEvent,
  type ConsensusMessage,
  type ConsensusState,
  createConsensus,
  HELLO_INTERVAL_MS,
  isAcceptor,
  type NodeId,
  type RecoveredConsensus,
} from "../../../monitor/paxos/state.ts";

const LOG_PREFIX = "636c";
const MAX_DELIVERY_STEPS = 100_000;

export interface InFlightMessage {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: ConsensusMessage;
  readonly payload?: Uint8Array;
}

/** Selects messages by type, sender and receiver. */
export interface MessageFilter {
  readonly type?: ConsensusMessage["type"];
  readonly from?: NodeId;
  readonly to?: NodeId;
}

interface Host {
  state: ConsensusState;
  isUp: boolean;
  /** Offset of this incarnation's clock from the test's clock. */
  clockOffsetMs: number;
  disk: Map<string, Write & { type: "put" }>;
  snapshotSlot: number;
  /** Unsynced writes, oldest first. */
  persists: (Persist<ConsensusEffect> & { readonly snapshotSlot?: number })[];
  /** Receivers of this member's pending snapshot transfers. */
  transfers: NodeId[];
  /** Chosen values up to this slot have been compared with those of the other members. */
  checkedSlot: number;
}

export class ScriptedEnsemble {
  readonly members: readonly NodeId[];
  readonly inFlight: InFlightMessage[] = [];
  /** Safety violations found so far, such as two values chosen in one slot. */
  readonly violations: string[] = [];
  readonly chosen = new Map<number, string>();
  /** The members that have asked to exit. They keep running, as a process does for a moment. */
  readonly failed = new Set<NodeId>();
  nowMs = 10_000;
  readonly #absent: readonly NodeId[];
  readonly #hosts = new Map<NodeId, Host>();
  readonly #partitioned = new Set<NodeId>();
  #incarnations = 0;

  /** `absent` lists the members excluded from bootstrap. */
  constructor(members: readonly NodeId[], absent: readonly NodeId[] = []) {
    this.members = members;
    this.#absent = absent;
    for (const node of members) this.#boot(node, undefined);
  }

  /** A bootstrapped ensemble without a leader. */
  static formed(members: readonly NodeId[]): ScriptedEnsemble {
    const cluster = new ScriptedEnsemble(members);
    cluster.tickAll();
    cluster.deliverAll();
    cluster.connectAll();
    const states = members.map((node) => cluster.state(node).memberState);
    assert(
      states.every((memberState) => memberState === "acceptor"),
      `formed: ${states.join(", ")}`,
    );
    return cluster;
  }

  state(node: NodeId): ConsensusState {
    return this.#host(node).state;
  }

  clockOf(node: NodeId): number {
    return this.nowMs + this.#host(node).clockOffsetMs;
  }

  isUp(node: NodeId): boolean {
    return this.#host(node).isUp;
  }

  step(node: NodeId, event: ConsensusEvent | Tick): void {
    const host = this.#host(node);
    if (!host.isUp) return;
    this.#perform(node, stepConsensus(host.state, event, this.clockOf(node)));
  }

  tick(node: NodeId, lateMs = 0): void {
    this.step(node, { type: "tick", lateMs });
  }

  tickAll(): void {
    for (const node of this.members) this.tick(node);
  }

  advanceClock(ms: number): void {
    this.nowMs += ms;
  }

  /** Returns the matching messages in send order, without removing them. */
  pending({ type, from, to }: MessageFilter = {}): InFlightMessage[] {
    return this.inFlight.filter(
      (envelope) =>
        (type === undefined || envelope.message.type === type) &&
        (from === undefined || envelope.from === from) &&
        (to === undefined || envelope.to === to),
    );
  }

  /** Delivers the matching messages and returns their number. */
  deliver(filter: MessageFilter = {}): number {
    const messages = this.lose(filter);
    for (const envelope of messages) this.deliverMessage(envelope);
    return messages.length;
  }

  /** Delivers a message without removing it from `inFlight`. */
  deliverMessage({ from, to, message, payload = EMPTY_BYTES }: InFlightMessage): void {
    this.step(to, { type: "received", from, message, payload });
  }

  lose(filter: MessageFilter = {}): InFlightMessage[] {
    const lost = this.pending(filter);
    for (const envelope of lost) this.inFlight.splice(this.inFlight.indexOf(envelope), 1);
    return lost;
  }

  /** Makes the oldest `count` persists durable and performs their `then` effects. */
  sync(node: NodeId, count = Number.POSITIVE_INFINITY): void {
    const host = this.#host(node);
    for (let done = 0; done < count && host.isUp; done++) {
      const persist = host.persists.shift();
      if (persist === undefined) return;
      for (const write of persist.writes) {
        if (write.type === "put") host.disk.set(toHex(write.key), write);
        else host.disk.delete(toHex(write.key));
      }
      host.snapshotSlot = Math.max(host.snapshotSlot, persist.snapshotSlot ?? 0);
      this.#perform(node, persist.then);
    }
  }

  isSynced(node: NodeId): boolean {
    return this.#host(node).persists.length === 0;
  }

  /** Syncs and delivers until idle, skipping messages to or from partitioned members. */
  deliverAll(): void {
    for (let steps = 0; steps < MAX_DELIVERY_STEPS; steps++) {
      for (const node of this.members) this.sync(node);
      const next = this.inFlight.find(
        ({ from, to }) =>
          !this.#partitioned.has(from) && !this.#partitioned.has(to) && this.isUp(to),
      );
      if (next === undefined) return;
      this.inFlight.splice(this.inFlight.indexOf(next), 1);
      this.deliverMessage(next);
    }
    throw new Error("the ensemble did not become idle");
  }

  /** Syncs two members and delivers the messages between them until none is left. */
  exchange(left: NodeId, right: NodeId): void {
    for (let count = 1; count > 0;) {
      this.sync(left);
      this.sync(right);
      count = this.deliver({ from: left, to: right }) + this.deliver({ from: right, to: left });
    }
  }

  /** Makes this member a candidate with the pre-vote of `voter`. Its prepares stay in flight. */
  nominate(node: NodeId, voter: NodeId): void {
    this.advanceClock(1_300);
    this.tick(node);
    this.deliver({ type: "preVote", from: node, to: voter });
    this.deliver({ type: "preVoteReply", from: voter, to: node });
    this.lose({ type: "preVote", from: node });
    this.sync(node);
    assert(this.state(node).role.type === "candidate", `member ${node} is not a candidate`);
  }

  /** Wipes a member and lets it try to rejoin through `peers` alone. */
  wipeAndRejoin(node: NodeId, peers: readonly NodeId[]): void {
    this.wipe(node);
    for (let attempt = 0; attempt < 3 && !isAcceptor(this.state(node)); attempt++) {
      this.advanceClock(HELLO_INTERVAL_MS);
      this.tick(node);
      for (const peer of peers) this.exchange(node, peer);
    }
  }

  /** Signals a new connection between every pair of members. */
  connectAll(): void {
    for (const node of this.members) {
      for (const other of this.members) {
        if (other !== node) this.step(node, { type: "linkChanged", node: other, isUp: true });
      }
    }
    this.deliverAll();
  }

  /** Syncs all members and delivers the oldest message. */
  deliverNext(): void {
    for (const node of this.members) this.sync(node);
    const next = assertDefined(this.inFlight.shift(), "a message in flight");
    this.deliverMessage(next);
  }

  /** Partitions these members: `deliverAll` no longer delivers their messages. */
  partition(...nodes: NodeId[]): void {
    for (const node of nodes) this.#partitioned.add(node);
  }

  /** Heals a partition, dropping the messages held meanwhile. */
  reconnect(...nodes: NodeId[]): void {
    for (const node of nodes) {
      this.lose({ from: node });
      this.lose({ to: node });
      this.#partitioned.delete(node);
    }
  }

  crash(node: NodeId): void {
    const host = this.#host(node);
    host.isUp = false;
    host.persists = [];
  }

  restart(node: NodeId): void {
    const host = this.#host(node);
    this.crash(node);
    this.#boot(node, host);
  }

  /** Restarts the member with an empty disk. */
  wipe(node: NodeId): void {
    this.crash(node);
    this.#boot(node, undefined);
  }

  /** Returns a function that restarts the member on its present disk, even after a wipe. */
  keepDisk(node: NodeId): () => void {
    const host = this.#host(node);
    return () => this.#boot(node, host);
  }

  /** Returns a function that restarts the member on a copy of what its disk holds now. */
  takeImage(node: NodeId): () => void {
    const image = { ...this.#host(node), disk: new Map(this.#host(node).disk) };
    return () => this.#boot(node, { ...image, disk: new Map(image.disk) });
  }

  /** Returns a function that resumes the member's present process, even after a wipe. */
  suspend(node: NodeId): () => void {
    const host = { ...this.#host(node) };
    this.crash(node);
    return () => this.#hosts.set(node, host);
  }

  /** Makes this member the leader by firing only its election timer. */
  elect(node: NodeId): void {
    for (let tries = 0; tries < 20 && this.state(node).role.type !== "leader"; tries++) {
      this.advanceClock(1_300);
      this.tick(node);
      this.deliverAll();
    }
    assert(this.state(node).role.type === "leader", `member ${node} was not elected`);
    // Propose a first value, as the replica does: once it is chosen, so are all earlier slots.
    this.propose(node, `leader ${node}`);
    this.deliverAll();
  }

  propose(node: NodeId, text: string): number {
    const host = this.#host(node);
    const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
    const slot = propose(host.state, utf8(text), out);
    advanceLeader(host.state, out);
    this.#perform(node, out);
    return slot;
  }

  proposeChange(node: NodeId, voters: readonly NodeId[]): number {
    const state = this.state(node);
    const slot = state.log.last + 1;
    const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
    const change = { version: slot, voters, observers: [], config: "" };
    proposeChange(state, { change, batch: utf8(`voters ${voters.join()}`) }, out);
    advanceLeader(state, out);
    this.#perform(node, out);
    return slot;
  }

  resign(node: NodeId): boolean {
    const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
    const hasResigned = resign(this.state(node), this.clockOf(node), out);
    this.#perform(node, out);
    return hasResigned;
  }

  requestConfirmation(node: NodeId): number {
    const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
    const sequence = requestConfirmation(this.state(node), this.clockOf(node), out);
    this.#perform(node, out);
    return sequence;
  }

  /** Runs enough heartbeat rounds to reach all members. */
  heartbeats(rounds = 3): void {
    for (let round = 0; round < rounds; round++) {
      this.advanceClock(110);
      this.tickAll();
      this.deliverAll();
    }
  }

  /** Checkpoints at `slot` and trims the log up to it. */
  checkpoint(node: NodeId, slot = this.state(node).commit): void {
    const host = this.#host(node);
    const writes = trimLog(host.state, slot);
    host.state.snapshotSlot = slot;
    host.persists.push({ type: "persist", writes, then: [], snapshotSlot: slot });
  }

  transfersOf(node: NodeId): readonly NodeId[] {
    return this.#host(node).transfers;
  }

  /**
   * Completes the member's oldest snapshot transfer at `slot`, or fails it if `slot` is undefined.
   */
  endTransfer(from: NodeId, slot: number | undefined): void {
    const source = this.#host(from);
    const to = assertDefined(source.transfers.shift(), `a transfer from ${from}`);
    const target = this.#host(to);
    if (slot !== undefined && target.isUp && canInstallSnapshot(target.state, slot)) {
      const writes = installSnapshot(target.state, slot);
      target.checkedSlot = slot;
      target.persists.push({ type: "persist", writes, then: [], snapshotSlot: slot });
    }
    this.step(from, { type: "transferEnded", node: to, slot });
  }

  /** The member's log entries, as `text@round`. */
  logOf(node: NodeId): string[] {
    const { log } = this.state(node);
    const entries = log.slice(log.first, log.last, Number.POSITIVE_INFINITY);
    return entries.map(({ round, value }) => `${decodeUtf8(value)}@${round}`);
  }

  #host(node: NodeId): Host {
    return assertDefined(this.#hosts.get(node), `member ${node}`);
  }

  #boot(node: NodeId, old: Host | undefined): void {
    this.#incarnations += 1;
    const incarnation = this.#incarnations;
    // Later incarnations have earlier clocks, as a monotonic clock restarts with its process.
    const clockOffsetMs = 1_000_000 - incarnation * 7_919;
    const state = createConsensus({
      self: node,
      members: this.members,
      incarnation: 1_000 + incarnation,
      seed: incarnation,
      newEnsembleId: 70_000 + incarnation,
      absent: this.#absent.includes(node) ? [] : this.#absent,
      recovered: recoverState(old),
      nowMs: this.nowMs + clockOffsetMs,
    });
    this.#hosts.set(node, {
      state,
      isUp: true,
      clockOffsetMs,
      disk: old?.disk ?? new Map(),
      snapshotSlot: old?.snapshotSlot ?? 0,
      persists: [],
      transfers: [],
      checkedSlot: state.commit,
    });
  }

  #perform(node: NodeId, effects: readonly (ConsensusEffect | Persist<ConsensusEffect>)[]): void {
    const host = this.#host(node);
    for (const effect of effects) {
      switch (effect.type) {
        case "persist":
          host.persists.push(effect);
          break;
        case "send":
          this.#send(node, effect);
          break;
        case "durable":
          this.step(node, effect);
          break;
        case "transfer":
          host.transfers.push(effect.node);
          break;
        case "fatal":
          this.failed.add(node);
          break;
        case "membershipChanged":
        case "log":
          break;
      }
    }
    this.#check(node, host);
  }

  #send(from: NodeId, { to, message, payload = [] }: ConsensusEffect & { type: "send" }): void {
    this.inFlight.push({ from, to, message, payload: new Uint8Array(Buffer.concat([...payload])) });
  }

  #check(node: NodeId, host: Host): void {
    const { log, commit, quorumConfirmedAtMs } = host.state;
    let membership: Membership | undefined;
    for (; host.checkedSlot < commit; host.checkedSlot++) {
      const slot = host.checkedSlot + 1;
      const { value } = assertDefined(log.entry(slot), `slot ${slot} of member ${node}`);
      const change = decodeChange(value);
      const text = decodeUtf8(change?.batch ?? value);
      membership = change?.membership ?? membership;
      const chosenText = this.chosen.get(slot);
      if (chosenText === undefined) this.chosen.set(slot, text);
      else if (chosenText !== text) {
        this.violations.push(
          `slot ${slot}: member ${node} has ${text}, where ${chosenText} was chosen`,
        );
      }
    }
    if (quorumConfirmedAtMs > this.clockOf(node)) {
      this.violations.push(`member ${node} has a quorum confirmation time in the future`);
    }
    if (membership !== undefined) this.#applyChange(node, host, membership);
  }

  /** Does what the replica does when it applies a change. */
  #applyChange(node: NodeId, { state, persists }: Host, membership: Membership): void {
    const out: (ConsensusEffect | Persist<ConsensusEffect>)[] = [];
    state.snapshotSlot = state.commit;
    persists.push({ type: "persist", writes: [], then: [], snapshotSlot: state.commit });
    if (membership.slot <= state.membership.slot) return;
    setMembership(state, membership, this.clockOf(node), out);
    if (state.role.type === "leader") endRound(state, this.clockOf(node), out);
    this.#perform(node, out);
  }
}

function recoverState(host: Host | undefined): RecoveredConsensus {
  const disk: Host["disk"] = host?.disk ?? new Map();
  const identity = disk.get(toHex(IDENTITY_KEY));
  const promise = disk.get(toHex(PROMISE_KEY));
  const membership = disk.get(toHex(MEMBERSHIP_KEY));
  const storeEpochs = disk.get(toHex(STORE_EPOCHS_KEY));
  const keys = [...disk.keys()].filter((key) => key.startsWith(LOG_PREFIX)).sort();
  return {
    identity: identity && readIdentity(identity.value),
    promise: promise && readPromise(promise.value),
    membership: membership && readMembership(membership.value),
    storeEpochs: storeEpochs && readStoreEpochs(storeEpochs.value),
    entries: keys.map((key) => {
      const stored = assertDefined(disk.get(key), "a log record");
      return readEntry(stored.key, stored.value);
    }),
    applied: host?.snapshotSlot ?? 0,
  };
}

/** Returns a formed ensemble in which member 1 is the established leader. */
export function withLeader(members: readonly NodeId[] = [1, 2, 3]): ScriptedEnsemble {
  const cluster = ScriptedEnsemble.formed(members);
  cluster.elect(1);
  cluster.heartbeats(2);
  return cluster;
}
