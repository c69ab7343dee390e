/**
 * Computes the target number of slots (PG replicas) per OSD: proportional to weight, within the
 * limits of the CRUSH rule.
 *
 * A host that outweighs all others still holds only one replica of each PG, so its excess goes to
 * the other hosts. Unreachable targets would keep the balancer busy forever.
 */

import type { PoolId } from "../base/ids.ts";
import type { Placement } from "../map/placement.ts";
import { groupByItem, type RuleBlock } from "../map/rule-constraints.ts";

/** Epsilon for comparing deviations: well above their rounding error, and well below one slot. */
export const TOLERANCE = 1e-6;

export interface SlotDemand {
  readonly pgCount: number;
  /** The number of slots to distribute for the block, across all PGs. */
  readonly positions: number;
}

/** A CRUSH item and the OSDs under it. */
interface Subtree {
  readonly osds: readonly number[];
  readonly weight: number;
  /** The maximum number of slots that the item can hold. */
  readonly capacity: number;
}

/** Adds each OSD's target for one rule block to `targets`. */
export function addTargets(targets: Float64Array, block: RuleBlock, demand: SlotDemand): void {
  const distribute = (osds: readonly number[], depth: number, positions: number): void => {
    if (depth === block.levels.length) {
      for (const osd of osds) targets[osd] = (targets[osd] ?? 0) + positions;
      return;
    }
    const subtrees = buildSubtrees(block, depth, osds, demand.pgCount);
    let remaining = positions;
    let weight = subtrees.reduce((sum, subtree) => sum + subtree.weight, 0);
    // Visit the subtrees that fill up first, so that their excess goes to the remaining ones.
    for (const subtree of subtrees.sort((a, b) => a.capacity / a.weight - b.capacity / b.weight)) {
      const amount = Math.min(subtree.capacity, (remaining * subtree.weight) / weight);
      distribute(subtree.osds, depth + 1, amount);
      remaining -= amount;
      weight -= subtree.weight;
    }
  };
  const osds = [...block.weights.keys()].filter((osd) => (block.weights[osd] as number) > 0);
  distribute(osds, 0, demand.positions);
}

function buildSubtrees(
  block: RuleBlock,
  depth: number,
  osds: readonly number[],
  pgCount: number,
): Subtree[] {
  const level = block.levels[depth];
  if (level === undefined) return [];
  return [...groupByItem(level.itemOf, osds).values()].map((list) => {
    const weight = list.reduce((sum, osd) => sum + (block.weights[osd] as number), 0);
    const ownCapacity = pgCount * level.maxPositions;
    const below = buildSubtrees(block, depth + 1, list, pgCount);
    const capacityBelow = below.reduce((sum, { capacity }) => sum + capacity, 0);
    return {
      osds: list,
      weight,
      capacity: below.length === 0 ? ownCapacity : Math.min(ownCapacity, capacityBelow),
    };
  });
}

/**
 * A lower bound of the PG copies that must be created to bring every OSD within one PG of its
 * target in `after`. `held` lists the OSD of each existing copy. Undefined if the pool's rule cannot
 * be analyzed.
 */
export function minimumMoves(
  held: ArrayLike<number>,
  after: Placement,
  pool: PoolId,
): number | undefined {
  const [constraints, pgCount] = [after.constraintsOf(pool), after.map.pools.get(pool)?.pgNum];
  if (constraints === undefined || pgCount === undefined) return undefined;
  const targets = new Float64Array(after.map.osds.length);
  for (const block of constraints.blocks)
    addTargets(targets, block, { pgCount, positions: pgCount * (block.end - block.start) });
  const counts = new Map<number, number>();
  for (const osd of Array.from(held)) counts.set(osd, (counts.get(osd) ?? 0) + 1);
  let [missing, total, keepable] = [0, 0, 0];
  for (const [osd, target] of targets.entries()) {
    const count = counts.get(osd) ?? 0;
    missing += Math.max(0, Math.floor(target + TOLERANCE) - count);
    keepable += Math.min(count, Math.ceil(target - TOLERANCE));
    total += target;
  }
  return Math.max(missing, Math.round(total) - keepable);
}
