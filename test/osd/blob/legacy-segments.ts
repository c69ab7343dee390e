/** Writes segment files as older builds did with `--blob-store files`, before their first checkpoint. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { appendChecksum } from "../../../cluster/kv/record-checksum.ts";
import { encode, list, record, u32, u53 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { NumberedBlob } from "../../../osd/blob/blob-store.ts";
import { closeLevelStores, openLevelStores } from "../../../osd/store/level-object-store.ts";

const position = versioned(1, record({ segment: u53, offset: u53 }));
const entries = list(record({ number: u53, offset: u53, length: u32 }), { max: 1 << 24 });
const header = versioned(1, record({ payloadBytes: u53, blobs: entries }));

export function segmentPath(store: string, segment: number): string {
  return join(store, "segments", `${String(segment).padStart(10, "0")}.seg`);
}

/** Adds the segments, numbered from 0, to a closed store. */
export async function writeSegments(store: string, segments: NumberedBlob[][]): Promise<void> {
  await mkdir(join(store, "segments"));
  await (await openLevelStore({ directory: join(store, "segment-index"), create: true })).close();
  for (const [segment, blobs] of segments.entries()) {
    let offset = 0;
    const parts = blobs.flatMap(({ number, bytes }) => {
      const { length } = bytes;
      const stored = appendChecksum(
        encode(position, { segment, offset }),
        encode(header, { payloadBytes: length, blobs: [{ number, offset: 0, length }] }),
      );
      const size = Buffer.alloc(4);
      offset += size.writeUInt32BE(stored.length) + stored.length + length;
      return [size, stored, bytes];
    });
    await writeFile(segmentPath(store, segment), Buffer.concat(parts));
  }
}

/** Moves each large extent of a closed store to a segment of its own, and indexes it. */
export async function moveToSegments(store: string): Promise<void> {
  const stores = await openLevelStores(store, { isLegacyFormat: false });
  const large: NumberedBlob[] = [];
  for await (const number of stores.extents.list({ first: 0, end: Number.MAX_SAFE_INTEGER })) {
    const bytes = await stores.extents.read(number);
    if (bytes !== undefined && bytes.length >= 16 << 10) large.push({ number, bytes });
  }
  await stores.extents.delete(large.map(({ number }) => number));
  await closeLevelStores(stores);
  await writeSegments(
    store,
    large.map((blob) => [blob]),
  );
  await closeLevelStores(await openLevelStores(store, { isLegacyFormat: false }));
}

/** Leaves half of a closed store's large extents in segments, and half in mixed partitions. */
export async function makeHalfConverted(store: string): Promise<void> {
  await moveToSegments(store);
  const stores = await openLevelStores(store, { isLegacyFormat: false });
  const segments = assertDefined(stores.segments, "the converter");
  const { sizes } = segments.index;
  const count = sizes.size;
  await segments.convert({
    log: SILENT_LOG,
    isUrgent: () => false,
    hasSpaceFor: async () => sizes.size > count / 2,
    throttle: async () => {},
  });
  await closeLevelStores(stores);
  assert(sizes.size > 0 && sizes.size < count, `${sizes.size} of ${count} segments are left`);
}
