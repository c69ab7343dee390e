/**
 * Maps an object's data to extents. A small object keeps its data inline in its head (the onode). A
 * larger one is divided into 256 KiB chunks, each of which is an extent or a hole.
 *
 * Extents are immutable: a partial overwrite creates a new extent (copy-on-write), so a crash or a
 * concurrent reader sees either the old or the new bytes. This module performs no I/O; it returns
 * what has to be read, written and freed.
 */
import { assert } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { cachedXxh64 } from "../../cluster/wire/checksum.ts";
import type { ObjectChange } from "../types/object-change.ts";

export const EXTENT_BYTES = 256 << 10;
/**
 * Objects up to this size are stored inline, so one read fetches both head and data. The limit is
 * low because heads are written in random key order, and LevelDB compaction rewrites each about ten
 * times, against twice for an extent.
 */
export const MAX_INLINE_BYTES = 1 << 10;

export interface Extent {
  readonly number: number;
  /** xxh64 of the extent's bytes. Not valid while `pendingRead` is set. */
  checksum: bigint;
  /** Held until the extent is written. Small extents are also cached here after a read. */
  bytes: Uint8Array | undefined;
  /** Set while the read half of a read-modify-write is in flight. */
  pendingRead: Promise<void> | undefined;
}

export function createExtent(number: number, checksum: bigint, bytes?: Uint8Array): Extent {
  return { number, checksum, bytes, pendingRead: undefined };
}

/**
 * An entry of the extent map: the first `length` bytes of an extent. The rest of the chunk reads as
 * zeros.
 */
export interface ExtentSlice {
  readonly extent: Extent;
  readonly length: number;
}

export type ObjectData =
  /** All of the object's data. Mutable only so that the buffer can be swapped for a copy. */
  | { inline: Uint8Array }
  /** The extent map: one entry per chunk, undefined for a hole. */
  | { readonly extentMap: readonly (ExtentSlice | undefined)[] };

export const NO_DATA: ObjectData = Object.freeze({ inline: EMPTY_BYTES });

interface Part {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** A read-modify-write: `extent` will hold the bytes of `old`, overwritten with `parts`. */
export interface PartialExtentWrite {
  readonly extent: Extent;
  readonly old: ExtentSlice;
  readonly parts: readonly Part[];
}

export interface ChangedData {
  readonly data: ObjectData;
  /** The extents to write. Those that `partialWrites` will fill have no bytes yet. */
  readonly newExtents: readonly Extent[];
  readonly partialWrites: readonly PartialExtentWrite[];
  /** Extents that the object no longer references. */
  readonly freedExtents: readonly number[];
}

type DataChange = Pick<ObjectChange, "keepBytes" | "size" | "writes">;

export function changeData(
  old: ObjectData,
  change: DataChange,
  payload: Uint8Array,
  nextNumber: () => number,
): ChangedData {
  const { size } = change;
  const keepBytes = Math.min(change.keepBytes, size);
  const parts = splitPayload(change, payload);
  if (size <= MAX_INLINE_BYTES && ("inline" in old || keepBytes === 0)) {
    const retained = "inline" in old ? old.inline.subarray(0, keepBytes) : EMPTY_BYTES;
    const data = { inline: overlay(retained, parts, size) };
    return { data, newExtents: [], partialWrites: [], freedExtents: listExtents(old) };
  }
  return new ExtentMapBuilder(old, nextNumber).build(parts, keepBytes, size);
}

/** Lists the numbers of all extents that the data references. */
export function listExtents(data: ObjectData): number[] {
  const numbers: number[] = [];
  if ("inline" in data) return numbers;
  for (const slice of data.extentMap) if (slice !== undefined) numbers.push(slice.extent.number);
  return numbers;
}

/** Computes the contents of the new extent from those of the old one. */
export function applyPartialWrite(
  { old, parts }: PartialExtentWrite,
  oldBytes: Uint8Array,
): Uint8Array {
  return overlay(oldBytes.subarray(0, old.length), parts, contentEnd(old.length, parts));
}

class ExtentMapBuilder {
  readonly #old: readonly (ExtentSlice | undefined)[];
  readonly #wasInline: boolean;
  readonly #nextNumber: () => number;
  readonly #newExtents: Extent[] = [];
  readonly #partialWrites: PartialExtentWrite[] = [];

  constructor(old: ObjectData, nextNumber: () => number) {
    this.#wasInline = "inline" in old;
    this.#old = "inline" in old ? [inlineSlice(old.inline)] : old.extentMap;
    this.#nextNumber = nextNumber;
  }

