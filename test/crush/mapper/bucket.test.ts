import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { makeBucket } from "../../../crush/map/make-bucket.ts";
import { ALGORITHM, type Algorithm, type CrushBucket, NONE } from "../../../crush/map/types.ts";
import { chooseByPermutation, chooseItem, permutationStep } from "../../../crush/mapper/bucket.ts";
import { hash3, hash4 } from "../../../crush/mapper/hash.ts";
import { LN } from "../../../crush/mapper/ln-table.ts";
import { ONE } from "../map-fixtures.ts";

const ALGORITHMS = Object.keys(ALGORITHM) as Algorithm[];

function bucketOf(
  alg: Algorithm,
  weights: readonly number[],
  { hash = 0, items = weights.map((_, i) => 10 * i) } = {},
): CrushBucket {
  return makeBucket({ id: -3, type: 1, alg, hash, items, weights }, 1);
}

function measureShares(bucket: CrushBucket, draws: number): Map<number, number> {
  const counts = new Map<number, number>();
  for (let x = 0; x < draws; x++) {
    const item = chooseItem(bucket, x, 0);
    counts.set(item, (counts.get(item) ?? 0) + 1 / draws);
  }
  return counts;
}

describe("every algorithm", () => {
  test.each(ALGORITHMS)("%s gives equal items equal shares", (alg) => {
    const counts = measureShares(bucketOf(alg, [ONE, ONE, ONE, ONE]), 4000);
    for (const item of [0, 10, 20, 30]) expect(counts.get(item)).toBeCloseTo(0.25, 1);
  });

  test.each(["list", "tree", "straw", "straw2"] as const)("%s respects weights", (alg) => {
    const counts = measureShares(bucketOf(alg, [ONE, 3 * ONE]), 4000);
    expect(counts.get(10)).toBeCloseTo(0.75, 1);
  });

  test.each(["list", "tree", "straw2"] as const)("%s never chooses an item of weight 0", (alg) => {
    const counts = measureShares(bucketOf(alg, [ONE, 0, ONE, 0]), 500);
    expect([...counts.keys()].sort()).toEqual([0, 20]);
  });

  // An unknown hash type hashes everything to 0.
  test.each([
    ["uniform", 0],
    ["list", 30],
    ["tree", 0],
    ["straw", 0],
    ["straw2", 20],
  ] as const)("%s always chooses the same item with an unknown hash type", (alg, item) => {
    const weights = alg === "uniform" ? [ONE, ONE, ONE, ONE] : [ONE, ONE, 4 * ONE, ONE];
    const bucket = bucketOf(alg, weights, { hash: 1 });
    expect(new Set(measureShares(bucket, 50).keys())).toEqual(new Set([item]));
  });

  test.each(["list", "straw", "straw2"] as const)(
    "%s chooses its first item if all weights are 0",
    (alg) => {
      expect(new Set(measureShares(bucketOf(alg, [0, 0, 0]), 50).keys())).toEqual(new Set([0]));
    },
  );

  test("a tree that selects past its items returns NONE", () => {
    expect(chooseItem(bucketOf("tree", [0, 0, 0]), 1, 0)).toBe(NONE);
  });
});

describe("a permutation", () => {
  test("yields every item once per cycle of r", async () => {
    await fc.assert(
      fc.property(fc.constantFrom(...ALGORITHMS), fc.integer(), fc.nat(1e8), (alg, x, runs) => {
        const bucket = bucketOf(alg, [ONE, ONE, ONE, ONE, ONE]);
        const at = (r: number) => chooseByPermutation(bucket, x, r);
        const run = [0, 1, 2, 3, 4].map((r) => at(5 * runs + r));
        expect(run.toSorted((a, b) => a - b)).toEqual(bucket.items);
        expect(run).toEqual([0, 1, 2, 3, 4].map(at));
      }),
    );
  });

  test("starts with the item that the hash selects", () => {
    const bucket = bucketOf("uniform", [ONE, ONE, ONE]);
    const first = permutationStep(bucket, 77, 0);
    expect(first).toBe(hash3(77, -3, 0) % 3);
    expect(chooseByPermutation(bucket, 77, 0)).toBe(10 * first);
  });
});

