/**
 * A map compiled for fast scalar mapping, at about a microsecond per x. Results are identical to
 * those of bucket.ts: the search code is shared, and only the straw2 and uniform bucket choices
 * are optimized.
 */

import type { ChooseArgs, CrushBucket, CrushMap } from "../map/types.ts";
import { chooseItem, permutationStep } from "./bucket.ts";
import { type Hierarchy, NO_ITEM } from "./choose.ts";
import { type Columns, flatten, MAX_EQUAL_ROWS, PLAN } from "./columns.ts";
import { hash3Pair } from "./hash-pair.ts";
import { LN, LN_RANK } from "./ln-table.ts";
import { RuleInterpreter } from "./rule.ts";

/** `chooseArgs` is compiled in, so each set needs its own CompiledMap. */
export function compile(map: CrushMap, chooseArgs?: ChooseArgs): CompiledMap {
  return new CompiledMap(map, chooseArgs);
}

export class CompiledMap {
  readonly columns: Columns;
  readonly hierarchy: Hierarchy;
  readonly #interpreter: RuleInterpreter;

  constructor(map: CrushMap, chooseArgs: ChooseArgs | undefined) {
    this.columns = flatten(map, chooseArgs);
    this.hierarchy = new CompiledHierarchy(map, chooseArgs, this.columns);
    this.#interpreter = new RuleInterpreter(map, this.hierarchy);
  }

  doRule(
    ruleId: number,
    x: number,
    maxResults: number,
    deviceWeights: ArrayLike<number>,
  ): number[] {
    return this.#interpreter.run(ruleId, x, maxResults, deviceWeights);
  }

  /**
   * Like `doRule`, but allocation-free: writes to `result` from index `at` and returns the count.
   */
  mapInto(
    ruleId: number,
    x: number,
    maxResults: number,
    deviceWeights: ArrayLike<number>,
    result: Int32Array,
    at: number,
  ): number {
    return this.#interpreter.runInto(ruleId, x, maxResults, deviceWeights, result, at);
  }
}

class CompiledHierarchy implements Hierarchy {
  readonly #map: Pick<CrushMap, "buckets" | "maxDevices">;
  readonly #chooseArgs: ChooseArgs | undefined;
  readonly #columns: Columns;
  /** Cached permutations by slot, created on demand. */
  readonly #shuffles: (Shuffle | undefined)[];

  constructor(map: CrushMap, chooseArgs: ChooseArgs | undefined, columns: Columns) {
    // Copy the fields, so that every map has the same hidden class.
    this.#map = { buckets: map.buckets, maxDevices: map.maxDevices };
    this.#chooseArgs = chooseArgs;
    this.#columns = columns;
    this.#shuffles = map.buckets.map(() => undefined);
  }

  typeOf(item: number): number {
    if (item >= 0) return item < this.#map.maxDevices ? 0 : NO_ITEM;
    const { type } = this.#columns;
    const slot = -1 - item;
    return slot < type.length ? (type[slot] as number) : NO_ITEM;
  }

  sizeOf(bucket: number): number {
    return this.#columns.size[-1 - bucket] as number;
  }

  isUniform(bucket: number): boolean {
    const { plan, firstView } = this.#columns;
    return plan[firstView[-1 - bucket] as number] === PLAN.uniform;
  }

  choose(bucket: number, x: number, r: number, position: number): number {
    const { firstView, lastView, plan, firstRow, item } = this.#columns;
    const slot = -1 - bucket;
    const view = Math.min((firstView[slot] as number) + position, lastView[slot] as number);
    switch (plan[view]) {
      case PLAN.single:
        return item[firstRow[view] as number] as number;
      case PLAN.equal:
        return this.#chooseByRank(view, x, r);
      case PLAN.weighted:
        return this.#chooseByDraw(view, x, r);
      case PLAN.uniform:
        return this.permute(bucket, x, r);
      default:
        return chooseItem(this.#bucket(slot), x, r, this.#chooseArgs?.get(bucket), position);
    }
  }

  permute(bucket: number, x: number, r: number): number {
    const slot = -1 - bucket;
    const shuffle = this.#shuffles[slot] ?? new Shuffle(this.#bucket(slot));
    this.#shuffles[slot] = shuffle;
    return shuffle.itemAt(x, r);
  }

  #bucket(slot: number): CrushBucket {
    return this.#map.buckets[slot] as CrushBucket;
  }

