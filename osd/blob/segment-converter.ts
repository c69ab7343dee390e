/**
 * Serves the blobs that an older build kept in segment files (`--blob-store files`), and moves them
 * to the partitions, one segment at a time (invariant R7). New blobs go to the partitions.
 */
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import {
  type BlobRange,
  type BlobSlice,
  type BlobStore,
  type NumberedBlob,
  sliceBlob,
} from "./blob-store.ts";
import { asReadError } from "./file-reader.ts";
import type { PartitionedBlobStore } from "./partitioned-blob-store.ts";
import type { SegmentIndex } from "./segment-index.ts";

/** Deletes wait while a batch moves. */
const BLOBS_PER_BATCH = 16;
const SEGMENTS_PER_PASS = 64;
const MIN_GARBAGE_SHARE = 0.12;

interface ConversionOptions {
  readonly log: Log;
  isUrgent(): boolean;
  hasSpaceFor(bytes: number): Promise<boolean>;
  throttle(): Promise<void>;
}

export class SegmentConverter implements BlobStore {
  readonly index: SegmentIndex;
  readonly #partitions: PartitionedBlobStore;
  readonly #onConverted: () => Promise<void>;
  readonly #lock = new SerialQueue();
  /** Segments with unreadable blobs. Repairing their objects deletes those blobs. */
  readonly #damaged = new Set<number>();
  #isConverted = false;

  constructor(index: SegmentIndex, target: PartitionedBlobStore, onConverted: () => Promise<void>) {
    this.index = index;
    this.#partitions = target;
    this.#onConverted = onConverted;
    target.receivesOldBlobs = true;
  }

  async read(number: number, slice?: BlobSlice): Promise<Uint8Array | undefined> {
    if (this.#isConverted) return await this.#partitions.read(number, slice);
    const bytes = await this.#readSegment(number).catch(async (error: unknown) => {
      // A failure may only mean that the blob has just moved, and its segment is gone.
      const moved = await this.#partitions.read(number);
      if (moved === undefined && !this.#isConverted) throw error;
      return moved;
    });
    return sliceBlob(bytes, slice) ?? (await this.#partitions.read(number, slice));
  }

  async write(blobs: readonly NumberedBlob[]): Promise<void> {
    await this.#partitions.write(blobs);
    if (this.#isConverted) return;
    // Journal replay writes a blob again because its copy in a segment may be torn.
    const old = await Promise.all(blobs.map(({ number }) => this.index.locate(number)));
    if (old.some(Boolean)) await this.#forget(blobs.map(({ number }) => number));
  }

  async delete(numbers: readonly number[]): Promise<void> {
    await this.#forget(numbers);
    await this.#partitions.delete(numbers);
  }

  async *list(range: BlobRange): AsyncIterable<number> {
    if (!this.#isConverted) yield* this.index.list("b", range.first, range.end);
    yield* this.#partitions.list(range);
  }

  async close(): Promise<void> {
    await this.#lock.drained;
    await Promise.all([this.index.store, this.#partitions].map((each) => each.close()));
  }

  /** Converts some of the remaining segments. Calls must not overlap. */
  convert(options: ConversionOptions): Promise<void> {
    return this.#runPass(options).catch((error: unknown) => {
      // The OSD must keep running until the index has identified the table that a restart repairs.
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
      options.log.warn("cannot convert segment files until their index is repaired", { error });
    });
  }

  async #runPass(options: ConversionOptions): Promise<void> {
    const { sizes, units } = this.index;
    const before = sizes.size;
    while (before - sizes.size < SEGMENTS_PER_PASS) {
      const segment = this.#select(options.isUrgent());
      if (segment === undefined) break;
      const liveBytes = units.get(segment)?.liveBytes ?? 0;
      if (liveBytes > 0 && !(await options.hasSpaceFor(liveBytes))) break;
      if (this.index.needsRebuild) await this.#lock.run(() => this.index.rebuild());
      else await this.#convertSegment(segment, options);
    }
    if (sizes.size < before) options.log.info(`converting segment files: ${sizes.size} left`);
    if (sizes.size > 0 || this.#isConverted || this.#partitions.isLegacyFormat) return;
    this.#isConverted = true;
    this.#partitions.receivesOldBlobs = false;
    await this.#lock.run(() => this.index.store.close().then(this.#onConverted));
  }

  /** Old blobs slow down lookups in legacy partitions, so only a lack of space moves them there. */
  #select(isUrgent: boolean): number | undefined {
    const { isLegacyFormat } = this.#partitions;
    const minShare = isLegacyFormat && !isUrgent ? 1 : MIN_GARBAGE_SHARE;
    for (const [segment] of this.index.units.byGarbageShare(minShare))
      if (!this.#damaged.has(segment)) return segment;
    for (const segment of isLegacyFormat ? [] : this.index.sizes.keys())
      if (!this.#damaged.has(segment)) return segment;
    return undefined;
  }

  async #convertSegment(segment: number, options: ConversionOptions): Promise<void> {
    const path = this.index.pathOf(segment);
    const isEmpty = () => this.index.units.get(segment)?.liveBytes === 0;
    let error = await this.#moveBlobs(segment, options);
    if (error === undefined && !isEmpty()) {
      await this.#lock.run(() => this.index.rebuild());
      error = await this.#moveBlobs(segment, options);
    }
    if (error !== undefined || !isEmpty()) {
      this.#damaged.add(segment);
      return options.log.warn(`keeping ${path} until a deep scrub repairs its objects`, { error });
    }
    await this.index.vfs.rm(path, { force: true });
    await this.#partitions.files.close(path);
    this.index.sizes.delete(segment);
    this.index.units.delete(segment);
  }

  /** Moves the readable blobs of a segment, and returns the error of an unreadable one. */
  async #moveBlobs(segment: number, { throttle }: ConversionOptions): Promise<Error | undefined> {
    const numbers: number[] = [];
    for await (const number of this.index.list("s", segment, segment + 1)) numbers.push(number);
    let error: Error | undefined;
    const moveBatch = async (): Promise<void> => {
      const blobs: NumberedBlob[] = [];
      for (const number of numbers.splice(0, BLOBS_PER_BATCH)) {
        try {
          const bytes = await this.#readSegment(number);
          if (bytes !== undefined) blobs.push({ number, bytes });
        } catch (cause) {
          error = asReadError(cause);
        }
      }
      await this.#partitions.write(blobs);
      await this.index.update(blobs.map(({ number }) => number));
    };
    while (numbers.length > 0) {
      await this.#lock.run(moveBatch);
      await throttle();
    }
    return error;
  }

  async #readSegment(number: number): Promise<Uint8Array | undefined> {
    const at = await this.index.locate(number);
    if (at === undefined) return undefined;
    if (at === "corrupt")
      throw new ClusterError("STORE_CORRUPT", `cannot read the location of extent ${number}`);
    return await this.#partitions.files.read(this.index.pathOf(at.segment), at.offset, at.length);
  }

  async #forget(numbers: readonly number[]): Promise<void> {
    if (this.#isConverted) return;
    for (const old of await this.#lock.run(() => this.index.update(numbers))) {
      if (old === "corrupt") this.#damaged.clear();
      else if (old !== undefined) this.#damaged.delete(old.segment);
    }
  }
}
