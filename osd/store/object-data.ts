/**
 * Maps an object's data to extents. A small object keeps its data inline in its head (the onode). A
 * larger one is divided into 256 KiB chunks, each of which is a stack of extents.
 *
 * Extents are immutable, so a crash or a concurrent reader sees either the old or the new bytes. A
 * write becomes a new extent on top of the stack (an overlay), and extents that it hides completely
 * are freed. If the stack would become too deep or waste too much space, the write instead merges
 * the chunk into one extent, by a read-modify-write.
 *
 * The layout is local to a store: replicas may hold the same bytes in different stacks.
 * This module performs no I/O; it returns what has to be read, written and freed.
 */
import { assert } from "../../cluster/base/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { cachedXxh64 } from "../../cluster/wire/checksum.ts";
import type { ObjectChange } from "../types/object-change.ts";
import { computePartCrcs } from "./part-checksums.ts";

export const EXTENT_BYTES = 256 << 10;
/**
 * Objects up to this size are stored inline, so one read fetches both head and data. The limit is
 * low because heads are written in random key order, and LevelDB compaction rewrites each about ten
 * times, whereas it never rewrites an extent.
 */
export const MAX_INLINE_BYTES = 1 << 10;
/**
 * Maximum extents in a chunk besides the bottom one. Every write stores the whole head, at 24 bytes
 * per extent, so a deeper stack would add about as many head bytes as it saves in merges.
 */
export const MAX_OVERLAYS_PER_CHUNK = 16;
/** The chunks of an object over 16 MiB share this many overlays equally, to keep the head small. */
const OVERLAYS_PER_OBJECT = 1024;
/** A write merges a chunk if its stored bytes would exceed this multiple of the range it spans. */
const MAX_SPACE_AMPLIFICATION = 1.5;

export interface Extent {
  readonly number: number;
  /** xxh64 of the extent's bytes. Not valid while `pendingRead` is set. */
  checksum: bigint;
  /** See part-checksums.ts. Empty if they will be computed once the extent has its bytes. */
  partCrcs: readonly number[] | undefined;
  /** Held until the extent is written. Small extents are also cached here after a read. */
  bytes: Uint8Array | undefined;
  /** Set while the read half of a read-modify-write is in flight. */
  pendingRead: Promise<void> | undefined;
}

export function createExtent(number: number, checksum: bigint, bytes?: Uint8Array): Extent {
  return { number, checksum, partCrcs: undefined, bytes, pendingRead: undefined };
}

/** A range of an object's data. */
interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** The first `length` bytes of an extent, placed at `offset` in the object. */
export interface ExtentSlice extends ByteRange {
  readonly extent: Extent;
}

/**
 * The extents of one chunk, oldest first. Later extents hide earlier ones where they overlap, and
 * gaps read as zeros. No extent is hidden completely, so a deep scrub reads all of them.
 */
export type Chunk = readonly ExtentSlice[];
export const HOLE: Chunk = [];

export type ObjectData =
  /** All of the object's data. Mutable only so that the buffer can be swapped for a copy. */
  { inline: Uint8Array } | { readonly extentMap: readonly Chunk[] };

export const NO_DATA: ObjectData = Object.freeze({ inline: EMPTY_BYTES });

/** A range whose bytes all come from one source, or are zeros if `source` is undefined. */
export interface Region<Source = ExtentSlice> extends ByteRange {
  readonly source: Source | undefined;
}

/** A read-modify-write: `extent` will hold the concatenated bytes of `regions`. */
export interface PartialExtentWrite {
  readonly extent: Extent;
  readonly regions: readonly Region[];
}

export interface ChangedData {
  readonly data: ObjectData;
  /** The extents to write. Those that `partialWrites` will fill have no bytes yet. */
  readonly newExtents: readonly Extent[];
  readonly partialWrites: readonly PartialExtentWrite[];
  /** Extents that the object no longer references. */
  readonly freedExtents: readonly number[];
}

export type DataChange = Pick<ObjectChange, "keepBytes" | "size" | "writes">;

