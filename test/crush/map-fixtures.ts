/** Small hand-built maps, buckets and rules for tests. */
import { makeBucket } from "../../crush/map/make-bucket.ts";
import { MapDraft } from "../../crush/map/map-draft.ts";
import { OPTIMAL_TUNABLES } from "../../crush/map/tunables.ts";
import {
  type CrushBucket,
  type CrushMap,
  OPCODE,
  type Rule,
  type RuleStep,
} from "../../crush/map/types.ts";

/** A weight of 1.0. */
export const ONE = 0x10000;

/** Returns a map without names that has the optimal tunables, unless `fields` overrides them. */
export function mapOf(fields: Partial<CrushMap>): CrushMap {
  return { ...new MapDraft().finish(), tunables: OPTIMAL_TUNABLES, ...fields };
}

export function step(op: keyof typeof OPCODE, arg1 = 0, arg2 = 0): RuleStep {
  return { op: OPCODE[op], arg1, arg2 };
}

export function ruleOf(steps: readonly RuleStep[]): Rule {
  return { ruleset: 0, type: 1, minSize: 1, maxSize: 10, steps };
}

/** A straw2 bucket whose items all have weight 1.0. */
export function straw2Bucket(id: number, items: readonly number[] = [], type = 1): CrushBucket {
  return makeBucket({ id, type, alg: "straw2", hash: 0, items, weights: items.map(() => ONE) }, 1);
}

/** One straw2 bucket of devices, and a rule that chooses some of them. */
export function flatMap(weights: readonly number[]): CrushMap {
  const items = weights.map((_, device) => device);
  return mapOf({
    buckets: [{ id: -1, type: 1, alg: "straw2", hash: 0, weight: 0, items, itemWeights: weights }],
    rules: [ruleOf([step("take", -1), step("chooseFirstn"), step("emit")])],
    maxDevices: items.length,
  });
}
