/**
 * The index of the blobs in segment files, in a checksummed database.
 *
 *   "b" | u64 blob                  location of the blob
 *   "c"                             checkpoint: the log is indexed up to this position
 *   "s" | u64 segment | u64 blob    empty; lists a segment's blobs for the cleaner
 *   "u" | u64 segment               live bytes of the segment; used to pick segments to clean
 */
import { concatBytes, EMPTY_BYTES, utf8 } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { END_KEY } from "../../cluster/kv/level-store.ts";
import type { ScanOptions, Write } from "../../cluster/kv/store.ts";
import { decode, encode, record, type TypeOf, u32, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BlobRange } from "./blob-store.ts";
import { BLOB_KEY_SIZE, blobKey, decodeBlobKey } from "./kv-blob-store.ts";

const LOCATIONS = utf8("b");
const CHECKPOINT_KEY = utf8("c");
const MEMBERS = utf8("s");
const USAGE = utf8("u");
const DURABLE = { durable: true };

export const logPosition = versioned(1, record({ segment: u53, offset: u53 }));
export type LogPosition = TypeOf<typeof logPosition>;
const locationRow = versioned(1, record({ segment: u53, offset: u53, length: u32 }));
export type BlobLocation = TypeOf<typeof locationRow>;
const usageRow = versioned(1, record({ liveBytes: u53 }));

/** A blob's new location, or undefined to delete the blob. */
export type LocationChange = readonly [number: number, location: BlobLocation | undefined];

export class SegmentIndex {
  readonly #store: ChecksummedStore;
  readonly #liveBytes = new Map<number, number>();

  private constructor(store: ChecksummedStore) {
    this.#store = store;
  }

  static async open(store: ChecksummedStore): Promise<SegmentIndex> {
    const index = new SegmentIndex(store);
    for await (const [key, row] of store.iterateLenient({ gte: USAGE })) {
      // A segment with a corrupt record looks empty, so the cleaner rewrites it.
      if (row !== undefined) index.#liveBytes.set(numberOf(key), decode(usageRow, row).liveBytes);
    }
    return index;
  }

  async readCheckpoint(): Promise<LogPosition> {
    const row = await this.#store.get(CHECKPOINT_KEY);
    return row === undefined ? { segment: 0, offset: 0 } : decode(logPosition, row);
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
    const row = getNow === undefined ? await this.#store.get(key) : getNow(key);
    return row && decode(locationRow, row);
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

  /** Applies the changes atomically and durably. Calls must not overlap. */
  async update(changes: readonly LocationChange[], checkpoint?: LogPosition): Promise<void> {
    const oldLocations = await this.#locateMany(changes.map(([number]) => number));
    const writes: Write[] = [];
    const usage = new Map<number, number>();
    const addUsage = (segment: number, bytes: number): void => {
      usage.set(segment, Math.max(0, (usage.get(segment) ?? this.liveBytes(segment)) + bytes));
    };
    for (const [at, [number, location]] of changes.entries()) {
      const old = oldLocations[at];
      if (old !== undefined && old !== "corrupt") {
        writes.push(remove(memberKey(old.segment, number)));
        addUsage(old.segment, -old.length);
      }
      if (location !== undefined) {
        writes.push(put(keyOf(LOCATIONS, number), encode(locationRow, location)));
        writes.push(put(memberKey(location.segment, number), EMPTY_BYTES));
        addUsage(location.segment, location.length);
      } else if (old !== undefined) writes.push(remove(keyOf(LOCATIONS, number)));
    }
    for (const [segment, liveBytes] of usage) {
      writes.push(put(keyOf(USAGE, segment), encode(usageRow, { liveBytes })));
    }
    if (checkpoint !== undefined) writes.push(put(CHECKPOINT_KEY, encode(logPosition, checkpoint)));
    if (writes.length > 0) await this.#store.batch(writes, DURABLE);
    for (const [segment, liveBytes] of usage) this.#liveBytes.set(segment, liveBytes);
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
      const rows = await this.#store.getMany(numbers.map((number) => keyOf(LOCATIONS, number)));
      return rows.map((row) => row && decode(locationRow, row));
    } catch (error) {
      ignoreCorruption(error);
      return Promise.all(numbers.map((number) => this.locate(number).catch(ignoreCorruption)));
    }
  }

  async *#scanNumbers(range: ScanOptions): AsyncIterable<number> {
    for await (const [key] of this.#store.iterateLenient(range)) yield numberOf(key);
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
