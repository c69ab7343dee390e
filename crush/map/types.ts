/**
 * An immutable CRUSH map (Ceph's struct crush_map plus the names in CrushWrapper).
 *
 * Devices have non-negative IDs and buckets negative ones; bucket `id` is stored in slot `-1 - id`.
 * Weights are unsigned 16.16 fixed point (1.0 is 0x10000). Derived values (sums, straws, node
 * weights) are not recomputed when a map is decoded. Ceph uses the stored values even if they
 * disagree with the item weights, so recomputing them could change placement.
 */

/** CRUSH_ITEM_NONE: a hole in a mapping. Only indep rules produce it. */
export const NONE = 0x7fffffff;

/** Algorithm numbers in the binary map, also the bit positions in `allowedBucketAlgs`. */
export const ALGORITHM = { uniform: 1, list: 2, tree: 3, straw: 4, straw2: 5 } as const;

export type Algorithm = keyof typeof ALGORITHM;

interface BucketBase {
  readonly id: number;
  /** Bucket types are above 0, because type 0 is a device. */
  readonly type: number;
  /** 0 is rjenkins1. Any other value makes every hash in this bucket 0. */
  readonly hash: number;
  /** Total weight. The parent may list this bucket with a different one. */
  readonly weight: number;
  readonly items: readonly number[];
}

export interface UniformBucket extends BucketBase {
  readonly alg: "uniform";
  /** The weight shared by all items. */
  readonly itemWeight: number;
}

export interface ListBucket extends BucketBase {
  readonly alg: "list";
  readonly itemWeights: readonly number[];
  /** `sumWeights[i]` is the sum of `itemWeights[0..i]`, both ends included. */
  readonly sumWeights: readonly number[];
}

export interface TreeBucket extends BucketBase {
  readonly alg: "tree";
  /** Item `i` weighs `nodeWeights[2 * i + 1]`; the length is a power of two, or 0 if empty. */
  readonly nodeWeights: readonly number[];
}

export interface StrawBucket extends BucketBase {
  readonly alg: "straw";
  readonly itemWeights: readonly number[];
  /** The length of each item's straw, 16.16, as `strawLengths` computes it. */
  readonly straws: readonly number[];
}

export interface Straw2Bucket extends BucketBase {
  readonly alg: "straw2";
  readonly itemWeights: readonly number[];
}

export type CrushBucket = UniformBucket | ListBucket | TreeBucket | StrawBucket | Straw2Bucket;

export const OPCODE = {
  noop: 0,
  take: 1,
  chooseFirstn: 2,
  chooseIndep: 3,
  emit: 4,
  chooseleafFirstn: 6,
  chooseleafIndep: 7,
  setChooseTries: 8,
  setChooseleafTries: 9,
  setChooseLocalTries: 10,
  setChooseLocalFallbackTries: 11,
  setChooseleafVaryR: 12,
  setChooseleafStable: 13,
} as const;

/** Opcodes are not validated, so steps from newer releases round-trip. The mapper skips them. */
export interface RuleStep {
  readonly op: number;
  readonly arg1: number;
  readonly arg2: number;
}

export const RULE_TYPE = { replicated: 1, erasure: 3 } as const;

export interface Rule {
  readonly ruleset: number;
  readonly type: number;
  readonly minSize: number;
  readonly maxSize: number;
  readonly steps: readonly RuleStep[];
}

export interface Tunables {
  /** Retries within a bucket before restarting the descent. */
  readonly chooseLocalTries: number;
  /** Further retries within a bucket, using a permutation of its items. */
  readonly chooseLocalFallbackTries: number;
  /** Retries of the whole descent, in addition to the first try. */
  readonly chooseTotalTries: number;
  /** If 1, a failed leaf search is not retried; the whole descent is. */
  readonly chooseleafDescendOnce: number;
  /** If n > 0, the leaf search starts at `r >> (n - 1)` of the parent's r. If 0, it ignores r. */
  readonly chooseleafVaryR: number;
  /** If 1, the leaf chosen does not depend on the replica's position. */
  readonly chooseleafStable: number;
  /** Version of the straw length calculation used when building buckets. */
  readonly strawCalcVersion: number;
  /** Bitmask of the algorithms allowed for new buckets. The mapper ignores it. */
  readonly allowedBucketAlgs: number;
}

/** Overrides a straw2 bucket's weights and hashed IDs. An empty list means no override. */
export interface BucketArgs {
  /** One list of weights per result position. The last applies to all later positions. */
  readonly weightSets: readonly (readonly number[])[];
  readonly ids: readonly number[];
}

/** The overrides of one choose_args set, by bucket ID. */
export type ChooseArgs = ReadonlyMap<number, BucketArgs>;

/** Key of the choose_args for pools without their own. */
export const DEFAULT_CHOOSE_ARGS = -1;

export interface CrushMap {
  /** Indexed by slot. The length is the size of the slot array in the binary format. */
  readonly buckets: readonly (CrushBucket | undefined)[];
  /** Indexed by rule ID. The length is Ceph's max_rules. */
  readonly rules: readonly (Rule | undefined)[];
  /** One more than the largest device id. */
  readonly maxDevices: number;
  readonly tunables: Tunables;

  readonly typeNames: ReadonlyMap<number, string>;
  /** Names of devices and buckets, including shadow buckets (`name~class`). */
  readonly itemNames: ReadonlyMap<number, string>;
  readonly ruleNames: ReadonlyMap<number, string>;

  readonly classNames: ReadonlyMap<number, string>;
  /** Item id to class id, for devices and for shadow buckets. */
  readonly itemClasses: ReadonlyMap<number, number>;
  /** Original bucket ID -> class ID -> shadow bucket ID. */
  readonly classBuckets: ReadonlyMap<number, ReadonlyMap<number, number>>;

  /** Keyed by pool ID or DEFAULT_CHOOSE_ARGS. */
  readonly chooseArgs: ReadonlyMap<number, ChooseArgs>;
}

export function slotOf(bucketId: number): number {
  return -1 - bucketId;
}

/** Returns undefined for a device, NONE or an empty slot. */
export function bucketOf(map: CrushMap, id: number): CrushBucket | undefined {
  // Check the sign first: negative array indexes are slow, and most items are devices.
  return id < 0 ? map.buckets[slotOf(id)] : undefined;
}

/** Returns the choose_args for a pool ID, falling back to the default set. */
export function chooseArgsFor(map: CrushMap, key: number): ChooseArgs | undefined {
  return map.chooseArgs.get(key) ?? map.chooseArgs.get(DEFAULT_CHOOSE_ARGS);
}

/** Whether the opcode is choose or chooseleaf, in either mode. */
export function isChooseStep(op: number): boolean {
  return isFirstnStep(op) || op === OPCODE.chooseIndep || op === OPCODE.chooseleafIndep;
}

export function isFirstnStep(op: number): boolean {
  return op === OPCODE.chooseFirstn || op === OPCODE.chooseleafFirstn;
}

export function isChooseleafStep(op: number): boolean {
  return op === OPCODE.chooseleafFirstn || op === OPCODE.chooseleafIndep;
}
