/**
 * Map validation. The mapper trusts its map, so bucket cycles, references to missing buckets and
 * excessive retry counts must be rejected beforehand. Decoded and edited maps are checked here; the
 * text compiler does its own checks.
 */

import { CrushError, type CrushErrorCode } from "./error.ts";
import { MAX_DEPTH, MAX_DEVICES } from "./limits.ts";
import {
  applySetting,
  effectiveLeafTries,
  initialSettings,
  type RuleSettings,
} from "./tunables.ts";
import {
  bucketOf,
  type CrushBucket,
  type CrushMap,
  isChooseleafStep,
  isChooseStep,
  isFirstnStep,
  OPCODE,
  type RuleStep,
  type Tunables,
} from "./types.ts";

/** Maximum tries per replica in one mapping. This many take a few seconds. */
export const MAX_TRIES = 2 ** 24;
/** Maximum tries times bucket size, since each try draws for every item in a bucket. */
const MAX_DRAWS = 2 ** 32;

export interface RuleCostProblem {
  readonly message: string;
  /** Index of the step at which the limit is exceeded. */
  readonly step: number;
}

export interface RuleCostInput {
  readonly steps: readonly RuleStep[];
  readonly tunables: Tunables;
  /** Size of the map's largest bucket. */
  readonly itemCount: number;
}

/**
 * Bounds the worst-case work of a rule. Retry counts multiply: each try of a choose step can use
 * all leaf tries, and each of those all local retries. Ceph accepts rules with billions of tries
 * and then effectively hangs when no device fits. The limits here are hundreds of times what any
 * tunables profile or documented rule needs.
 */
export function checkRuleCost(input: RuleCostInput): RuleCostProblem | undefined {
  const { steps, tunables, itemCount } = input;
  const settings = initialSettings(tunables);
  // Upper bound on the buckets that the next choose step starts from.
  let workingSetSize = 0;
  let tryCount = 0;
  for (const [step, ruleStep] of steps.entries()) {
    const { op, arg1 } = ruleStep;
    applySetting(settings, ruleStep);
    if (op === OPCODE.take) workingSetSize = 1;
    if (!isChooseStep(op)) continue;
    // A count of 0 or less is relative to the pool size, which is unknown here, so assume 1.
    const replicas = Math.max(arg1, 1);
    tryCount += workingSetSize * replicas * countTries(op, settings, tunables);
    workingSetSize = Math.min(workingSetSize * replicas, MAX_WORKING_SET_SIZE);
    if (tryCount > MAX_TRIES) {
      const limit = `the limit of ${MAX_TRIES}`;
      return { message: `up to ${tryCount} tries per replica exceed ${limit}`, step };
    }
    if (tryCount * itemCount > MAX_DRAWS) {
      const limit = `the limit of ${MAX_DRAWS} draws`;
      const tries = `up to ${tryCount} tries per replica in a bucket of ${itemCount} items`;
      return { message: `${tries} exceed ${limit}`, step };
    }
  }
  return undefined;
}

export function largestItemCount(map: Pick<CrushMap, "buckets">): number {
  return map.buckets.reduce((limit, bucket) => Math.max(limit, bucket?.items.length ?? 0), 0);
}

/** Returns the worst-case tries per replica of a choose or chooseleaf step. */
function countTries(op: number, settings: RuleSettings, tunables: Tunables): number {
  const isFirstn = isFirstnStep(op);
  const localTries = isFirstn ? 1 + Math.max(settings.localTries, settings.fallbackTries) : 1;
  const tries = settings.tries * localTries;
  if (!isChooseleafStep(op)) return tries;
  return tries * (effectiveLeafTries(settings, tunables, isFirstn) * localTries);
}

/** Maximum buckets in a step's working set: one per replica, and a pool's size fits in a byte. */
const MAX_WORKING_SET_SIZE = 255;

export interface CrushProblem {
  readonly code: CrushErrorCode;
  readonly message: string;
  readonly location: { readonly bucketId: number } | { readonly ruleId: number };
}

