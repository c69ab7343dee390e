/**
 * The in-memory Paxos log: accepted entries for slots first..last, without gaps. Earlier slots are
 * covered by the snapshot. An entry can be overwritten until its slot is chosen.
 */
import { assert } from "../../cluster/base/assert.ts";

export interface LogEntry {
  /** The round in which the value was accepted. */
  readonly round: number;
  readonly value: Uint8Array;
}

/** The array is compacted once this many trimmed entries have accumulated at its front. */
const MAX_TRIMMED_ENTRIES = 1024;

export class Log {
  #first: number;
  #entries: LogEntry[] = [];
  /** Number of trimmed entries at the front of the array. */
  #trimmedCount = 0;
  #bytes = 0;

  constructor(first: number) {
    this.#first = first;
  }

  get first(): number {
    return this.#first;
  }

  /** `first - 1` if the log is empty. */
  get last(): number {
    return this.#first + this.#entries.length - this.#trimmedCount - 1;
  }

  /** Total size of all values. */
  get bytes(): number {
    return this.#bytes;
  }

  entry(slot: number): LogEntry | undefined {
    return slot < this.#first ? undefined : this.#entries[slot - this.#first + this.#trimmedCount];
  }

  put(slot: number, entry: LogEntry): void {
    assert(slot >= this.#first, `slot ${slot} is trimmed; the log begins at ${this.#first}`);
    assert(slot <= this.last + 1, `slot ${slot} would leave a gap after ${this.last}`);
    this.#bytes += entry.value.byteLength - (this.entry(slot)?.value.byteLength ?? 0);
    this.#entries[slot - this.#first + this.#trimmedCount] = detachFromSlab(entry);
  }

  /** Drops all slots up to and including `slot`. */
  trimTo(slot: number): void {
    assert(slot <= this.last, `slot ${slot} is not in the log, which ends at ${this.last}`);
    while (this.#first <= slot) {
      this.#bytes -= this.entry(this.#first)?.value.byteLength ?? 0;
      this.#entries[this.#trimmedCount] = EMPTY;
      this.#first += 1;
      this.#trimmedCount += 1;
    }
    if (this.#trimmedCount < MAX_TRIMMED_ENTRIES) return;
    this.#entries = this.#entries.slice(this.#trimmedCount);
    this.#trimmedCount = 0;
  }

  /** Drops all entries and continues at slot `first`. */
  restart(first: number): void {
    assert(first > this.#first, "the log cannot restart at or before its first slot");
    this.#first = first;
    this.#entries = [];
    this.#trimmedCount = 0;
    this.#bytes = 0;
  }

  /**
   * Returns the entries from..to, limited to `maxBytes`. The first entry is returned even if it is
   * larger.
   */
  slice(from: number, to: number, maxBytes: number): LogEntry[] {
    const entries: LogEntry[] = [];
    let bytes = 0;
    for (let slot = from; slot <= to; slot++) {
      const entry = this.entry(slot);
      if (entry === undefined) break;
      bytes += entry.value.byteLength;
      if (entries.length > 0 && bytes > maxBytes) break;
      entries.push(entry);
    }
    return entries;
  }
}

const EMPTY: LogEntry = { round: 0, value: new Uint8Array(0) };

/**
 * A small value is usually a view of an encoder's slab or of a socket read. It is copied, because
 * otherwise the log would keep the whole buffer in memory, while `Log.bytes` counts only the view.
 */
function detachFromSlab(entry: LogEntry): LogEntry {
  const { round, value } = entry;
  if (value.buffer.byteLength <= 2 * value.byteLength) return entry;
  return { round, value: new Uint8Array(value) };
}
