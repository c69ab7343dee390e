/**
 * A KvStore wrapper that detects corruption (invariant D4). Every value has a checksum, which is
 * verified on each read, and every durable batch writes a numbered marker, so that a lost batch is
 * noticed at the next open (batch-markers.ts). LevelDB does neither, so a flipped bit could
 * silently undo a Paxos promise or leave a hole in a PG log.
 *
 * Concurrent batches are merged into one batch of the inner store. At most one durable batch is in
 * flight there, so a crash can lose only the newest, and any other gap is corruption.
 *
 * Keys that are empty or start with a zero byte are prefixed with 00 01 to keep them apart from the
 * batch markers. This preserves key order.
 */
import { concatBytes } from "../base/bytes.ts";
import { ClusterError } from "../base/error.ts";
import {
  buildInitialWrites,
  buildMarkerWrites,
  checkBatchMarkers,
  MARKER_COUNT,
  MARKERS_END,
} from "./batch-markers.ts";
import { GroupCommit } from "./group-commit.ts";
import { appendChecksum, verifyChecksum } from "./record-checksum.ts";
import type { KeyRange, KeyValue, KvStore, ScanOptions, Write } from "./store.ts";

export interface ChecksummedStoreOptions {
  /** Used in error messages, for example "the monitor's store in /var/lib/kelp". */
  readonly name: string;
  /** Advice that ends each corruption message, for example "run kelp monitor rejoin". */
  readonly remedy: string;
  /** A table repair may have dropped batch markers, so bad ones are rewritten instead of rejected. */
  readonly hasRepairedFiles?: boolean;
}

export type LenientRecord = readonly [key: Uint8Array, value: Uint8Array | undefined];

/** Keys are truncated to this length in error messages. */
const MAX_PRINTED_KEY_SIZE = 64;
const ESCAPE_PREFIX = MARKERS_END;

export class ChecksummedStore implements KvStore {
  readonly #inner: KvStore;
  readonly #options: ChecksummedStoreOptions;
  readonly #commit = new GroupCommit((writes, sync) => this.#write(writes, sync));
  #newestBatch: number;
  #closing: Promise<void> | undefined;

  constructor(inner: KvStore, options: ChecksummedStoreOptions, newestBatch: number) {
    this.#inner = inner;
    this.#options = options;
    this.#newestBatch = newestBatch;
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.#requireOpen();
    const escaped = innerKey(key);
    return this.#verifyIfFound(escaped, await this.#inner.get(escaped));
  }

  get getNow(): KvStore["getNow"] {
    const { getNow } = this.#inner;
    if (getNow === undefined) return undefined;
    return (key) => {
      this.#requireOpen();
      const escaped = innerKey(key);
      return this.#verifyIfFound(escaped, getNow(escaped));
    };
  }

