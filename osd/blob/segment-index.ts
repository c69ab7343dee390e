/**
 * The index of the blobs in segment files, in a checksummed database.
 *
 *   "b" | u64 blob                  location of the blob
 *   "c"                             checkpoint: the log is indexed up to this position
 *   "s" | u64 segment | u64 blob    empty; lists a segment's blobs for the cleaner
 *   "u" | u64 segment               live and total bytes; used to pick segments to clean
 *
 * A lost or stale location makes a read fail its checksum, like any damaged blob. The "s" and "u"
 * records are derived from the locations, and the cleaner trusts them only if they agree.
 */
import { concatBytes, EMPTY_BYTES, utf8 } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { END_KEY } from "../../cluster/kv/level-store.ts";
import type { ScanOptions, Write } from "../../cluster/kv/store.ts";
import {
  decode,
  encode,
  optional,
  record,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord, versioned } from "../../cluster/wire/versioned.ts";
import type { BlobRange } from "./blob-store.ts";
import { BLOB_KEY_SIZE, blobKey, decodeBlobKey } from "./kv-blob-store.ts";

const LOCATIONS = utf8("b");
const CHECKPOINT_KEY = utf8("c");
const MEMBERS = utf8("s");
const USAGE = utf8("u");
const WRITES_PER_BATCH = 10_000;
const DURABLE = { durable: true };

export const logPosition = versioned(1, record({ segment: u53, offset: u53 }));
export type LogPosition = TypeOf<typeof logPosition>;
const locationRecord = versioned(1, record({ segment: u53, offset: u53, length: u32 }));
export type BlobLocation = TypeOf<typeof locationRecord>;
const usageRecord = extendedRecord({ liveBytes: u53 }, { diskBytes: optional(u53) });

/** A blob's new location, or undefined to delete the blob. */
export type LocationChange = readonly [number: number, location: BlobLocation | undefined];

export class SegmentIndex {
  readonly #store: ChecksummedStore;
  readonly #liveBytes = new Map<number, number>();

  constructor(store: ChecksummedStore) {
    this.#store = store;
  }

  /** Loads the usage records. Returns the size that each segment had at its last update. */
  async load(): Promise<Map<number, number>> {
    const sizes = new Map<number, number>();
    for await (const [key, record] of this.#store.iterateLenient({ gte: USAGE })) {
      // A segment with a corrupt record looks empty, so the cleaner rewrites it.
      if (record === undefined) continue;
      const segment = numberOf(key);
      const { liveBytes, diskBytes } = decode(usageRecord, record);
      this.#liveBytes.set(segment, liveBytes);
      if (diskBytes !== undefined) sizes.set(segment, diskBytes);
    }
    return sizes;
  }

  /** Without a checkpoint, replay covers every segment. Deleted blobs then return as orphans. */
  async readCheckpoint(): Promise<LogPosition> {
    const record = await this.#store.get(CHECKPOINT_KEY).catch(ignoreCorruption);
    return record instanceof Uint8Array ? decode(logPosition, record) : { segment: 0, offset: 0 };
  }

  /** False if the segment's usage record is missing or corrupt. */
  isKnownEmpty(segment: number): boolean {
    return this.#liveBytes.get(segment) === 0;
  }

  /** Like `listSegment`, but reads all locations instead of the derived records. */
  async searchSegment(segment: number): Promise<number[]> {
    const numbers: number[] = [];
    for await (const [number, location] of this.#scanLocations()) {
      if (location.segment === segment) numbers.push(number);
    }
    return numbers;
  }

