/** CRUSH schemes: the same hierarchy and rule, rebuilt with each bucket algorithm. */

import { planRebuild, planUpmaps } from "../../cluster/balancer/plan.ts";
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
import { encodeBinary } from "../../crush/format/binary.ts";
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
import type { Change } from "./change.ts";
import { type Cluster, FULL_WEIGHT } from "./cluster.ts";
import type { Lookup, Placement, Pool, Scheme } from "./scheme.ts";
import { sum } from "./statistics.ts";

/** Runs the controller's own balancer and planner. */
export const kelpScheme: Scheme = {
  name: "Kelp",
  description: "CRUSH plus upmaps, which even out the load and are planned with each change.",
  ignoresWeights: false,
  convertMap: (map) => map,
  createPlacement: (cluster, pool) =>
    plannedPlacement(balanceUntilIdle(toPlacementMap(cluster, pool)), pool),
};

function plannedPlacement(map: PlacementMap, pool: Pool): Placement {
  return {
    ...upmapLookup(map, pool),
    withCluster(cluster, change) {
      const { pgUpmapItems } = map;
      // A spread would create a new hidden class each time, and deoptimize the planner.
      const after = Object.assign(toPlacementMap(cluster, pool, change), { pgUpmapItems });
      const plan = change?.kind === "failed" ? planRebuild : planUpmaps;
      const planned = withUpmapChanges(after, plan(map, after));
      if (change?.kind !== "failed") return plannedPlacement(planned, pool);
      const interim = upmapLookup(planned, pool);
      return { ...plannedPlacement(balanceUntilIdle(planned), pool), interim };
    },
  };
}

function balanceUntilIdle(map: PlacementMap): PlacementMap {
  const { changes, movedCount } = balanceUpmaps(map);
  const balanced = withUpmapChanges(map, changes);
  return movedCount === 0 ? balanced : balanceUntilIdle(balanced);
}

/** Sizes in Ceph's OSD map encoding. An upmap entry has a PG ID, a count and its pairs. */
const BYTES = { reweight: 4, upmapEntry: 21, upmapPair: 8 } as const;

/** Omits the names of items, which the device lists of the hash schemes lack too. */
function crushBytes(map: CrushMap): number {
  return encodeBinary({ ...map, itemNames: new Map() }).length + BYTES.reweight * map.maxDevices;
}

/** Locates PGs with the clients' own code: CRUSH, and then the upmap table. */
export function upmapLookup(map: PlacementMap, { id }: Pool): Lookup {
  const [placement, pool] = [new PgPlacement(map), poolId(id)];
  const upmaps = map.pgUpmapItems.get(pool);
  const entries = [...(upmaps?.values() ?? [])];
  const deviceWeights = Uint32Array.from(map.osds, ({ weight }) => weight);
  const replicas = map.pools.get(pool)?.size ?? 0;
  const crush = crushPlacement({ map: map.crush.map, ruleId: 0, replicas, deviceWeights });
  const entryBytes = entries.map(({ length }) => BYTES.upmapEntry + BYTES.upmapPair * length);
  return {
    base: { crush, hasUpmap: (pg) => upmaps?.has(pg) === true },
    upmapCount: entries.length,
    mapBytes: () => crushBytes(map.crush.map) + sum(entryBytes),
    mapInto(_x, result, at, seed) {
      const { osds } = placement.pgToUpmap({ pool, seed });
      result.set(osds, at);
      return osds.length;
    },
  };
}

export function toPlacementMap(
  cluster: Cluster,
  { id, pgCount }: Pool,
  change?: Change,
): PlacementMap {
  const { map, ruleId, replicas, deviceWeights } = cluster;
  const rule = assertDefined(map.rules[ruleId], `rule ${ruleId}`);
  const pool: PlacementPool = {
    id: poolId(id),
    type: rule.type === RULE_TYPE.erasure ? "erasure" : "replicated",
    ...(rule.type === RULE_TYPE.erasure && { hasStickyPositions: true, fillsHoles: true }),
    size: replicas,
    pgNum: pgCount,
    pgpNum: pgCount,
    rule: 0,
    hashpspool: true,
    objectHash: STRING_HASH.rjenkins,
  };
  // Like the other schemes, ignore the rule's size limits and the pool's choose_args.
  const chooseArgs = new Map([...map.chooseArgs].filter(([key]) => key !== id));
  const rules = [
    { ...rule, ruleset: 0, type: RULE_TYPE[pool.type], minSize: 1, maxSize: replicas },
  ];
  return {
    crush: new CrushMapper({ ...map, rules, chooseArgs }),
    osds: Array.from(deviceWeights, (weight) => ({
      exists: true,
      up: weight > 0 || change?.kind !== "failed",
      weight,
      primaryAffinity: FULL_WEIGHT,
    })),
    pools: new Map([[pool.id, pool]]),
    checksUpmaps: true,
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

/** The first scheme uses the unmodified map. The others replace its algorithms and choose_args. */
export function crushSchemes(map: CrushMap): Scheme[] {
  const variants = ALGORITHMS.filter((alg) => alg !== "straw2" || !isPlainStraw2(map));
  const buckets = isPlainStraw2(map) ? "Ceph's default straw2" : "the map's own";
  return [
    createScheme("CRUSH", `CRUSH with ${buckets} buckets, and no balancer.`, (from) => from),
    ...variants.map((alg) =>
      createScheme(alg, DESCRIPTIONS[alg], (from) => withAlgorithm(from, alg)),
    ),
  ];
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

function crushPlacement(cluster: Omit<Cluster, "devices">): Placement {
  const { map, ruleId, replicas, deviceWeights } = cluster;
  const chooseArgs = chooseArgsFor(map, NO_POOL);
  const compiled = compile(map, chooseArgs);
  const request = { map, chooseArgs, ruleId, maxResults: replicas, deviceWeights };
  return {
    mapInto: (x, result, at) => compiled.mapInto(ruleId, x, replicas, deviceWeights, result, at),
    // Only straw2 is vectorized; other buckets would call back into the scalar mapper.
    createSimdMapper: () => (hasStraw2(map) ? simdMapper(request, compiled) : undefined),
    mapBytes: () => crushBytes(map),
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
  const total = sum(weights);
  return weights.map(() => Math.round(total / weights.length));
}