/** Throws a CrushError for the first problem. */
export function requireValid(map: CrushMap): void {
  const problem = findProblem(map);
  if (problem !== undefined) throw new CrushError(problem.code, problem.message);
}

/** Returns the first problem that makes the map invalid, if any. */
export function findProblem(map: CrushMap): CrushProblem | undefined {
  const heights = new Map<number, number>();
  for (const bucket of map.buckets) {
    if (bucket === undefined) continue;
    const problem = checkBucket(map, bucket) ?? checkSubtree(map, bucket, heights);
    if (problem !== undefined) return problem;
  }
  return checkRules(map);
}

function checkRules(map: CrushMap): CrushProblem | undefined {
  const { rules, tunables, ruleNames } = map;
  const itemCount = largestItemCount(map);
  for (const [ruleId, rule] of rules.entries()) {
    if (rule === undefined) continue;
    const problem = checkRuleCost({ steps: rule.steps, tunables, itemCount });
    if (problem === undefined) continue;
    const name = ruleNames.get(ruleId) ?? String(ruleId);
    const message = `step ${problem.step + 1} of rule "${name}": ${problem.message}`;
    return { code: "LIMIT", message, location: { ruleId } };
  }
  return undefined;
}

function checkBucket(map: CrushMap, bucket: CrushBucket): CrushProblem | undefined {
  const { id: bucketId, type, items } = bucket;
  const name = describeBucket(map, bucketId);
  if (type === 0) {
    const message = `${name} has type 0, which is the type of devices`;
    return { code: "MISPLACED", message, location: { bucketId } };
  }
  for (const item of items) {
    if (item >= MAX_DEVICES) {
      const message = `${name} contains device ${item}; the maximum id is ${MAX_DEVICES - 1}`;
      return { code: "LIMIT", message, location: { bucketId } };
    }
    if (item < 0 && bucketOf(map, item) === undefined) {
      return {
        code: "UNKNOWN",
        message: `${name} contains bucket ${item}, which does not exist`,
        location: { bucketId },
      };
    }
  }
  return undefined;
}

/** Checks a subtree for cycles and excessive depth. `heights` memoizes finished subtrees. */
function checkSubtree(
  map: CrushMap,
  top: CrushBucket,
  heights: Map<number, number>,
): CrushProblem | undefined {
  const path = new Set<number>();
  const walk = (bucket: CrushBucket): CrushProblem | undefined => {
    const { id: bucketId } = bucket;
    if (heights.has(bucketId)) return undefined;
    if (path.has(bucketId)) {
      const loop = [...path, bucketId].slice([...path].indexOf(bucketId));
      const names = loop.map((id) => describeBucket(map, id)).join(" > ");
      return {
        code: "LOOP",
        message: `a bucket would contain itself: ${names}`,
        location: { bucketId },
      };
    }
    path.add(bucketId);
    let childHeight = 0;
    for (const item of bucket.items) {
      const child = bucketOf(map, item);
      if (child === undefined) continue;
      // Check the depth before recursing, to bound the stack.
      const problem = path.size > MAX_DEPTH ? tooDeepProblem(map, bucketId) : walk(child);
      if (problem !== undefined) return problem;
      childHeight = Math.max(childHeight, heights.get(item) ?? 0);
    }
    if (childHeight >= MAX_DEPTH) return tooDeepProblem(map, bucketId);
    path.delete(bucketId);
    heights.set(bucketId, childHeight + 1);
    return undefined;
  };
  return walk(top);
}

function tooDeepProblem(map: CrushMap, bucketId: number): CrushProblem {
  const message = `more than ${MAX_DEPTH} levels of buckets below ${describeBucket(map, bucketId)}`;
  return { code: "LIMIT", message, location: { bucketId } };
}

function describeBucket(map: CrushMap, bucketId: number): string {
  const name = map.itemNames.get(bucketId);
  return name === undefined ? `bucket ${bucketId}` : `bucket "${name}"`;
}
