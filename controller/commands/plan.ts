/** The commands that apply a plan and retire its former pools (docs/internals/controller.md). */
import { formatQuantity } from "../../cluster/base/format.ts";
import { type PoolId, poolId } from "../../cluster/base/ids.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import {
  type AppliedPlan,
  isFormerPool,
  isPlanPool,
  isPoolClosed,
  MAX_PLAN_POOLS,
} from "../../cluster/map/applied-plan.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import {
  FS_APPLICATION,
  FS_DATA_POOL_NAME,
  FS_POOL_NAME,
  GATEWAY_APPLICATION,
  GATEWAY_POOL_NAMES,
  scalingOf,
} from "../../cluster/map/pool-info.ts";
import { DEFAULT_SIZE, readPoolLayout } from "../../cluster/map/pool-layout.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import { SSD_RULE_SUFFIX } from "../edit/pool-overrides.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { isRejection } from "./format.ts";
import {
  checkPgNum,
  checkPoolName,
  DEFAULT_PG_NUM,
  poolCreate,
  withoutPool,
  withSettings,
} from "./pool.ts";
import { describeProtectionLoss, samplePgs } from "./pool-hazards.ts";
import { surveyHardware } from "./replication.ts";

const MIN_PG_NUM = 8;

/** Objects or files, with the pool that takes their new data now, if it exists. */
interface Source {
  readonly noun: "objects" | "files";
  readonly application: string;
  readonly pool: PoolId | undefined;
}

interface Move extends Pick<Source, "noun"> {
  readonly from: PoolId;
  readonly to: PoolId;
}

export function planApply(
  pending: OsdMap,
  { erasure, sources, confirm }: CommandOf<"planApply">,
  context: CommandContext,
): CommandResult {
  if (!pending.features.has("release-0-4"))
    return rejected("FORBIDDEN", "finish the upgrade before you apply a plan; see kelp versions");
  if (pending.lostPgs.size > 0)
    return rejected("UNSAFE", "a loss of data is unchecked; run kelp check first");
  const [objects, files] = listSources(pending);
  const objectTarget = prepareTarget(pending, objects, erasure, context);
  if (isRejection(objectTarget)) return objectTarget;
  const fileTarget = erasure
    ? prepareTarget(objectTarget.map, files, erasure, context)
    : { map: objectTarget.map, pool: undefined };
  if (isRejection(fileTarget)) return fileTarget;
  const { map, pool: filePool } = fileTarget;
  const moves = [
    ...listMoves(map, objects, sources, objectTarget.pool),
    ...listMoves(map, files, sources, filePool ?? findByName(map, FS_POOL_NAME)),
  ];
  const error =
    checkWritable(map, objects, objectTarget.pool) ??
    checkWritable(map, files, filePool) ??
    moves.map(({ from }) => checkRule(map, from, context)).find(Boolean);
  if (error !== undefined) return error;
  const loss = moves.map((move) => describeLoss(map, move)).find(Boolean);
  if (loss !== undefined && !confirm) return rejected("UNCONFIRMED", loss);

  const removablePools = new Map(pending.plan?.removablePools);
  for (const pool of map.pools.keys())
    if (!pending.pools.has(pool)) removablePools.set(pool, "open");
  // Even an empty erasure-coded pool needs all its disks, so it would keep the cluster from shrinking.
  for (const pool of map.erasureProfiles.keys())
    if (isPlanPool(map, pool) && !removablePools.has(pool)) removablePools.set(pool, "open");
  if (removablePools.size > MAX_PLAN_POOLS)
    return rejected("IN_USE", "too many pools of earlier plans remain; let this plan finish first");
  const pools = { objectPool: objectTarget.pool, filePool, removablePools };
  const plan = { epoch: nextEpoch(pending), state: "running", ...pools } as const;
  const description = `converting objects and files to ${erasure ? formatProfile(erasure) : "replicas"}`;
  return edit({ ...map, plan }, description);
}

function listSources(map: OsdMap): [Source, Source] {
  const { plan } = map;
  const objectPool = plan?.objectPool ?? findByName(map, GATEWAY_POOL_NAMES.data);
  const filePool = plan ? plan.filePool : findByName(map, FS_DATA_POOL_NAME);
  return [
    { noun: "objects", application: GATEWAY_APPLICATION, pool: objectPool },
    { noun: "files", application: FS_APPLICATION, pool: filePool ?? findByName(map, FS_POOL_NAME) },
  ];
}