describe("straw2", () => {
  test("a weight of 32768.0 is negative and beats all others", () => {
    const bucket = bucketOf("straw2", [ONE, 0x80000000, 100 * ONE]);
    expect(new Set(measureShares(bucket, 200).keys())).toEqual(new Set([10]));
  });

  test("choose_args override the weights per position, with the last set repeating", () => {
    const bucket = bucketOf("straw2", [ONE, ONE, ONE]);
    const args = {
      weightSets: [
        [ONE, 0, 0],
        [0, ONE, 0],
      ],
      ids: [],
    };
    const at = [0, 1, 2, 9].map((position) => chooseItem(bucket, 5, 0, args, position));
    expect(at).toEqual([0, 10, 10, 10]);
  });

  test("choose_args replace the ids that are hashed, not the items that are returned", () => {
    const args = { weightSets: [], ids: [7, 8, 9] };
    const bucket = bucketOf("straw2", [ONE, ONE, ONE]);
    const reference = bucketOf("straw2", [ONE, ONE, ONE], { items: args.ids });
    for (let x = 0; x < 100; x++) {
      const index = reference.items.indexOf(chooseItem(reference, x, 0));
      expect(chooseItem(bucket, x, 0, args)).toBe(bucket.items[index]);
    }
  });
});

describe("compared with a bigint reference", () => {
  const weight = fc.oneof(
    fc.constantFrom(0, 1, ONE),
    fc.integer({ min: 0, max: 8 * ONE }),
    fc.integer({ min: 0, max: 0x07ffffff }),
  );
  const weights = fc.array(weight, { minLength: 1, maxLength: 9 });

  test.each(["list", "tree", "straw", "straw2"] as const)(
    "%s chooses the same item",
    async (alg) => {
      await fc.assert(
        fc.property(weights, fc.integer(), fc.integer({ min: 0, max: 60 }), (list, x, r) => {
          const bucket = bucketOf(alg, list);
          expect(chooseItem(bucket, x, r)).toBe(reference(bucket, x, r));
        }),
        { numRuns: 400 },
      );
    },
  );
});

/** Reference implementation in arbitrary-precision integers. */
function reference(bucket: CrushBucket, x: number, r: number): number | undefined {
  const { id, items } = bucket;
  const low16 = (hash: number) => BigInt(hash & 0xffff);
  switch (bucket.alg) {
    case "list": {
      const { itemWeights, sumWeights } = bucket;
      const chosenIndex = items.findLastIndex((item, i) => {
        const scaled = (low16(hash4(x, item, r, id)) * BigInt(sumWeights[i] ?? 0)) >> 16n;
        return scaled < BigInt(itemWeights[i] ?? 0);
      });
      return items[Math.max(chosenIndex, 0)];
    }
    case "tree": {
      const weightOf = (node: number) => BigInt(bucket.nodeWeights[node] ?? 0);
      let node = bucket.nodeWeights.length / 2;
      while (node % 2 === 0) {
        const half = (node & -node) / 2;
        const draw = (BigInt(hash4(x, node, r, id)) * weightOf(node)) >> 32n;
        node += draw < weightOf(node - half) ? -half : half;
      }
      return items[node >> 1] ?? NONE;
    }
    case "straw":
      return firstGreatest(items, (item, i) => {
        return low16(hash3(x, item, r)) * BigInt(bucket.straws[i] ?? 0);
      });
    case "straw2":
      return firstGreatest(items, (item, i) => {
        const itemWeight = BigInt(bucket.itemWeights[i] ?? 0);
        if (itemWeight === 0n) return -(1n << 63n);
        return BigInt(LN[hash3(x, item, r) & 0xffff] ?? 0) / itemWeight;
      });
    case "uniform":
      return undefined;
  }
}

function firstGreatest(
  items: readonly number[],
  drawOf: (item: number, index: number) => bigint,
): number | undefined {
  const draws = items.map(drawOf);
  const greatest = draws.reduce((a, b) => (b > a ? b : a));
  return items[draws.indexOf(greatest)];
}
