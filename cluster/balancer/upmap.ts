/**
 * The upmap balancer (Ceph's calc_pg_upmaps). CRUSH is pseudo-random, so PG counts vary around
 * their targets, and the cluster is full as soon as its fullest OSD is. The balancer evens out the
 * counts with upmap items.
 *
 * Each pool is balanced separately because PG sizes differ between pools. The result is
 * deterministic.
 */
import { NONE } from "../../crush/map/types.ts";
import { assert } from "../base/assert.ts";
import type { PoolId } from "../base/ids.ts";
import type { Prng } from "../base/prng.ts";
import type { OsdOrNone, PlacementMap } from "../map/placement.ts";
import { Placement } from "../map/placement.ts";
import type { PlacementPool } from "../map/pool.ts";
import { analyzeRule, hasWeights, type RuleConstraints } from "../map/rule-constraints.ts";
import { ChainSearch } from "./chain-search.ts";
import { GroupMoves } from "./group-moves.ts";
import { PoolDistribution } from "./pool-distribution.ts";
import { SlotTable } from "./slot-table.ts";
import {
  cleanUpmaps,
  type ItemsEntry,
  isPinned,
  overrideChanges,
  type UpmapChanges,
  withReturnItems,
  withUpmapChanges,
} from "./upmap-changes.ts";

export interface BalanceOptions {
  /**
   * The goal for each pool: every OSD deviates from its target by less than this many PGs. 1 is
   * optimal; larger values move less data.
   */
  readonly range?: number;
  /** Maximum number of PGs whose upmap items change. */
  readonly maxChanges?: number;
  /** Maximum fraction of the pools' replicas to move. */
  readonly maxMisplacedRatio?: number;
}

export interface UpmapPlan {
  /** Includes the cleanup of obsolete upmaps, which does not count against the limits. */
  readonly changes: UpmapChanges;
  /** The number of replicas moved, excluding the cleanup. */
  readonly movedCount: number;
}

export function balanceUpmaps(map: PlacementMap, options: BalanceOptions = {}): UpmapPlan {
  const { range = 1, maxChanges = Number.POSITIVE_INFINITY, maxMisplacedRatio = 1 } = options;
  assert(Number.isInteger(range) && range >= 1, `range must be a positive integer, got ${range}`);
  const pools = [...map.pools.values()];
  const replicaCount = pools.reduce((sum, { size, pgNum }) => sum + size * pgNum, 0);
  const cleanup = cleanUpmaps(new Placement(map));
  const placement = new Placement(withUpmapChanges(map, cleanup));
  const surpluses = new Float64Array(map.osds.length);
  const entries: ItemsEntry[] = [];
  let movedCount = 0;
  for (const pool of pools) {
    const distribution = buildDistribution(placement, pool, surpluses);
    if (distribution === undefined) continue;
    const maxMoves = maxMisplacedRatio * replicaCount - movedCount;
    balancePool(distribution, range, { maxChanges: maxChanges - entries.length, maxMoves });
    distribution.addSurpluses(surpluses);
    for (const { seed, items } of distribution.table.changes()) {
      const pg = { pool: pool.id, seed };
      entries.push([pg, withReturnItems(map, pg, items)]);
    }
    movedCount += distribution.table.movedCount;
  }
  return { changes: overrideChanges(cleanup, entries), movedCount };
}

/** Like `Placement.constraintsOf`, but OSDs that are down have no weight. */
export function runningConstraintsOf(
  placement: Placement,
  { id, size }: PlacementPool,
): RuleConstraints | undefined {
  const { crush, osds } = placement.map;
  const ruleId = placement.ruleIdOf(id);
  const reweights = osds.map(({ exists, up, weight }) => (exists && up ? weight : 0));
  return ruleId === undefined ? undefined : analyzeRule(crush.map, ruleId, { size, reweights });
}

function buildDistribution(
  placement: Placement,
  pool: PlacementPool,
  surpluses: Float64Array,
): PoolDistribution | undefined {
  const { pgUpmap, pgUpmapItems } = placement.map;
  const { id, size } = pool;
  const constraints = runningConstraintsOf(placement, pool);
  if (constraints === undefined) return undefined;
  const raw = placement.mapPool(id, "raw").osds;
  const upmapped = raw.slice();
  const fullUpmaps = pgUpmap.get(id) ?? new Map();
  for (const seed of [...fullUpmaps.keys(), ...(pgUpmapItems.get(id)?.keys() ?? [])]) {
    upmapped.fill(NONE, seed * size, (seed + 1) * size);
    upmapped.set(placement.pgToUpmap({ pool: id, seed }).osds, seed * size);
  }
  const table = new SlotTable({ constraints, size, raw, upmapped });
  const weightless = new Set(findZeroWeightSeeds(placement, id, upmapped));
  const isFixed = (seed: number) =>
    weightless.has(seed) || isPinned(placement.map, { pool: id, seed });
  return new PoolDistribution({ table, surpluses, isPinned: isFixed });
}

/**
 * Finds the PGs that CRUSH maps to a zero-weight OSD because a whole bucket has weight 0.
 * `cleanUpmaps` removes every upmap of these PGs, so the balancer would recreate them forever.
 */
function* findZeroWeightSeeds(
  placement: Placement,
  id: PoolId,
  upmapped: Int32Array,
): Generator<number> {
  const constraints = placement.constraintsOf(id);
  const { size = 1, pgNum = 0 } = placement.map.pools.get(id) ?? {};
  for (let seed = 0; constraints !== undefined && seed < pgNum; seed++) {
    const mapping = [...upmapped.subarray(seed * size, (seed + 1) * size)] as OsdOrNone[];
    if (!hasWeights(constraints, mapping)) yield seed;
  }
}

/** The remaining budget for one pool. */
interface Limits {
  readonly maxChanges: number;
  readonly maxMoves: number;
}

export function balancePool(
  distribution: PoolDistribution,
  range: number,
  { maxChanges, maxMoves }: Limits,
  prng?: Prng,
): void {
  const { table } = distribution;
  // Conservatively assumes that each move changes another PG.
  const isWithinLimits = (moveCount: number): boolean =>
    table.changedCount + moveCount <= maxChanges && table.movedCount + moveCount <= maxMoves;

  // Single moves are cheaper, so they go first. Group moves can enable more of them.
  let hasMovedGroup: boolean;
  do {
    const search = new ChainSearch(distribution, range, prng);
    for (let chain = search.next(); chain !== undefined; chain = search.next()) {
      if (!isWithinLimits(chain.length - 1)) break;
      if (!distribution.applyChain(chain)) search.skip();
    }
    hasMovedGroup = false;
    for (const { slots, targets } of new GroupMoves(distribution, range).moves()) {
      if (!isWithinLimits(slots.length)) break;
      for (const [index, slot] of slots.entries())
        distribution.move(slot, targets[index] as number);
      hasMovedGroup = true;
    }
  } while (hasMovedGroup);
}
