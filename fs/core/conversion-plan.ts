/**
 * Decides how to convert a family of extents. This module performs no I/O.
 *
 * No conversion stores a block twice (invariant F30). A family whose members have the same data can
 * be *merged* into one new object. Any other family keeps its data objects, and only its base *moves*:
 * to another pool, or to shed the blocks that every member has overwritten.
 */
import type { PoolId } from "../../cluster/base/ids.ts";
import { countBlocks, FORK_BLOCK_SIZE } from "../../cluster/message/fork-index.ts";
import type { FileVersion } from "../store/bases.ts";
import { type BlockSet, countMembers } from "../store/block-set.ts";
import { MIN_CODED_BYTES } from "../store/conversion-marks.ts";
import { listBaseBlocks, listStoredBlocks } from "../store/layers.ts";
import type { Base, Extent } from "../store/schema.ts";

/**
 * A base is rewritten once this share of it is unused, and a patch is merged at this share of its
 * extent. A lower share would rewrite more often. With 4+2, this one bounds the cost at 2.25 bytes.
 */
const MAX_WASTE = 1 / 4;

export interface ConversionTarget {
  readonly pool: PoolId;
  readonly dataPool: PoolId;
}

export type ConversionPlan =
  /** `extent` is the longest member. The others are truncations of it. */
  | { readonly type: "merge"; readonly extent: Extent }
  /** `blocks` are those that any member reads from the base, and `length` is the greatest length. */
  | {
      readonly type: "move";
      readonly base: Base;
      readonly blocks: BlockSet;
      readonly length: number;
    };

/** `isHot` forbids a merge, because the extent has just been written. */
export function planConversion(
  family: readonly FileVersion[],
  target: ConversionTarget,
  isHot: boolean,
): ConversionPlan | undefined {
  const [longest] = family.toSorted((left, right) => right.extent.length - left.extent.length);
  if (longest === undefined) return undefined;
  const { extent } = longest;
  const base = extent.layers?.base;
  const blocks = family.reduce((all, each) => all | listBaseBlocks(each.extent), 0n);
  const shouldMove = base !== undefined && isMisplaced(base, blocks, target);
  const canMerge = !isHot && family.every((each) => each.extent.object === extent.object);
  if (canMerge && (shouldMove || isWorthMerging(extent, target))) return { type: "merge", extent };
  return shouldMove ? { type: "move", base, blocks, length: extent.length } : undefined;
}

export function choosePool(blocks: BlockSet, { pool, dataPool }: ConversionTarget): PoolId {
  return countMembers(blocks) * FORK_BLOCK_SIZE >= MIN_CODED_BYTES ? pool : dataPool;
}

/** Whether the data that was copied for `earlier` also fulfils `later`. */
export function isFulfilledBy(later: ConversionPlan | undefined, earlier: ConversionPlan): boolean {
  if (later?.type === "merge" && earlier.type === "merge") {
    const [now, then] = [later.extent, earlier.extent];
    return now.object === then.object && now.length === then.length;
  }
  if (later?.type !== "move" || earlier.type !== "move") return false;
  return later.base.object === earlier.base.object && (later.blocks & ~earlier.blocks) === 0n;
}

function isMisplaced(base: Base, usedBlocks: BlockSet, target: ConversionTarget): boolean {
  const usedShare = countMembers(usedBlocks) / countMembers(listStoredBlocks(base));
  return base.pool !== choosePool(usedBlocks, target) || usedShare <= 1 - MAX_WASTE;
}

function isWorthMerging({ length, layers }: Extent, { pool, dataPool }: ConversionTarget): boolean {
  if (layers === undefined) return pool !== dataPool && length >= MIN_CODED_BYTES;
  return (
    layers.base?.pool !== pool ||
    pool === dataPool ||
    layers.patch.length >= countBlocks(length) * MAX_WASTE
  );
}
