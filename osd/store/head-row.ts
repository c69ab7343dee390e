/**
 * On-disk encoding of an object's head, the equivalent of BlueStore's onode: version, size, xattrs,
 * omap ID, and either the extent map or the inline data. Each head is one record ("row")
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
import { versioned } from "../../cluster/wire/versioned.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import { createExtent, EXTENT_BYTES, type ExtentSlice, type ObjectData } from "./object-data.ts";
import type { ObjectHead } from "./object-store.ts";

/** Omap ID of an object without omap entries. */
export const NO_OMAP = 0;
const MAX_EXTENTS = Math.ceil(MAX_OBJECT_SIZE / EXTENT_BYTES);

/** An object's metadata. Immutable: a change replaces the whole head. */
export interface StoredHead extends ObjectHead {
  /** ID that prefixes the keys of the object's omap entries. Never reused. */
  readonly omap: number;
  readonly data: ObjectData;
}

const extentMapEntry = record({ index: u32, extent: u53, length: u32, checksum: u64 });
type ExtentMapEntry = TypeOf<typeof extentMapEntry>;
const EMPTY_EXTENT_MAP: readonly ExtentMapEntry[] = [];

const headRow = versioned(
  1,
  record({
    version: objectVersion,
    size: u53,
    omap: u53,
    attributes: map(str, bytes, { max: MAX_ATTRIBUTES }),
    extentMap: list(extentMapEntry, { max: MAX_EXTENTS }),
    inline: optional(bytes),
  }),
);

/** Encoded heads are short-lived, so they share one large buffer. */
const out = new Writer(256 << 10);

export function encodeHead(head: StoredHead): Uint8Array {
  const { version, size, omap, attributes, data } = head;
  const isInline = "inline" in data;
  const inline = isInline ? data.inline : undefined;
  const extentMap = isInline ? EMPTY_EXTENT_MAP : data.extentMap.flatMap(toExtentMapEntries);
  headRow.encode(out, { version, size, omap, attributes, extentMap, inline });
  return out.finish();
}

function toExtentMapEntries(slice: ExtentSlice | undefined, index: number): ExtentMapEntry[] {
  if (slice === undefined) return [];
  const { extent, length } = slice;
  return [{ index, extent: extent.number, length, checksum: extent.checksum }];
}

/** Throws CodecError on malformed input. The result shares memory with `row`. */
export function decodeHead(row: Uint8Array): StoredHead {
  const { extentMap: entries, inline, ...head } = decode(headRow, row);
  if (inline !== undefined) return { ...head, data: { inline } };
  const chunkCount = Math.ceil(head.size / EXTENT_BYTES);
  const extentMap = new Array<ExtentSlice | undefined>(chunkCount).fill(undefined);
  for (const { index, extent, length, checksum } of entries) {
    extentMap[index] = { extent: createExtent(extent, checksum), length };
  }
  return { ...head, data: { extentMap } };
}
