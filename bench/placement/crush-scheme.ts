/** CRUSH schemes: the same hierarchy and rule, rebuilt with each bucket algorithm. */

import { planUpmaps } from "../../cluster/balancer/plan.ts";
import { balanceUpmaps } from "../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { poolId } from "../../cluster/base/ids.ts";
import { pgTable } from "../../cluster/map/pg-table.ts";
import {
  CrushMapper,
  Placement as PgPlacement,
  type PlacementMap,
} from "../../cluster/map/placement.ts";
import type { PlacementPool } from "../../cluster/map/pool.ts";
import { itemWeightsOf, makeBucket } from "../../crush/map/make-bucket.ts";
import {
  type Algorithm,
  type CrushBucket,
  type CrushMap,
  chooseArgsFor,
  RULE_TYPE,
} from "../../crush/map/types.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { STRING_HASH } from "../../crush/mapper/hash.ts";
import { simdMapper } from "../../crush/simd/simd.ts";
import { type Cluster, FULL_WEIGHT } from "./cluster.ts";
import type { Placement, Pool, Scheme } from "./scheme.ts";

/** Runs the controller's own balancer and planner. */
export const kelpScheme: Scheme = {
  name: "kelp",
  description: "CRUSH plus upmaps, which even out the load and are planned with each change.",
  ignoresWeights: false,
  convertMap: (map) => map,
  createPlacement(cluster, pool) {
    const map = toPlacementMap(cluster, pool);
    return plannedPlacement(cluster, pool, withUpmapChanges(map, balanceUpmaps(map).changes));
  },
};

function plannedPlacement(cluster: Cluster, pool: Pool, map: PlacementMap): Placement {
  const id = poolId(pool.id);
  const { osds } = new PgPlacement(map).mapPool(id, "upmap");
  return {
    mapInto: crushPlacement(cluster).mapInto,
    upmapped: {
      mapping: { devices: osds, replicas: cluster.replicas },
      entryCount: map.pgUpmapItems.get(id)?.size ?? 0,
    },
    withCluster(changed) {
      const after = { ...toPlacementMap(changed, pool), pgUpmapItems: map.pgUpmapItems };
      return plannedPlacement(changed, pool, withUpmapChanges(after, planUpmaps(map, after)));
    },
  };
}

function toPlacementMap(cluster: Cluster, { id, pgCount }: Pool): PlacementMap {
  const { map, ruleId, replicas, deviceWeights } = cluster;
  const rule = assertDefined(map.rules[ruleId], `rule ${ruleId}`);
  const pool: PlacementPool = {
    id: poolId(id),
    type: rule.type === RULE_TYPE.erasure ? "erasure" : "replicated",
    ...(rule.type === RULE_TYPE.erasure && { hasStickyPositions: true, fillsHoles: true }),
    size: replicas,
    pgNum: pgCount,
    pgpNum: pgCount,
    rule: rule.ruleset,
    hashpspool: true,
    objectHash: STRING_HASH.rjenkins,
  };
  // Like the other schemes, the pool uses the rule regardless of its size limits.
  const rules = [{ ...rule, type: RULE_TYPE[pool.type], minSize: 1, maxSize: replicas }];
  return {
    crush: new CrushMapper({ ...map, rules }),
    osds: Array.from(deviceWeights, (weight) => ({
      exists: true,
      up: true,
      weight,
      primaryAffinity: FULL_WEIGHT,
    })),
    pools: new Map([[pool.id, pool]]),
    pgUpmap: pgTable(),
    pgUpmapItems: pgTable(),
    pgTemp: pgTable(),
    primaryTemp: pgTable(),
  };
}

const DESCRIPTIONS = {
  straw2: "Each item's draw depends only on its own weight. Ceph's default.",
  straw: "Predecessor of straw2: straw lengths depend on the other items' weights.",
  tree: "A binary tree of weights in each bucket; at most 64 items.",
  list: "Tries items from newest to oldest. Designed for clusters that only grow.",
  uniform: "Permutes the items. Ignores weights, and any change reshuffles the bucket.",
} as const satisfies Record<Algorithm, string>;

const ALGORITHMS: readonly Algorithm[] = ["straw2", "straw", "tree", "list", "uniform"];

/**
 * If the map uses other algorithms than straw2 or has choose_args, it is also measured unmodified.
 * The per-algorithm schemes drop choose_args.
 */
export function crushSchemes(map: CrushMap): Scheme[] {
  const schemes = ALGORITHMS.map((alg) =>
    createScheme(alg, DESCRIPTIONS[alg], (from) => withAlgorithm(from, alg)),
  );
  if (isPlainStraw2(map)) return schemes;
  const unmodified = createScheme(
    "map",
    "The unmodified map, with its own bucket algorithms.",
    (from) => from,
  );
  return [unmodified, ...schemes];
}

function createScheme(
  name: string,
  description: string,
  convertMap: (map: CrushMap) => CrushMap,
): Scheme {
  return {
    name,
    description,
    ignoresWeights: name === "uniform",
    convertMap,
    createPlacement: crushPlacement,
  };
}

function crushPlacement(cluster: Cluster): Placement {
  const { map, ruleId, replicas, deviceWeights } = cluster;
  const chooseArgs = chooseArgsFor(map, NO_POOL);
  const compiled = compile(map, chooseArgs);
  const request = { map, chooseArgs, ruleId, maxResults: replicas, deviceWeights };
  return {
    mapInto: (x, result, at) => compiled.mapInto(ruleId, x, replicas, deviceWeights, result, at),
    // Only straw2 is vectorized; other buckets would call back into the scalar mapper.
    createSimdMapper: () => (hasStraw2(map) ? simdMapper(request, compiled) : undefined),
    withCluster: crushPlacement,
  };
}

/** A choose_args key that matches no pool, and so selects the defaults. */
const NO_POOL = -2;

function isPlainStraw2({ buckets, chooseArgs }: CrushMap): boolean {
  return chooseArgs.size === 0 && buckets.every((bucket) => (bucket?.alg ?? "straw2") === "straw2");
}

function hasStraw2({ buckets }: CrushMap): boolean {
  return buckets.some((bucket) => bucket?.alg === "straw2");
}

/** Rebuilds every bucket with `alg`. Throws CrushError if a bucket has too many items for it. */
export function withAlgorithm(map: CrushMap, alg: Algorithm): CrushMap {
  if (alg === "straw2" && isPlainStraw2(map)) return map;
  const { strawCalcVersion } = map.tunables;
  const buckets = map.buckets.map((bucket) => {
    if (bucket === undefined) return undefined;
    const { id, type, hash, items } = bucket;
    const weights = alg === "uniform" ? uniformWeights(bucket) : itemWeightsOf(bucket);
    return makeBucket({ id, type, hash, items, alg, weights }, strawCalcVersion);
  });
  return { ...map, buckets, chooseArgs: new Map() };
}

/** A uniform bucket has one item weight. Using the mean preserves the total, up to rounding. */
function uniformWeights(bucket: CrushBucket): number[] {
  const weights = itemWeightsOf(bucket);
  const sum = weights.reduce((total, weight) => total + weight, 0);
  return weights.map(() => Math.round(sum / weights.length));
}
