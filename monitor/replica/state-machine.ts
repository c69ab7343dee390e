/**
 * The replicated state machine interface. Members that apply the same slots reach the same state.
 * The replica decides when batches are proposed, applied and checkpointed; the state machine
 * defines their contents.
 */
import type { KeyValue, Write } from "../../cluster/kv/store.ts";

/**
 * `epoch` is the round of the proposing leader, and `index` the batch's position in that round
 * (invariant M2).
 */
export interface BatchHeader {
  readonly epoch: number;
  readonly index: number;
  readonly wallMs: number;
}

/** Describes a chosen value that could not be decoded and therefore changed nothing. */
export interface DecodeFailure {
  /** The value uses a newer format version, which upgraded members can apply. */
  readonly isNewer: boolean;
  readonly reason: string;
}

export interface StateMachine<Entry> {
  encode(header: BatchHeader, entries: readonly Entry[]): Uint8Array;
  /** Applies the value chosen in the next slot. Must be deterministic for any bytes. */
  apply(slot: number, value: Uint8Array): DecodeFailure | undefined;
  /** A hash of the state, below 2^53. */
  digest(): number;
  /** Approximate number of records changed since the last checkpoint. */
  readonly dirtyCount: number;
  /** Returns the writes that bring the on-disk snapshot up to `slot`, and clears the dirty set. */
  takeCheckpoint(slot: number): Write[];
  /** Starts loading a snapshot from disk or from another member. */
  load(): SnapshotLoader;
}

export interface SnapshotLoader {
  /** Adds a record, in key order. Throws CodecError or STORE_CORRUPT if it is invalid. */
  add(record: KeyValue): void;
  /** The snapshot's slot, or 0 until the record that holds it has been added. */
  readonly slot: number;
  /**
   * Replaces the state with the snapshot. If it is incomplete, throws like `add` and changes
   * nothing.
   */
  finish(): void;
}
