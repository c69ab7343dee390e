/**
 * The balancer's working copy of a pool's mappings. A slot is one replica position of one PG,
 * numbered `seed * size + position`. It may move to any OSD that satisfies the CRUSH rule.
 *
 * The result must be expressible as pg_upmap_items pairs that can be applied in any order, so a
 * slot never moves to an OSD that CRUSH chose for another position of the same PG.
 */
import { NONE } from "../../crush/map/types.ts";
import { assert, assertDefined } from "../base/assert.ts";
import { type OsdId, osdId } from "../base/ids.ts";
import type { UpmapPair } from "../map/placement.ts";
import {
  type RuleBlock,
  type RuleConstraints,
  type RuleLevel,
  satisfiesRule,
} from "../map/rule-constraints.ts";

export interface SlotTableInput {
  readonly constraints: RuleConstraints;
  readonly size: number;
  /** The mappings without and with the existing upmaps. */
  readonly raw: Int32Array;
  readonly upmapped: Int32Array;
}

/**
 * Where a slot may move: to another CRUSH item at `level`, within the same bucket of `parentLevel`.
 */
export interface MoveScope {
  readonly block: RuleBlock;
  readonly level: RuleLevel;
  readonly parentLevel: RuleLevel | undefined;
  /** The slot cannot move to an item that has this many other slots of its PG. */
  readonly maxPerItem: number;
}

export class SlotTable {
  readonly constraints: RuleConstraints;
  readonly size: number;
  readonly #raw: Int32Array;
  readonly #initial: Int32Array;
  readonly #current: Int32Array;
  /** Per seed: the number of slots that have moved. */
  readonly #movedCountBySeed = new Map<number, number>();
  #movedCount = 0;

  constructor({ constraints, size, raw, upmapped }: SlotTableInput) {
    assert(raw.length === upmapped.length, "raw and upmapped mappings differ in length");
    this.constraints = constraints;
    this.size = size;
    this.#raw = raw;
    this.#initial = upmapped;
    this.#current = upmapped.slice();
  }

  get pgCount(): number {
    return this.#raw.length / this.size;
  }

  /** The number of slots that are no longer on their initial OSD. */
  get movedCount(): number {
    return this.#movedCount;
  }

  /** The number of PGs with a moved slot. */
  get changedCount(): number {
    return this.#movedCountBySeed.size;
  }

  osdAt(slot: number): number {
    return this.#current[slot] as number;
  }

  osdsOf(seed: number): OsdId[] {
    const osds = this.#current.subarray(seed * this.size, (seed + 1) * this.size);
    return [...osds].filter((osd) => osd !== NONE).map(osdId);
  }

  /** The OSD that CRUSH chose for the slot. */
  rawOsdAt(slot: number): number {
    return this.#raw[slot] as number;
  }

  seedOf(slot: number): number {
    return Math.floor(slot / this.size);
  }

  /** The first slot of the same PG. */
  firstSlotOf(slot: number): number {
    return slot - (slot % this.size);
  }

  blockOf(slot: number): RuleBlock {
    return assertDefined(
      this.constraints.blockAt[slot % this.size],
      `the rule block of slot ${slot}`,
    );
  }

  /** Whether the PG satisfies its rule and its upmap items are independent of their order. */
  isMovable(seed: number): boolean {
    const osds: number[] = [];
    for (let slot = seed * this.size; slot < (seed + 1) * this.size; slot++) {
      const osd = this.osdAt(slot);
      const rawOsd = this.rawOsdAt(slot);
      osds.push(osd);
      if (osd === rawOsd) continue;
      if (osd === NONE || rawOsd === NONE || this.isUsedByPg(slot, osd)) return false;
    }
    return satisfiesRule(this.constraints, osds);
  }

  canMove(slot: number, to: number): boolean {
    const { block, level, parentLevel, maxPerItem } = this.scopeOf(slot);
    if ((block.weights[to] ?? 0) === 0) return false;
    if (
      parentLevel !== undefined &&
      parentLevel.itemOf[to] !== parentLevel.itemOf[this.osdAt(slot)]
    )
      return false;
    let count = 0;
    for (const osd of this.siblingOsds(slot, block))
      if (level.itemOf[osd] === level.itemOf[to]) count++;
    return count < maxPerItem && !this.isUsedByPg(slot, to);
  }

