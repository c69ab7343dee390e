/**
 * Generates realistic random maps: straw2 hosts in racks under one root. The weights provoke near
 * ties in the fast paths: equal, nearly equal, tiny or huge, and occasionally zero or negative.
 */

import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../cluster/base/prng.ts";
import { OPTIMAL_TUNABLES, TUNABLES_PROFILES } from "../../crush/map/tunables.ts";
import type { ChooseArgs, CrushBucket, Rule, RuleStep } from "../../crush/map/types.ts";
import { mapOf, ONE, ruleOf, step } from "./map-fixtures.ts";
import { type RandomMap, randomList } from "./random-map.ts";

const [HOST, RACK, ROOT] = [1, 2, 3] as const;
const PROFILES = ["jewel", "hammer", "firefly", "bobtail"] as const;

export function randomCluster(seed: number): RandomMap {
  const prng = createPrng(seed);
  const buckets: CrushBucket[] = [];
  const add = (type: number, items: readonly number[]): number => {
    const id = -1 - buckets.length;
    const itemWeights = randomWeights(prng, items.length);
    buckets.push({ id, type, alg: "straw2", hash: 0, weight: 0, items, itemWeights });
    return id;
  };
  let maxDevices = 0;
  const host = () =>
    add(
      HOST,
      randomList(prng, 0, 24, () => maxDevices++),
    );
  const rack = () => add(RACK, randomList(prng, 1, 12, host));
  const root = add(ROOT, randomList(prng, 1, 6, randomChance(prng, 0.7) ? rack : host));
  const profile = TUNABLES_PROFILES.get(randomPick(prng, PROFILES));
  const rules = Array.from({ length: 4 }, () => randomRule(prng, root));
  const map = mapOf({ buckets, rules, maxDevices, tunables: { ...OPTIMAL_TUNABLES, ...profile } });
  const allIn = randomChance(prng, 0.5);
  const deviceWeights = Uint32Array.from({ length: maxDevices }, () =>
    allIn ? ONE : randomPick(prng, [ONE, ONE, ONE, 0, ONE / 2]),
  );
  const chooseArgs = randomChance(prng, 0.3) ? randomArgs(prng, buckets) : undefined;
  return { map, chooseArgs, deviceWeights };
}

function randomWeights(prng: Prng, count: number): number[] {
  const base = randomPick(prng, [1, ONE, 30 * ONE, 500 * ONE, 0x7fffffff - 2]);
  const style = randomInt(prng, 5);
  const weights = Array.from({ length: count }, () => {
    if (style <= 1) return base;
    if (style === 2) return base + randomInt(prng, 3);
    if (style === 3) return randomChance(prng, 0.2) ? 0 : base;
    return randomInt(prng, 8 * ONE);
  });
  if (count > 0 && randomChance(prng, 0.02)) weights[count - 1] = 0x80000000;
  return weights;
}

function randomArgs(prng: Prng, buckets: readonly CrushBucket[]): ChooseArgs {
  return new Map(
    buckets.map(({ id, items }) => [
      id,
      {
        weightSets: randomList(prng, 0, 3, () => randomWeights(prng, items.length)),
        ids: randomChance(prng, 0.3) ? items.map(() => randomInt(prng, 1000)) : [],
      },
    ]),
  );
}

function randomRule(prng: Prng, root: number): Rule {
  const mode = randomPick(prng, ["Firstn", "Indep"] as const);
  const count = randomBetween(prng, -1, 4);
  const chooseSteps: RuleStep[][] = [
    [step(`chooseleaf${mode}`, count, HOST)],
    [step(`chooseleaf${mode}`, count, RACK)],
    [step(`choose${mode}`, count)],
    [step(`choose${mode}`, 2, RACK), step(`chooseleaf${mode}`, 2, HOST)],
  ];
  const leafTries = step("setChooseleafTries", randomBetween(prng, 1, 5));
  const settings = randomChance(prng, 0.5) ? [leafTries] : [];
  return ruleOf([...settings, step("take", root), ...randomPick(prng, chooseSteps), step("emit")]);
}
