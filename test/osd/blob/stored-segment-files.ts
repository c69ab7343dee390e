/**
 * Segment files stored in a KvStore. Each half of each appended part is an independent record, keyed
 * by segment and end offset. A crash of a simulated disk keeps any subset of the writes in flight,
 * so an append can be lost, cut short or left with holes.
 */
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { SegmentBlobStore } from "../../../osd/blob/segment-blob-store.ts";
import type { SegmentFiles } from "../../../osd/blob/segment-files.ts";
import { prefixedStore } from "../../sim/engine/prefixed-store.ts";

export function storedSegmentFiles(store: KvStore): SegmentFiles {
  const put = (key: Uint8Array, value: Uint8Array) =>
    store.batch([{ type: "put", key, value }], { durable: true });
  const recordsAfter = (segment: number, offset: number) =>
    store.iterate({ gte: keyOf(segment, offset), lt: keyOf(segment + 1, 0) });
  return {
    async list() {
      const sizes = new Map<number, number>();
      for await (const [key] of store.iterate({})) {
        sizes.set(Buffer.from(key).readUInt32BE(), endOf(key));
      }
      return sizes;
    },
    async create(segment) {
      await put(keyOf(segment, 0), EMPTY_BYTES);
      let size = 0;
      return {
        async append(parts) {
          const writes = parts.flatMap(splitInHalf).map((half) => {
            size += half.byteLength;
            return put(keyOf(segment, size), half);
          });
          await Promise.all(writes);
        },
        close: async () => {},
      };
    },
    async read(segment, offset, length) {
      const bytes = new Uint8Array(length);
      for await (const [key, value] of recordsAfter(segment, offset)) {
        const start = endOf(key) - value.byteLength - offset;
        if (start < length) {
          bytes.set(value.subarray(Math.max(0, -start), length - start), Math.max(0, start));
        }
        if (endOf(key) >= offset + length) return bytes;
      }
      throw new ClusterError("STORE_CORRUPT", `segment ${segment} is missing or truncated`);
    },
    async remove(segment) {
      const writes: Write[] = [];
      for await (const [key] of recordsAfter(segment, 0)) writes.push({ type: "delete", key });
      await store.batch(writes, { durable: false });
    },
    close: () => store.close(),
  };
}

/** Divides one store among the components of a SegmentBlobStore, so that they crash together. */
export function segmentComponents(store: KvStore) {
  return {
    smallBlobs: new KvBlobStore(prefixedStore(store, Uint8Array.of(1))),
    index: prefixedStore(store, Uint8Array.of(2), { hasSyncReads: false }),
    files: storedSegmentFiles(prefixedStore(store, Uint8Array.of(3))),
    name: "the segment index",
  };
}

export function openStoredSegments(store: KvStore): Promise<SegmentBlobStore> {
  return SegmentBlobStore.open(segmentComponents(store));
}

function splitInHalf(part: Uint8Array): Uint8Array[] {
  const middle = part.byteLength >> 1;
  return [new Uint8Array(part.subarray(0, middle)), new Uint8Array(part.subarray(middle))];
}

function keyOf(segment: number, end: number): Uint8Array {
  const key = Buffer.alloc(8);
  key.writeUInt32BE(segment);
  key.writeUInt32BE(end, 4);
  return key;
}

function endOf(key: Uint8Array): number {
  return Buffer.from(key).readUInt32BE(4);
}