  /** Whether another position of the PG uses the OSD, now or in the raw mapping. */
  isUsedByPg(slot: number, osd: number): boolean {
    const first = this.firstSlotOf(slot);
    for (let other = first; other < first + this.size; other++) {
      if (other !== slot && (this.#raw[other] === osd || this.#current[other] === osd)) return true;
    }
    return false;
  }

  /**
   * Returns the slot's widest move scope: the highest level at which no other replica of the PG
   * shares its CRUSH item. If the rule only limits the fragments per host, any host with room will do.
   */
  scopeOf(slot: number): MoveScope {
    const osd = this.osdAt(slot);
    const block = this.blockOf(slot);
    const [outer, ...inner] = block.levels;
    if (outer && inner.length === 1 && block.levels.every(({ maxItems }) => maxItems >= this.size))
      return { block, level: outer, parentLevel: undefined, maxPerItem: outer.maxPositions };
    const siblings = this.siblingOsds(slot, block);
    const depth = block.levels.findIndex(
      ({ itemOf }) => !siblings.some((other) => itemOf[other] === itemOf[osd]),
    );
    assert(depth >= 0, `osd.${osd} is in PG ${this.seedOf(slot)} twice`);
    const [level, parentLevel] = [block.levels[depth] as RuleLevel, block.levels[depth - 1]];
    return { block, level, parentLevel, maxPerItem: 1 };
  }

  /** The OSDs at the other positions of the PG within the block. */
  siblingOsds(slot: number, { start, end }: RuleBlock): number[] {
    const first = this.firstSlotOf(slot);
    const osds: number[] = [];
    for (let other = first + start; other < first + end; other++) {
      const osd = this.osdAt(other);
      if (other !== slot && osd !== NONE) osds.push(osd);
    }
    return osds;
  }

  /** Ranks moves by data movement, then by number of upmap items, then by changed PGs. */
  costOf(slot: number, to: number): number {
    const [initial, raw, current] = [this.#initial[slot], this.#raw[slot], this.#current[slot]];
    const moves = Number(to !== initial) - Number(current !== initial);
    const items = Number(to !== raw) - Number(current !== raw);
    const changes = this.#movedCountBySeed.has(this.seedOf(slot)) ? 0 : 1;
    return 9 * moves + 3 * items + changes;
  }

  move(slot: number, to: number): void {
    const initial = this.#initial[slot];
    const change = Number(to !== initial) - Number(this.#current[slot] !== initial);
    this.#current[slot] = to;
    const seed = this.seedOf(slot);
    const moved = (this.#movedCountBySeed.get(seed) ?? 0) + change;
    if (moved === 0) this.#movedCountBySeed.delete(seed);
    else this.#movedCountBySeed.set(seed, moved);
    this.#movedCount += change;
  }

  /**
   * Returns the upmap items of each changed PG: none if the PG is back at its raw CRUSH mapping.
   */
  changes(): { seed: number; items: UpmapPair[] }[] {
    const seeds = [...this.#movedCountBySeed.keys()].sort((left, right) => left - right);
    return seeds.map((seed) => ({ seed, items: this.itemsOf(seed) }));
  }

  itemsOf(seed: number): UpmapPair[] {
    const items: UpmapPair[] = [];
    for (let slot = seed * this.size; slot < (seed + 1) * this.size; slot++) {
      const [from, to] = [this.rawOsdAt(slot), this.osdAt(slot)];
      if (from !== to) items.push({ from: osdId(from), to: osdId(to) });
    }
    return items;
  }
}

/** Indexes slots by their current OSD, and upmapped slots by their raw OSD. */
export class SlotIndex {
  readonly #table: SlotTable;
  readonly #byOsd: readonly number[][];
  /** Per slot: its index in its OSD's list, for removal in constant time. */
  readonly #indexes: Int32Array;
  readonly #upmappedByRawOsd: readonly Set<number>[];

  constructor(table: SlotTable, osdCount: number) {
    this.#table = table;
    this.#byOsd = Array.from({ length: osdCount }, () => []);
    this.#indexes = new Int32Array(table.pgCount * table.size);
    this.#upmappedByRawOsd = Array.from({ length: osdCount }, () => new Set());
  }

  slotsOn(osd: number): readonly number[] {
    return this.#byOsd[osd] ?? [];
  }

  slotsUpmappedFrom(osd: number): ReadonlySet<number> {
    return this.#upmappedByRawOsd[osd] ?? new Set();
  }

  /** Indexes the slot under its current OSD. */
  add(slot: number): void {
    const osd = this.#table.osdAt(slot);
    const rawOsd = this.#table.rawOsdAt(slot);
    const slots = this.#byOsd[osd] as number[];
    this.#indexes[slot] = slots.length;
    slots.push(slot);
    if (rawOsd !== osd) this.#upmappedByRawOsd[rawOsd]?.add(slot);
  }

  remove(slot: number): void {
    const osd = this.#table.osdAt(slot);
    const slots = this.#byOsd[osd] as number[];
    const index = this.#indexes[slot] as number;
    assert(slots[index] === slot, `slot ${slot} is not indexed under osd.${osd}`);
    const last = slots.pop() as number;
    if (last !== slot) {
      slots[index] = last;
      this.#indexes[last] = index;
    }
    this.#upmappedByRawOsd[this.#table.rawOsdAt(slot)]?.delete(slot);
  }
}
