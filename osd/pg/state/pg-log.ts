/**
 * The in-memory PG log: the most recent writes of a PG, in order.
 *
 * Entry numbers are consecutive from `tail` (exclusive) to `head`. Two logs that share an entry
 * agree on all earlier entries that both still have.
 */
import { assert } from "../../../cluster/base/assert.ts";
import {
  compareVersions,
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { LogEntry, RequestId } from "../../types/log-entry.ts";

export class PgLog {
  #tail: ObjectVersion;
  #entries: LogEntry[];
  /** Entries indexed by client name and request sequence number. */
  readonly #byRequest = new Map<string, Map<number, LogEntry>>();
  /** The newest entry of each object. */
  readonly #byObject = new Map<string, LogEntry>();

  constructor(tail: ObjectVersion = VERSION_ZERO, entries: readonly LogEntry[] = []) {
    this.#tail = tail;
    this.#entries = [];
    for (const entry of entries) this.append(entry);
  }

  /** The version before the first entry. */
  get tail(): ObjectVersion {
    return this.#tail;
  }

  get head(): ObjectVersion {
    return this.#entries.at(-1)?.version ?? this.#tail;
  }

  get size(): number {
    return this.#entries.length;
  }

  append(entry: LogEntry): void {
    const { head } = this;
    assert(entry.version.number === head.number + 1, "a PG log must have no gaps");
    assert(
      entry.version.epoch >= head.epoch,
      "a log entry must not be from an earlier epoch than its predecessor",
    );
    this.#entries.push(entry);
    this.#byObject.set(entry.object, entry);
    if (entry.request === undefined) return;
    const { client, sequence } = entry.request;
    const clientEntries = this.#byRequest.get(client);
    if (clientEntries === undefined) this.#byRequest.set(client, new Map([[sequence, entry]]));
    else clientEntries.set(sequence, entry);
  }

  findByRequest({
    client,
    sequence,
  }: Pick<RequestId, "client" | "sequence">): LogEntry | undefined {
    return this.#byRequest.get(client)?.get(sequence);
  }

  /** Returns the object's newest logged version, or undefined if it has no entry or was removed. */
  latestVersionOf(object: string): ObjectVersion | undefined {
    const entry = this.#byObject.get(object);
    return entry?.isRemoval ? undefined : entry?.version;
  }

  /** Like `latestVersionOf`, but returns VERSION_ZERO for a removed object. */
  expectedVersionOf(object: string): ObjectVersion | undefined {
    const entry = this.#byObject.get(object);
    return entry?.isRemoval ? VERSION_ZERO : entry?.version;
  }

  at(number: number): LogEntry | undefined {
    return this.#entries[number - this.#tail.number - 1];
  }

  /** Whether `version` is an entry of the log or its tail. */
  contains(version: ObjectVersion): boolean {
    if (isSameVersion(version, this.#tail)) return true;
    const entry = this.at(version.number);
    return entry !== undefined && isSameVersion(entry.version, version);
  }

  /** Returns the newest version that is not after `version`, or undefined if the tail is newer. */
  latestAtOrBefore(version: ObjectVersion): ObjectVersion | undefined {
    if (compareVersions(version, this.#tail) < 0) return undefined;
    let low = 0;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compareVersions((this.#entries[middle] as LogEntry).version, version) <= 0) {
        low = middle + 1;
      } else high = middle;
    }
    return low === 0 ? this.#tail : (this.#entries[low - 1] as LogEntry).version;
  }

  /** Returns the entries after `number`, oldest first. */
  after({ number }: Pick<ObjectVersion, "number">): LogEntry[] {
    return this.#entries.slice(Math.max(0, number - this.#tail.number));
  }

  /**
   * Whether the object was written after `number`. Also true if the log is trimmed too far to tell.
   */
  mayHaveChangedSince(number: number, object: string): boolean {
    return (
      this.#tail.number > number || this.after({ number }).some((entry) => entry.object === object)
    );
  }

  /** Removes and returns the entries after `version`. */
  rewindTo(version: ObjectVersion): LogEntry[] {
    assert(this.contains(version), "a log must contain the version that it is rewound to");
    const removed = this.after(version);
    this.#entries.length -= removed.length;
    this.#unindex(removed);
    for (const entry of this.#entries) this.#byObject.set(entry.object, entry);
    return removed;
  }

  reset(tail: ObjectVersion): void {
    this.#tail = tail;
    this.#entries = [];
    this.#byRequest.clear();
    this.#byObject.clear();
  }

  /** Removes and returns the entries up to and including `number`. */
  trimTo(number: number): LogEntry[] {
    const removed = this.#entries.splice(0, Math.max(0, number - this.#tail.number));
    this.#tail = removed.at(-1)?.version ?? this.#tail;
    this.#unindex(removed);
    return removed;
  }

  /** Removes entries from the indexes, which hold only the newest entry for each key. */
  #unindex(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      if (this.#byObject.get(entry.object) === entry) this.#byObject.delete(entry.object);
      if (entry.request === undefined) continue;
      const { client, sequence } = entry.request;
      const clientEntries = this.#byRequest.get(client);
      if (clientEntries?.get(sequence) === entry) clientEntries.delete(sequence);
      if (clientEntries?.size === 0) this.#byRequest.delete(client);
    }
  }
}
