/**
 * The index of an older store's segment files (segment-converter.ts), in a checksummed database.
 * It stays valid for the build that wrote it, to which the OSD may be rolled back.
 *
 *   "b" | u64 blob                  location of the blob
 *   "c"                             checkpoint: the segments are indexed up to this position
 *   "s" | u64 segment | u64 blob    empty; derived from the locations
 *   "u" | u64 segment               live and total bytes; derived from the locations
 */
import { concatBytes, EMPTY_BYTES, utf8 } from "../../cluster/base/bytes.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { verifyChecksum } from "../../cluster/kv/record-checksum.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { Vfs } from "../../cluster/kv/vfs.ts";
import {
  type Codec,
  decode,
  encode,
  list,
  optional,
  record,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord, versioned } from "../../cluster/wire/versioned.ts";
import { asReadError, type FileReader } from "./file-reader.ts";
import { BLOB_KEY_SIZE, blobKey, decodeBlobKey } from "./kv-blob-store.ts";
import { UsageTable } from "./usage-table.ts";

const WRITES_PER_BATCH = 10_000;
const DURABLE = { durable: true };

const logPosition = versioned(1, record({ segment: u53, offset: u53 }));
const locationRecord = versioned(1, record({ segment: u53, offset: u53, length: u32 }));
const usageRecord = extendedRecord({ liveBytes: u53 }, { diskBytes: optional(u53) });
const groupBlobs = list(record({ number: u53, offset: u53, length: u32 }), { max: 1 << 24 });
const groupHeader = versioned(1, record({ payloadBytes: u53, blobs: groupBlobs }));

type BlobLocation = Readonly<Record<"segment" | "offset" | "length", number>>;

/** Calls that change the index must not overlap. */
export class SegmentIndex {
  /** The size of each segment file, oldest first. */
  readonly sizes = new Map<number, number>();
  readonly units = new UsageTable<number>();
  readonly store: ChecksummedStore;
  readonly vfs: Vfs;
  readonly #directory: string;
  /** Whether the derived records may be incomplete. */
  needsRebuild = false;

  constructor(store: ChecksummedStore, directory: string, vfs: Vfs) {
    this.store = store;
    this.vfs = vfs;
    this.#directory = directory;
  }

  pathOf(segment: number): string {
    return `${this.#directory}/${String(segment).padStart(10, "0")}.seg`;
  }

