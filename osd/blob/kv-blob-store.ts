/**
 * A blob store on one key-value store, for OSDs in memory. Each blob is one value, keyed by its
 * number as a big-endian u64. Partitions on disk (partitioned-blob-store.ts) have the same keys.
 */
import { readU53BE, writeU53BE } from "../../cluster/base/bytes.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import {
  type BlobRange,
  type BlobSlice,
  type BlobStore,
  type NumberedBlob,
  sliceBlob,
} from "./blob-store.ts";

export const BLOB_KEY_SIZE = 8;
const DURABLE = { durable: true };

export class KvBlobStore implements BlobStore {
  readonly #store: KvStore;

  /** Takes ownership of `store`: `close` closes it. */
  constructor(store: KvStore) {
    this.#store = store;
  }

  read(number: number, slice?: BlobSlice): Promise<Uint8Array | undefined> {
    const reading = this.#store.get(blobKey(number));
    return slice === undefined ? reading : reading.then((bytes) => sliceBlob(bytes, slice));
  }

  write(blobs: readonly NumberedBlob[]): Promise<void> {
    const writes = blobs.map(putBlob);
    return this.#store.batch(writes, DURABLE);
  }

  delete(numbers: readonly number[]): Promise<void> {
    const deletes = numbers.map((number): Write => ({ type: "delete", key: blobKey(number) }));
    return this.#store.batch(deletes, DURABLE);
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

function putBlob({ number, bytes }: NumberedBlob): Write {
  return { type: "put", key: blobKey(number), value: bytes };
}

export function blobKey(number: number): Uint8Array {
  const key = Buffer.allocUnsafe(BLOB_KEY_SIZE);
  writeU53BE(key, 0, number);
  return key;
}

export function decodeBlobKey(key: Uint8Array): number {
  return readU53BE(key, 0);
}
