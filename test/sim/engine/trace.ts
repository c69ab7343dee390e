/**
 * The event log of a run, with a digest over all records. Equal digests show that two runs were
 * identical, even on different machines.
 *
 * A seed search produces millions of records and prints none. Records are therefore hashed and kept
 * in a ring buffer unformatted, and are formatted only for `tail` or a `sink`.
 */

export interface TraceSink {
  record(timeMs: number, source: string, kind: string, detail: string): void;
}

export interface TraceOptions {
  /** Receives each line as it is recorded. */
  readonly sink?: (line: string) => void;
  /** Number of lines to keep for the failure report. */
  readonly tailLines?: number;
}

interface TraceRecord {
  readonly timeMs: number;
  readonly source: string;
  readonly kind: string;
  readonly detail: string;
}

const TAIL_LINES = 60;
const TIME_WIDTH = 11;
const SOURCE_WIDTH = 9;
const KIND_WIDTH = 8;

export class Trace implements TraceSink {
  readonly #sink: ((line: string) => void) | undefined;
  readonly #tailLines: number;
  readonly #ring: TraceRecord[] = [];
  readonly #time = new DataView(new ArrayBuffer(8));
  #count = 0;
  /** The digest is two 32-bit hashes with different multipliers, which avoids BigInt arithmetic. */
  #low = 0x811c9dc5;
  #high = 0x9e3779b9;

  constructor({ sink, tailLines = TAIL_LINES }: TraceOptions = {}) {
    this.#sink = sink;
    this.#tailLines = tailLines;
  }

  record(timeMs: number, source: string, kind: string, detail: string): void {
    this.#time.setFloat64(0, timeMs);
    this.#fold(this.#time.getInt32(0));
    this.#fold(this.#time.getInt32(4));
    this.#foldText(source);
    this.#foldText(kind);
    this.#foldText(detail);
    const record = { timeMs, source, kind, detail };
    this.#ring[this.#count % this.#tailLines] = record;
    this.#count += 1;
    if (this.#sink !== undefined) this.#sink(formatRecord(record));
  }

  /** Returns the digest of all records so far, as 16 hexadecimal digits. */
  digest(): string {
    return hex(this.#high) + hex(this.#low);
  }

  /** Returns the most recent lines, oldest first. */
  tail(): string[] {
    const start = this.#count <= this.#tailLines ? 0 : this.#count % this.#tailLines;
    return [...this.#ring.slice(start), ...this.#ring.slice(0, start)].map(formatRecord);
  }

  #fold(word: number): void {
    const low = Math.imul(this.#low ^ word, 0x01000193);
    this.#low = low ^ (low >>> 15);
    const high = Math.imul(this.#high ^ word, 0x85ebca6b);
    this.#high = high ^ (high >>> 13);
  }

  /** Includes the length, so that "ab" + "c" differs from "a" + "bc". */
  #foldText(text: string): void {
    const size = text.length;
    let low = this.#low ^ size;
    let high = this.#high ^ size;
    for (let index = 0; index < size; index++) {
      const unit = text.charCodeAt(index);
      low = Math.imul(low ^ unit, 0x01000193);
      high = Math.imul(high ^ unit, 0x85ebca6b);
    }
    this.#low = low ^ (low >>> 15);
    this.#high = high ^ (high >>> 13);
  }
}

/**
 * Formats a record as ` 12.345678 osd.1 deliver <- mon.0 accept slot=4`, with the time in seconds.
 */
function formatRecord({ timeMs, source, kind, detail }: TraceRecord): string {
  const seconds = (timeMs / 1000).toFixed(6).padStart(TIME_WIDTH);
  return `${seconds} ${source.padEnd(SOURCE_WIDTH)} ${kind.padEnd(KIND_WIDTH)} ${detail}`.trimEnd();
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
