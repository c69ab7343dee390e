/** Rule interpreter (Ceph's crush_do_rule): take a bucket, choose items under it, emit them. */

import {
  applySetting,
  effectiveLeafTries,
  initialSettings,
  type RuleSettings,
} from "../map/tunables.ts";
import {
  type CrushMap,
  isChooseleafStep,
  isChooseStep,
  isFirstnStep,
  OPCODE,
  type RuleStep,
} from "../map/types.ts";
import {
  chooseFirstn,
  chooseIndep,
  type Hierarchy,
  type Level,
  NO_ITEM,
  type Search,
} from "./choose.ts";

/** Executes rules against any Hierarchy, reusing its buffers between runs. */
export class RuleInterpreter {
  readonly #map: Pick<CrushMap, "rules" | "tunables">;
  readonly #search: Search & RuleSettings;
  #working: Int32Array = new Int32Array(0);
  #workingSize = 0;
  readonly #level = emptyLevel();
  readonly #leaf = emptyLevel();

  constructor(map: CrushMap, hierarchy: Hierarchy) {
    // Maps from different sources have different hidden classes, which would deoptimize `runInto`.
    this.#map = { rules: map.rules, tunables: map.tunables };
    this.#search = { hierarchy, x: 0, deviceWeights: [], ...initialSettings(map.tunables) };
  }

  run(ruleId: number, x: number, maxResults: number, deviceWeights: ArrayLike<number>): number[] {
    const result: number[] = [];
    this.runInto(ruleId, x, maxResults, deviceWeights, result, 0);
    return result;
  }

  /** Writes the IDs to `result` from index `at` and returns their count. */
  runInto(
    ruleId: number,
    x: number,
    maxResults: number,
    deviceWeights: ArrayLike<number>,
    result: Int32Array | number[],
    at: number,
  ): number {
    const rule = this.#map.rules[ruleId];
    if (rule === undefined || maxResults <= 0) return 0;
    this.#reset(x, maxResults, deviceWeights);
    let count = 0;
    for (const step of rule.steps) {
      if (step.op !== OPCODE.emit) {
        this.#execute(step, maxResults);
        continue;
      }
      const emitCount = Math.min(this.#workingSize, maxResults - count);
      for (let i = 0; i < emitCount; i++) result[at + count++] = this.#working[i] as number;
      this.#workingSize = 0;
    }
    return count;
  }

  /** Restores `initialSettings` in place, so that a mapping does not allocate. */
  #reset(x: number, maxResults: number, deviceWeights: ArrayLike<number>): void {
    const { tunables } = this.#map;
    this.#search.x = x;
    this.#search.deviceWeights = deviceWeights;
    this.#search.localTries = tunables.chooseLocalTries;
    this.#search.fallbackTries = tunables.chooseLocalFallbackTries;
    this.#search.varyR = tunables.chooseleafVaryR;
    this.#search.stable = tunables.chooseleafStable;
    this.#search.tries = tunables.chooseTotalTries + 1;
    this.#search.leafTries = 0;
    this.#workingSize = 0;
    if (this.#working.length < maxResults) {
      this.#working = new Int32Array(maxResults);
      this.#level.out = new Int32Array(maxResults);
      this.#leaf.out = new Int32Array(maxResults);
    }
  }

  #execute(step: RuleStep, maxResults: number): void {
    const { op, arg1 } = step;
    if (isChooseStep(op)) {
      this.#choose(step, maxResults);
    } else if (op !== OPCODE.take) {
      applySetting(this.#search, step);
    } else if (this.#search.hierarchy.typeOf(arg1) !== NO_ITEM) {
      this.#working[0] = arg1;
      this.#workingSize = 1;
    }
  }

  /**
   * Replaces each bucket in the working set with the items chosen under it. Devices are dropped.
   */
  #choose(step: RuleStep, maxResults: number): void {
    const { op, arg1, arg2 } = step;
    const firstn = isFirstnStep(op);
    const toLeaf = isChooseleafStep(op);
    const replicas = arg1 > 0 ? arg1 : arg1 + maxResults;
    const [level, leaf] = [this.#level, this.#leaf];
    level.type = arg2;
    level.tries = this.#search.tries;
    level.replicas = replicas;
    level.leaf = toLeaf ? leaf : undefined;
    leaf.tries = effectiveLeafTries(this.#search, this.#map.tunables, firstn);
    let filled = 0;
    for (let i = 0; i < this.#workingSize && replicas > 0; i++) {
      const root = this.#working[i] as number;
      if (this.#search.hierarchy.typeOf(root) <= 0) continue;
      level.start = filled;
      leaf.start = filled;
      level.from = 0;
      level.end = Math.min(replicas, maxResults - filled);
      filled += firstn
        ? chooseFirstn(this.#search, level, root)
        : chooseIndep(this.#search, level, root, 0);
    }
    const chosen = toLeaf ? leaf : level;
    const spare = this.#working;
    this.#working = chosen.out;
    chosen.out = spare;
    this.#workingSize = filled;
  }
}

function emptyLevel(): Level {
  return {
    type: 0,
    tries: 0,
    out: new Int32Array(0),
    start: 0,
    from: 0,
    end: 0,
    replicas: 0,
    leaf: undefined,
  };
}
