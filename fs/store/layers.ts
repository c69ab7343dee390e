/**
 * Maps the blocks of a converted extent to stored objects. This module performs no I/O.
 *
 * A converted extent has two layers. The *base* is an immutable object, normally erasure-coded. The
 * *patch* is the extent's data object, which is replicated and holds the blocks that have been
 * written since. A small write thus costs only its blocks, and snapshots fork the patch like any
 * other data object. Both layers are dense, because OSDs do not always preserve holes.
 */
import { type ByteRange, splitRange } from "../../client/striping.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import { FORK_BLOCK_SIZE as BLOCK_SIZE, countBlocks } from "../../cluster/message/fork-index.ts";
import { type BlockSet, countMembers, hasBlock, selectBlock, selectBlocks } from "./block-set.ts";
import { type Base, type DataObject, type Extent, type Layers, OBJECT_SIZE } from "./schema.ts";

const ZERO_BLOCK = new Uint8Array(BLOCK_SIZE);

/** A data object or a base, with the number of bytes that it must have. */
export interface StoredPart extends DataObject {
  readonly length: number;
}

/** A range of an extent that is contiguous in one layer, from `storedOffset` on. */
export interface LayerRun extends ByteRange {
  readonly layer: "base" | "patch";
  readonly storedOffset: number;
}

/** Data for a range of a stored object. */
export interface StoredWrite {
  readonly offset: number;
  readonly data: Uint8Array;
}

/** Returns the replicated part of an extent. A converted extent has none until it is written. */
export function findDataObject({ object, home, length, layers }: Extent): StoredPart | undefined {
  if (layers?.patch === "") return undefined;
  return { object, home, length: layers ? layers.patch.length * BLOCK_SIZE : length };
}

export const toStoredPart = ({ pool, object, size }: Base): StoredPart => ({
  pool,
  object,
  length: size,
});

export function listStoredParts(extent: Extent): StoredPart[] {
  const base = extent.layers?.base;
  return [findDataObject(extent), base && toStoredPart(base)].filter((part) => part !== undefined);
}

/** Whether two states of an extent read from the same objects. */
export function haveSameObjects(left: Extent | undefined, right: Extent | undefined): boolean {
  return (
    left?.object === right?.object && left?.layers?.base?.object === right?.layers?.base?.object
  );
}

export function haveSameLayers({ layers: left }: Extent, { layers: right }: Extent): boolean {
  const hasSameBase = left?.base?.object === right?.base?.object;
  return hasSameBase && left?.patch === right?.patch && left?.holes === right?.holes;
}

/** Whether a reader can rely on the layers to map each block to at most one stored place. */
export function isWellFormed({ base, patch }: Layers): boolean {
  if (new Set(patch).size < patch.length) return false;
  if (base === undefined) return true;
  if (base.size === 0 || base.size > OBJECT_SIZE) return false;
  return countMembers(listStoredBlocks(base)) === countBlocks(base.size);
}

export const listStoredBlocks = ({ blocks, size }: Base) => blocks ?? selectBlocks(0, size);

/** Returns the blocks that an extent reads from its base. */
export function listBaseBlocks({ length, layers }: Extent): BlockSet {
  if (layers?.base === undefined) return 0n;
  let hidden = layers.holes ?? 0n;
  for (const block of layers.patch) hidden |= selectBlock(block.charCodeAt(0));
  return listStoredBlocks(layers.base) & selectBlocks(0, length) & ~hidden;
}

/** Returns the range of a base that holds whatever it has of this range of the extent. */
export function toBaseRange({ blocks, size }: Base, { offset, length }: ByteRange): ByteRange {
  const toStoredOffset = (position: number): number => {
    if (blocks === undefined) return Math.min(size, position);
    const block = Math.floor(position / BLOCK_SIZE);
    const start = countMembers(BigInt.asUintN(block, blocks)) * BLOCK_SIZE;
    return Math.min(size, start + (hasBlock(blocks, block) ? position % BLOCK_SIZE : 0));
  };
  const start = toStoredOffset(offset);
  return { offset: start, length: toStoredOffset(offset + length) - start };
}