export function changeData(
  old: ObjectData,
  change: DataChange,
  payload: Uint8Array,
  nextNumber: () => number,
): ChangedData {
  checkWrites(change, payload);
  const { size, keepBytes } = change;
  if (size > MAX_INLINE_BYTES || ("extentMap" in old && Math.min(keepBytes, size) > 0)) {
    return new ExtentMapBuilder(payload, nextNumber).build(old, change);
  }
  const data = {
    inline: changeInline("inline" in old ? old.inline : EMPTY_BYTES, change, payload),
  };
  return { data, newExtents: [], partialWrites: [], freedExtents: listExtents(old) };
}

/** Lists the extents that `changeData` would have to read to merge chunks. */
export function listMergeInputs(old: ObjectData, change: DataChange): Extent[] {
  if ("inline" in old || change.writes.length === 0) return [];
  return planChunks(old.extentMap, change).flatMap(({ kept, shouldMerge }) =>
    shouldMerge ? kept.map(({ extent }) => extent) : [],
  );
}

/** Lists the numbers of all extents that the data references. */
export function listExtents(data: ObjectData): number[] {
  const numbers: number[] = [];
  if ("inline" in data) return numbers;
  for (const chunk of data.extentMap) for (const { extent } of chunk) numbers.push(extent.number);
  return numbers;
}

/** Sums the lengths of the data's extents, including the bytes that overlays hide. */
export function countAllocatedBytes(data: ObjectData): number {
  if ("inline" in data) return data.inline.byteLength;
  let bytes = 0;
  for (const chunk of data.extentMap) for (const { length } of chunk) bytes += length;
  return bytes;
}

/** Divides the object data in [offset, end) into regions. */
export function findRegions(extentMap: readonly Chunk[], offset: number, end: number): Region[] {
  const regions: Region[] = [];
  for (let index = chunkIndexOf(offset); index * EXTENT_BYTES < end; index++) {
    const from = Math.max(offset, index * EXTENT_BYTES);
    const until = Math.min(end, (index + 1) * EXTENT_BYTES);
    regions.push(...flattenStack(extentMap[index] ?? HOLE, from, until));
  }
  return regions;
}

/** Returns the bytes of each region, or undefined if `bytesOf` lacks one of their extents. */
export function gatherRegions(
  regions: readonly Region[],
  bytesOf: (extent: Extent) => Uint8Array | undefined,
): Uint8Array[] | undefined {
  const parts: Uint8Array[] = [];
  for (const { offset, length, source } of regions) {
    const bytes = source === undefined ? createHole(length) : bytesOf(source.extent);
    if (bytes === undefined) return undefined;
    const from = source === undefined ? 0 : offset - source.offset;
    parts.push(bytes.subarray(from, from + length));
  }
  return parts;
}

const holes = new WeakSet<ArrayBufferLike>();

function createHole(length: number): Uint8Array {
  const zeros = new Uint8Array(length);
  holes.add(zeros.buffer);
  return zeros;
}

/** Whether a part of a read stands for a range that takes no space. */
export function isHole({ buffer }: Uint8Array): boolean {
  return holes.has(buffer);
}

export function setExtentBytes(extent: Extent, bytes: Uint8Array): void {
  extent.bytes = bytes;
  extent.checksum = cachedXxh64(bytes);
  extent.partCrcs &&= computePartCrcs(bytes);
}

export function addPartChecksums(extent: Extent): void {
  extent.partCrcs = extent.bytes === undefined ? [] : computePartCrcs(extent.bytes);
}

export function chunkIndexOf(offset: number): number {
  return Math.floor(offset / EXTENT_BYTES);
}

/** The part of a write that falls into one chunk. */
interface ChunkWrite extends ByteRange {
  readonly payloadOffset: number;
}

interface ChunkPlan {
  readonly index: number;
  /** The old extents that remain visible, after truncation. */
  readonly kept: Chunk;
  readonly writes: readonly ChunkWrite[];
  readonly shouldMerge: boolean;
}

