/**
 * Generates random maps that cover every feature: all algorithms, empty and shared buckets, extreme
 * weights, unknown hash types, choose_args, all tunables profiles and all rule steps.
 */

import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../cluster/base/prng.ts";
import { makeBucket } from "../../crush/map/make-bucket.ts";
import { OPTIMAL_TUNABLES, TUNABLES_PROFILES } from "../../crush/map/tunables.ts";
import {
  ALGORITHM,
  type Algorithm,
  type BucketArgs,
  type ChooseArgs,
  type CrushBucket,
  type CrushMap,
  OPCODE,
  type Rule,
  type RuleStep,
} from "../../crush/map/types.ts";
import { mapOf, ONE, ruleOf, step } from "./map-fixtures.ts";

const HEIGHT = 3;
const ALGORITHMS = Object.keys(ALGORITHM) as Algorithm[];

export interface RandomMap {
  readonly map: CrushMap;
  readonly chooseArgs: ChooseArgs | undefined;
  readonly deviceWeights: Uint32Array;
}

export function randomMap(seed: number): RandomMap {
  const prng = createPrng(seed);
  const maxDevices = randomBetween(prng, 1, 40);
  const buckets = randomBuckets(prng, maxDevices);
  const map = mapOf({
    buckets,
    rules: randomList(prng, 1, 6, () => randomRule(prng, buckets.length)),
    maxDevices,
    tunables: { ...OPTIMAL_TUNABLES, ...randomPick(prng, [...TUNABLES_PROFILES.values()]) },
  });
  const chooseArgs = randomChance(prng, 0.5) ? randomArgs(prng, buckets) : undefined;
  const weightCount = maxDevices - (randomChance(prng, 0.2) ? randomInt(prng, maxDevices) : 0);
  const deviceWeights = Uint32Array.from({ length: weightCount }, () =>
    randomPick(prng, [ONE, ONE, ONE, 0, ONE / 2, randomInt(prng, 2 * ONE)]),
  );
  return { map, chooseArgs, deviceWeights };
}

export function randomList<T>(
  prng: Prng,
  min: number,
  max: number,
  make: (index: number) => T,
): T[] {
  return Array.from({ length: randomBetween(prng, min, max) }, (_, index) => make(index));
}

/** Each level contains items of the level below. The last bucket is the only root. */
function randomBuckets(prng: Prng, maxDevices: number): CrushBucket[] {
  const buckets: CrushBucket[] = [];
  let below = Array.from({ length: maxDevices }, (_, device) => device);
  for (let type = 1; type <= HEIGHT; type++) {
    const level = randomList(prng, 1, type === HEIGHT ? 1 : 5, () => {
      const items = randomList(prng, randomChance(prng, 0.1) ? 0 : 1, 9, () =>
        randomPick(prng, below),
      );
      const bucket = randomBucket(prng, -1 - buckets.length, type, items);
      buckets.push(bucket);
      return bucket.id;
    });
    // Occasionally mix devices and buckets in one parent.
    below = randomChance(prng, 0.2) ? [...level, 0] : level;
  }
  return buckets;
}

function randomBucket(prng: Prng, id: number, type: number, items: number[]): CrushBucket {
  const alg = randomPick(prng, [...ALGORITHMS, "straw2", "straw2", "straw2"] as const);
  const hash = randomChance(prng, 0.05) ? 1 : 0;
  const weights =
    alg === "uniform" ? items.map(() => ONE) : randomWeights(prng, items.length, alg === "straw2");
  return makeBucket({ id, type, alg, hash, items, weights }, randomInt(prng, 2));
}

function randomWeights(prng: Prng, count: number, allowNegative: boolean): number[] {
  const shared = randomPick(prng, [1, ONE, 100 * ONE, 56128037, 56128038, 2 ** 27]);
  const style = randomInt(prng, 6);
  const weights = Array.from({ length: count }, () => {
    if (style <= 1) return shared;
    if (style === 2) return randomChance(prng, 0.4) ? 0 : shared;
    if (style === 3) return randomInt(prng, 4);
    return randomInt(prng, randomPick(prng, [4 * ONE, 2 ** 27]));
  });
  if (allowNegative && count > 0 && randomChance(prng, 0.05)) weights[0] = 0x80000000;
  return weights;
}

function randomArgs(prng: Prng, buckets: readonly CrushBucket[]): ChooseArgs {
  const chosen = buckets.filter(({ alg }) => alg === "straw2" && randomChance(prng, 0.7));
  return new Map(chosen.map(({ id, items }) => [id, randomBucketArgs(prng, items)]));
}

function randomBucketArgs(prng: Prng, items: readonly number[]): BucketArgs {
  return {
    weightSets: randomList(prng, 0, 3, () => randomWeights(prng, items.length, true)),
    ids: randomChance(prng, 0.5) ? items.map(() => randomBetween(prng, -100, 100)) : [],
  };
}

const CHOICES = [
  OPCODE.chooseFirstn,
  OPCODE.chooseIndep,
  OPCODE.chooseleafFirstn,
  OPCODE.chooseleafIndep,
];

function randomRule(prng: Prng, bucketCount: number): Rule {
  const blocks = randomList(prng, 1, 2, () => [
    ...randomList(prng, 0, 2, () => randomSetting(prng)),
    step("take", randomPick(prng, [-bucketCount, -bucketCount, -1])),
    ...randomList(prng, 1, 2, () => ({
      op: randomPick(prng, CHOICES),
      arg1: randomBetween(prng, -1, 4),
      arg2: randomInt(prng, HEIGHT),
    })),
    step("emit"),
  ]);
  return ruleOf(blocks.flat());
}

function randomSetting(prng: Prng): RuleStep {
  const [op, max] = randomPick(prng, [
    [OPCODE.setChooseTries, 20],
    [OPCODE.setChooseleafTries, 5],
    [OPCODE.setChooseLocalTries, 3],
    [OPCODE.setChooseLocalFallbackTries, 5],
    [OPCODE.setChooseleafVaryR, 4],
    [OPCODE.setChooseleafStable, 1],
  ] as const);
  return { op, arg1: randomBetween(prng, 0, max), arg2: 0 };
}
