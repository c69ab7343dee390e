/**
 * Fixture for a single replica. The test supplies peer messages and decides when writes become
 * durable.
 */
import { concatBytes, toHex } from "../../../cluster/base/bytes.ts";
import type { Persist } from "../../../cluster/runtime/core.ts";
import { createConsensus, type RecoveredConsensus } from "../../../monitor/paxos/state.ts";
import {
  createReplica,
  isLeader,
  type ReplicaEffect,
  type ReplicaEvent,
  type ReplicaState,
  stepReplica,
  submitEntry,
} from "../../../monitor/replica/replica.ts";
import type { BatchHeader, DecodeFailure } from "../../../monitor/replica/state-machine.ts";
import { Ledger } from "../../sim/paxos/ledger.ts";
import type { Entry } from "../../sim/paxos/messages.ts";

const ENTRY_BYTES = 12;
const ACCEPTOR: RecoveredConsensus = {
  identity: { ensembleId: 5, node: 1, memberState: "acceptor" },
  promise: { round: 1, node: 2 },
  entries: [],
  applied: 0,
};

type Effect = ReplicaEffect | Persist<ReplicaEffect>;

/** A ledger that fails to decode chosen slots on demand, and can pad its batches. */
class FaultyLedger extends Ledger {
  readonly unreadable = new Map<number, DecodeFailure>();
  /** Padding bytes appended to each non-empty batch. */
  filler = 0;

  override encode(header: BatchHeader, entries: readonly Entry[]): Uint8Array {
    const value = super.encode(header, entries);
    return entries.length === 0 ? value : concatBytes(value, new Uint8Array(this.filler));
  }

  override apply(slot: number, value: Uint8Array): DecodeFailure | undefined {
    const isFilled = value.byteLength > this.filler && this.filler > 0;
    const batch = isFilled ? value.subarray(0, value.byteLength - this.filler) : value;
    return this.unreadable.get(slot) ?? super.apply(slot, batch);
  }
}

export class ReplicaFixture {
  readonly ledger = new FaultyLedger({ applied: () => {}, skipped: () => {} });
  readonly replica: ReplicaState<Entry>;
  readonly persists: Persist<ReplicaEffect>[] = [];
  readonly effects: ReplicaEffect[] = [];
  nowMs = 1_000;

  constructor(members: readonly number[], recovered: RecoveredConsensus = ACCEPTOR) {
    const consensus = createConsensus({
      self: 1,
      members,
      incarnation: 7,
      seed: 1,
      newEnsembleId: 9,
      recovered,
      nowMs: this.nowMs,
    });
    const { ledger: machine, nowMs } = this;
    const options = { generation: 0, nextGeneration: 1, wallOffsetMs: 0, nowMs };
    this.replica = createReplica({ consensus, stateMachine: machine, ...options });
  }

  /** The leader of a single-member ensemble. */
  static leading(): ReplicaFixture {
    const fixture = new ReplicaFixture([1]);
    fixture.tick(700);
    fixture.syncAll();
    if (!isLeader(fixture.replica)) throw new Error("the single member was not elected");
    return fixture;
  }

  /** A follower that has received a hello from its leader, member 2. */
  static following(): ReplicaFixture {
    const fixture = new ReplicaFixture([1, 2, 3]);
    const promise = { round: 1, node: 2 };
    const hello = {
      type: "hello",
      members: [1, 2, 3],
      incarnation: 5,
      replyTo: 0,
      helloSeq: 1,
      peerIncarnation: 0,
    } as const;
    const rest = {
      memberState: "acceptor",
      ensembleId: 5,
      promise,
      last: 0,
      commit: 0,
      isLeader: true,
    } as const;
    fixture.step({
      type: "received",
      from: 2,
      message: { ...hello, ...rest },
      payload: new Uint8Array(0),
    });
    fixture.syncAll();
    return fixture;
  }

  step(event: ReplicaEvent | { type: "tick"; lateMs: number }): void {
    this.perform(stepReplica(this.replica, event, this.nowMs));
  }

  tick(ms = 0): void {
    this.nowMs += ms;
    this.step({ type: "tick", lateMs: 0 });
  }

  submit(request: number, bytes = ENTRY_BYTES): boolean {
    const out: Effect[] = [];
    const isAccepted = submitEntry(this.replica, { entry: { session: 1, request }, bytes }, out);
    this.perform(out);
    return isAccepted;
  }

  /** Makes the oldest persist durable. */
  sync(): void {
    this.perform(this.persists.shift()?.then ?? []);
  }

  syncAll(): void {
    while (this.persists.length > 0) this.sync();
  }

  perform(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.type === "persist") this.persists.push(effect);
      else if (effect.type === "durable") this.step(effect);
      else this.effects.push(effect);
    }
  }

  count(type: ReplicaEffect["type"]): number {
    return this.effects.filter((effect) => effect.type === type).length;
  }

  /** Delivers an accept from member 2, the leader of round 1. */
  accept(prev: number, commit: number, values: readonly Uint8Array[]): void {
    const sizes = values.map(({ byteLength }) => byteLength);
    const message = { type: "accept", round: 1, prev, commit, sizes } as const;
    const payload = new Uint8Array(Buffer.concat(values));
    this.step({ type: "received", from: 2, message, payload });
  }

  batch(epoch: number, index: number, ...requests: number[]): Uint8Array {
    const entries = requests.map((request) => ({ session: 1, request }));
    return this.ledger.encode({ epoch, index, wallMs: 0 }, entries);
  }

  keysOf(persist: Persist<ReplicaEffect> | undefined): string[] {
    return (persist?.writes ?? []).map(({ type, key }) => `${type} ${toHex(key)}`);
  }
}