function findByName({ poolSettings }: OsdMap, name: string): PoolId | undefined {
  return [...poolSettings].find(([, settings]) => settings.name === name)?.[0];
}

/** Reuses a pool with the profile, or creates one. The target takes over the quotas of the source. */
function prepareTarget(
  map: OsdMap,
  source: Source,
  erasure: ErasureProfile | undefined,
  context: CommandContext,
): { readonly map: OsdMap; readonly pool: PoolId } | Rejection {
  const { application, noun } = source;
  const isReusable = (pool: PoolId): boolean => {
    const profile = map.erasureProfiles.get(pool);
    const hasProfile = profile?.k === erasure?.k && profile?.m === erasure?.m;
    const isTagged = map.poolSettings.get(pool)?.application === application;
    return hasProfile && isTagged && isPlanPool(map, pool) && !isPoolClosed(map, pool);
  };
  const existing = [...map.pools.keys()].find(isReusable);
  if (existing !== undefined) return { map, pool: existing };

  const pool = poolId(map.poolIdMax + 1);
  const plainName = `${noun}.${erasure ? `${erasure.k}-${erasure.m}` : "replicas"}`;
  const name = checkPoolName(map, plainName) ? `${plainName}.${pool}` : plainName;
  const pgNum = choosePgNum(map, source, erasure ? erasure.k + erasure.m : DEFAULT_SIZE, context);
  const command = { name, application, erasure, pgNum, confirm: false };
  const created = poolCreate(map, { type: "poolCreate", ...command }, { ...context, force: false });
  if (created.type === "rejected") return created;
  const settings = created.map.poolSettings.get(pool);
  const old = source.pool === undefined ? undefined : map.poolSettings.get(source.pool);
  if (settings === undefined || old === undefined) return { map: created.map, pool };
  const { quotaBytes, quotaObjects } = old;
  return { map: withSettings(created.map, pool, { ...settings, quotaBytes, quotaObjects }), pool };
}

/** Gives each OSD as many PGs as the source does, so that the converted data need not move again. */
function choosePgNum(map: OsdMap, { pool }: Source, size: number, { settings }: CommandContext) {
  const pieces =
    pool === undefined
      ? 0
      : scalingOf(map, pool).pgNumTarget * (map.poolSettings.get(pool)?.size ?? 0);
  let pgNum = Math.max(DEFAULT_PG_NUM, 2 ** Math.floor(Math.log2(pieces / size)));
  // Take at most half of the PGs that may still be added, because another pool follows.
  const exceedsLimit = () =>
    checkPgNum(map, { pgNum, addedCount: 2 * pgNum, size }, settings.pgsPerOsdMax) !== undefined;
  while (pgNum > MIN_PG_NUM && exceedsLimit()) pgNum /= 2;
  return pgNum;
}

function listMoves(
  { poolSettings }: OsdMap,
  { noun, application, pool }: Source,
  others: readonly PoolId[],
  to: PoolId | undefined,
): Move[] {
  if (to === undefined) return [];
  const ownPools = others.filter((each) => poolSettings.get(each)?.application === application);
  const pools = pool === undefined ? ownPools : [pool, ...ownPools];
  return pools.flatMap((from) => (from !== to && poolSettings.has(from) ? { noun, from, to } : []));
}

/** New data goes to a new target at once, so that must accept writes. */
function checkWritable(map: OsdMap, source: Source, target: PoolId | undefined) {
  if (target === undefined || target === source.pool) return undefined;
  const minSize = map.poolSettings.get(target)?.minSize ?? 0;
  const upCounts = samplePgs(map, target).map(
    (pg) => placementOf(map).pgToUp(pg).osds.filter(isOsd).length,
  );
  if (Math.min(...upCounts) >= minSize) return undefined;
  const problem = `the layout needs ${formatQuantity(minSize, "disk")} for each write, but too many are down`;
  return rejected("UNSAFE", `${problem}; start them, or remove those that are lost for good`);
}