/** Decides the new layout of each chunk that the change may truncate or write. */
function planChunks(extentMap: readonly Chunk[], change: DataChange): ChunkPlan[] {
  const keepBytes = Math.min(change.keepBytes, change.size);
  const chunkCount = Math.ceil(change.size / EXTENT_BYTES);
  const maxOverlays = Math.min(MAX_OVERLAYS_PER_CHUNK, OVERLAYS_PER_OBJECT / chunkCount);
  const writesByChunk = splitWrites(change);
  const plans: ChunkPlan[] = [];
  for (let index = 0; index < chunkCount; index++) {
    if (index < chunkIndexOf(keepBytes) && !writesByChunk.has(index)) continue;
    const writes = writesByChunk.get(index) ?? [];
    const kept = findVisible(extentMap[index] ?? HOLE, keepBytes, writes);
    const shouldMerge = writes.length > 0 && exceedsLimits([...kept, ...writes], maxOverlays);
    plans.push({ index, kept, writes, shouldMerge });
  }
  return plans;
}

function splitWrites({ writes }: DataChange): Map<number, ChunkWrite[]> {
  const byChunk = new Map<number, ChunkWrite[]>();
  let payloadOffset = 0;
  for (const write of writes) {
    for (let { offset } = write; offset < endOf(write);) {
      const index = chunkIndexOf(offset);
      const length = Math.min(endOf(write), (index + 1) * EXTENT_BYTES) - offset;
      const chunkWrites = byChunk.get(index) ?? [];
      chunkWrites.push({ offset, length, payloadOffset });
      byChunk.set(index, chunkWrites);
      offset += length;
      payloadOffset += length;
    }
  }
  return byChunk;
}

/** Truncates a chunk at `keepBytes` and drops the extents that are hidden after the writes. */
function findVisible(chunk: Chunk, keepBytes: number, writes: readonly ByteRange[]): Chunk {
  const truncated = chunk
    .filter(({ offset }) => offset < keepBytes)
    .map((slice) =>
      endOf(slice) <= keepBytes ? slice : { ...slice, length: keepBytes - slice.offset },
    );
  if (truncated.length === 0) return HOLE;
  const regions = flattenStack([...truncated, ...writes], 0, keepBytes);
  return truncated.filter((slice) => regions.some(({ source }) => source === slice));
}

function exceedsLimits(stack: readonly ByteRange[], maxOverlays: number): boolean {
  if (stack.length - 1 > maxOverlays) return true;
  const storedBytes = stack.reduce((sum, { length }) => sum + length, 0);
  return storedBytes > MAX_SPACE_AMPLIFICATION * spanOf(stack).length;
}

/** Divides [from, until) into regions, each with the last range of `stack` that covers it. */
function flattenStack<T extends ByteRange>(
  stack: readonly T[],
  from: number,
  until: number,
): Region<T>[] {
  const regions: Region<T>[] = [];
  for (let offset = from; offset < until;) {
    let source: T | undefined;
    let end = until;
    for (let level = stack.length - 1; level >= 0 && source === undefined; level--) {
      const range = stack[level] as T;
      if (range.offset > offset) end = Math.min(end, range.offset);
      else if (endOf(range) > offset) source = range;
    }
    if (source !== undefined) end = Math.min(end, endOf(source));
    regions.push({ offset, length: end - offset, source });
    offset = end;
  }
  return regions;
}

class ExtentMapBuilder {
  readonly #payload: Uint8Array;
  readonly #nextNumber: () => number;
  readonly #newExtents: Extent[] = [];
  readonly #partialWrites: PartialExtentWrite[] = [];

  constructor(payload: Uint8Array, nextNumber: () => number) {
    this.#payload = payload;
    this.#nextNumber = nextNumber;
  }

