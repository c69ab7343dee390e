/**
 * The layout that `kelp plan --apply` has chosen for objects and files (docs/internals/controller.md).
 *
 * New data goes to the plan's *target* pools, and existing data is converted to them. The default
 * data pools and the pools of earlier plans are then *former* pools.
 */
import type { PoolId } from "../base/ids.ts";
import { type ErasureProfile, formatProfile } from "../erasure/profile.ts";
import { oneOf, optional, record, type TypeOf } from "../wire/codec.ts";
import { sortedMap } from "./crush-entries.ts";
import { epochCodec } from "./osd-info.ts";
import {
  BLOCK_POOL_NAME,
  FS_DATA_POOL_NAME,
  FS_POOL_NAME,
  GATEWAY_POOL_NAMES,
  type PoolSettings,
  poolIdCodec,
} from "./pool-info.ts";

export const MAX_PLAN_POOLS = 64;

const SERVICE_POOL_NAMES = [GATEWAY_POOL_NAMES.index, BLOCK_POOL_NAME, FS_POOL_NAME];

export const appliedPlan = record({
  /** The epoch in which the plan was applied or resumed. It identifies the plan. */
  epoch: epochCodec,
  state: oneOf("running", "paused", "done"),
  objectPool: poolIdCodec,
  /** Undefined if files are replicated. */
  filePool: optional(poolIdCodec),
  /**
   * The pools that plans have created, and the default pools that are erasure-coded. Each is removed
   * once it is a former pool and empty. A closed pool accepts no new data, but may still hold live data
   * (invariant Y2).
   */
  removablePools: sortedMap(poolIdCodec, oneOf("open", "closed"), { max: MAX_PLAN_POOLS }),
});
export type AppliedPlan = TypeOf<typeof appliedPlan>;

interface PlanMap {
  readonly plan: AppliedPlan | undefined;
  readonly poolSettings: ReadonlyMap<PoolId, PoolSettings>;
  readonly erasureProfiles: ReadonlyMap<PoolId, ErasureProfile>;
}

/** Returns the plan's layout as `kelp plan --layout` accepts it. */
export function formatTarget({ plan, erasureProfiles }: PlanMap): string {
  const profile = plan && erasureProfiles.get(plan.objectPool);
  return profile ? formatProfile(profile) : "replicas";
}

/** Whether the pool is a default data pool, or was created by a plan. */
export function isPlanPool({ plan, poolSettings }: PlanMap, pool: PoolId): boolean {
  const name = poolSettings.get(pool)?.name;
  if (name === undefined) return false;
  const isDefault = name === GATEWAY_POOL_NAMES.data || name === FS_DATA_POOL_NAME;
  return isDefault || plan?.removablePools.has(pool) === true;
}

export function isFormerPool(map: PlanMap, pool: PoolId): boolean {
  const { plan } = map;
  if (plan === undefined || pool === plan.objectPool || pool === plan.filePool) return false;
  return isPlanPool(map, pool);
}

export function isPoolClosed({ plan }: Pick<PlanMap, "plan">, pool: PoolId): boolean {
  return plan?.removablePools.get(pool) === "closed";
}

/** Whether the pool holds nothing, and gets no data unless an operator directs some to it. */
export function isUnusedPool(map: PlanMap, pool: PoolId, objectCount: number | undefined): boolean {
  if (objectCount !== 0) return false;
  if (isPlanPool(map, pool)) return isFormerPool(map, pool);
  return !SERVICE_POOL_NAMES.includes(map.poolSettings.get(pool)?.name ?? "");
}
