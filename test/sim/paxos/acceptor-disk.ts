/** Reads the Paxos state that a member's simulated disk is certain to keep in a power loss. */
import {
  LOG_KEYS,
  logKey,
  PROMISE_KEY,
  readEntry,
  readPromise,
} from "../../../monitor/paxos/keys.ts";
import type { LogEntry } from "../../../monitor/paxos/log.ts";
import { GENERATION_KEY, readGeneration, rowKey } from "../../../monitor/replica/rows.ts";
import type { Platter } from "../platter.ts";

/** The parts of the on-disk format that depend on the store and the state machine. */
export interface DiskFormat {
  /** Strips the store's framing from a value. */
  unwrap(stored: Uint8Array): Uint8Array;
  /** Key of the state machine row that records the last applied slot. */
  readonly snapshotKey: Uint8Array;
  snapshotSlot(row: Uint8Array): number;
}

export class AcceptorDisk {
  readonly #platter: Pick<Platter, "synced">;
  readonly #format: DiskFormat;

  constructor(platter: Pick<Platter, "synced">, format: DiskFormat) {
    this.#platter = platter;
    this.#format = format;
  }

  promisedRound(): number {
    const row = this.#get(PROMISE_KEY);
    return row === undefined ? 0 : readPromise(row).round;
  }

  /** The last slot that the state machine's rows include. */
  snapshotSlot(): number {
    const stored = this.#get(GENERATION_KEY);
    const generation = stored === undefined ? 0 : readGeneration(stored);
    const row = this.#get(rowKey(generation, this.#format.snapshotKey));
    return row === undefined ? 0 : this.#format.snapshotSlot(row);
  }

  entry(slot: number): LogEntry | undefined {
    const key = logKey(slot);
    const row = this.#get(key);
    return row && readEntry(key, row).entry;
  }

  entriesAfter(slot: number): Map<number, LogEntry> {
    const rows = this.#platter.synced.entries({ gt: logKey(slot), lt: LOG_KEYS.lt });
    const decoded = Array.from(rows, ([key, row]) => readEntry(key, this.#format.unwrap(row)));
    return new Map(decoded.map(({ slot, entry }) => [slot, entry]));
  }

  #get(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#platter.synced.get(key);
    return stored && this.#format.unwrap(stored);
  }
}
