/**
 * Computes the target number of slots (PG replicas) per OSD: proportional to weight, within the
 * limits of the CRUSH rule.
 *
 * All OSDs fill to the same *fill level*, in slots per unit of weight, except where the rule forbids it.
 * A host that outweighs all others still holds only one replica of each PG, and a large disk only one
 * fragment. Their excess is spread over all other OSDs, which keeps the fullest one as empty as
 * possible. Unreachable targets would keep the balancer busy forever.
 */
import { groupByItem, type RuleBlock } from "../map/rule-constraints.ts";

export interface SlotDemand {
  readonly pgCount: number;
  /** The number of slots to distribute for the block, across all PGs. */
  readonly positions: number;
  /** Keeps small OSDs from being rounded up, if larger ones can take those slots. */
  readonly limitsRounding?: boolean;
}

/** OSDs of about the same size may round in either direction, so that several pools even out. */
const ROUNDING_SLACK = 1.02;
/** A pool with fewer slots holds little data, and limits would move most of them at each change. */
const MIN_SLOTS_PER_OSD = 8;
const BISECTION_STEPS = 16;

/** A CRUSH item. One without children is an OSD. */
interface Subtree {
  readonly id: number;
  readonly children: readonly Subtree[];
  readonly weight: number;
  /** The maximum number of slots that the rule allows in the item. */
  readonly capacity: number;
}

/** The slots that subtrees hold at a fill level, and the weight of their OSDs that could hold more. */
interface Fill {
  readonly slots: number;
  readonly openWeight: number;
}

/** Adds each OSD's target for one rule block to `targets`. */
export function addTargets(targets: Float64Array, block: RuleBlock, demand: SlotDemand): void {
  const distribute = (subtrees: readonly Subtree[], positions: number): void => {
    const fillLevel = findFillLevel(subtrees, positions);
    for (const subtree of subtrees) {
      const { id, children } = subtree;
      const { slots } = fillSubtree(subtree, fillLevel);
      if (children.length > 0) distribute(children, slots);
      else targets[id] = (targets[id] ?? 0) + slots;
    }
  };
  const osds = [...block.weights.keys()].filter((osd) => (block.weights[osd] as number) > 0);
  const subtrees = buildSubtrees(block, 0, osds, demand.pgCount);
  const { positions, limitsRounding } = demand;
  const isLimited = limitsRounding && positions >= MIN_SLOTS_PER_OSD * osds.length;
  distribute(isLimited ? limitRounding(subtrees, positions) : subtrees, positions);
}

/**
 * One more slot can be a tenth of a small OSD, which would then be full long before the others. This
 * limits each OSD to the whole slots that it has at the lowest fill level with enough of them.
 */
function limitRounding(subtrees: readonly Subtree[], positions: number): readonly Subtree[] {
  const limitTo = (fillLevel: number, items = subtrees): Subtree[] =>
    items.map((item) =>
      item.children.length > 0
        ? { ...item, children: limitTo(fillLevel, item.children) }
        : { ...item, capacity: Math.min(item.capacity, Math.floor(fillLevel * item.weight)) },
    );
  const countSlots = (items: readonly Subtree[]) => fillAll(items, Infinity).slots;
  const wanted = Math.min(positions, countSlots(subtrees));
  const suffices = (fillLevel: number) => countSlots(limitTo(fillLevel)) >= wanted;
  let low = findFillLevel(subtrees, wanted);
  let high = low;
  if (wanted === 0) return subtrees;
  while (!suffices(high)) [low, high] = [high, 2 * high];
  for (let step = 0; step < BISECTION_STEPS; step++) {
    const middle = (low + high) / 2;
    if (suffices(middle)) high = middle;
    else low = middle;
  }
  return limitTo(high * ROUNDING_SLACK);
}

/** Returns the lowest fill level at which the subtrees hold `positions` slots, or all that they can. */
function findFillLevel(subtrees: readonly Subtree[], positions: number): number {
  // Each step either reaches the result, or fills another item and so lowers the open weight.
  for (let [fillLevel, previousWeight] = [0, 0]; ;) {
    const { slots, openWeight } = fillAll(subtrees, fillLevel);
    if (openWeight === 0 || openWeight === previousWeight || slots >= positions) return fillLevel;
    fillLevel += (positions - slots) / openWeight;
    previousWeight = openWeight;
  }
}

function fillSubtree({ children, weight, capacity }: Subtree, fillLevel: number): Fill {
  const fill =
    children.length > 0
      ? fillAll(children, fillLevel)
      : { slots: weight * fillLevel, openWeight: weight };
  return fill.slots < capacity ? fill : { slots: capacity, openWeight: 0 };
}

function fillAll(subtrees: readonly Subtree[], fillLevel: number): Fill {
  let [slots, openWeight] = [0, 0];
  for (const subtree of subtrees) {
    const fill = fillSubtree(subtree, fillLevel);
    slots += fill.slots;
    openWeight += fill.openWeight;
  }
  return { slots, openWeight };
}

function buildSubtrees(
  block: RuleBlock,
  depth: number,
  osds: readonly number[],
  pgCount: number,
): Subtree[] {
  const level = block.levels[depth];
  if (level === undefined) return [];
  return Array.from(groupByItem(level.itemOf, osds), ([id, members]) => ({
    id,
    children: buildSubtrees(block, depth + 1, members, pgCount),
    weight: members.reduce((sum, osd) => sum + (block.weights[osd] as number), 0),
    capacity: pgCount * level.maxPositions,
  }));
}