/** Maps a range within the extent's length to its layers. The gaps between the runs are zeros. */
export function locateRange({ base, patch, holes }: Layers, range: ByteRange): LayerRun[] {
  const isUnchanged = base?.blocks === undefined && patch === "" && holes === undefined;
  if (isUnchanged && range.offset + range.length <= (base?.size ?? 0))
    return [
      { layer: "base", offset: range.offset, length: range.length, storedOffset: range.offset },
    ];
  const runs: LayerRun[] = [];
  for (const { index: block, offset: start, length } of splitRange(range, BLOCK_SIZE)) {
    if (holes !== undefined && hasBlock(holes, block)) continue;
    const offset = block * BLOCK_SIZE + start;
    const slot = patch.indexOf(String.fromCharCode(block));
    const layer = slot >= 0 ? "patch" : "base";
    const stored =
      slot >= 0
        ? { offset: slot * BLOCK_SIZE + start, length }
        : base && toBaseRange(base, { offset, length });
    if (stored?.length)
      addRun(runs, { layer, offset, storedOffset: stored.offset, length: stored.length });
  }
  return runs;
}

function addRun(runs: LayerRun[], run: LayerRun): void {
  const last = runs.at(-1);
  const isContinuation =
    last?.layer === run.layer &&
    last.offset + last.length === run.offset &&
    last.storedOffset + last.length === run.storedOffset;
  if (isContinuation) runs[runs.length - 1] = { ...last, length: last.length + run.length };
  else runs.push(run);
}

/**
 * Returns the writes to the data object that overwrite a range of an extent in place. Returns
 * undefined if the data object lacks a part of that range.
 */
export function planOverwrite(
  { length, layers }: Extent,
  { offset, data }: StoredWrite,
): StoredWrite[] | undefined {
  if (offset + data.length > length) return undefined;
  if (layers === undefined) return [{ offset, data }];
  const runs = locateRange(layers, { offset, length: data.length });
  const patched = runs.filter(({ layer }) => layer === "patch");
  if (patched.reduce((sum, run) => sum + run.length, 0) < data.length) return undefined;
  return patched.map((run) => ({
    offset: run.storedOffset,
    data: data.subarray(run.offset - offset, run.offset - offset + run.length),
  }));
}

/**
 * Returns the blocks that a write adds to the patch. A write beyond the extent's length includes the
 * block that ends there, whose stored bytes after that length must not reappear (invariant F4).
 */
export function listWrittenBlocks(extentLength: number, range: ByteRange): number[] {
  const blocks = Array.from(splitRange(range, BLOCK_SIZE), ({ index }) => index);
  const lastBlock = Math.floor(extentLength / BLOCK_SIZE);
  const skipsTail = extentLength % BLOCK_SIZE > 0 && lastBlock < (blocks[0] ?? 0);
  return skipsTail ? [lastBlock, ...blocks] : blocks;
}

/**
 * Returns the layers after whole blocks have been written, and the writes to the data object. Blocks
 * of zeros become holes, and so do any that are skipped beyond the extent's length.
 */
export function planPatch(
  length: number,
  layers: Layers,
  blocks: ReadonlyMap<number, Uint8Array>,
): { layers: Layers; writes: StoredWrite[] } {
  let { patch, holes = 0n } = layers;
  const end = (Math.max(...blocks.keys()) + 1) * BLOCK_SIZE;
  if (end > length) holes |= selectBlocks(0, end) & ~selectBlocks(0, length);
  const writes: StoredWrite[] = [];
  for (const [block, data] of blocks) {
    holes = isZero(data) ? holes | selectBlock(block) : holes & ~selectBlock(block);
    if (isZero(data)) continue;
    const name = String.fromCharCode(block);
    if (!patch.includes(name)) patch += name;
    writes.push({ offset: patch.indexOf(name) * BLOCK_SIZE, data });
  }
  return { layers: { base: layers.base, patch, holes: holes || undefined }, writes };
}

/** Returns the blocks that are not all zeros. */
export function findNonzeroBlocks(data: Uint8Array): BlockSet {
  let blocks = 0n;
  for (const { index, length } of splitRange({ offset: 0, length: data.length }, BLOCK_SIZE))
    if (!isZero(data.subarray(index * BLOCK_SIZE, index * BLOCK_SIZE + length)))
      blocks |= selectBlock(index);
  return blocks;
}

/** Returns each run of these blocks of an extent's data. */
export function sliceBlocks(data: Uint8Array, blocks: BlockSet): StoredWrite[] {
  const slices: StoredWrite[] = [];
  for (let block = 0; block * BLOCK_SIZE < data.length; block++) {
    const offset = block * BLOCK_SIZE;
    while (hasBlock(blocks, block)) block += 1;
    if (block * BLOCK_SIZE > offset)
      slices.push({ offset, data: data.subarray(offset, block * BLOCK_SIZE) });
  }
  return slices;
}

function isZero(block: Uint8Array): boolean {
  return equalBytes(block, ZERO_BLOCK.subarray(0, block.length));
}
