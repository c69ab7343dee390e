/**
 * Reads and writes extents on a blob store, adding checksums (invariant R4), caching and
 * read-modify-write. Extents are immutable, so reads take no locks. An extent that has not been
 * written yet is served from memory.
 */

import { concatBytes } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { freshXxh64 } from "../../cluster/wire/checksum.ts";
import type { BlobStore, NumberedBlob } from "../blob/blob-store.ts";
import type { WritePacer } from "./cleaner.ts";
import {
  type Chunk,
  type Extent,
  findRegions,
  gatherRegions,
  type PartialExtentWrite,
  type Region,
  setExtentBytes,
} from "./object-data.ts";

/** Size of one blob store write. Further writes queue up while one is being synced. */
const BATCH_BYTES = 1 << 20;
/** Extents up to this size are cached with their object's head after a read. */
const MAX_CACHED_BYTES = 16 << 10;

export class ExtentStore {
  readonly #blobs: BlobStore;
  readonly #pacer: WritePacer | undefined;
  readonly #readSlots: Semaphore | undefined;
  /**
   * The last large extent read. It is kept because operation planning reads an extent just before
   * the store merges its chunk.
   */
  #lastRead: { readonly extent: Extent; readonly bytes: Uint8Array } | undefined;

  constructor(blobs: BlobStore, pacer?: WritePacer, maxReads?: number) {
    this.#pacer = pacer;
    this.#readSlots = maxReads === undefined ? undefined : new Semaphore(maxReads);
    this.#blobs = blobs;
  }

  /**
   * Returns undefined if the extent is missing or corrupt. Set `bypassCache` only for an extent
   * that has been written.
   */
  async read(extent: Extent, bypassCache = false): Promise<Uint8Array | undefined> {
    await extent.pendingRead;
    if (extent.bytes !== undefined && !bypassCache) return extent.bytes;
    // Retry once, because corruption on the read path may be transient.
    const bytes = (await this.#readOnce(extent)) ?? (await this.#readOnce(extent));
    if (bytes === undefined) return undefined;
    if (bytes.byteLength <= MAX_CACHED_BYTES) extent.bytes = bytes;
    else this.#lastRead = { extent, bytes };
    return bytes;
  }

  /**
   * Reads object data in [offset, end). Returns a list of buffers, because concatenating them costs
   * as much as the read.
   */
  async readRange(
    extentMap: readonly Chunk[],
    offset: number,
    end: number,
    bypassCache = false,
  ): Promise<readonly Uint8Array[] | "corrupt"> {
    const regions = findRegions(extentMap, offset, end);
    return (await readRegions(regions, (extent) => this.read(extent, bypassCache))) ?? "corrupt";
  }

  /**
   * Resolves when the extents are durable. An extent whose read-modify-write failed has no bytes
   * and is skipped, so reading it reports corruption.
   */
  async write(extents: readonly Extent[]): Promise<void> {
    const written: Promise<void>[] = [];
    let batch: NumberedBlob[] = [];
    let bytes = 0;
    const flush = (): void => {
      written.push(this.#writeBatch(batch, bytes));
      batch = [];
      bytes = 0;
    };
    for (const { pendingRead } of extents) if (pendingRead !== undefined) await pendingRead;
    for (const extent of extents) {
      if (!hasBytes(extent)) continue;
      batch.push(extent);
      bytes += extent.bytes.byteLength;
      if (bytes >= BATCH_BYTES) flush();
    }
    if (batch.length > 0) flush();
    await Promise.all(written);
    // Drop the bytes: they are slices of network messages and would keep those messages in memory.
    for (const extent of extents) extent.bytes = undefined;
  }

  /**
   * Starts a read-modify-write, which readers of the new extent wait for. If any old extent is
   * corrupt, so is the new one.
   */
  startPartialWrite({ extent, regions }: PartialExtentWrite, onCorrupt: () => void): void {
    const last = this.#lastRead;
    const read = (old: Extent) => (old === last?.extent ? last.bytes : this.read(old));
    extent.pendingRead = readRegions(regions, read).then((parts) => {
      if (parts === undefined) onCorrupt();
      else setExtentBytes(extent, concatBytes(...parts));
      extent.pendingRead = undefined;
    });
  }

  close(): Promise<void> {
    return this.#blobs.close();
  }

  #writeBatch(batch: readonly NumberedBlob[], bytes: number): Promise<void> {
    const write = () => this.#blobs.write(batch);
    return this.#pacer?.admit(bytes)?.then(write) ?? write();
  }

  async #readOnce({ number, checksum }: Extent): Promise<Uint8Array | undefined> {
    if (this.#readSlots !== undefined) await this.#readSlots.acquire();
    try {
      const bytes = await this.#blobs.read(number);
      if (bytes === undefined) return undefined;
      return freshXxh64(bytes) === checksum ? bytes : undefined;
    } catch (error) {
      // Treat an I/O error as corruption, so that the object is repaired from a peer.
      if (isClusterError(error, "STORE_FAILED") || isClusterError(error, "STORE_CORRUPT")) {
        return undefined;
      }
      throw error;
    } finally {
      this.#readSlots?.release();
    }
  }
}

/** Reads each extent once, although overlays may split it into several regions. */
async function readRegions(
  regions: readonly Region[],
  read: (extent: Extent) => Uint8Array | Promise<Uint8Array | undefined>,
): Promise<Uint8Array[] | undefined> {
  const indexes = new Map<Extent, number>();
  const reads: ReturnType<typeof read>[] = [];
  for (const { source } of regions) {
    if (source === undefined || indexes.has(source.extent)) continue;
    indexes.set(source.extent, reads.length);
    reads.push(read(source.extent));
  }
  const found = await Promise.all(reads);
  return gatherRegions(regions, (extent) => found[indexes.get(extent) as number]);
}

function hasBytes(extent: Extent): extent is Extent & NumberedBlob {
  return extent.bytes !== undefined;
}