  /** Indexes the blobs after the checkpoint. If that is lost, deleted blobs return as orphans. */
  async load(files: FileReader): Promise<void> {
    const stored = await this.#read(keyOf("c"), logPosition);
    const from = stored === "corrupt" ? undefined : stored;
    for (const segment of await listSegments(this.#directory, this.vfs)) {
      const found = await this.#read(keyOf("u", segment), usageRecord);
      const usage = found === "corrupt" ? undefined : found;
      const isIndexed = from !== undefined && segment < from.segment;
      const knownSize = isIndexed ? usage?.diskBytes : undefined;
      const size = knownSize || (await this.vfs.stat(this.pathOf(segment))).size;
      this.sizes.set(segment, size);
      this.#setUsage(segment, usage?.liveBytes ?? 0);
      const isNew = from !== undefined && segment > from.segment;
      if (usage === undefined && !isNew) this.needsRebuild = true;
      if (isIndexed) continue;
      const start = segment === from?.segment ? from.offset : 0;
      const blobs = await this.#readHeaders(files, segment, start, size);
      const checkpoint = encode(logPosition, { segment: segment + 1, offset: 0 });
      await this.update([...blobs.keys()], blobs, [put(keyOf("c"), checkpoint)]);
    }
  }

  locate(number: number): Promise<BlobLocation | "corrupt" | undefined> {
    return this.#read(keyOf("b", number), locationRecord);
  }

  /** Lists the blobs in a range of blob numbers ("b") or of segments ("s"). */
  async *list(kind: "b" | "s", first: number, end: number): AsyncIterable<number> {
    const range = { gte: keyOf(kind, first), lt: keyOf(kind, end) };
    for await (const [key] of this.store.iterateLenient(range))
      if (key.byteLength > BLOB_KEY_SIZE) yield decodeBlobKey(key.subarray(-BLOB_KEY_SIZE));
  }

  /** Durably removes the blobs' locations and adds new ones. Returns the removed locations. */
  async update(
    numbers: readonly number[],
    added?: Map<number, BlobLocation>,
    writes: Write[] = [],
  ) {
    const distinct = [...new Set(numbers)];
    const removed = await Promise.all(distinct.map((number) => this.locate(number)));
    const addUsage = (segment: number, bytes: number) =>
      this.#setUsage(segment, (this.units.get(segment)?.liveBytes ?? 0) + bytes);
    for (const [at, number] of distinct.entries()) {
      const old = removed[at];
      if (old !== undefined) writes.push({ type: "delete", key: keyOf("b", number) });
      if (old === undefined || old === "corrupt") continue;
      writes.push({ type: "delete", key: keyOf("s", old.segment, number) });
      writes.push(addUsage(old.segment, -old.length));
    }
    for (const [number, location] of added ?? []) {
      writes.push(put(keyOf("b", number), encode(locationRecord, location)));
      writes.push(put(keyOf("s", location.segment, number), EMPTY_BYTES));
      writes.push(addUsage(location.segment, location.length));
    }
    if (writes.length > 0) await this.store.batch(writes, DURABLE);
    return removed;
  }

  /** Derives the "s" and "u" records again. */
  async rebuild(): Promise<void> {
    const liveBytes = new Map<number, number>();
    const writes: Write[] = [];
    const range = { gte: keyOf("b"), lt: keyOf("c") };
    for await (const [key, value] of this.store.iterateLenient(range)) {
      if (value === undefined) continue;
      const { segment, length } = decode(locationRecord, value);
      liveBytes.set(segment, (liveBytes.get(segment) ?? 0) + length);
      writes.push(put(keyOf("s", segment, decodeBlobKey(key.subarray(1))), EMPTY_BYTES));
      if (writes.length === WRITES_PER_BATCH) await this.store.batch(writes.splice(0), DURABLE);
    }
    for (const each of this.sizes.keys())
      writes.push(this.#setUsage(each, liveBytes.get(each) ?? 0));
    await this.store.batch(writes, DURABLE);
    this.needsRebuild = false;
  }

  async #read<T>(key: Uint8Array, codec: Codec<T>): Promise<T | "corrupt" | undefined> {
    const value = await this.store.get(key).catch(asReadError);
    if (value instanceof Error) return "corrupt";
    return value && decode(codec, value);
  }

  #setUsage(segment: number, count: number): Write {
    // A negative count proves that the record was stale, so the segment must not look empty.
    const liveBytes = count < 0 ? 1 : count;
    const diskBytes = this.sizes.get(segment);
    if (diskBytes !== undefined)
      this.units.set(segment, { liveBytes, garbageBytes: Math.max(0, diskBytes - liveBytes) });
    return put(keyOf("u", segment), encode(usageRecord, { liveBytes, diskBytes }));
  }

  /** Each append is a u32 size, a checksummed header and a payload. The last one may be torn. */
  async #readHeaders(files: FileReader, segment: number, start: number, size: number) {
    const found = new Map<number, BlobLocation>();
    for (let at = start; at + 4 <= size; ) {
      const headerBytes = Buffer.from(await files.read(this.pathOf(segment), at, 4)).readUInt32BE();
      const payloadAt = at + 4 + headerBytes;
      if (payloadAt > size) break;
      const stored = await files.read(this.pathOf(segment), at + 4, headerBytes);
      const header = verifyChecksum(encode(logPosition, { segment, offset: at }), stored);
      if (header === undefined) break;
      const { blobs, payloadBytes } = decode(groupHeader, header);
      at = payloadAt + payloadBytes;
      if (at > size) break;
      for (const { number, offset, length } of blobs)
        found.set(number, { segment, offset: payloadAt + offset, length });
    }
    return found;
  }
}

export async function listSegments(directory: string, vfs: Vfs): Promise<number[]> {
  const names = (await vfs.readdir(directory)).filter((name) => /^\d{10}\.seg$/.test(name));
  return names.sort().map((name) => Number.parseInt(name, 10));
}

function keyOf(kind: string, ...numbers: number[]): Uint8Array {
  return concatBytes(utf8(kind), ...numbers.map(blobKey));
}

function put(key: Uint8Array, value: Uint8Array): Write {
  return { type: "put", key, value };
}