  async getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    this.#requireOpen();
    const escaped = keys.map(innerKey);
    const found = await this.#inner.getMany(escaped);
    return escaped.map((key, index) => this.#verifyIfFound(key, found[index]));
  }

  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    this.#requireOpen();
    return this.#entries(this.#inner.iterate({ ...options, ...innerRange(options) }));
  }

  async getRange(options: ScanOptions): Promise<KeyValue[]> {
    this.#requireOpen();
    const found = await this.#inner.getRange({ ...options, ...innerRange(options) });
    return found.map(([key, stored]) => [outerKey(key), verifyOrThrow(key, stored, this.#options)]);
  }

  /** Like `iterate`, but yields an undefined value for a corrupt record instead of throwing. */
  iterateLenient(options: ScanOptions): AsyncIterableIterator<LenientRecord> {
    this.#requireOpen();
    return this.#lenientEntries(this.#inner.iterate({ ...options, ...innerRange(options) }));
  }

  async batch(writes: readonly Write[], options: { readonly durable: boolean }): Promise<void> {
    this.#requireOpen();
    const stored = writes.map((write) =>
      addChecksumToWrite({ ...write, key: innerKey(write.key) }),
    );
    return this.#commit.submit(stored, options.durable);
  }

  /** Builds the STORE_CORRUPT error for a problem that the caller found in this store's data. */
  corruptionError(problem: string): ClusterError {
    return corruptionError(problem, this.#options);
  }

  close(): Promise<void> {
    this.#closing ??= this.#commit.idle().then(() => this.#inner.close());
    return this.#closing;
  }

  async *#entries(inner: AsyncIterable<KeyValue>): AsyncIterableIterator<KeyValue> {
    for await (const [key, stored] of inner) {
      this.#requireOpen();
      yield [outerKey(key), verifyOrThrow(key, stored, this.#options)];
    }
  }

  async *#lenientEntries(inner: AsyncIterable<KeyValue>): AsyncIterableIterator<LenientRecord> {
    for await (const [key, stored] of inner) {
      this.#requireOpen();
      yield [outerKey(key), verifyChecksum(key, stored)];
    }
  }

  #verifyIfFound(key: Uint8Array, stored: Uint8Array | undefined): Uint8Array | undefined {
    return stored === undefined ? undefined : verifyOrThrow(key, stored, this.#options);
  }

  /** Called by the group commit, one group at a time. */
  #write(writes: readonly Write[], sync: boolean): Promise<void> {
    if (!sync) return this.#inner.batch(writes, { durable: false });
    this.#newestBatch += 1;
    const markers = buildMarkerWrites(this.#newestBatch).map(addChecksumToWrite);
    return this.#inner.batch([...writes, ...markers], { durable: true });
  }

  #requireOpen(): void {
    if (this.#closing === undefined) return;
    throw new ClusterError("STORE_CLOSED", `${this.#options.name} is closed`);
  }
}

/**
 * Rejects with STORE_CORRUPT if a synced batch is missing or a batch marker is corrupt. On success the
 * result takes ownership of `inner`; on failure the caller must close it.
 */
export async function openChecksummedStore(
  inner: KvStore,
  options: ChecksummedStoreOptions,
): Promise<ChecksummedStore> {
  if (options.hasRepairedFiles && (await verifyBatchMarkers(inner))) await rewriteMarkers(inner);
  const records: KeyValue[] = [];
  for await (const [key, stored] of inner.iterate({ lt: MARKERS_END })) {
    const value = verifyChecksum(key, stored);
    if (value === undefined) throw corruptionError("recent writes are damaged or lost", options);
    records.push([key, value]);
  }
  if (records.length === 0 && (await isEmpty(inner))) {
    await inner.batch(buildInitialWrites().map(addChecksumToWrite), { durable: true });
    return new ChecksummedStore(inner, options, MARKER_COUNT);
  }
  const { newest, problem } = checkBatchMarkers(records);
  if (problem !== undefined) throw corruptionError(problem, options);
  return new ChecksummedStore(inner, options, newest);
}

/** Checks for lost batches without opening the store. Returns undefined if there are none. */
export async function verifyBatchMarkers(inner: KvStore): Promise<string | undefined> {
  const records: KeyValue[] = [];
  for await (const [key, stored] of inner.iterate({ lt: MARKERS_END })) {
    const value = verifyChecksum(key, stored);
    if (value === undefined) return "recent writes are damaged or lost";
    records.push([key, value]);
  }
  return checkBatchMarkers(records).problem;
}

async function rewriteMarkers(inner: KvStore): Promise<void> {
  const records = await inner.getRange({ lt: MARKERS_END });
  const { newest } = checkBatchMarkers(
    records.filter(([key, stored]) => verifyChecksum(key, stored)),
  );
  const deletes = records.map(([key]): Write => ({ type: "delete", key }));
  const markers = buildInitialWrites(newest).map(addChecksumToWrite);
  await inner.batch([...deletes, ...markers], { durable: true });
}

async function isEmpty(store: KvStore): Promise<boolean> {
  for await (const _ of store.iterate({ limit: 1 })) return false;
  return true;
}

function verifyOrThrow(
  key: Uint8Array,
  stored: Uint8Array,
  options: ChecksummedStoreOptions,
): Uint8Array {
  const value = verifyChecksum(key, stored);
  if (value === undefined)
    throw corruptionError(`metadata record ${formatKey(key)} is damaged on disk`, options);
  return value;
}

export function corruptionError(
  problem: string,
  { name, remedy }: ChecksummedStoreOptions,
): ClusterError {
  return new ClusterError("STORE_CORRUPT", `${name}: ${problem}; ${remedy}`);
}

/** Quotes a key, escaping unprintable bytes as \xNN. */
function formatKey(key: Uint8Array): string {
  const prefix = Buffer.from(key).subarray(0, MAX_PRINTED_KEY_SIZE).toString("latin1");
  const escaped = prefix.replace(
    /[^\x20-\x7e]|["\\]/g,
    (unit) => `\\x${unit.charCodeAt(0).toString(16).padStart(2, "0")}`,
  );
  return key.byteLength > MAX_PRINTED_KEY_SIZE
    ? `"${escaped}"... (${key.byteLength} bytes)`
    : `"${escaped}"`;
}

function addChecksumToWrite(write: Write): Write {
  if (write.type === "delete") return write;
  return { type: "put", key: write.key, value: appendChecksum(write.key, write.value) };
}

function innerKey(key: Uint8Array): Uint8Array {
  return key.byteLength === 0 || key[0] === 0 ? concatBytes(ESCAPE_PREFIX, key) : key;
}

function outerKey(key: Uint8Array): Uint8Array {
  return key[0] === 0 ? key.subarray(ESCAPE_PREFIX.byteLength) : key;
}

/** Escapes a range's bounds. A missing lower bound is set to skip the batch markers. */
function innerRange({ gte, gt, lt, lte }: KeyRange): KeyRange {
  return {
    ...(gt === undefined
      ? { gte: gte === undefined ? ESCAPE_PREFIX : innerKey(gte) }
      : { gt: innerKey(gt) }),
    ...(lt !== undefined && { lt: innerKey(lt) }),
    ...(lte !== undefined && { lte: innerKey(lte) }),
  };
}
