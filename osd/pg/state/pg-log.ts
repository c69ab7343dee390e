/**
 * The last writes of a PG, in order. Their numbers follow each other without a gap, from the one after `tail` to `head`; two
 * logs that have the same entry have the same entries before it, as far back as both go.
 */
import { assert } from "../../../cluster/base/assert.ts";
import {
  compareVersions,
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { LogEntry, RequestId } from "./log-entry.ts";

export class PgLog {
  #tail: ObjectVersion;
  #entries: LogEntry[];
  /** By client and number. */
  readonly #byRequest = new Map<string, Map<number, LogEntry>>();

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
    assert(entry.version.number === head.number + 1, "a log has no gap");
    assert(entry.version.epoch >= head.epoch, "a log does not go back to an earlier epoch");
    this.#entries.push(entry);
    if (entry.request === undefined) return;
    const { client, number } = entry.request;
    const known = this.#byRequest.get(client);
    if (known === undefined) this.#byRequest.set(client, new Map([[number, entry]]));
    else known.set(number, entry);
  }

  /** The entry that a request led to, if it is still there. */
  ofRequest({ client, number }: Pick<RequestId, "client" | "number">): LogEntry | undefined {
    return this.#byRequest.get(client)?.get(number);
  }

  /** Of an object; undefined if the log says nothing of it, or that it is gone. */
  newestOf(object: string): ObjectVersion | undefined {
    for (let index = this.#entries.length - 1; index >= 0; index--) {
      const entry = this.#entries[index] as LogEntry;
      if (entry.object === object) return entry.isRemoval ? undefined : entry.version;
    }
    return undefined;
  }

  at(number: number): LogEntry | undefined {
    return this.#entries[number - this.#tail.number - 1];
  }

  /** Whether it has that entry, or begins right after it. */
  reaches(version: ObjectVersion): boolean {
    return isSameVersion(version, this.#tail) || this.#has(version);
  }

  /** The newest version that is not after the given one; undefined if the log begins later. */
  newestUpTo(version: ObjectVersion): ObjectVersion | undefined {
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

  /** From old to new. */
  after({ number }: Pick<ObjectVersion, "number">): LogEntry[] {
    return this.#entries.slice(Math.max(0, number - this.#tail.number));
  }

  /** Whether a write of the object came after that number; also if it may have, and is forgotten. */
  mayHaveSince(number: number, object: string): boolean {
    return (
      this.#tail.number > number || this.after({ number }).some((entry) => entry.object === object)
    );
  }

  /** Takes back what came after that version, and returns it. */
  rewindTo(version: ObjectVersion): LogEntry[] {
    assert(this.reaches(version), "a log is taken back to a version that it has");
    const removed = this.after(version);
    this.#entries.length -= removed.length;
    this.#forget(removed);
    return removed;
  }

  /** Forgets everything, and goes on from that version. */
  restart(tail: ObjectVersion): void {
    this.#tail = tail;
    this.#entries = [];
    this.#byRequest.clear();
  }

  /** Forgets the entries up to that number, and returns them. */
  trimTo(number: number): LogEntry[] {
    const removed = this.#entries.splice(0, Math.max(0, number - this.#tail.number));
    this.#tail = removed.at(-1)?.version ?? this.#tail;
    this.#forget(removed);
    return removed;
  }

  /** An older entry of the same request is gone by then, or stands in the log that takes the place of this one. */
  #forget(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      if (entry.request === undefined) continue;
      const { client, number } = entry.request;
      const known = this.#byRequest.get(client);
      if (known?.get(number) === entry) known.delete(number);
      if (known?.size === 0) this.#byRequest.delete(client);
    }
  }

  #has(version: ObjectVersion): boolean {
    const entry = this.at(version.number);
    return entry !== undefined && isSameVersion(entry.version, version);
  }
}
