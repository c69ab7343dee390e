/**
 * Builds buckets from items and weights, including each algorithm's derived data (Ceph's
 * builder.c).
 */
import { CrushError } from "./error.ts";
import { strawLengths } from "./straw.ts";
import type { Algorithm, CrushBucket } from "./types.ts";
import { formatWeight } from "./weight.ts";

/** Maximum items per bucket. Ceph's permutation code reserves 0xffff as a marker. */
export const MAX_BUCKET_ITEMS = 65534;
/**
 * Maximum items per tree bucket. Its node count is stored in a byte, and 65 items would need 256
 * nodes.
 */
const MAX_TREE_ITEMS = 64;

export interface BucketContent {
  readonly id: number;
  readonly type: number;
  readonly alg: Algorithm;
  readonly hash: number;
  readonly items: readonly number[];
  /** One weight per item, even for a uniform bucket. */
  readonly weights: readonly number[];
}

/** Throws CrushError if the algorithm cannot represent these items or weights. */
export function makeBucket(content: BucketContent, strawCalcVersion: number): CrushBucket {
  const { id, type, alg, hash, items, weights } = content;
  checkItemCount(alg, items.length);
  const sums = prefixSums(weights);
  const base = { id, type, hash, weight: sums.at(-1) ?? 0, items };
  switch (alg) {
    case "uniform":
      return { ...base, alg, itemWeight: sharedWeight(weights) };
    case "list":
      return { ...base, alg, itemWeights: weights, sumWeights: sums };
    case "tree":
      return { ...base, alg, nodeWeights: treeNodes(weights) };
    case "straw":
      return {
        ...base,
        alg,
        itemWeights: weights,
        straws: strawLengths(weights, strawCalcVersion),
      };
    case "straw2":
      return { ...base, alg, itemWeights: weights };
  }
}

/** Returns the item weights of a bucket of any algorithm. */
export function itemWeightsOf(bucket: CrushBucket): readonly number[] {
  switch (bucket.alg) {
    case "uniform":
      return bucket.items.map(() => bucket.itemWeight);
    case "tree":
      return bucket.items.map((_, index) => bucket.nodeWeights[2 * index + 1] ?? 0);
    default:
      return bucket.itemWeights;
  }
}

/** Length of a tree bucket's node array: a power of two, with the leaves at odd indexes. */
export function treeNodeCount(itemCount: number): number {
  return itemCount === 0 ? 0 : 2 ** (33 - Math.clz32(itemCount - 1));
}

function checkItemCount(alg: Algorithm, itemCount: number): void {
  const limit = alg === "tree" ? MAX_TREE_ITEMS : MAX_BUCKET_ITEMS;
  if (itemCount <= limit) return;
  throw new CrushError(
    "LIMIT",
    `${itemCount} items exceed the limit of ${limit} for a ${alg} bucket`,
  );
}

function prefixSums(weights: readonly number[]): number[] {
  let sum = 0;
  const sums = weights.map((weight) => {
    sum += weight;
    return sum;
  });
  if (sum >= 2 ** 32) {
    throw new CrushError(
      "WEIGHT",
      "total weight of the items must be below 65536.0; use smaller weights",
    );
  }
  return sums;
}

function sharedWeight(weights: readonly number[]): number {
  const [first = 0] = weights;
  const other = weights.find((weight) => weight !== first);
  if (other === undefined) return first;
  const pair = `${formatWeight(first)} and ${formatWeight(other)}`;
  throw new CrushError("WEIGHT", `items of a uniform bucket must have equal weights, got ${pair}`);
}

/** Leaves are the odd nodes, in item order. Every other node holds the sum of its subtree. */
function treeNodes(weights: readonly number[]): number[] {
  const nodes = new Array<number>(treeNodeCount(weights.length)).fill(0);
  for (const [index, weight] of weights.entries()) nodes[2 * index + 1] = weight;
  for (let half = 1; half < nodes.length / 2; half *= 2) {
    for (let node = 2 * half; node < nodes.length; node += 4 * half) {
      nodes[node] = (nodes[node - half] ?? 0) + (nodes[node + half] ?? 0);
    }
  }
  return nodes;
}