  /**
   * straw2 with equal weights. Finds the item with the greatest key, which is the rank of its
   * logarithm with the item order as a tie-break. The maximum is branch-free to avoid
   * mispredictions: `diff >> 31` is all ones if the key is greater than the best so far, and 0
   * otherwise.
   */
  #chooseByRank(view: number, x: number, r: number): number {
    const { firstRow, endRow, item, hashId } = this.#columns;
    const ranks = LN_RANK;
    const start = firstRow[view] as number;
    const end = endRow[view] as number;
    let best = -1;
    let tieBreak = MAX_EQUAL_ROWS - 1;
    for (let row = start; row < end; row += 2) {
      const pair = hash3Pair(x, hashId[row] as number, hashId[row + 1] as number, r);
      let diff = best - (((ranks[pair & 0xffff] as number) << 15) | tieBreak);
      best -= diff & (diff >> 31);
      diff = best - (((ranks[pair >>> 16] as number) << 15) | (tieBreak - 1));
      best -= diff & (diff >> 31);
      tieBreak -= 2;
    }
    return item[start + (~best & (MAX_EQUAL_ROWS - 1))] as number;
  }

  /**
   * straw2 with unequal weights. A draw truncated towards zero exceeds the integer `largest`
   * exactly if its logarithm exceeds `largest * weight`, so only a new maximum needs a division.
   * The product is inexact only beyond 2^53 in magnitude, where it is below every logarithm anyway.
   */
  #chooseByDraw(view: number, x: number, r: number): number {
    const { firstRow, endRow, item, hashId, weight } = this.#columns;
    const logarithms = LN;
    const start = firstRow[view] as number;
    const end = endRow[view] as number;
    let best = start;
    let largest = Number.NEGATIVE_INFINITY;
    for (let row = start; row < end; row += 2) {
      const pair = hash3Pair(x, hashId[row] as number, hashId[row + 1] as number, r);
      const weight1 = weight[row] as number;
      const ln1 = logarithms[pair & 0xffff] as number;
      if (ln1 > largest * weight1) {
        largest = Math.ceil(ln1 / weight1);
        best = row;
      }
      const weight2 = weight[row + 1] as number;
      const ln2 = logarithms[pair >>> 16] as number;
      if (ln2 > largest * weight2) {
        largest = Math.ceil(ln2 / weight2);
        best = row + 1;
      }
    }
    return item[best] as number;
  }
}

/** A bucket's permutation for the most recent x, computed incrementally. */
class Shuffle {
  readonly #bucket: CrushBucket;
  readonly #items: Int32Array;
  readonly #shuffled: Int32Array;
  #x = 0;
  /** Number of positions that are final. */
  #finalCount = 0;

  constructor(bucket: CrushBucket) {
    this.#bucket = bucket;
    this.#items = Int32Array.from(bucket.items);
    this.#shuffled = this.#items.slice();
  }

  itemAt(x: number, r: number): number {
    const items = this.#shuffled;
    const position = (r >>> 0) % items.length;
    if (x !== this.#x) {
      items.set(this.#items);
      this.#x = x;
      this.#finalCount = 0;
    }
    for (; this.#finalCount <= position; this.#finalCount++) {
      const from = this.#finalCount + permutationStep(this.#bucket, x, this.#finalCount);
      const displaced = items[this.#finalCount] as number;
      items[this.#finalCount] = items[from] as number;
      items[from] = displaced;
    }
    return items[position] as number;
  }
}