  build(parts: readonly Part[], keepBytes: number, size: number): ChangedData {
    const extentMap: (ExtentSlice | undefined)[] = [];
    const freedExtents: number[] = [];
    let next = 0;
    for (let start = 0; start < size; start += EXTENT_BYTES) {
      const end = Math.min(size, start + EXTENT_BYTES);
      const chunkParts: Part[] = [];
      for (let part = parts[next]; part !== undefined && part.offset < end; part = parts[next]) {
        chunkParts.push(clipToChunk(part, start, end));
        if (part.offset + part.bytes.byteLength > end) break;
        next += 1;
      }
      const retained = truncateSlice(this.#old[extentMap.length], keepBytes - start);
      extentMap.push(this.#buildSlice(retained, chunkParts));
    }
    if (!this.#wasInline) {
      for (const [index, slice] of this.#old.entries()) {
        if (slice === undefined || extentMap[index]?.extent === slice.extent) continue;
        freedExtents.push(slice.extent.number);
      }
    }
    return {
      data: { extentMap },
      newExtents: this.#newExtents,
      partialWrites: this.#partialWrites,
      freedExtents,
    };
  }

  #buildSlice(retained: ExtentSlice | undefined, parts: readonly Part[]): ExtentSlice | undefined {
    if (parts.length === 0 && !(this.#wasInline && retained !== undefined)) return retained;
    const keptLength = retained?.length ?? 0;
    const length = contentEnd(keptLength, parts);
    const extent = createExtent(this.#nextNumber(), 0n);
    this.#newExtents.push(extent);
    const isReplaced = contiguousEnd(parts) >= keptLength;
    const oldBytes = isReplaced ? EMPTY_BYTES : retained?.extent.bytes;
    if (oldBytes !== undefined) {
      setExtentBytes(extent, overlay(oldBytes.subarray(0, keptLength), parts, length));
    } else if (retained !== undefined) {
      this.#partialWrites.push({ extent, old: retained, parts });
    }
    return { extent, length };
  }
}

export function setExtentBytes(extent: Extent, bytes: Uint8Array): void {
  extent.bytes = bytes;
  extent.checksum = cachedXxh64(bytes);
}

/** Wraps inline data as a pseudo-extent. Any of it that is kept is copied to a real extent. */
function inlineSlice(bytes: Uint8Array): ExtentSlice {
  return { extent: createExtent(0, 0n, bytes), length: bytes.byteLength };
}

function splitPayload({ writes, size }: DataChange, payload: Uint8Array): Part[] {
  const parts: Part[] = [];
  let at = 0;
  let end = 0;
  for (const { offset, length } of writes) {
    assert(offset >= end, "writes must be sorted and must not overlap");
    end = offset + length;
    if (length > 0) parts.push({ offset, bytes: payload.subarray(at, at + length) });
    at += length;
  }
  assert(end <= size, "a write extends beyond the object size");
  assert(
    at === payload.byteLength,
    `writes total ${at} bytes but the payload has ${payload.length}`,
  );
  return parts;
}

/** Clips a part to the chunk [start, end) and makes its offset relative to the chunk. */
function clipToChunk({ offset, bytes }: Part, start: number, end: number): Part {
  const from = Math.max(offset, start);
  return { offset: from - start, bytes: bytes.subarray(from - offset, end - offset) };
}

function truncateSlice(slice: ExtentSlice | undefined, length: number): ExtentSlice | undefined {
  if (slice === undefined || length <= 0) return undefined;
  return slice.length <= length ? slice : { extent: slice.extent, length };
}

/** Returns the length of the prefix that the parts cover without a gap. */
function contiguousEnd(parts: readonly Part[]): number {
  let end = 0;
  for (const { offset, bytes } of parts) {
    if (offset > end) break;
    end = offset + bytes.byteLength;
  }
  return end;
}

function contentEnd(keptLength: number, parts: readonly Part[]): number {
  const last = parts.at(-1);
  return Math.max(keptLength, last === undefined ? 0 : last.offset + last.bytes.byteLength);
}

/** Writes the parts over the old bytes and fills gaps with zeros. Avoids a copy where possible. */
function overlay(old: Uint8Array, parts: readonly Part[], size: number): Uint8Array {
  const [only] = parts;
  if (only !== undefined && only.bytes.byteLength === size) return only.bytes;
  if (only === undefined && old.byteLength === size) return old;
  const bytes = new Uint8Array(size);
  bytes.set(old.subarray(0, size));
  for (const part of parts) bytes.set(part.bytes, part.offset);
  return bytes;
}
