/**
 * Reads and writes extents on a blob store, adding checksums (invariant D4), caching and
 * read-modify-write. Extents are immutable, so reads take no locks. An extent that has not been
 * written yet is served from memory.
 */

import { concatBytes } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { CHECKSUM_BLOCK_SIZE, cacheChecksum, freshXxh64 } from "../../cluster/wire/checksum.ts";
import { sharePayload } from "../../cluster/wire/payload-pool.ts";
import type { BlobStore, NumberedBlob } from "../blob/blob-store.ts";
import type { WritePacer } from "./cleaner.ts";
import {
  type Chunk,
  type Extent,
  type ExtentSlice,
  findRegions,
  gatherRegions,
  memorySlice,
  type PartialExtentWrite,
  type Region,
  setExtentBytes,
} from "./object-data.ts";
import type { ReadMode } from "./object-store.ts";
import { alignToParts, MAX_PARTIAL_READ_BYTES, verifyParts } from "./part-checksums.ts";

/** Size of one blob store write. Further writes queue up while one is being synced. */
const BATCH_BYTES = 1 << 20;
/** Extents up to this size are cached with their object's head after a read. */
const MAX_CACHED_BYTES = 16 << 10;

/** A region that starts its extent, and is one checksum block of a payload. */
type BlockRegion = Region & { readonly source: ExtentSlice };

export class ExtentStore {
  readonly #blobs: BlobStore;
  readonly #pacer: WritePacer | undefined;
  /**
   * The last large extent read. It is kept because operation planning reads an extent just before
   * the store merges its chunk.
   */
  #lastRead: { readonly extent: Extent; readonly bytes: Uint8Array } | undefined;

  constructor(blobs: BlobStore, pacer?: WritePacer) {
    this.#pacer = pacer;
    this.#blobs = blobs;
  }

  /**
   * Returns undefined if the extent is missing or corrupt. Set `bypassCache` only for an extent
   * that has been written.
   */
  async read(extent: Extent, bypassCache = false): Promise<Uint8Array | undefined> {
    await extent.pendingRead;
    if (extent.bytes !== undefined && !bypassCache) return shareWithReader(extent.bytes);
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
    mode?: ReadMode,
  ): Promise<readonly Uint8Array[] | "corrupt"> {
    const regions = findRegions(extentMap, offset, end);
    if (mode !== "stored" && end - offset <= MAX_PARTIAL_READ_BYTES && regions.some(hasStoredParts))
      return (await this.#readPartially(regions, offset, end)) ?? "corrupt";
    const isBlock = (region: Region, at: number): region is BlockRegion =>
      region.offset === region.source?.offset &&
      region.offset === offset + at * CHECKSUM_BLOCK_SIZE;
    if (mode === "unverified" && regions.every(isBlock)) {
      const parts = await Promise.all(regions.map((region) => this.#readUnverified(region)));
      return parts.every((part) => part !== undefined) ? parts : "corrupt";
    }
    return (await readRegions(regions, (each) => this.read(each, mode === "stored"))) ?? "corrupt";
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
      batch.push({ number: extent.number, bytes: extent.bytes, crc: extent.partCrcs?.at(-1) });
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

  /** Like `readRegions`, but fetches only the parts of each extent that overlap [offset, end). */
  async #readPartially(regions: readonly Region[], offset: number, end: number) {
    const sources = [...new Set(regions.map(({ source }) => source))];
    const loaded = await Promise.all(sources.map((each) => each && this.#load(each, offset, end)));
    const inMemory = regions.map((region) => ({
      ...region,
      source: loaded[sources.indexOf(region.source)],
    }));
    return gatherRegions(inMemory, ({ bytes }) => bytes);
  }

  /** Returns a slice with verified bytes. Its extent has no bytes if the stored one is corrupt. */
  async #load(source: ExtentSlice, offset: number, end: number): Promise<ExtentSlice> {
    const { extent } = source;
    if (hasStoredParts({ source })) {
      const until = Math.min(end - source.offset, source.length);
      const slice = alignToParts(Math.max(0, offset - source.offset), until);
      const bytes = await this.#blobs.read(extent.number, slice).catch(asMissing);
      const isComplete = bytes !== undefined && slice.start + bytes.byteLength >= until;
      if (isComplete && verifyParts(extent.partCrcs ?? [], slice, bytes))
        return memorySlice(source.offset + slice.start, bytes);
    }
    // After a mismatch, the checksum of the whole extent decides (invariant D20).
    const whole = await this.read(extent);
    return whole === undefined ? source : memorySlice(source.offset, whole);
  }

  /** Makes the frame encoder send a whole extent with its stored checksum (invariant D18). */
  async #readUnverified({ source, length }: BlockRegion): Promise<Uint8Array | undefined> {
    const { extent } = source;
    if (length === source.length && length > MAX_CACHED_BYTES) {
      await extent.pendingRead;
      if (extent.bytes !== undefined) return shareWithReader(extent.bytes).subarray(0, length);
      const bytes = await this.#blobs.read(extent.number).catch(asMissing);
      // A truncated object still has the whole extent, and the checksum covers all of it.
      if (bytes?.length === length && cacheChecksum(bytes, extent.checksum)) return bytes;
    }
    return (await this.read(extent))?.subarray(0, length);
  }

  async #readOnce({ number, checksum }: Extent): Promise<Uint8Array | undefined> {
    const bytes = await this.#blobs.read(number).catch(asMissing);
    return bytes !== undefined && freshXxh64(bytes) === checksum ? bytes : undefined;
  }
}

/** An unwritten extent is a view of a write's payload, which the reader may outlast (invariant R19). */
function shareWithReader(bytes: Uint8Array): Uint8Array {
  sharePayload(bytes);
  return bytes;
}

/** Treats an I/O error as corruption, so that the object is repaired from a peer. */
function asMissing(error: unknown): undefined {
  if (!isClusterError(error, "STORE_FAILED") && !isClusterError(error, "STORE_CORRUPT"))
    throw error;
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

/** Whether the region's extent has part checksums, and must be read from the blob store. */
function hasStoredParts({ source }: Pick<Region, "source">): boolean {
  const extent = source?.extent;
  return extent?.partCrcs !== undefined && !extent.bytes && !extent.pendingRead;
}

function hasBytes(extent: Extent): extent is Extent & NumberedBlob {
  return extent.bytes !== undefined;
}
