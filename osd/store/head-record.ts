/**
 * On-disk encoding of an object's head, the equivalent of BlueStore's onode: version, size, xattrs,
 * omap ID and size, and either the extent map or the inline data. Each head is one record
 * in the metadata database.
 */
import { objectVersion } from "../../cluster/message/object-version.ts";
import { MAX_ATTRIBUTES, MAX_OBJECT_SIZE } from "../../cluster/message/osd-op.ts";
import {
  bytes,
  decode,
  list,
  map,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { extended, versioned } from "../../cluster/wire/versioned.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import {
  type Chunk,
  chunkIndexOf,
  createExtent,
  EXTENT_BYTES,
  HOLE,
  MAX_OVERLAYS_PER_CHUNK,
  type ObjectData,
} from "./object-data.ts";
import type { ObjectHead } from "./object-store.ts";
import { PART_BYTES } from "./part-checksums.ts";

/** Omap ID of an object without omap entries. */
export const NO_OMAP = 0;
const MAX_EXTENTS = Math.ceil(MAX_OBJECT_SIZE / EXTENT_BYTES) * (1 + MAX_OVERLAYS_PER_CHUNK);

/** An object's metadata. Immutable: a change replaces the whole head. */
export interface StoredHead extends ObjectHead {
  /** ID that prefixes the keys of the object's omap entries. Never reused. */
  readonly omap: number;
  readonly data: ObjectData;
}

const extentFields = { offset: u32, extent: u53, length: u32, checksum: u64 };
const extentMapEntry = record(extentFields);
const entryWithParts = record({
  ...extentFields,
  partCrcs: optional(list(u32, { max: EXTENT_BYTES / PART_BYTES })),
});
type ExtentMapEntry = TypeOf<typeof entryWithParts>;
const EMPTY_EXTENT_MAP: readonly ExtentMapEntry[] = [];

const headFields = {
  version: objectVersion,
  size: u53,
  omap: u53,
  omapBytes: u53,
  attributes: map(str, bytes, { max: MAX_ATTRIBUTES }),
  /** The entries of each chunk are listed oldest first. */
  extentMap: list(extentMapEntry, { max: MAX_EXTENTS }),
  inline: optional(bytes),
};

/** Only a head with part checksums has version 4. */
export const headRecord = extended(
  versioned(3, record(headFields)),
  record({ ...headFields, extentMap: list(entryWithParts, { max: MAX_EXTENTS }) }),
  ({ extentMap }) => extentMap.some(({ partCrcs }) => partCrcs !== undefined),
);

/** Encoded heads are short-lived, so they share one large buffer. */
const out = new Writer(256 << 10);

export function encodeHead(head: StoredHead): Uint8Array {
  const { version, size, omap, omapBytes, attributes, data } = head;
  const isInline = "inline" in data;
  const inline = isInline ? data.inline : undefined;
  const extentMap = isInline ? EMPTY_EXTENT_MAP : toExtentMapEntries(data.extentMap);
  headRecord.encode(out, { version, size, omap, omapBytes, attributes, extentMap, inline });
  return out.finish();
}

function toExtentMapEntries(extentMap: readonly Chunk[]): ExtentMapEntry[] {
  const entries: ExtentMapEntry[] = [];
  for (const chunk of extentMap) {
    for (const { offset, length, extent } of chunk) {
      const { number, checksum, partCrcs } = extent;
      entries.push({ offset, extent: number, length, checksum, partCrcs });
    }
  }
  return entries;
}

/** Throws CodecError on malformed input. The result shares memory with `record`. */
export function decodeHead(record: Uint8Array): StoredHead {
  const { version, size, omap, omapBytes, attributes, extentMap, inline } = decode(
    headRecord,
    record,
  );
  const data = inline === undefined ? { extentMap: toExtentMap(extentMap, size) } : { inline };
  return { version, size, omap, omapBytes, attributes, data };
}

function toExtentMap(entries: readonly ExtentMapEntry[], size: number): Chunk[] {
  const extentMap = new Array<Chunk>(Math.ceil(size / EXTENT_BYTES)).fill(HOLE);
  for (const { offset, extent, length, checksum, partCrcs } of entries) {
    const index = chunkIndexOf(offset);
    const slice = { offset, length, extent: createExtent(extent, checksum) };
    slice.extent.partCrcs = partCrcs;
    extentMap[index] = [...(extentMap[index] ?? HOLE), slice];
  }
  return extentMap;
}