function checkRule(map: OsdMap, pool: PoolId, context: CommandContext): Rejection | undefined {
  if (!hasChosenRule(map, pool, context)) return undefined;
  const name = map.poolSettings.get(pool)?.name;
  const remedy = `to give that rule up, run kelp pool set ${name} rule auto`;
  return rejected("IN_USE", `the plan would ignore the CRUSH rule of pool "${name}"; ${remedy}`);
}

/** Whether the pool uses only a part of the disks, or separates larger domains than a new pool would. */
function hasChosenRule(map: OsdMap, pool: PoolId, { settings }: CommandContext): boolean {
  const [layout, base] = [readPoolLayout(map, pool), surveyHardware(map, settings)?.base];
  if (layout === undefined || base === undefined) return false;
  const ruleName = map.crush.ruleNames.get(poolRuleIdOf(map, pool) ?? -1);
  if (ruleName?.endsWith(SSD_RULE_SUFFIX)) return false;
  return layout.root !== base.root || layout.domainType > base.domainType;
}

function describeLoss(map: OsdMap, { noun, from, to }: Move): string | undefined {
  const dataLoss = describeProtectionLoss(map, from, to, "data");
  if (dataLoss !== undefined) return `${noun} will survive the loss of ${dataLoss}`;
  const writeLoss = describeProtectionLoss(map, from, to, "writes");
  return writeLoss && `writes of ${noun} will survive the loss of ${writeLoss}`;
}

/** Pauses the plan, or records that it is done. `planApply` resumes it. */
export function planStop(pending: OsdMap, { epoch, state }: CommandOf<"planStop">): CommandResult {
  const { plan } = pending;
  if (plan?.epoch !== epoch || plan.state !== "running") return rejectChangedPlan();
  return edit({ ...pending, plan: { ...plan, state } }, `the conversion is ${state}`);
}

/** A closed pool never opens again (invariant Y2). */
export function planClosePool(
  pending: OsdMap,
  { pool }: CommandOf<"planClosePool">,
): CommandResult {
  const plan = findRetiringPlan(pending, pool);
  if (plan === undefined) return rejectChangedPlan();
  const removablePools = new Map(plan.removablePools).set(pool, "closed");
  const description = `closed pool "${pending.poolSettings.get(pool)?.name}" to new data`;
  return edit({ ...pending, plan: { ...plan, removablePools } }, description);
}

/** The sender has proven that the pool is empty. This repeats what the controller can check itself. */
export function planRemovePool(
  pending: OsdMap,
  { pool }: CommandOf<"planRemovePool">,
  context: CommandContext,
): CommandResult {
  const name = pending.poolSettings.get(pool)?.name;
  if (!findRetiringPlan(pending, pool) || !isPoolClosed(pending, pool)) return rejectChangedPlan();
  if (pending.lostPgs.size > 0)
    return rejected("UNSAFE", `pool "${name}" stays until kelp check has examined the lost PGs`);
  const emptyPgs = [...context.stats.reports()].filter(
    ({ pg, state, objects }) =>
      pg.pool === pool && objects === 0 && isInState(state, "active") && !isInState(state, "stale"),
  );
  if (emptyPgs.length !== pending.pools.get(pool)?.pgNum)
    return rejected("UNSAFE", `not all PGs of pool "${name}" are active and empty`);
  const map = withoutPool(pending, pool);
  if (name !== GATEWAY_POOL_NAMES.data) return edit(map, `removed the empty pool "${name}"`);
  // The gateways' default pool must exist. As a replicated one, it follows any hardware.
  const command = { name, application: GATEWAY_APPLICATION, confirm: true };
  const settings = { ...context.settings, gatewayDataErasure: undefined, pgsPerOsdMax: Infinity };
  const created = poolCreate(map, { type: "poolCreate", ...command }, { ...context, settings });
  if (created.type === "rejected") return created;
  return edit(created.map, `replaced the empty pool "${name}" with a replicated one`);
}

/** Returns the running plan, if it may remove the pool. */
function findRetiringPlan(map: OsdMap, pool: PoolId): AppliedPlan | undefined {
  const { plan } = map;
  const isRetiring = isFormerPool(map, pool) && !map.poolSettings.get(pool)?.nodelete;
  return plan?.state === "running" && plan.removablePools.has(pool) && isRetiring
    ? plan
    : undefined;
}

function rejectChangedPlan(): Rejection {
  return rejected("MISMATCH", "the plan has changed meanwhile; see kelp plan");
}
