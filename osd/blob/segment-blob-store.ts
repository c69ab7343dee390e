/**
 * A blob store that keeps large blobs in append-only segment files and only their locations in a
 * database (key-value separation, as in WiscKey). Small blobs go to another blob store.
 *
 * A write costs one sync, that of the log (segment-log.ts). Locations reach the index later, in a
 * checkpoint (segment-index.ts). A delete only updates the index; `clean` frees the space by moving
 * a segment's live blobs to the end of the log and removing the segment (invariant R7).
 */
import { ClusterError } from "../../cluster/base/error.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import type { BlobRange, BlobStore, NumberedBlob } from "./blob-store.ts";
import {
  asReadError,
  type CleanableStore,
  type CleanOptions,
  UsageTable,
} from "./cleanable-store.ts";
import { ReadTracker } from "./read-tracker.ts";
import type { SegmentFiles } from "./segment-files.ts";
import { type LocationChange, SegmentIndex } from "./segment-index.ts";
import { SegmentLog } from "./segment-log.ts";

/** Smaller blobs are cheaper to keep in a database than to index and read separately. */
export const MIN_SEGMENT_BLOB_BYTES = 16 << 10;
/** Writes wait for a checkpoint once this many blobs are unindexed. Bounds replay at startup. */
export const MAX_UNINDEXED_BLOBS = 512;
/** Blobs that the cleaner moves per batch. Each batch blocks deletes and checkpoints. */
const BLOBS_PER_RELOCATION = 16;

export interface SegmentBlobStoreOptions {
  readonly smallBlobs: BlobStore;
  readonly index: KvStore;
  /** Set after a file repair, which may have dropped records of the index. */
  readonly isIndexRepaired?: boolean;
  readonly files: SegmentFiles;
  readonly segmentBytes?: number;
  /** Used in error messages, for example "the segment index in /var/lib/kelp/osd.3". */
  readonly name: string;
}

export interface SegmentUsage {
  readonly segment: number;
  readonly diskBytes: number;
  readonly liveBytes: number;
}

export class SegmentBlobStore implements BlobStore, CleanableStore<number> {
  readonly units = new UsageTable<number>();
  readonly #smallBlobs: BlobStore;
  readonly #files: SegmentFiles;
  readonly #index: SegmentIndex;
  readonly #log: SegmentLog;
  readonly #readTracker = new ReadTracker();
  readonly #indexChanges = new SerialQueue();
  #failure: { readonly error: unknown } | undefined;
  #closed: Promise<void> | undefined;

  private constructor(options: SegmentBlobStoreOptions, index: SegmentIndex, log: SegmentLog) {
    this.#smallBlobs = options.smallBlobs;
    this.#files = options.files;
    this.#index = index;
    this.#log = log;
    this.#updateUnits(log.sizes.keys());
  }

  /** On success the store takes ownership of its components; on failure the caller closes them. */
  static async open(options: SegmentBlobStoreOptions): Promise<SegmentBlobStore> {
    const { name, files, segmentBytes, isIndexRepaired = false } = options;
    const remedy = "recover this OSD from its peers";
    const index = new SegmentIndex(
      await openChecksummedStore(options.index, {
        name,
        remedy,
        hasRepairedFiles: isIndexRepaired,
      }),
    );
    const sizes = await index.load();
    if (isIndexRepaired) await index.rebuild();
    const log = await SegmentLog.open(files, await index.readCheckpoint(), sizes, segmentBytes);
    return new SegmentBlobStore(options, index, log);
  }

  async read(number: number): Promise<Uint8Array | undefined> {
    this.#requireOpen();
    const group = this.#readTracker.begin();
    try {
      const location = this.#log.unindexed.get(number) ?? (await this.#index.locate(number));
      if (location === undefined) return await this.#smallBlobs.read(number);
      return await this.#files.read(location.segment, location.offset, location.length);
    } finally {
      this.#readTracker.end(group);
    }
  }