  build(old: ObjectData, change: DataChange): ChangedData {
    const wasInline = "inline" in old;
    const oldMap = wasInline ? [[memorySlice(0, old.inline)]] : old.extentMap;
    const chunkCount = Math.ceil(change.size / EXTENT_BYTES);
    const extentMap = oldMap.slice(0, chunkCount);
    while (extentMap.length < chunkCount) extentMap.push(HOLE);
    // Limiting `keepBytes` makes sure that the plan includes the chunk with the inline data.
    const keepBytes = Math.min(change.keepBytes, wasInline ? old.inline.byteLength : change.size);
    const plans = planChunks(oldMap, { keepBytes, size: change.size, writes: change.writes });
    for (const { index, kept, writes, shouldMerge } of plans) {
      // Inline data has no extent to lie beneath an overlay, so it is merged too.
      extentMap[index] =
        shouldMerge || (wasInline && kept.length > 0)
          ? [this.#merge(kept, writes)]
          : kept.concat(writes.map((write) => this.#createSlice(write, this.#bytesOf(write))));
    }
    return {
      data: { extentMap },
      newExtents: this.#newExtents,
      partialWrites: this.#partialWrites,
      freedExtents: wasInline ? [] : listFreed(oldMap, extentMap),
    };
  }

  #merge(kept: Chunk, writes: readonly ChunkWrite[]): ExtentSlice {
    const stack = kept.concat(writes.map((each) => memorySlice(each.offset, this.#bytesOf(each))));
    const span = spanOf(stack);
    const regions = flattenStack(stack, span.offset, endOf(span));
    const parts = gatherRegions(regions, ({ bytes }) => bytes);
    const slice = this.#createSlice(span, parts && concatBytes(...parts));
    if (parts === undefined) this.#partialWrites.push({ extent: slice.extent, regions });
    return slice;
  }

  #createSlice({ offset, length }: ByteRange, bytes: Uint8Array | undefined): ExtentSlice {
    const extent = createExtent(this.#nextNumber(), 0n);
    if (bytes !== undefined) setExtentBytes(extent, bytes);
    this.#newExtents.push(extent);
    return { offset, length, extent };
  }

  #bytesOf({ payloadOffset, length }: ChunkWrite): Uint8Array {
    return this.#payload.subarray(payloadOffset, payloadOffset + length);
  }
}

function listFreed(before: readonly Chunk[], after: readonly Chunk[]): number[] {
  const numbers: number[] = [];
  for (const [index, chunk] of before.entries()) {
    if (chunk === after[index]) continue;
    for (const { extent } of chunk) {
      if (!after[index]?.some((slice) => slice.extent === extent)) numbers.push(extent.number);
    }
  }
  return numbers;
}

/** Wraps bytes as a pseudo-extent that is never stored, as the source of a merge or a read. */
export function memorySlice(offset: number, bytes: Uint8Array): ExtentSlice {
  return { offset, length: bytes.byteLength, extent: createExtent(0, 0n, bytes) };
}

function endOf({ offset, length }: ByteRange): number {
  return offset + length;
}

/** Returns the smallest range that contains all of `ranges`, which must not be empty. */
function spanOf(ranges: readonly ByteRange[]): ByteRange {
  const offset = Math.min(...ranges.map((range) => range.offset));
  return { offset, length: Math.max(...ranges.map(endOf)) - offset };
}

function checkWrites({ writes, size }: DataChange, payload: Uint8Array): void {
  let total = 0;
  let end = 0;
  for (const { offset, length } of writes) {
    assert(offset >= end, "writes must be sorted and must not overlap");
    end = offset + length;
    total += length;
  }
  assert(end <= size, "a write extends beyond the object size");
  assert(
    total === payload.byteLength,
    `writes total ${total} bytes but the payload has ${payload.length}`,
  );
}

/** Applies a change to inline data. Avoids a copy where possible. */
function changeInline(old: Uint8Array, change: DataChange, payload: Uint8Array): Uint8Array {
  const { size, keepBytes, writes } = change;
  if (payload.byteLength === size) return payload;
  const kept = old.subarray(0, Math.min(keepBytes, size));
  if (payload.byteLength === 0 && kept.byteLength === size) return kept;
  const bytes = new Uint8Array(size);
  bytes.set(kept);
  let at = 0;
  for (const { offset, length } of writes) {
    bytes.set(payload.subarray(at, at + length), offset);
    at += length;
  }
  return bytes;
}
