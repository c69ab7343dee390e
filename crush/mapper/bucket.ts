/**
 * Reference implementations of the bucket algorithms (bucket_*_choose in Ceph's mapper.c). The
 * optimized versions are tested against them. Buckets must not be empty.
 */

import {
  type BucketArgs,
  type CrushBucket,
  type ListBucket,
  NONE,
  type Straw2Bucket,
  type StrawBucket,
  type TreeBucket,
} from "../map/types.ts";
import { hash3, hash4 } from "./hash.ts";
import { LN } from "./ln-table.ts";

/** `args` and `position` are used only by straw2. */
export function chooseItem(
  bucket: CrushBucket,
  x: number,
  r: number,
  args?: BucketArgs,
  position = 0,
): number {
  switch (bucket.alg) {
    case "uniform":
      return chooseByPermutation(bucket, x, r);
    case "list":
      return chooseFromList(bucket, x, r);
    case "tree":
      return chooseFromTree(bucket, x, r);
    case "straw":
      return chooseByStraw(bucket, x, r);
    case "straw2":
      return chooseByStraw2(bucket, x, r, straw2Args(bucket, args, position));
  }
}

/**
 * Returns the r-th item of a permutation seeded by x (bucket_perm_choose). Used by uniform buckets,
 * and by the local fallback search in any bucket.
 */
export function chooseByPermutation(bucket: CrushBucket, x: number, r: number): number {
  const { items } = bucket;
  const position = (r >>> 0) % items.length;
  const order = [...items.keys()];
  for (let p = 0; p <= position; p++) {
    const q = p + permutationStep(bucket, x, p);
    const displaced = order[p] as number;
    order[p] = order[q] as number;
    order[q] = displaced;
  }
  return itemAt(bucket, order[position] as number);
}

/** Fisher-Yates step: the offset of the item that is swapped into position `p`. */
export function permutationStep(bucket: CrushBucket, x: number, p: number): number {
  return bucketHash(bucket, hash3(x, bucket.id, p)) % (bucket.items.length - p);
}

/** Ceph returns 0 for an unknown hash type. */
function bucketHash(bucket: CrushBucket, hash: number): number {
  return bucket.hash === 0 ? hash : 0;
}

/** A tree bucket with inconsistent weights can select an index past its items. */
function itemAt(bucket: CrushBucket, index: number): number {
  return bucket.items[index] ?? NONE;
}

/** From the last item down, takes each with probability weight / cumulative weight. */
function chooseFromList(bucket: ListBucket, x: number, r: number): number {
  const { id, items, itemWeights, sumWeights } = bucket;
  for (let i = items.length - 1; i >= 0; i--) {
    const draw = bucketHash(bucket, hash4(x, itemAt(bucket, i), r, id)) & 0xffff;
    const scaled = Math.floor((draw * (sumWeights[i] as number)) / 65536);
    if (scaled < (itemWeights[i] as number)) return itemAt(bucket, i);
  }
  return itemAt(bucket, 0);
}

/** A node's children are equidistant on either side of it. Odd nodes are leaves. */
function chooseFromTree(bucket: TreeBucket, x: number, r: number): number {
  const { id, nodeWeights } = bucket;
  let node = nodeWeights.length >> 1;
  for (let distance = node >> 1; distance > 0; distance >>= 1) {
    const hash = bucketHash(bucket, hash4(x, node, r, id));
    const draw = highProduct(hash, nodeWeights[node] as number);
    node += draw < (nodeWeights[node - distance] as number) ? -distance : distance;
  }
  return itemAt(bucket, node >> 1);
}

/** The upper 32 bits of an unsigned 32 x 32-bit product. */
function highProduct(a: number, b: number): number {
  const low = Math.floor(((a & 0xffff) * b) / 65536);
  return Math.floor(((a >>> 16) * b + low) / 65536);
}

function chooseByStraw(bucket: StrawBucket, x: number, r: number): number {
  let best = 0;
  let longest = -1;
  for (let i = 0; i < bucket.items.length; i++) {
    const u = bucketHash(bucket, hash3(x, itemAt(bucket, i), r)) & 0xffff;
    const draw = u * (bucket.straws[i] as number);
    if (draw > longest) {
      best = i;
      longest = draw;
    }
  }
  return itemAt(bucket, best);
}

export interface Straw2Args {
  readonly ids: readonly number[];
  readonly weights: readonly number[];
}

/** Returns the IDs and weights that a straw2 bucket uses at `position`, after choose_args. */
export function straw2Args(
  bucket: Straw2Bucket,
  args: BucketArgs | undefined,
  position: number,
): Straw2Args {
  const { weightSets = [], ids = [] } = args ?? {};
  return {
    ids: ids.length > 0 ? ids : bucket.items,
    weights: weightSets[Math.min(position, weightSets.length - 1)] ?? bucket.itemWeights,
  };
}

/**
 * Each item draws ln(u) / weight, a negated exponential variate, and the largest draw wins. Draws
 * are truncated to integers as in Ceph, and the earlier item wins a tie.
 */
function chooseByStraw2(bucket: Straw2Bucket, x: number, r: number, args: Straw2Args): number {
  let best = 0;
  let largest = Number.NEGATIVE_INFINITY;
  for (let i = 0; i < args.ids.length; i++) {
    // Ceph treats the weight as signed, so 32768.0 and above give positive draws.
    const weight = (args.weights[i] as number) | 0;
    if (weight === 0) continue;
    const u = bucketHash(bucket, hash3(x, args.ids[i] as number, r)) & 0xffff;
    const draw = Math.trunc((LN[u] as number) / weight);
    if (draw > largest) {
      best = i;
      largest = draw;
    }
  }
  return itemAt(bucket, best);
}