  write(blobs: readonly NumberedBlob[]): Promise<void> {
    return this.#mutate(async () => {
      const large = blobs.filter(isLarge);
      const small = blobs.filter((blob) => !isLarge(blob));
      await Promise.all([
        large.length > 0 && this.#append(large),
        small.length > 0 && this.#smallBlobs.write(small),
      ]);
      if (this.#log.unindexed.size < MAX_UNINDEXED_BLOBS || this.#closed !== undefined) return;
      await this.#withIndexLock(() => this.#checkpoint(MAX_UNINDEXED_BLOBS));
    });
  }

  delete(numbers: readonly number[], options: { readonly durable: boolean }): Promise<void> {
    return this.#mutate(async () => {
      const deleteLarge = async (): Promise<void> => {
        // Move the checkpoint past the blobs first, or replay would resurrect them.
        await this.#checkpoint();
        await this.#updateIndex(numbers.map((number) => [number, undefined]));
      };
      await Promise.all([
        this.#withIndexLock(deleteLarge),
        this.#smallBlobs.delete(numbers, options),
      ]);
    });
  }

  async *list(range: BlobRange): AsyncIterable<number> {
    await this.#indexAll();
    yield* mergeAscending(this.#index.list(range), this.#smallBlobs.list(range));
  }

  /** Reports all segments by default. Bytes that a crash left unreferenced are not live. */
  usage(segments: Iterable<number> = this.#log.sizes.keys()): SegmentUsage[] {
    const unindexedBytes = new Map<number, number>();
    for (const { segment, length } of this.#log.unindexed.values()) {
      unindexedBytes.set(segment, (unindexedBytes.get(segment) ?? 0) + length);
    }
    return Array.from(segments, (segment) => {
      const diskBytes = this.#log.sizes.get(segment) ?? 0;
      const liveBytes = this.#index.liveBytes(segment) + (unindexedBytes.get(segment) ?? 0);
      return { segment, diskBytes, liveBytes: Math.min(liveBytes, diskBytes) };
    });
  }

  /** Returns the disk space of the segments and their index, without the small blobs. */
  async diskBytes(): Promise<number> {
    return (await this.#index.diskBytes()) + this.units.liveBytes + this.units.garbageBytes;
  }

  async clean(segment: number, options: CleanOptions = {}): Promise<ClusterError | undefined> {
    await this.#mutate(() => this.#log.seal(segment));
    await this.#indexAll();
    let error = await this.#relocateAll(segment, this.#index.listSegment(segment), options);
    if (error === undefined && !this.#index.isKnownEmpty(segment)) {
      error = await this.#relocateAll(segment, this.#index.searchSegment(segment), options);
    }
    if (error !== undefined) return error;
    await this.#readTracker.waitForEarlierReads();
    await this.#withIndexLock(async () => {
      await this.#index.dropSegment(segment);
      await this.#files.remove(segment);
    });
    this.#log.sizes.delete(segment);
    this.units.delete(segment);
    return undefined;
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    await this.#indexChanges.drained;
    await this.#log.close();
    await Promise.all([this.#index.close(), this.#smallBlobs.close(), this.#files.close()]);
  }

  async #relocateAll(
    segment: number,
    listing: Promise<number[]>,
    { onCopied }: CleanOptions,
  ): Promise<ClusterError | undefined> {
    const numbers = await listing.catch(asReadError);
    if (numbers instanceof ClusterError) return numbers;
    for (let from = 0; from < numbers.length; from += BLOBS_PER_RELOCATION) {
      const batch = numbers.slice(from, from + BLOBS_PER_RELOCATION);
      const copied = await this.#withIndexLock(() => this.#relocate(segment, batch));
      if (copied instanceof ClusterError) return copied;
      if (copied > 0) await onCopied?.(copied);
    }
    return undefined;
  }

  /** Returns the bytes copied. Needs the index lock, so that no blob is deleted while it moves. */
  async #relocate(segment: number, numbers: readonly number[]): Promise<ClusterError | number> {
    const readIfLive = async (number: number): Promise<NumberedBlob[]> => {
      const location = await this.#index.locate(number);
      if (location?.segment !== segment) return [];
      return [{ number, bytes: await this.#files.read(segment, location.offset, location.length) }];
    };
    const live = await Promise.all(numbers.map(readIfLive)).catch(asReadError);
    if (live instanceof ClusterError) return live;
    const copy = async ({ number, bytes }: NumberedBlob): Promise<LocationChange> => [
      number,
      await this.#log.appendCopy(bytes),
    ];
    await this.#updateIndex(await Promise.all(live.flat().map(copy)));
    return live.flat().reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  }

  /** Indexes the unindexed blobs if there are at least `minBlobs`. Needs the index lock. */
  async #checkpoint(minBlobs = 1): Promise<void> {
    const { unindexed, end } = this.#log;
    if (unindexed.size < minBlobs) return;
    const changes = [...unindexed];
    const segments = await this.#index.update(changes, this.#log.sizes, end);
    for (const [number, location] of changes) {
      if (unindexed.get(number) === location) unindexed.delete(number);
    }
    this.#updateUnits(segments);
  }

  async #append(blobs: readonly NumberedBlob[]): Promise<void> {
    this.#updateUnits([(await this.#log.append(blobs)).segment]);
  }

  async #updateIndex(changes: readonly LocationChange[]): Promise<void> {
    this.#updateUnits(await this.#index.update(changes, this.#log.sizes));
  }

  #updateUnits(segments: Iterable<number>): void {
    for (const { segment, diskBytes, liveBytes } of this.usage(segments)) {
      if (!this.#log.sizes.has(segment)) continue;
      this.units.set(segment, { liveBytes, garbageBytes: diskBytes - liveBytes });
    }
  }

  #indexAll(): Promise<void> {
    return this.#withIndexLock(() => this.#checkpoint());
  }

  /** Serializes changes to the index. Appends and reads do not take this lock. */
  #withIndexLock<T>(work: () => Promise<T>): Promise<T> {
    return this.#indexChanges.run(() => this.#recordFailure(work));
  }

  async #mutate(work: () => Promise<void>): Promise<void> {
    this.#requireOpen();
    await this.#recordFailure(work);
  }

  /** After a failed change, the state of the disk is unknown (invariant R5). */
  async #recordFailure<T>(work: () => Promise<T>): Promise<T> {
    if (this.#failure !== undefined) throw this.#failure.error;
    try {
      return await work();
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  #requireOpen(): void {
    if (this.#closed === undefined) return;
    throw new ClusterError("STORE_CLOSED", "the blob store is closed");
  }
}

function isLarge({ bytes }: NumberedBlob): boolean {
  return bytes.byteLength >= MIN_SEGMENT_BLOB_BYTES;
}

async function* mergeAscending(
  left: AsyncIterable<number>,
  right: AsyncIterable<number>,
): AsyncIterable<number> {
  const others = right[Symbol.asyncIterator]();
  try {
    let other = await others.next();
    for await (const number of left) {
      for (; !other.done && other.value < number; other = await others.next()) yield other.value;
      yield number;
    }
    for (; !other.done; other = await others.next()) yield other.value;
  } finally {
    await others.return?.();
  }
}
