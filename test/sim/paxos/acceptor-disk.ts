/** Reads the Paxos state that a member's simulated disk is certain to keep in a power loss. */
import {
  LOG_KEYS,
  logKey,
  PROMISE_KEY,
  readEntry,
  readPromise,
} from "../../../monitor/paxos/keys.ts";
import type { LogEntry } from "../../../monitor/paxos/log.ts";
import { GENERATION_KEY, readGeneration, snapshotKey } from "../../../monitor/replica/storage.ts";
import type { DiskImage } from "../engine/disk-image.ts";

/** The parts of the on-disk format that depend on the store and the state machine. */
export interface DiskFormat {
  /** Strips the store's framing from a value. */
  unwrap(stored: Uint8Array): Uint8Array;
  /** Key of the state machine entry that records the last applied slot. */
  readonly snapshotKey: Uint8Array;
  snapshotSlot(value: Uint8Array): number;
}

export class AcceptorDisk {
  readonly #image: Pick<DiskImage, "synced">;
  readonly #format: DiskFormat;

  constructor(image: Pick<DiskImage, "synced">, format: DiskFormat) {
    this.#image = image;
    this.#format = format;
  }

  promisedRound(): number {
    const value = this.#get(PROMISE_KEY);
    return value === undefined ? 0 : readPromise(value).round;
  }

  /** The last slot that the stored snapshot includes. */
  snapshotSlot(): number {
    const stored = this.#get(GENERATION_KEY);
    const generation = stored === undefined ? 0 : readGeneration(stored);
    const value = this.#get(snapshotKey(generation, this.#format.snapshotKey));
    return value === undefined ? 0 : this.#format.snapshotSlot(value);
  }

  entry(slot: number): LogEntry | undefined {
    const key = logKey(slot);
    const value = this.#get(key);
    return value && readEntry(key, value).entry;
  }

  entriesAfter(slot: number): Map<number, LogEntry> {
    const values = this.#image.synced.entries({ gt: logKey(slot), lt: LOG_KEYS.lt });
    const decoded = Array.from(values, ([key, value]) =>
      readEntry(key, this.#format.unwrap(value)),
    );
    return new Map(decoded.map(({ slot, entry }) => [slot, entry]));
  }

  #get(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#image.synced.get(key);
    return stored && this.#format.unwrap(stored);
  }
}