  /** Derives the member and usage records again. No other call may run meanwhile. */
  async rebuild(): Promise<void> {
    for (const segment of this.#liveBytes.keys()) this.#liveBytes.set(segment, 0);
    const writes: Write[] = [];
    const add = async (write: Write): Promise<void> => {
      writes.push(write);
      if (writes.length === WRITES_PER_BATCH) await this.#store.batch(writes.splice(0), DURABLE);
    };
    for await (const [number, { segment, length }] of this.#scanLocations()) {
      this.#liveBytes.set(segment, this.liveBytes(segment) + length);
      await add(put(memberKey(segment, number), EMPTY_BYTES));
    }
    for (const [segment, liveBytes] of this.#liveBytes) {
      await add(put(keyOf(USAGE, segment), encode(usageRecord, { liveBytes })));
    }
    await this.#store.batch(writes, DURABLE);
  }

  liveBytes(segment: number): number {
    return this.#liveBytes.get(segment) ?? 0;
  }

  diskBytes(): Promise<number> {
    return this.#store.approximateSize(EMPTY_BYTES, END_KEY);
  }

  async locate(number: number): Promise<BlobLocation | undefined> {
    const key = keyOf(LOCATIONS, number);
    const { getNow } = this.#store;
    const record = getNow === undefined ? await this.#store.get(key) : getNow(key);
    return record && decode(locationRecord, record);
  }

  list({ first, end }: BlobRange): AsyncIterable<number> {
    return this.#scanNumbers({ gte: keyOf(LOCATIONS, first), lt: keyOf(LOCATIONS, end) });
  }

  /** Lists a segment's blobs. After corruption, this may include blobs that have left it. */
  async listSegment(segment: number): Promise<number[]> {
    const numbers: number[] = [];
    const range = { gte: keyOf(MEMBERS, segment), lt: keyOf(MEMBERS, segment + 1) };
    for await (const number of this.#scanNumbers(range)) numbers.push(number);
    return numbers;
  }

  /** Applies the changes atomically and durably, and returns their segments. Calls must not overlap. */
  async update(
    changes: readonly LocationChange[],
    sizes: ReadonlyMap<number, number>,
    checkpoint?: LogPosition,
  ): Promise<number[]> {
    const oldLocations = await this.#locateMany(changes.map(([number]) => number));
    const writes: Write[] = [];
    const usage = new Map<number, number>();
    const addUsage = (segment: number, bytes: number): void => {
      // Too low a count proves that the record was lost or stale, so it must not end up as zero.
      const liveBytes = (usage.get(segment) ?? this.liveBytes(segment)) + bytes;
      usage.set(segment, liveBytes < 0 ? 1 : liveBytes);
    };
    for (const [at, [number, location]] of changes.entries()) {
      const old = oldLocations[at];
      if (old !== undefined && old !== "corrupt") {
        writes.push(remove(memberKey(old.segment, number)));
        addUsage(old.segment, -old.length);
      }
      if (location !== undefined) {
        writes.push(put(keyOf(LOCATIONS, number), encode(locationRecord, location)));
        writes.push(put(memberKey(location.segment, number), EMPTY_BYTES));
        addUsage(location.segment, location.length);
      } else if (old !== undefined) writes.push(remove(keyOf(LOCATIONS, number)));
    }
    for (const [segment, liveBytes] of usage) {
      const diskBytes = sizes.get(segment);
      writes.push(put(keyOf(USAGE, segment), encode(usageRecord, { liveBytes, diskBytes })));
    }
    if (checkpoint !== undefined) writes.push(put(CHECKPOINT_KEY, encode(logPosition, checkpoint)));
    if (writes.length > 0) await this.#store.batch(writes, DURABLE);
    for (const [segment, liveBytes] of usage) this.#liveBytes.set(segment, liveBytes);
    return [...usage.keys()];
  }

  /** Deletes the remaining records of a segment that holds no blobs. */
  async dropSegment(segment: number): Promise<void> {
    const members = (await this.listSegment(segment)).map((number) => memberKey(segment, number));
    await this.#store.batch([...members, keyOf(USAGE, segment)].map(remove), DURABLE);
    this.#liveBytes.delete(segment);
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  /** Tolerates corrupt records, because repairing an object deletes its blobs. */
  async #locateMany(numbers: readonly number[]): Promise<(BlobLocation | "corrupt" | undefined)[]> {
    try {
      const records = await this.#store.getMany(numbers.map((number) => keyOf(LOCATIONS, number)));
      return records.map((record) => record && decode(locationRecord, record));
    } catch (error) {
      ignoreCorruption(error);
      return Promise.all(numbers.map((number) => this.locate(number).catch(ignoreCorruption)));
    }
  }

  /** Skips corrupt records, whose keys may be wrong too. */
  async *#scanLocations(): AsyncIterable<[number, BlobLocation]> {
    const range = { gte: LOCATIONS, lt: CHECKPOINT_KEY };
    for await (const [key, record] of this.#store.iterateLenient(range)) {
      if (record !== undefined) yield [numberOf(key), decode(locationRecord, record)];
    }
  }

  async *#scanNumbers(range: ScanOptions): AsyncIterable<number> {
    for await (const [key] of this.#store.iterateLenient(range)) {
      if (key.byteLength > BLOB_KEY_SIZE) yield numberOf(key);
    }
  }
}

function ignoreCorruption(error: unknown): "corrupt" {
  if (isClusterError(error, "STORE_CORRUPT")) return "corrupt";
  throw error;
}

function keyOf(prefix: Uint8Array, number: number): Uint8Array {
  return concatBytes(prefix, blobKey(number));
}

function memberKey(segment: number, number: number): Uint8Array {
  return concatBytes(MEMBERS, blobKey(segment), blobKey(number));
}

/** Decodes the number that ends a key. */
function numberOf(key: Uint8Array): number {
  return decodeBlobKey(key.subarray(-BLOB_KEY_SIZE));
}

function put(key: Uint8Array, value: Uint8Array): Write {
  return { type: "put", key, value };
}

function remove(key: Uint8Array): Write {
  return { type: "delete", key };
}
