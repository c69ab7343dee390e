/** Maps an object name to its PG, and a PG to its CRUSH input (Ceph's pg_pool_t). */

import { type CrushMap, OPCODE, RULE_TYPE, type Rule } from "../../crush/map/types.ts";
import { hash2, hashString } from "../../crush/mapper/hash.ts";
import { utf8 } from "../base/bytes.ts";
import type { PoolId } from "../base/ids.ts";
import type { PgId } from "./pg-id.ts";

export interface PlacementPool {
  readonly id: PoolId;
  /**
   * In an erasure-coded pool positions matter, so a missing OSD leaves a hole. In a replicated pool
   * the remaining OSDs shift left.
   */
  readonly type: keyof typeof RULE_TYPE;
  /**
   * Set for Kelp's own erasure-coded pools. Their OSDs record which fragments they hold, so the order
   * of a mapping is only a hint.
   */
  readonly hasStickyPositions?: true;
  /** Set if the positions that CRUSH leaves empty are filled, which Ceph does not do. */
  readonly fillsHoles?: true;
  /** The number of replicas, or of data plus coding shards. */
  readonly size: number;
  readonly pgNum: number;
  /** PGs whose seeds are equal modulo this number share a placement. At most `pgNum`. */
  readonly pgpNum: number;
  /** A CRUSH ruleset number. */
  readonly rule: number;
  /** Without this flag, PG s of pool p is placed like PG s+1 of pool p-1. */
  readonly hashpspool: boolean;
  /** One of `STRING_HASH`. */
  readonly objectHash: number;
}

/** Optional inputs to object placement (Ceph's object_locator_t). */
export interface ObjectLocator {
  /** Hashed instead of the name, so objects with the same key share a PG. */
  readonly key?: string;
  readonly namespace?: string;
  /** Overrides the computed hash. */
  readonly hash?: number;
}

/** Separates the namespace from the name. It cannot occur in either. */
const NAMESPACE_END = "\u001f";

/** The hash of an object that has no locator. */
export function objectHashOf(
  { objectHash }: Pick<PlacementPool, "objectHash">,
  name: string,
): number {
  return hashString(objectHash, Buffer.from(name));
}

/** Returns the seed of the PG that contains this object hash. */
export function pgOfHash({ pgNum }: Pick<PlacementPool, "pgNum">, hash: number): number {
  return stableMod(hash, pgNum);
}

export function objectToPg(pool: PlacementPool, name: string, locator: ObjectLocator = {}): PgId {
  const { key = "", namespace = "" } = locator;
  const hashKey = key === "" ? name : key;
  const full = namespace === "" ? hashKey : `${namespace}${NAMESPACE_END}${hashKey}`;
  const hash = locator.hash ?? hashString(pool.objectHash, utf8(full));
  return { pool: pool.id, seed: stableMod(hash, pool.pgNum) };
}

/** Returns the CRUSH input x for a PG (Ceph's raw_pg_to_pps). */
export function placementSeed(pool: PlacementPool, seed: number): number {
  const folded = stableMod(seed, pool.pgpNum);
  return pool.hashpspool ? hash2(folded, pool.id) : (folded + pool.id) >>> 0;
}

/**
 * Ceph's ceph_stable_mod: a modulo for which increasing `count` by one splits exactly one PG and
 * leaves the others unchanged.
 */
export function stableMod(value: number, count: number): number {
  const mask = count <= 1 ? 0 : 2 ** (32 - Math.clz32(count - 1)) - 1;
  const wide = (value & mask) >>> 0;
  return wide < count ? wide : (value & (mask >>> 1)) >>> 0;
}

/**
 * The number of low hash bits that all objects of a PG share. If pgNum is not a power of two, the
 * PGs that have not been split yet use one bit fewer than the others.
 */
export function hashBitsOf(seed: number, pgNum: number): number {
  if (pgNum <= 1) return 0;
  const bits = 32 - Math.clz32(pgNum - 1);
  const half = 2 ** (bits - 1);
  return seed < half && seed + half >= pgNum ? bits - 1 : bits;
}

/** The PGs that split off from a PG when pg_num rises from `oldPgNum` to `pgNum`. */
export function childSeedsOf(seed: number, oldPgNum: number, pgNum: number): number[] {
  const step = 2 ** hashBitsOf(seed, oldPgNum);
  const seeds: number[] = [];
  for (let child = seed + step; child < pgNum; child += step) seeds.push(child);
  return seeds;
}

/** Objects are sorted by their bit-reversed hash, which makes each PG a range (invariant O1). */
export function reverseBits(value: number): number {
  let bits = value;
  bits = ((bits >>> 1) & 0x5555_5555) | ((bits & 0x5555_5555) << 1);
  bits = ((bits >>> 2) & 0x3333_3333) | ((bits & 0x3333_3333) << 2);
  bits = ((bits >>> 4) & 0x0f0f_0f0f) | ((bits & 0x0f0f_0f0f) << 4);
  bits = ((bits >>> 8) & 0x00ff_00ff) | ((bits & 0x00ff_00ff) << 8);
  return ((bits >>> 16) | (bits << 16)) >>> 0;
}

export const HASH_COUNT = 2 ** 32;

/** The PG's range of bit-reversed hashes. `end` is exclusive, and at most HASH_COUNT. */
export function hashRangeOf(seed: number, pgNum: number): { start: number; end: number } {
  const start = reverseBits(seed);
  return { start, end: start + 2 ** (32 - hashBitsOf(seed, pgNum)) };
}

/** Returns the ID of the first rule that matches the pool's ruleset, type and size. */
export function ruleIdOf(map: CrushMap, pool: PlacementPool): number | undefined {
  const id = map.rules.findIndex(
    (rule) =>
      rule !== undefined &&
      rule.ruleset === pool.rule &&
      rule.type === RULE_TYPE[pool.type] &&
      rule.minSize <= pool.size &&
      pool.size <= rule.maxSize,
  );
  return id < 0 ? undefined : id;
}

/** The controller derives replicated rules with the same `indep` steps as erasure rules. */
export function isGeneratedReplicatedRule({ type, steps }: Rule): boolean {
  const isIndep = (op: number) => op === OPCODE.chooseIndep || op === OPCODE.chooseleafIndep;
  return (
    type === RULE_TYPE.replicated &&
    steps[0]?.op === OPCODE.setChooseleafTries &&
    steps.some(({ op }) => isIndep(op))
  );
}
