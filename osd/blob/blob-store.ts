/**
 * The interface through which the object store keeps the bytes of its extents.
 *
 * A blob is an immutable byte string, identified by a number. The caller allocates numbers in
 * ascending order and never reuses one. It also keeps the checksums and knows which blobs are
 * referenced, so an implementation needs neither to verify nor to garbage-collect. The division of
 * work is that between BlueStore's metadata in RocksDB and its blobs on the block device.
 *
 * - A crash during `write` may leave any of its blobs absent or partial. The caller either writes
 *   them again from its journal or deletes them as orphans (invariant D3).
 * - After a failed write or delete, all later ones fail too (invariant R5).
 * - Errors are ClusterErrors. A read that fails with STORE_FAILED or STORE_CORRUPT is treated as a
 *   corrupt blob, which is repaired from a peer (invariant D4).
 */

export interface NumberedBlob {
  readonly number: number;
  readonly bytes: Uint8Array;
  /** The CRC-32C of `bytes`, if the caller already has it. */
  readonly crc?: number | undefined;
}

/** The bytes of a blob in [start, end). It may extend beyond the blob. */
export interface BlobSlice {
  readonly start: number;
  readonly end: number;
}

export function sliceBlob(bytes: Uint8Array | undefined, slice: BlobSlice | undefined) {
  return slice === undefined ? bytes : bytes?.subarray(slice.start, slice.end);
}

/** Blob numbers in [first, end). Empty if `end <= first`. */
export interface BlobRange {
  readonly first: number;
  readonly end: number;
}

export interface BlobStore {
  /** Returns undefined if the blob does not exist. The caller owns the returned bytes. */
  read(number: number, slice?: BlobSlice): Promise<Uint8Array | undefined>;
  /** Sorts blobs into disk order, in runs whose concurrent reads share one system call. */
  planReads?(numbers: readonly number[]): Promise<number[][]>;
  /**
   * Resolves when all the blobs are durable. Their bytes must not change until then, and are not
   * used afterwards. Calls may overlap, and journal replay may write a blob again with the same bytes.
   */
  write(blobs: readonly NumberedBlob[]): Promise<void>;
  /** Resolves when the deletes are durable. Ignores blobs that do not exist. */
  delete(numbers: readonly number[]): Promise<void>;
  /** Lists the blobs in a range, in any order. Listed blobs may be deleted while iterating. */
  list(range: BlobRange): AsyncIterable<number>;
  /** Waits for pending writes and deletes. Later calls fail with STORE_CLOSED. */
  close(): Promise<void>;
}
