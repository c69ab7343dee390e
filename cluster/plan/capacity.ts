/**
 * Computes how a layout fills the disks of an inventory.
 *
 * A disk's *share* is the bytes that it holds for each stored byte. The *ideal* shares are the
 * balancer's targets. They are cheap, so they serve to compare many alternatives. The *mapped* shares
 * come from CRUSH and the planner of upmaps, and include the rounding to whole PGs.
 */
import { makeBucket } from "../../crush/map/make-bucket.ts";
import { MapDraft } from "../../crush/map/map-draft.ts";
import { OPTIMAL_TUNABLES } from "../../crush/map/tunables.ts";
import { type CrushMap, NONE, RULE_TYPE } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { STRING_HASH } from "../../crush/mapper/hash.ts";
import { planUpmaps } from "../balancer/plan.ts";
import { addTargets } from "../balancer/targets.ts";
import { withUpmapChanges } from "../balancer/upmap-changes.ts";
import { assertDefined } from "../base/assert.ts";
import { poolId } from "../base/ids.ts";
import { CrushMapper, Placement, type PlacementMap } from "../map/placement.ts";
import type { PlacementPool } from "../map/pool.ts";
import { buildSteps, DEFAULT_SIZE, PGS_PER_OSD } from "../map/pool-layout.ts";
import { analyzeRule } from "../map/rule-constraints.ts";
import { type Inventory, listDisks } from "./inventory.ts";
import { type Layout, sizeOf } from "./layout.ts";

/** In the order of `listDisks`. */
export type Shares = Float64Array;

const [HOST_TYPE, ROOT_TYPE] = [1, 2];
const RULE_ID = 0;
const INITIAL_PG_NUM = 32;
/** The autoscaler waits until a pool should have more than three times its PGs. */
const PG_GROWTH = 4;
/** The PG replicas of the pools for bucket indexes, volumes and the metadata of files. */
const RESERVED_PIECES = 3 * DEFAULT_SIZE * INITIAL_PG_NUM;
/** Mapping more pieces takes too long, so larger clusters are estimated from their ideal shares. */
const MAX_MAPPED_PIECES = 16_384;

/** The bytes that can be stored until the first disk is filled completely. */
export function computeCapacity(inventory: Inventory, shares: Shares): number {
  return listDisks(inventory).reduce(
    (least, { bytes }, at) => Math.min(least, bytes / (shares[at] ?? 0)),
    Number.POSITIVE_INFINITY,
  );
}

export function computeIdealShares(inventory: Inventory, layout: Layout): Shares {
  const size = sizeOf(layout);
  const shares = new Float64Array(listDisks(inventory).length);
  const options = { size, reweights: shares.map(() => 1) };
  const block = analyzeRule(buildCrush(inventory, layout), RULE_ID, options)?.blocks[0];
  addTargets(shares, assertDefined(block, "the rule's block"), { pgCount: 1, positions: size });
  return shares.map((pieces) => pieces / layout.k);
}

export function computeIdealCapacity(inventory: Inventory, layout: Layout): number {
  return computeCapacity(inventory, computeIdealShares(inventory, layout));
}

/** Maps the PGs that the autoscaler gives the pool once it holds most of the data. */
export function computeMappedShares(inventory: Inventory, layout: Layout): Shares {
  const [disks, size] = [listDisks(inventory), sizeOf(layout)];
  let pgNum = INITIAL_PG_NUM;
  while (PG_GROWTH * pgNum * size <= PGS_PER_OSD * disks.length - RESERVED_PIECES)
    pgNum *= PG_GROWTH;
  if (pgNum * size > MAX_MAPPED_PIECES) return computeIdealShares(inventory, layout);
  const pool: PlacementPool = {
    ...{ id: poolId(1), type: "erasure", size, pgNum, pgpNum: pgNum, rule: RULE_ID },
    ...{ hasStickyPositions: true, fillsHoles: true },
    ...{ hashpspool: true, objectHash: STRING_HASH.rjenkins },
  };
  const osd = { exists: true, up: true, weight: WEIGHT_ONE, primaryAffinity: WEIGHT_ONE };
  const before: PlacementMap = {
    crush: new CrushMapper(buildCrush(inventory, layout)),
    osds: disks.map(() => osd),
    pools: new Map(),
    ...{ pgUpmap: new Map(), pgUpmapItems: new Map(), pgTemp: new Map(), primaryTemp: new Map() },
  };
  const after = { ...before, pools: new Map([[pool.id, pool]]) };
  const placement = new Placement(withUpmapChanges(after, planUpmaps(before, after)));
  const shares = new Float64Array(disks.length);
  for (const id of placement.mapPool(pool.id, "upmap").osds)
    if (id !== NONE) shares[id] = (shares[id] ?? 0) + 1 / (pgNum * layout.k);
  return shares;
}

/** The weights are relative to the largest disk, so that small ones keep their precision. */
function buildCrush(inventory: Inventory, layout: Layout): CrushMap {
  const draft = new MapDraft();
  draft.tunables = OPTIMAL_TUNABLES;
  const addBucket = (id: number, type: number, members: { id: number; weight: number }[]) => {
    const content = {
      items: members.map(({ id }) => id),
      weights: members.map(({ weight }) => weight),
    };
    const bucket = makeBucket({ id, type, alg: "straw2", hash: 0, ...content }, 1);
    draft.addBucket(bucket);
    return bucket;
  };
  const maxBytes = listDisks(inventory).reduce((most, { bytes }) => Math.max(most, bytes), 0);
  let nextId = 0;
  const hosts = inventory.map(({ disks }, at) => {
    const weigh = (bytes: number) => Math.ceil((WEIGHT_ONE * bytes) / maxBytes);
    const osds = disks.map(({ bytes }) => ({ id: nextId++, weight: weigh(bytes) }));
    return addBucket(-2 - at, HOST_TYPE, osds);
  });
  const { id: root } = addBucket(-1, ROOT_TYPE, hosts);
  const size = sizeOf(layout);
  const steps = buildSteps({ root, domainType: HOST_TYPE, perDomain: layout.perHost }, size);
  draft.addRule(RULE_ID, {
    ruleset: RULE_ID,
    type: RULE_TYPE.erasure,
    minSize: size,
    maxSize: size,
    steps,
  });
  return draft.finish();
}
