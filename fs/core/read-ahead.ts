/**
 * Read-ahead: detects sequential readers, and holds the data that is prefetched for them.
 *
 * The cache holds ranges of data objects, not of files, so truncating or removing a file cannot make
 * it stale. Only a write to the object can (invariant F14).
 */
import type { ByteRange } from "../../client/striping.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { TransientMap } from "../../cluster/base/transient-map.ts";

const MAX_PREFETCHED_BYTES = 32 << 20;
/** Prefetched data that has not been read is dropped after this time. */
const EXPIRY_MS = 5_000;
const MAX_TRACKED_FILES = 1_024;
const MAX_STREAMS_PER_FILE = 4;
const MIN_SEQUENTIAL_READS = 3;
/** A read continues a stream if it is at most this many of its own lengths from the stream's end. */
const MAX_REORDERED_READS = 32;
const MIN_WINDOW_BYTES = 256 << 10;
const MAX_WINDOW_BYTES = 4 << 20;
/** The window covers at most this much time at the reader's speed. A longer pause ends the stream. */
const WINDOW_MS = 1_000;

/** Reads of one file that cover a contiguous range, although not necessarily in order. */
export class ReadStream {
  /** The highest offset that has been read. */
  end: number;
  /** The offset up to which prefetching has been attempted. */
  prefetchedUntil = 0;
  readonly #startedAtMs: number;
  #lastReadAtMs: number;
  #start: number;
  #readBytes = 0;
  #readCount = 0;

  constructor(offset: number, nowMs: number) {
    this.#start = offset;
    this.end = offset;
    this.#startedAtMs = nowMs;
    this.#lastReadAtMs = nowMs;
  }

  /** The number of bytes to prefetch beyond `end`. */
  get windowBytes(): number {
    if (this.#readCount < MIN_SEQUENTIAL_READS || this.#gapBytes > this.#readBytes / 8) return 0;
    const periods = Math.max(1, (this.#lastReadAtMs - this.#startedAtMs) / WINDOW_MS);
    const bytes = Math.min(this.#readBytes / periods, MAX_WINDOW_BYTES);
    return bytes < MIN_WINDOW_BYTES ? 0 : bytes;
  }

  isContinuedBy({ offset, length }: ByteRange, nowMs: number): boolean {
    const distance = Math.max(Math.abs(offset - this.end), this.#gapBytes);
    const isRepeat = offset >= this.#start && offset < this.end && this.#gapBytes === 0;
    const isRecent = nowMs - this.#lastReadAtMs <= WINDOW_MS;
    return isRecent && !isRepeat && distance <= MAX_REORDERED_READS * length;
  }

  add({ offset, length }: ByteRange, nowMs: number): void {
    this.#start = Math.min(this.#start, offset);
    this.end = Math.max(this.end, offset + length);
    this.#readBytes = Math.min(this.#readBytes + length, this.end - this.#start);
    this.#readCount += 1;
    this.#lastReadAtMs = nowMs;
  }

  /** The bytes that the reader has skipped, or whose reads have yet to arrive. */
  get #gapBytes(): number {
    return this.end - this.#start - this.#readBytes;
  }
}

interface Prefetch extends ByteRange {
  /** Resolves to undefined if the read has failed. */
  readonly data: Promise<Uint8Array | undefined>;
  readonly expiry: Timer;
  unreadBytes: number;
}

/** The state that bounds the read-ahead of all file systems in a process. */
export class ReadAheadBudget {
  /** Oldest file first. The streams of each file are in order of last use, latest first. */
  readonly streams = new Map<string, ReadStream[]>();
  freeBytes: number;

  constructor(maxBytes = MAX_PREFETCHED_BYTES) {
    this.freeBytes = maxBytes;
  }
}

/** The read-ahead of one open file system. */
export class ReadAhead {
  readonly #budget: ReadAheadBudget;
  readonly #clock: Clock;
  readonly #fileSystemId: string;
  /** By object number. */
  readonly #prefetches = new TransientMap<number, Prefetch>();

  constructor(budget: ReadAheadBudget, clock: Clock, fileSystemId: string) {
    this.#budget = budget;
    this.#clock = clock;
    this.#fileSystemId = fileSystemId;
  }

  /** Adds a read to the stream that it continues, or to a new one. */
  track(ino: number, range: ByteRange): ReadStream {
    const nowMs = this.#clock.nowMs();
    const files = this.#budget.streams;
    const key = `${this.#fileSystemId}.${ino}`;
    const streams = files.get(key) ?? [];
    const candidates = streams.filter((each) => each.isContinuedBy(range, nowMs));
    const stream =
      candidates.find(({ end }) => end === range.offset) ??
      candidates[0] ??
      new ReadStream(range.offset, nowMs);
    stream.add(range, nowMs);
    const others = streams.filter((each) => each !== stream);
    files.set(key, [stream, ...others.slice(0, MAX_STREAMS_PER_FILE - 1)]);
    if (files.size > MAX_TRACKED_FILES) files.delete(files.keys().next().value as string);
    return stream;
  }

  /** Calls `read`, unless the object is already prefetched or the budget is used up. */
  prefetch(object: number, { offset, length }: ByteRange, read: () => Prefetch["data"]): void {
    if (this.#prefetches.has(object) || length > this.#budget.freeBytes) return;
    this.#budget.freeBytes -= length;
    const data = read().catch(() => undefined);
    const expiry = this.#clock.after(EXPIRY_MS, () => this.drop(object));
    this.#prefetches.set(object, { offset, length, data, expiry, unreadBytes: length });
  }

  /** Returns undefined unless the whole range has been prefetched successfully. */
  async take(object: number, { offset, length }: ByteRange): Promise<Uint8Array | undefined> {
    const prefetch = this.#prefetches.get(object);
    if (prefetch === undefined) return undefined;
    const start = offset - prefetch.offset;
    if (start < 0 || start + length > prefetch.length) return undefined;
    const isOnlyReader = length === prefetch.length && length === prefetch.unreadBytes;
    prefetch.unreadBytes -= length;
    if (prefetch.unreadBytes <= 0) this.drop(object);
    const data = await prefetch.data;
    // The caller may recycle the original view, but not a subarray (see payload-pool.ts).
    return isOnlyReader ? data : data?.subarray(start, start + length);
  }

  drop(object: number): void {
    const prefetch = this.#prefetches.get(object);
    if (prefetch === undefined) return;
    this.#prefetches.delete(object);
    prefetch.expiry.cancel();
    // A read in flight counts against the budget until it ends.
    void prefetch.data.then(() => {
      this.#budget.freeBytes += prefetch.length;
    });
  }

  clear(): void {
    for (const object of this.#prefetches.keys()) this.drop(object);
  }
}
