/**
 * Fixture for a single replica. The test supplies peer messages and decides when writes become
 * durable.
 */

import { concatBytes, EMPTY_BYTES, toHex } from "../../../cluster/base/bytes.ts";
import type { KeyValue } from "../../../cluster/kv/store.ts";
import type { Persist } from "../../../cluster/runtime/core.ts";
import type { ConsensusMessage } from "../../../monitor/paxos/state.ts";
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
import type { Entry } from "../../sim/paxos/ledger.ts";
import { Ledger } from "../../sim/paxos/ledger.ts";
import { createMember, hello } from "../paxos/builders.ts";

const ENTRY_BYTES = 12;
const ACCEPTOR = {
  identity: { ensembleId: 9, node: 1, memberState: "acceptor" },
  promise: { round: 1, node: 2 },
} as const;

type Effect = ReplicaEffect | Persist<ReplicaEffect>;

/** A ledger that fails to decode chosen slots on demand, and can pad its batches. */
class FaultyLedger extends Ledger {
  readonly decodeFailures = new Map<number, DecodeFailure>();
  /** Padding bytes appended to each non-empty batch. */
  paddingBytes = 0;

  override encode(header: BatchHeader, entries: readonly Entry[]): Uint8Array {
    const value = super.encode(header, entries);
    return entries.length === 0 ? value : concatBytes(value, new Uint8Array(this.paddingBytes));
  }

  override apply(slot: number, value: Uint8Array): DecodeFailure | undefined {
    const isPadded = value.byteLength > this.paddingBytes && this.paddingBytes > 0;
    const batch = isPadded ? value.subarray(0, value.byteLength - this.paddingBytes) : value;
    return this.decodeFailures.get(slot) ?? super.apply(slot, batch);
  }
}

export class ReplicaFixture {
  readonly ledger = new FaultyLedger({ applied: () => {}, skipped: () => {} });
  readonly replica: ReplicaState<Entry>;
  readonly persists: Persist<ReplicaEffect>[] = [];
  readonly effects: ReplicaEffect[] = [];
  nowMs = 1_000;

  constructor(members: readonly number[]) {
    const { ledger, nowMs } = this;
    const consensus = createMember(members, ACCEPTOR, nowMs);
    const options = { generation: 0, nextGeneration: 1, wallOffsetMs: 0, nowMs };
    this.replica = createReplica({ consensus, stateMachine: ledger, ...options });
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
    fixture.receive(hello({ promise: ACCEPTOR.promise, isLeader: true }));
    fixture.syncAll();
    return fixture;
  }

  step(event: ReplicaEvent | { type: "tick"; lateMs: number }): void {
    this.perform(stepReplica(this.replica, event, this.nowMs));
  }

  /** Delivers a message from member 2. */
  receive(message: ConsensusMessage, payload = EMPTY_BYTES): void {
    this.step({ type: "received", from: 2, message, payload });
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

  /** Proposes the submitted entries and makes them durable. */
  flushAndSync(): void {
    this.step({ type: "flush" });
    this.syncAll();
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
  accept(prevSlot: number, commit: number, values: readonly Uint8Array[]): void {
    const sizes = values.map(({ byteLength }) => byteLength);
    const message = { type: "accept", round: 1, sender: 5, prevSlot, commit, sizes } as const;
    this.receive(message, new Uint8Array(Buffer.concat(values)));
  }

  batch(epoch: number, index: number, ...requests: number[]): Uint8Array {
    const entries = requests.map((request) => ({ session: 1, request }));
    return this.ledger.encode({ epoch, index, wallMs: 0 }, entries);
  }

  keysOf(persist: Persist<ReplicaEffect> | undefined): string[] {
    return (persist?.writes ?? []).map(({ type, key }) => `${type} ${toHex(key)}`);
  }
}

/** The records of a ledger's snapshot at `slot`, with `count` entries. */
export function ledgerSnapshot(slot: number, count: number): KeyValue[] {
  const ledger = new Ledger({ applied: () => {}, skipped: () => {} });
  const entries = Array.from({ length: count }, (_, index) => ({ session: 1, request: index + 1 }));
  ledger.apply(1, ledger.encode({ epoch: 1, index: 0, wallMs: 0 }, entries));
  return ledger
    .takeCheckpoint(slot)
    .flatMap((write) => (write.type === "put" ? [[write.key, write.value] as const] : []));
}
