/**
 * Blob stores on a key-value database. Each blob is one value, keyed by its number as a big-endian
 * u64. The database holds nothing else and keys ascend, so new LevelDB tables rarely overlap old
 * ones and write amplification stays near 2 (invariant R3).
 */
import { writeU53BE } from "../../cluster/base/bytes.ts";
import { type LevelStore, TABLE_RECORD_OVERHEAD_BYTES } from "../../cluster/kv/level-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import type { BlobRange, BlobStore, CompactableBlobStore, NumberedBlob } from "./blob-store.ts";

export const BLOB_KEY_SIZE = 8;
const DURABLE = { durable: true };
const ANCHORS_PER_COMPACTION = 128;

export class KvBlobStore implements BlobStore {
  readonly #store: KvStore;

  /** Takes ownership of `store`: `close` closes it. */
  constructor(store: KvStore) {
    this.#store = store;
  }

  read(number: number): Promise<Uint8Array | undefined> {
    return this.#store.get(blobKey(number));
  }

  write(blobs: readonly NumberedBlob[]): Promise<void> {
    const writes = blobs.map(
      ({ number, bytes }): Write => ({ type: "put", key: blobKey(number), value: bytes }),
    );
    return this.#store.batch(writes, DURABLE);
  }

  delete(numbers: readonly number[], options: { readonly durable: boolean }): Promise<void> {
    const writes = numbers.map((number): Write => ({ type: "delete", key: blobKey(number) }));
    return this.#store.batch(writes, options);
  }

  async *list({ first, end }: BlobRange): AsyncIterable<number> {
    for await (const [key] of this.#store.iterate({ gte: blobKey(first), lt: blobKey(end) })) {
      if (key.byteLength === BLOB_KEY_SIZE) yield decodeBlobKey(key);
    }
  }

  close(): Promise<void> {
    return this.#store.close();
  }
}

/** Adds compaction: LevelDB by itself never rewrites the old tables of an ascending key space. */
export class LevelBlobStore extends KvBlobStore implements CompactableBlobStore {
  readonly database: LevelStore;

  constructor(database: LevelStore) {
    super(database);
    this.database = database;
  }

  get isBacklogged(): boolean {
    return this.database.isBacklogged;
  }

  diskBytes(range?: BlobRange): Promise<number> {
    if (range === undefined) return this.database.tableBytes();
    return this.database.approximateSize(blobKey(range.first), blobKey(range.end));
  }

  async liveBytes({ first, end }: BlobRange): Promise<number> {
    // `diskBytes` counts only tables, so flush the memtable to make the two comparable.
    await this.database.flush();
    let bytes = 0;
    const range = { gte: blobKey(first), lt: blobKey(end) };
    for await (const [key, value] of this.database.iterate(range)) {
      bytes += key.byteLength + value.byteLength + TABLE_RECORD_OVERHEAD_BYTES;
    }
    return bytes;
  }

  async compact({ first, end }: BlobRange): Promise<void> {
    // Compaction rewrites the tables that contain an anchor key. Anchors are spread evenly, not
    // taken from live keys, because a table may hold no live key at all.
    const anchors = Array.from({ length: ANCHORS_PER_COMPACTION }, (_, index) =>
      blobKey(first + Math.floor(((end - first) * index) / ANCHORS_PER_COMPACTION)),
    );
    await this.database.compact(blobKey(first), blobKey(end), anchors);
    await this.database.flush();
  }
}

export function blobKey(number: number): Uint8Array {
  const key = Buffer.allocUnsafe(BLOB_KEY_SIZE);
  writeU53BE(key, 0, number);
  return key;
}

export function decodeBlobKey(key: Uint8Array): number {
  const view = Buffer.from(key.buffer, key.byteOffset, key.byteLength);
  return view.readUInt32BE(0) * 2 ** 32 + view.readUInt32BE(4);
}
