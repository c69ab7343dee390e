/**
 * Quickly rules out pairs of OSDs between which no slot (PG replica; see slot-table.ts) can move.
 *
 * The search tests very many pairs, and scanning all slots for each would take minutes in a large
 * cluster. The filter may let an impossible move through, but never rejects a possible one.
 */
import { NONE } from "../../crush/map/types.ts";
import { groupByItem } from "../map/rule-constraints.ts";
import type { MoveScope, SlotIndex, SlotTable } from "./slot-table.ts";

/** A move scope that several slots of one OSD have in common. */
interface SharedScope extends MoveScope {
  slotCount: number;
  /**
   * For each CRUSH item at this level, the number of slots that cannot move there because their PG
   * already has as many replicas in it as the rule allows.
   */
  readonly blockedCounts: Map<number, number>;
}

export class MoveFilter {
  readonly #table: SlotTable;
  readonly #slots: SlotIndex;
  /** Cached per OSD, and invalidated when a related slot moves. */
  readonly #scopes: (readonly SharedScope[] | undefined)[];
  /**
   * Each OSD's neighborhood: its enclosing bucket, such as a rack, at the level where the rule
   * places several replicas in one bucket. Most slots cannot leave that bucket. If the rule has no
   * such level, or several take steps, all OSDs share one neighborhood.
   */
  readonly #neighborhoods: Int32Array;
  readonly #neighbors: ReadonlyMap<number, readonly number[]>;
  /** Per OSD: 1 if none of its slots can leave the neighborhood. */
  readonly #isConfined: Uint8Array;

  constructor(table: SlotTable, slots: SlotIndex, osds: readonly number[]) {
    const osdCount = 1 + (osds.at(-1) ?? -1);
    const [block, ...others] = table.constraints.blocks;
    const level = block?.levels.findLast(({ maxPositions }) => maxPositions > 1);
    this.#table = table;
    this.#slots = slots;
    this.#scopes = new Array(osdCount).fill(undefined);
    this.#neighborhoods = new Int32Array(osdCount);
    if (level !== undefined && others.length === 0) {
      this.#neighborhoods.set(level.itemOf.subarray(0, osdCount));
    }
    this.#neighbors = groupByItem(this.#neighborhoods, osds);
    this.#isConfined = new Uint8Array(osdCount);
  }

  /** The OSDs in the same neighborhood. */
  neighborhoodOf(osd: number): readonly number[] {
    return this.#neighbors.get(this.#neighborhoods[osd] as number) ?? [];
  }

  isCached(osd: number): boolean {
    return this.#scopes[osd] !== undefined;
  }

  mayMoveSlot(from: number, to: number): boolean {
    const isSameNeighborhood = this.#neighborhoods[from] === this.#neighborhoods[to];
    if (!isSameNeighborhood && this.#isConfined[from] === 1) return false;
    for (const { block, level, parentLevel, slotCount, blockedCounts } of this.#scopesOf(from)) {
      if (parentLevel !== undefined && parentLevel.itemOf[to] !== parentLevel.itemOf[from])
        continue;
      if ((blockedCounts.get(level.itemOf[to] ?? NONE) ?? 0) === slotCount) continue;
      if ((block.weights[to] ?? 0) > 0) return true;
    }
    return false;
  }

  /**
   * Drops the cached scopes of the OSDs in the slot's PG. Call this before and after the slot
   * moves.
   */
  invalidate(slot: number): void {
    const first = this.#table.firstSlotOf(slot);
    for (let other = first; other < first + this.#table.size; other++) {
      const osd = this.#table.osdAt(other);
      if (osd >= this.#scopes.length) continue;
      this.#scopes[osd] = undefined;
      this.#isConfined[osd] = 0;
    }
  }

  #scopesOf(osd: number): readonly SharedScope[] {
    const cached = this.#scopes[osd];
    if (cached !== undefined) return cached;
    const scopes: SharedScope[] = [];
    for (const slot of this.#slots.slotsOn(osd)) {
      const scope = this.#table.scopeOf(slot);
      let shared = scopes.find(({ level }) => level === scope.level);
      if (shared === undefined) {
        shared = { ...scope, slotCount: 0, blockedCounts: new Map() };
        scopes.push(shared);
      }
      this.#add(shared, slot);
    }
    const neighborhood = this.#neighborhoods[osd];
    this.#isConfined[osd] = Number(
      scopes.every(({ parentLevel }) => parentLevel?.itemOf[osd] === neighborhood),
    );
    this.#scopes[osd] = scopes;
    return scopes;
  }

  #add(scope: SharedScope, slot: number): void {
    scope.slotCount++;
    const { block, level, maxPerItem, blockedCounts } = scope;
    const items = this.#table.siblingOsds(slot, block).map((osd) => level.itemOf[osd] ?? NONE);
    for (const item of new Set(items))
      if (maxPerItem === 1 || items.filter((other) => other === item).length >= maxPerItem)
        blockedCounts.set(item, (blockedCounts.get(item) ?? 0) + 1);
  }
}
