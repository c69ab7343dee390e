/**
 * Group moves: all replicas (slots; see slot-table.ts) that a PG has under one CRUSH bucket move
 * together to another bucket.
 *
 * If a rule requires two hosts in each of two racks, no slot can leave its rack alone, so single
 * moves cannot balance the racks. Both slots can move together to a rack that the PG does not use.
 */
import { NONE } from "../../crush/map/types.ts";
import { assertDefined } from "../base/assert.ts";
import { groupByItem, type RuleLevel, satisfiesRule } from "../map/rule-constraints.ts";
import { type PoolDistribution, TOLERANCE } from "./pool-distribution.ts";

/**
 * Required reduction of the sum of squared deviations per moved slot, for each pass. The most
 * effective moves come first because every move copies data.
 */
const MIN_GAINS = [2, 1, 0];

export interface GroupMove {
  readonly slots: readonly number[];
  /** The destination OSD of each slot. */
  readonly targets: readonly number[];
}

interface Group {
  readonly slots: readonly number[];
  readonly level: RuleLevel;
  readonly parentLevel: RuleLevel | undefined;
}

export class GroupMoves {
  readonly #distribution: PoolDistribution;
  readonly #range: number;
  /**
   * For each rule level, the OSDs grouped by CRUSH bucket. Buckets and OSDs are sorted emptiest
   * first.
   */
  readonly #items = new Map<RuleLevel, number[][]>();

  constructor(distribution: PoolDistribution, range: number) {
    this.#distribution = distribution;
    this.#range = range - TOLERANCE;
  }

  /** The caller must apply each move before requesting the next. */
  *moves(): Generator<GroupMove> {
    const { osds, table } = this.#distribution;
    const levels = table.constraints.blocks.flatMap((block) => block.levels);
    if (levels.every(({ maxPositions }) => maxPositions === 1)) return;
    if (!osds.some((osd) => this.#isOutOfRange(osd))) return;
    const fullest = this.#sortByDeviation(osds.filter((osd) => this.#deviation(osd) > 0)).reverse();
    for (const gain of MIN_GAINS) {
      for (const osd of fullest) {
        for (const slot of [...this.#distribution.slotsOn(osd)]) {
          const move = table.osdAt(slot) === osd ? this.#findMove(slot, gain) : undefined;
          if (move === undefined) continue;
          const sources = move.slots.map((member) => table.osdAt(member));
          yield move;
          this.#reorder([...sources, ...move.targets]);
        }
      }
    }
  }

  #findMove(slot: number, gain: number): GroupMove | undefined {
    for (const group of this.#groupsOf(slot)) {
      const targets = this.#findTargets(group, gain);
      if (targets !== undefined) return { slots: group.slots, targets };
    }
    return undefined;
  }

  /** The groups of slots that share a bucket with `slot`, lowest level first. */
  #groupsOf(slot: number): Group[] {
    const { table } = this.#distribution;
    const block = table.blockOf(slot);
    const first = table.firstSlotOf(slot) + block.start;
    const slots = Array.from({ length: block.end - block.start }, (_, index) => first + index);
    const groups = block.levels.map((level, depth) => {
      const item = level.itemOf[table.osdAt(slot)];
      const members = slots.filter((other) => level.itemOf[table.osdAt(other)] === item);
      return { slots: members, level, parentLevel: block.levels[depth - 1] };
    });
    const isEligible = (member: number): boolean => (block.weights[table.osdAt(member)] ?? 0) > 0;
    return groups
      .filter((group) => group.slots.length > 1 && group.slots.every(isEligible))
      .reverse();
  }

  #findTargets(group: Group, gain: number): readonly number[] | undefined {
    const { table } = this.#distribution;
    const { slots, level, parentLevel } = group;
    const sources = slots.map((slot) => table.osdAt(slot));
    const [source = NONE] = sources;
    const isOverfull = sources.some((osd) => this.#deviation(osd) > this.#range);
    // Moving a slot lowers the sum of squares by 2 * (source - target deviation) - 2.
    const limit = this.#sum(sources) - slots.length * (1 + gain / 2) - TOLERANCE;
    for (const osds of this.#itemsOf(level)) {
      const emptiest = assertDefined(osds[0], "the first OSD of an item");
      const minDeviation = this.#deviation(emptiest);
      if (slots.length * minDeviation >= limit || !(isOverfull || minDeviation < -this.#range))
        return undefined;
      if (level.itemOf[emptiest] === level.itemOf[source]) continue;
      if (parentLevel !== undefined && parentLevel.itemOf[emptiest] !== parentLevel.itemOf[source])
        continue;
      const targets = this.#pickTargets(slots, osds);
      if (targets !== undefined && this.#sum(targets) < limit) return targets;
    }
    return undefined;
  }

  /** Picks the emptiest OSDs that can together take over the slots. */
  #pickTargets(slots: readonly number[], osds: readonly number[]): number[] | undefined {
    const { table } = this.#distribution;
    const first = table.firstSlotOf(assertDefined(slots[0], "the first slot of a group"));
    const mapping = Array.from({ length: table.size }, (_, position) =>
      table.osdAt(first + position),
    );
    for (const slot of slots) mapping[slot - first] = NONE;
    const targets: number[] = [];
    for (const slot of slots) {
      const target = osds.find((osd) => {
        mapping[slot - first] = osd;
        return !table.isUsedByPg(slot, osd) && satisfiesRule(table.constraints, mapping);
      });
      if (target === undefined) return undefined;
      mapping[slot - first] = target;
      targets.push(target);
    }
    return targets;
  }

  #itemsOf(level: RuleLevel): number[][] {
    const cached = this.#items.get(level);
    if (cached !== undefined) return cached;
    const candidates = this.#distribution.candidatesAt(level);
    const items = [...groupByItem(level.itemOf, this.#sortByDeviation(candidates)).values()];
    this.#items.set(level, this.#sortByEmptiestOsd(items));
    return items;
  }

  #reorder(changed: readonly number[]): void {
    for (const [level, items] of this.#items) {
      const touched = new Set(changed.map((osd) => level.itemOf[osd]));
      for (const osds of items) {
        const item = level.itemOf[assertDefined(osds[0], "the first OSD of an item")];
        if (touched.has(item)) this.#sortByDeviation(osds);
      }
      this.#sortByEmptiestOsd(items);
    }
  }

  #sortByDeviation(osds: number[]): number[] {
    return osds.sort((left, right) => this.#deviation(left) - this.#deviation(right));
  }

  #sortByEmptiestOsd(items: number[][]): number[][] {
    const minDeviation = ([osd = NONE]: readonly number[]): number => this.#deviation(osd);
    return items.sort((left, right) => minDeviation(left) - minDeviation(right));
  }

  #deviation(osd: number): number {
    return this.#distribution.deviations[osd] as number;
  }

  #isOutOfRange(osd: number): boolean {
    return Math.abs(this.#deviation(osd)) > this.#range;
  }

  #sum(osds: readonly number[]): number {
    return osds.reduce((sum, osd) => sum + this.#deviation(osd), 0);
  }
}
