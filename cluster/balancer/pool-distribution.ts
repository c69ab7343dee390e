/**
 * The distribution of one pool's slots (PG replicas; see slot-table.ts) over its OSDs: how many
 * each OSD has, its target, and which moves are possible.
 *
 * PGs that have an operator's upmap or violate their rule are counted but never moved. OSDs that
 * are down, out or have weight 0 are ignored.
 */
import type { RuleBlock, RuleLevel } from "../map/rule-constraints.ts";
import { MoveFilter } from "./move-filter.ts";
import type { SlotTable } from "./slot-table.ts";
import { SlotIndex } from "./slot-table.ts";
import { addTargets } from "./targets.ts";

/** Epsilon for comparing deviations: well above their rounding error, and well below one slot. */
export const TOLERANCE = 1e-6;

/** Minimum distance between a biased target and the neighboring integers. */
const BIAS_MARGIN = 0.01;

const SAMPLE_SLOTS = 4;

export interface DistributionInput {
  readonly table: SlotTable;
  /** Per OSD: the PGs above its target, summed over the pools already balanced. */
  readonly surpluses: Float64Array;
  readonly isPinned: (seed: number) => boolean;
  /** If set, all other slots are counted but never moved. */
  readonly movableSlots?: ReadonlySet<number>;
}

export class PoolDistribution {
  readonly table: SlotTable;
  /** The OSDs that can hold this pool's data, in ascending order. */
  readonly osds: readonly number[];
  /** Per OSD: slot count minus the biased target (see `biasedTarget`). */
  readonly deviations: Float64Array;
  /** Per OSD: biased target minus exact target. */
  readonly #biases: Float64Array;
  readonly #index: SlotIndex;
  readonly #filter: MoveFilter;

  constructor(input: DistributionInput) {
    const { table, surpluses } = input;
    const isEligible = (osd: number): boolean =>
      table.constraints.blocks.some(({ weights }) => (weights[osd] ?? 0) > 0);
    this.table = table;
    this.osds = [...surpluses.keys()].filter(isEligible);
    this.deviations = new Float64Array(surpluses.length);
    this.#biases = new Float64Array(surpluses.length);
    this.#index = new SlotIndex(table, surpluses.length);
    this.#filter = new MoveFilter(table, this.#index, this.osds);
    this.#subtractTargets(this.#countSlots(input), surpluses);
  }

