/**
 * Computes the target number of slots (PG replicas) per OSD: proportional to weight, within the
 * limits of the CRUSH rule.
 *
 * A host that outweighs all others still holds only one replica of each PG, so its excess goes to
 * the other hosts. Unreachable targets would keep the balancer busy forever.
 */
import { groupByItem, type RuleBlock } from "../map/rule-constraints.ts";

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
