/**
 * The key-value store interface: ordered byte keys and atomic batches. LevelDB, the in-memory store
 * and the simulated disk implement it and pass test/harness/conformance/kv-store-suite.ts.
 *
 * - A batch is atomic across crashes.
 * - Once a durable batch resolves, it survives a power loss. Earlier non-durable batches may still
 *   be lost, because the database may have switched log files in between (invariant R2).
 * - Batches take effect in submission order, durable or not. A read that starts after a batch has
 *   resolved sees it; an earlier read sees all of it or none.
 * - A failed write or sync is never retried, and every later batch fails with STORE_FAILED, or
 *   STORE_FULL if the disk was full. A second fsync could report success for pages that the kernel
 *   has dropped (invariant R5).
 */

import { bytes, list, record, union } from "../wire/codec.ts";

export type Write =
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: "delete"; readonly key: Uint8Array };

export const writeList = list(
  union({
    put: { id: 1, body: record({ key: bytes, value: bytes }) },
    delete: { id: 2, body: record({ key: bytes }) },
  }),
  { max: 1 << 24 },
);

/** A range has at most one lower and one upper bound. An omitted bound is unbounded. */
export interface KeyRange {
  readonly gte?: Uint8Array;
  readonly gt?: Uint8Array;
  readonly lt?: Uint8Array;
  readonly lte?: Uint8Array;
}

export interface ScanOptions extends KeyRange {
  /** Scan in descending key order. */
  readonly reverse?: boolean;
  /** Maximum number of entries. Unlimited by default. */
  readonly limit?: number;
}

export type KeyValue = readonly [key: Uint8Array, value: Uint8Array];

export interface KvStore {
  /** The caller owns the bytes that this and all other reads return. */
  get(key: Uint8Array): Promise<Uint8Array | undefined>;
  /**
   * A synchronous `get`, which saves a thread pool round trip that costs several times as much as a
   * cached lookup. It is undefined while reads may wait for the disk, so look it up for each read.
   */
  readonly getNow?: ((key: Uint8Array) => Uint8Array | undefined) | undefined;
  /** Returns one value per key, all from the same snapshot. */
  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  /**
   * Iterates over a snapshot taken at the time of the call. Leaving the loop early frees the
   * iterator. If the store closes first, the iterator throws STORE_CLOSED.
   */
  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue>;
  /** Like `iterate`, but returns all entries at once, which is much cheaper per entry. */
  getRange(options: ScanOptions): Promise<KeyValue[]>;
  /**
   * Applies the writes atomically; the last write of a key wins. Keys and values must not be
   * modified until the promise settles. Rejects with OVERLOADED, without effect, if too much is
   * queued.
   */
  batch(writes: readonly Write[], options: { readonly durable: boolean }): Promise<void>;
  /** Waits for submitted batches. Later calls fail with STORE_CLOSED. Idempotent. */
  close(): Promise<void>;
}

/** Estimates the memory and log space of a write, for bounding queues. */
export function writeSize(write: Write): number {
  return write.key.byteLength + (write.type === "put" ? write.value.byteLength : 0) + 16;
}