  /** Counts the slots on each OSD. Returns the number of slots to distribute per rule block. */
  #countSlots({ isPinned, movableSlots }: DistributionInput): Map<RuleBlock, number> {
    const { pgCount, size, constraints } = this.table;
    const isEligible = new Set(this.osds);
    const positions = new Map<RuleBlock, number>();
    for (let seed = 0; seed < pgCount; seed++) {
      let isMovable: boolean | undefined;
      for (let position = 0; position < constraints.blockAt.length; position++) {
        const block = constraints.blockAt[position] as RuleBlock;
        const slot = seed * size + position;
        const osd = this.table.osdAt(slot);
        if (!isEligible.has(osd)) continue;
        positions.set(block, (positions.get(block) ?? 0) + 1);
        this.#addDeviation(osd, 1);
        if (movableSlots?.has(slot) === false) continue;
        isMovable ??= !isPinned(seed) && this.table.isMovable(seed);
        if (isMovable) this.#index.add(slot);
      }
    }
    return positions;
  }

  #subtractTargets(positions: ReadonlyMap<RuleBlock, number>, surpluses: Float64Array): void {
    const targets = new Float64Array(surpluses.length);
    for (const [block, count] of positions) {
      addTargets(targets, block, {
        pgCount: this.table.pgCount,
        positions: count,
        limitsRounding: true,
      });
    }
    for (const osd of this.osds) {
      const target = targets[osd] as number;
      const biased = biasedTarget(target, surpluses[osd] as number);
      this.#biases[osd] = biased - target;
      this.#addDeviation(osd, -biased);
    }
  }

  #addDeviation(osd: number, change: number): void {
    this.deviations[osd] = (this.deviations[osd] as number) + change;
  }

  /** Slot count minus the exact target. */
  surplusOf(osd: number): number {
    return (this.deviations[osd] as number) + (this.#biases[osd] as number);
  }

  addSurpluses(surpluses: Float64Array): void {
    for (const osd of this.osds) surpluses[osd] = (surpluses[osd] as number) + this.surplusOf(osd);
  }

  slotsOn(osd: number): readonly number[] {
    return this.#index.slotsOn(osd);
  }

  /** The OSDs to try first as move partners of `osd`. */
  neighborhoodOf(osd: number): readonly number[] {
    return this.#filter.neighborhoodOf(osd);
  }

  /** The OSDs that the rule can choose at this level. */
  candidatesAt(level: RuleLevel): number[] {
    const block = this.table.constraints.blocks.find(({ levels }) => levels.includes(level));
    return this.osds.filter((osd) => (block?.weights[osd] ?? 0) > 0);
  }

  /**
   * The OSDs that the upmapped slots on `osd` would move back to if their upmap items were removed.
   */
  upmapRemovalTargets(osd: number): number[] {
    const { table } = this;
    return this.slotsOn(osd)
      .filter((slot) => table.rawOsdAt(slot) !== osd && table.canMove(slot, table.rawOsdAt(slot)))
      .map((slot) => table.rawOsdAt(slot));
  }

  /** The OSDs holding slots that would move back to `osd` if their upmap items were removed. */
  upmapRemovalSources(osd: number): number[] {
    const { table } = this;
    return [...this.#index.slotsUpmappedFrom(osd)]
      .filter((slot) => table.canMove(slot, osd))
      .map((slot) => table.osdAt(slot));
  }

  canMoveSlot(from: number, to: number): boolean {
    // Every move invalidates the filter, and rebuilding it costs far more than trying a few slots.
    const sample = this.#filter.isCached(from) ? [] : this.slotsOn(from).slice(0, SAMPLE_SLOTS);
    if (sample.some((slot) => this.table.canMove(slot, to))) return true;
    if (!this.#filter.mayMoveSlot(from, to)) return false;
    return this.slotsOn(from).some((slot) => this.table.canMove(slot, to));
  }

  /** Moves one slot from each OSD in the chain to the next. All or nothing. */
  applyChain(chain: readonly number[]): boolean {
    const applied: { slot: number; from: number }[] = [];
    // Work backwards, so that no OSD passes on the slot it has just received.
    for (let index = chain.length - 2; index >= 0; index--) {
      const from = chain[index] as number;
      const to = chain[index + 1] as number;
      const slot = this.#findCheapestSlot(from, to);
      if (slot === undefined) {
        for (const move of applied.reverse()) this.move(move.slot, move.from);
        return false;
      }
      this.move(slot, to);
      applied.push({ slot, from });
    }
    return true;
  }

  #findCheapestSlot(from: number, to: number): number | undefined {
    let best: number | undefined;
    let minCost = Number.POSITIVE_INFINITY;
    for (const slot of this.slotsOn(from)) {
      const cost = this.table.costOf(slot, to);
      if (cost >= minCost || !this.table.canMove(slot, to)) continue;
      best = slot;
      minCost = cost;
    }
    return best;
  }

  move(slot: number, to: number): void {
    const from = this.table.osdAt(slot);
    this.#filter.invalidate(slot);
    this.#index.remove(slot);
    this.table.move(slot, to);
    this.#index.add(slot);
    this.#filter.invalidate(slot);
    this.#addDeviation(from, -1);
    this.#addDeviation(to, 1);
  }
}

/**
 * A fractional target must be rounded up on some OSDs and down on others. This shifts the target so
 * that an OSD with surplus PGs from other pools tends to round down. The result stays between the
 * same two integers.
 */
function biasedTarget(target: number, surplus: number): number {
  const below = Math.floor(target + TOLERANCE);
  if (target - below < TOLERANCE) return target;
  return Math.min(Math.max(target - surplus, below + BIAS_MARGIN), below + 1 - BIAS_MARGIN);
}
