/**
 * The ensemble's log, recorded from the first member to apply each slot. Every other member must
 * apply the same value and reach the same digest.
 *
 * A slot is recorded before any client can see its result, so the client checkers use this log as
 * ground truth.
 */
import type { PeerName } from "../../../cluster/base/ids.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import type { Entry, Outcome, TriggerType } from "../../../monitor/tree/batch.ts";

interface Slot {
  readonly hash: bigint;
  digest: number;
}

export interface Change {
  readonly type: TriggerType;
  readonly zxid: number;
}

/** `epoch` is the epoch of the entry's batch. */
export type AppliedListener = (entry: Entry, outcome: Outcome, epoch: number) => void;
type SlotListener = (node: number, slot: number, value: Uint8Array) => void;

/** Matches the unique tokens that clients write into znodes. */
const TOKEN = /<[a-z0-9.]+>/g;

export class AppliedLog {
  readonly #reportViolation: (reason: string) => void;
  readonly #hasTokens: boolean;
  /** Index 0 is slot 1. */
  readonly #slots: Slot[] = [];
  readonly #changes = new Map<string, Change[]>();
  readonly #tokens = new Map<string, number>();
  readonly #listeners: AppliedListener[] = [];
  readonly #slotListeners: SlotListener[] = [];

  /** Disable `hasTokens` if clients write arbitrary data, which could look like a token. */
  constructor(reportViolation: (reason: string) => void, { hasTokens = true } = {}) {
    this.#reportViolation = reportViolation;
    this.#hasTokens = hasTokens;
  }

  get lastSlot(): number {
    return this.#slots.length;
  }

  /** The listener runs once per entry, when the first member applies it. */
  onApplied(listener: AppliedListener): void {
    this.#listeners.push(listener);
  }

  /** The listener runs each time a member is about to apply a slot. */
  onApplying(listener: SlotListener): void {
    this.#slotListeners.push(listener);
  }

  /** Instruments a member that has just started. */
  instrument(name: PeerName, { stateMachine, replica }: MonitorState): void {
    const { observer } = stateMachine;
    const apply = stateMachine.apply.bind(stateMachine);
    let isFirst = false;
    stateMachine.observer = observer && {
      treeReplaced: (tree) => observer.treeReplaced(tree),
      entryApplied: (entry, outcome) => {
        if (isFirst) this.#record(entry, outcome, stateMachine.tree.epoch);
        observer.entryApplied(entry, outcome);
      },
    };
    stateMachine.apply = (slot, value) => {
      // The log's value also includes the membership change, if the batch has one.
      const logged = replica.consensus.log.entry(slot)?.value ?? value;
      for (const listener of this.#slotListeners) listener(replica.consensus.self, slot, logged);
      const hash = xxh64(logged);
      const known = this.#slots[slot - 1];
      isFirst = known === undefined;
      if (known === undefined) this.#addSlot(name, slot, hash);
      else if (known.hash !== hash) {
        this.#reportViolation(`${name} applied a second value in slot ${slot}`);
      }
      apply(slot, value);
      const digest = stateMachine.digest();
      const recorded = this.#slots[slot - 1];
      if (recorded === undefined) return;
      if (isFirst) recorded.digest = digest;
      else if (recorded.digest !== digest) {
        this.#reportViolation(
          `${name} has a different digest after slot ${slot} (applied: ${replica.applied})`,
        );
      }
    };
  }

  /** Returns the watch events that a path has triggered, in order. */
  changesOf(path: string): readonly Change[] {
    return this.#changes.get(path) ?? [];
  }

  /** Returns the zxid of the write with this token, if it was applied. */
  zxidOf(token: string): number | undefined {
    return this.#tokens.get(token);
  }

  #addSlot(name: PeerName, slot: number, hash: bigint): void {
    if (slot !== this.#slots.length + 1) {
      this.#reportViolation(
        `${name} applied slot ${slot} before any member applied the previous slot`,
      );
    }
    this.#slots[slot - 1] = { hash, digest: 0 };
  }

  #record(entry: Entry, outcome: Outcome, epoch: number): void {
    for (const { type, path, zxid } of outcome.triggers) {
      const changes = this.#changes.get(path);
      if (changes === undefined) this.#changes.set(path, [{ type, zxid }]);
      else changes.push({ type, zxid });
    }
    if (
      this.#hasTokens &&
      entry.type === "request" &&
      outcome.kind === "applied" &&
      outcome.triggers.length > 0
    ) {
      this.#recordTokens(entry.body, outcome.zxid);
    }
    for (const listener of this.#listeners) listener(entry, outcome, epoch);
  }

  #recordTokens(body: Uint8Array, zxid: number): void {
    for (const [token] of Buffer.from(body).toString("latin1").matchAll(TOKEN)) {
      if (this.#tokens.has(token)) this.#reportViolation(`write ${token} was applied twice`);
      this.#tokens.set(token, zxid);
    }
  }
}
