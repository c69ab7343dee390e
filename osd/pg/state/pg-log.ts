/**
 * The in-memory PG log: the most recent writes of a PG, in order.
 *
 * Entry numbers are consecutive from `tail` (exclusive) to `head`. Two logs that share an entry
 * agree on all earlier entries that both still have.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { partitionPoint } from "../../../cluster/base/ordered-map.ts";
import {
  compareVersions,
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { Writer } from "../../../cluster/wire/writer.ts";
import { type LogEntry, logEntry, type RequestId } from "../../types/log-entry.ts";

export const storedLogEntry = versioned(1, logEntry);
const SLAB_SIZE = 4096;

/**
 * An OSD holds about 100,000 entries and rarely reads them, so it keeps them encoded. A decoded
 * entry is a dozen heap objects, and may refer to the network message that it arrived in.
 */
interface PackedEntry extends Pick<LogEntry, "version" | "object" | "isRemoval"> {
  readonly encoded: Uint8Array;
}

function unpack({ encoded }: PackedEntry): LogEntry {
  return decode(storedLogEntry, encoded);
}

export class PgLog {
  #tail: ObjectVersion;
  #entries: PackedEntry[];
  /** A log's entries share slabs only with each other, so trimming frees whole slabs. */
  readonly #writer = new Writer(SLAB_SIZE);
  /** Entries indexed by client name and request sequence number. */
  readonly #byRequest = new Map<string, Map<number, PackedEntry>>();
  /** The newest entry of each object. */
  readonly #byObject = new Map<string, PackedEntry>();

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

  /** Returns the encoded entry. */
  append(entry: LogEntry): Uint8Array {
    const { head } = this;
    assert(entry.version.number === head.number + 1, "a PG log must have no gaps");
    assert(
      entry.version.epoch >= head.epoch,
      "a log entry must not be from an earlier epoch than its predecessor",
    );
    storedLogEntry.encode(this.#writer, entry);
    const { version, object, isRemoval, request } = entry;
    const packed = { version, object, isRemoval, encoded: this.#writer.finish() };
    this.#entries.push(packed);
    this.#byObject.set(object, packed);
    if (request === undefined) return packed.encoded;
    const { client, sequence } = request;
    const clientEntries = this.#byRequest.get(client);
    if (clientEntries === undefined) this.#byRequest.set(client, new Map([[sequence, packed]]));
    else clientEntries.set(sequence, packed);
    return packed.encoded;
  }

  findByRequest({
    client,
    sequence,
  }: Pick<RequestId, "client" | "sequence">): LogEntry | undefined {
    const packed = this.#byRequest.get(client)?.get(sequence);
    return packed && unpack(packed);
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

  at(number: number): Pick<LogEntry, "version" | "object"> | undefined {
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
    const isAtOrBefore = (entry: PackedEntry) => compareVersions(entry.version, version) <= 0;
    return this.#entries[partitionPoint(this.#entries, isAtOrBefore) - 1]?.version ?? this.#tail;
  }

  /** Returns the entries after `number`, oldest first. */
  after({ number }: Pick<ObjectVersion, "number">): LogEntry[] {
    return this.#entries.slice(Math.max(0, number - this.#tail.number)).map(unpack);
  }

  /**
   * Whether the object was written after `number`. Also true if the log is trimmed too far to tell.
   */
  mayHaveChangedSince(number: number, object: string): boolean {
    return (this.#byObject.get(object)?.version ?? this.#tail).number > number;
  }

  /** Removes and returns the entries after `version`. */
  rewindTo(version: ObjectVersion): LogEntry[] {
    assert(this.contains(version), "a log must contain the version that it is rewound to");
    const removed = this.#unindex(this.#entries.splice(version.number - this.#tail.number));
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
    return this.#unindex(removed);
  }

  /** Unpacks entries and removes them from the indexes, which hold only the newest for each key. */
  #unindex(entries: readonly PackedEntry[]): LogEntry[] {
    return entries.map((packed) => {
      if (this.#byObject.get(packed.object) === packed) this.#byObject.delete(packed.object);
      const entry = unpack(packed);
      if (entry.request === undefined) return entry;
      const { client, sequence } = entry.request;
      const clientEntries = this.#byRequest.get(client);
      if (clientEntries?.get(sequence) === packed) clientEntries.delete(sequence);
      if (clientEntries?.size === 0) this.#byRequest.delete(client);
      return entry;
    });
  }
}
