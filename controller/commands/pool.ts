/**
 * The commands pool create, delete, rename and set.
 *
 * Pool IDs are never reused. The PGs of a new pool are listed in the map's `creating` table. An OSD
 * may create an empty PG only if it is listed there (invariant O29).
 */

import { formatQuantity } from "../../cluster/base/format.ts";
import { type PoolId, poolId } from "../../cluster/base/ids.ts";
import {
  type ErasureProfile,
  formatProfile,
  isValidProfile,
  PROFILE_SYNTAX,
} from "../../cluster/erasure/profile.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { type PlacementPool, ruleIdOf } from "../../cluster/map/pool.ts";
import {
  erasureProfileOf,
  FS_DATA_POOL_NAME,
  GATEWAY_POOL_NAMES,
  type PoolInfo,
  type PoolSettings,
  placementPool,
  scalingOf,
} from "../../cluster/map/pool-info.ts";
import { DEFAULT_SIZE, minSizeOf } from "../../cluster/map/pool-layout.ts";
import { MAX_PG_COUNT, MAX_POOL_SIZE } from "../../cluster/map/validate.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { type CrushMap, RULE_TYPE } from "../../crush/map/types.ts";
import { STRING_HASH } from "../../crush/mapper/hash.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import {
  AUTOMATIC_RULE,
  isRelease,
  recordOverrides,
  SSD_RULE_SUFFIX,
  withAutomatic,
} from "../edit/pool-overrides.ts";
import type { CommandContext, CommandResult, CommandSettings } from "./command-context.ts";
import { formatChoices, isRejection } from "./format.ts";
import {
  checkFilled,
  chooseLayout,
  findTemplateId,
  type LayoutRequest,
  withLayout,
  withRule,
} from "./layout-rules.ts";
import { rejectUnknownRule } from "./lookup.ts";
import { CATALOG_SERVICES } from "./pool-hazards.ts";
import { fitPool, planNewPool, releasePool, surveyHardware } from "./replication.ts";

const MAX_POOL_NAME_LENGTH = 128;

export interface Pool {
  readonly id: PoolId;
  readonly info: PoolInfo;
  readonly settings: PoolSettings;
}

export function findPool(map: OsdMap, name: string): Pool | Rejection {
  for (const [id, settings] of map.poolSettings) {
    const info = map.pools.get(id);
    if (settings.name === name && info !== undefined) return { id, info, settings };
  }
  const names = [...map.poolSettings.values()].map((settings) => settings.name);
  return rejected("NOT_FOUND", `pool "${name}" does not exist${formatChoices("pools", names)}`);
}

export function withSettings(map: OsdMap, id: PoolId, settings: PoolSettings): OsdMap {
  return { ...map, poolSettings: new Map(map.poolSettings).set(id, settings) };
}

/** Checks that the name is valid and unused. */
export function checkPoolName(map: OsdMap, name: string): Rejection | undefined {
  if (!/^[\w.][\w.-]*$/.test(name) || name.length > MAX_POOL_NAME_LENGTH) {
    const allowed = `up to ${MAX_POOL_NAME_LENGTH} letters, digits, "-", "_" and "."`;
    return rejected("INVALID", `invalid pool name ${JSON.stringify(name)}: use ${allowed}`);
  }
  const isTaken = [...map.poolSettings.values()].some((settings) => settings.name === name);
  return isTaken ? rejected("EXISTS", `pool "${name}" already exists`) : undefined;
}

/** The empty string is valid and means unset. */
export function checkApplication(application: string): Rejection | undefined {
  if (/^[\w.-]*$/.test(application) && application.length <= MAX_POOL_NAME_LENGTH) return undefined;
  const found = JSON.stringify(application);
  return rejected("INVALID", `invalid application name ${found}: use a name such as "s3"`);
}

/** Returns the named rule's ruleset, provided that the pool would then use exactly that rule. */
export function findRuleset(
  crush: CrushMap,
  name: string,
  pool: Omit<PlacementPool, "rule">,
): number | Rejection {
  const id = findIdByName(crush.ruleNames, name);
  const rule = id === undefined ? undefined : crush.rules[id];
  if (rule === undefined) return rejectUnknownRule(crush, name);
  const { ruleset } = rule;
  if (ruleIdOf(crush, { ...pool, rule: ruleset }) === id) return ruleset;
  const { minSize, maxSize } = rule;
  const type =
    Object.entries(RULE_TYPE).find(([, number]) => number === rule.type)?.[0] ?? rule.type;
  return rejected(
    "INVALID",
    `rule "${name}" does not match a ${pool.type} pool of size ${pool.size}: it is for ${type} ` +
      `pools of size ${minSize} to ${maxSize}, or an earlier rule in its ruleset takes precedence`,
  );
}

/** The ruleset of the first matching rule, if any. */
export function findFirstRuleset(
  crush: CrushMap,
  pool: Omit<PlacementPool, "rule">,
): number | undefined {
  return crush.rules.find(
    (rule, id) =>
      rule !== undefined &&
      !crush.ruleNames.get(id)?.endsWith(SSD_RULE_SUFFIX) &&
      ruleIdOf(crush, { ...pool, rule: rule.ruleset }) !== undefined,
  )?.ruleset;
}

/** Half the size, rounded up, as in Ceph. */
function defaultMinSize(size: number): number {
  return size - Math.floor(size / 2);
}

export const DEFAULT_PG_NUM = 32;
const MAX_PG_NUM = 65_536;
/**
 * The PGs-per-OSD limit is computed for at least this many OSDs, so that pools can be created
 * during setup.
 */
const MIN_OSD_COUNT = 3;

export function poolCreate(
  pending: OsdMap,
  command: CommandOf<"poolCreate">,
  { settings: config, force, isOverdue }: CommandContext,
): CommandResult {
  const { name, application, confirm, pgNum = DEFAULT_PG_NUM } = command;
  const chosen = chooseRedundancy(pending, command, config, isOverdue);
  const { erasure, size, minSize, hardware, plan } = chosen;
  const placedSize = erasure ? Math.min(size, countInOsds(pending)) : size;
  const error =
    checkPoolName(pending, name) ??
    checkApplication(application) ??
    checkCatalogTag(name, application) ??
    checkProfile(erasure, command) ??
    checkSize(size, confirm || hardware !== undefined) ??
    checkPgNum(pending, { pgNum, addedCount: pgNum, size: placedSize }, config.pgsPerOsdMax);
  if (error !== undefined) return error;
  const id = poolId(pending.poolIdMax + 1);
  const created = nextEpoch(pending);
  const info: PoolInfo = {
    created,
    type: erasure ? "erasure" : "replicated",
    pgNum,
    pgpNum: pgNum,
    hashpspool: true,
    objectHash: STRING_HASH.rjenkins,
    isQuotaFull: false,
  };
  const settings: PoolSettings = {
    name,
    size,
    minSize,
    rule: 0,
    application,
    nodelete: false,
    quotaBytes: 0,
    quotaObjects: 0,
  };
  const pgs = new Map(Array.from({ length: pgNum }, (_, seed) => [seed, created] as const));
  const unplaced: OsdMap = {
    ...pending,
    pools: new Map(pending.pools).set(id, info),
    ...(erasure && { erasureProfiles: new Map(pending.erasureProfiles).set(id, erasure) }),
    poolIdMax: id,
    creating: new Map(pending.creating).set(id, pgs),
  };
  const placement = { ...command, rule: command.rule ?? AUTOMATIC_RULE };
  // A new cluster creates the configured pool before its hosts have joined.
  const context = { settings: config, force: force || command.erasure === undefined };
  const fitted =
    hardware && fitPool(withAutomatic(unplaced, id, true), id, settings, hardware, plan);
  if (fitted?.type === "rejected") return fitted;
  const map = fitted?.map ?? placePool(unplaced, { id, info, settings }, placement, context);
  if (isRejection(map)) return map;
  const hint = formatPgNumHint(pgNum);
  const redundancy = erasure ? `erasure coding ${formatProfile(erasure)}` : `size ${size}`;
  const description = `created pool "${name}" with ${formatQuantity(pgNum, "PG")} and ${redundancy}`;
  return {
    ...edit(map, hint === "" ? description : `${description} (${hint})`),
    reply: { pool: id, advice: hint },
  };
}

/** `hardware` and `plan` are set if the pool is automatic. */
function chooseRedundancy(
  map: OsdMap,
  command: CommandOf<"poolCreate">,
  config: CommandSettings,
  isOverdue: CommandContext["isOverdue"],
) {
  const configured = command.size === undefined ? findProfile(config, command.name) : undefined;
  const erasure = command.erasure ?? configured;
  const rule = command.rule === AUTOMATIC_RULE ? undefined : command.rule;
  const choice = erasure ?? command.size ?? command.minSize ?? rule ?? config.poolDefaultSize;
  const hardware = choice === undefined ? surveyHardware(map, config) : undefined;
  const plan = hardware && planNewPool(map, hardware, command.name, config.expectedOsds, isOverdue);
  if (plan) return { size: plan.size, minSize: minSizeOf(plan), hardware, plan };
  const size =
    command.size ?? (erasure ? erasure.k + erasure.m : (config.poolDefaultSize ?? DEFAULT_SIZE));
  const minSize = command.minSize ?? (erasure ? erasure.k + 1 : defaultMinSize(size));
  return { erasure, size, minSize };
}

function findProfile(config: CommandSettings, name: string): ErasureProfile | undefined {
  if (name === GATEWAY_POOL_NAMES.data) return config.gatewayDataErasure;
  return name === FS_DATA_POOL_NAME ? config.fsDataErasure : undefined;
}

function hasLayout({ failureDomain, fragmentsPerDomain }: LayoutRequest): boolean {
  return failureDomain !== undefined || fragmentsPerDomain !== undefined;
}

function checkProfile(
  profile: ErasureProfile | undefined,
  request: LayoutRequest,
): Rejection | undefined {
  if (profile === undefined && hasLayout(request))
    return rejected(
      "INVALID",
      "the pool is replicated; choose its failure domain with a CRUSH rule",
    );
  if (profile === undefined || isValidProfile(profile)) return undefined;
  return rejected("INVALID", `invalid profile ${formatProfile(profile)}: use ${PROFILE_SYNTAX}`);
}

type PlacementRequest = LayoutRequest & Pick<PoolSet, "rule">;
type PoolContext = Pick<CommandContext, "settings"> & { readonly force?: boolean };

/** Stores the pool's settings, with the rule that the request selects. */
function placePool(
  map: OsdMap,
  pool: Pool,
  request: PlacementRequest,
  context: PoolContext,
): OsdMap | Rejection {
  const { id, info, settings } = pool;
  if (request.rule === undefined && !hasLayout(request)) return withSettings(map, id, settings);
  const profile = erasureProfileOf(map, id);
  const isAutomatic = request.rule === AUTOMATIC_RULE;
  const name = isAutomatic ? context.settings.poolDefaultRule : request.rule;
  const finish = (placed: OsdMap | Rejection) =>
    isRejection(placed) || !profile || context.force
      ? placed
      : (checkFilled(placed, id, profile) ?? placed);
  if (profile === undefined || !(isAutomatic || hasLayout(request))) {
    const rule = chooseRuleset(map, name, placementPool(id, info, settings));
    if (typeof rule !== "number") return rule;
    return finish((profile ? withRule : withSettings)(map, id, { ...settings, rule }));
  }
  const ruleId =
    request.rule === undefined ? poolRuleIdOf(map, id) : findTemplateId(map.crush, name);
  if (ruleId === undefined && name !== undefined) return rejectUnknownRule(map.crush, name);
  const layout = chooseLayout(map, profile, map.crush.rules[ruleId ?? -1], request);
  return isRejection(layout) ? layout : finish(withLayout(map, id, settings, layout));
}

/** Size 1 requires confirmation. */
function checkSize(size: number, confirm: boolean): Rejection | undefined {
  if (size < 1 || size > MAX_POOL_SIZE) {
    return rejected("INVALID", `pool size must be between 1 and ${MAX_POOL_SIZE}, got ${size}`);
  }
  if (size > 1 || confirm) return undefined;
  return rejected("UNCONFIRMED", "with size 1, any disk failure loses data");
}

/**
 * Average number of PG replicas per OSD that is marked in, including those of pending splits and
 * `extra` planned replicas.
 */
export function pgsPerOsd(map: OsdMap, extra = 0): number {
  let replicas = extra;
  const inCount = countInOsds(map);
  for (const [id, { size }] of map.poolSettings) {
    // A wide erasure-coded pool that still waits for OSDs must not prevent the creation of others.
    const placedSize = map.erasureProfiles.has(id) ? Math.min(size, inCount) : size;
    replicas += scalingOf(map, id).pgNumTarget * placedSize;
  }
  return replicas / inCount;
}

function countInOsds({ reweights }: OsdMap): number {
  return Math.max([...reweights.values()].filter(({ weight }) => weight > 0).length, MIN_OSD_COUNT);
}

/** Checks a pool's new pg_num, which adds `addedCount` PGs to the cluster. */
export function checkPgNum(
  pending: OsdMap,
  { pgNum, addedCount, size }: Readonly<Record<"pgNum" | "addedCount" | "size", number>>,
  pgsPerOsdMax: number,
): Rejection | undefined {
  if (pgNum < 1 || pgNum > MAX_PG_NUM) {
    return rejected("INVALID", `pg_num must be between 1 and ${MAX_PG_NUM}, got ${pgNum}`);
  }
  let total = addedCount;
  for (const id of pending.pools.keys()) total += scalingOf(pending, id).pgNumTarget;
  if (total > MAX_PG_COUNT) {
    return rejected("INVALID", `total PG count ${total} exceeds the maximum of ${MAX_PG_COUNT}`);
  }
  const perOsd = pgsPerOsd(pending, addedCount * size);
  if (perOsd <= pgsPerOsdMax) return undefined;
  const problem = `pg_num ${pgNum} with size ${size} would mean ${Math.ceil(perOsd)} PGs per OSD`;
  return rejected("INVALID", `${problem} (max ${pgsPerOsdMax}); lower pg_num or add OSDs`);
}

/** Returns a hint if pg_num is not a power of two, which makes PGs unequal in size. */
export function formatPgNumHint(pgNum: number): string {
  const power = 2 ** Math.round(Math.log2(pgNum));
  return power === pgNum ? "" : `a power of two such as ${power} gives evenly sized PGs`;
}

function chooseRuleset(
  { crush }: OsdMap,
  name: string | undefined,
  pool: Parameters<typeof findFirstRuleset>[1],
): number | Rejection {
  if (name !== undefined) return findRuleset(crush, name, pool);
  const ruleset = findFirstRuleset(crush, pool);
  if (ruleset !== undefined) return ruleset;
  const problem = `no CRUSH rule matches a replicated pool of size ${pool.size}`;
  return rejected("NOT_FOUND", `${problem}; create one with "kelp crush rule create-replicated"`);
}

/** The tag of a catalog's pool records that the catalog exists (invariant B8). */
function checkCatalogTag(name: string, application: string): Rejection | undefined {
  if (CATALOG_SERVICES.get(application)?.poolName !== name) return undefined;
  return rejected(
    "INVALID",
    `create pool "${name}" without an application; it is set on first use`,
  );
}

type PoolSet = CommandOf<"poolSet">;

export function poolRename(pending: OsdMap, { from, to }: CommandOf<"poolRename">): CommandResult {
  const pool = findPool(pending, from);
  if (isRejection(pool)) return pool;
  if (from === to) return edit(pending, `pool "${from}" already has that name`);
  const error = checkPoolName(pending, to);
  if (error !== undefined) return error;
  const settings = { ...pool.settings, name: to };
  return edit(withSettings(pending, pool.id, settings), `renamed pool "${from}" to "${to}"`);
}

export function poolSet(pending: OsdMap, command: PoolSet, context: PoolContext): CommandResult {
  const { settings: config } = context;
  const pool = findPool(pending, command.name);
  if (isRejection(pool)) return pool;
  const fields = SETTABLE.filter((field) => command[field] !== undefined);
  if (fields.length === 0) {
    return rejected(
      "INVALID",
      `no setting specified; settings: ${SETTABLE.map(settingName).join(", ")}`,
    );
  }
  const settings = settingsAfter(pending, pool, command);
  if (isRejection(settings)) return settings;
  const isReleased = isRelease(command) && pool.info.type === "replicated";
  const hardware = isReleased ? surveyHardware(pending, config) : undefined;
  const map = hardware
    ? releasePool(pending, pool.id, settings, { hardware, confirm: command.confirm })
    : placePool(pending, { ...pool, settings }, command, context);
  if (isRejection(map)) return map;
  if (settings.size > pool.settings.size && pgsPerOsd(map) > config.pgsPerOsdMax) {
    const problem = `size ${settings.size} would mean ${Math.ceil(pgsPerOsd(map))} PGs per OSD`;
    return rejected("INVALID", `${problem} (max ${config.pgsPerOsdMax})`);
  }
  const values = fields
    .map((field) => `${settingName(field)} ${String(command[field])}`)
    .join(", ");
  const suffix = hardware
    ? `; its size, now ${map.poolSettings.get(pool.id)?.size}, follows the hardware`
    : "";
  const changesPin = recordOverrides(pending, pending, command) !== pending;
  return isSameSettings(map.poolSettings.get(pool.id) ?? settings, pool.settings) && !changesPin
    ? edit(pending, `pool "${command.name}" already has ${values}`)
    : edit(map, `set ${values} on pool "${command.name}"${suffix}`);
}

const SETTABLE = [
  "size",
  "minSize",
  "rule",
  "failureDomain",
  "fragmentsPerDomain",
  "application",
  "nodelete",
  "quotaBytes",
  "quotaObjects",
] as const satisfies readonly (keyof PoolSet)[];

/** The snake_case name that the CLI uses. */
function settingName(field: (typeof SETTABLE)[number]): string {
  return field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function settingsAfter(pending: OsdMap, pool: Pool, command: PoolSet): PoolSettings | Rejection {
  const { settings: current } = pool;
  const { size = current.size, application = current.application, confirm } = command;
  const { nodelete = current.nodelete, quotaBytes = current.quotaBytes } = command;
  const { quotaObjects = current.quotaObjects } = command;
  const error =
    (size === current.size ? undefined : checkSize(size, confirm)) ??
    checkApplication(application) ??
    checkProfile(erasureProfileOf(pending, pool.id), command) ??
    checkApplicationChange(current, application, confirm);
  if (error !== undefined) return error;
  const minSize = command.minSize ?? minSizeAfter(current, size);
  return { ...current, size, minSize, application, nodelete, quotaBytes, quotaObjects };
}

/**
 * If min_size has its default value, it is recomputed for the new size. A custom min_size is kept,
 * but capped at the new size.
 */
function minSizeAfter(current: PoolSettings, size: number): number {
  if (size === current.size) return current.minSize;
  if (current.minSize === defaultMinSize(current.size)) return defaultMinSize(size);
  return Math.min(current.minSize, size);
}

function checkApplicationChange(
  { name, application: current }: PoolSettings,
  application: string,
  confirm: boolean,
): Rejection | undefined {
  if (current === "" || application === current || confirm) return undefined;
  return rejected(
    "UNCONFIRMED",
    `pool "${name}" is used by application "${current}", which may stop working`,
  );
}

function isSameSettings(left: PoolSettings, right: PoolSettings): boolean {
  return Object.entries(left).every(
    ([field, value]) => right[field as keyof PoolSettings] === value,
  );
}

export function poolDelete(
  pending: OsdMap,
  { name, nameAgain, confirm }: CommandOf<"poolDelete">,
  { settings: config }: CommandContext,
): CommandResult {
  const pool = findPool(pending, name);
  if (isRejection(pool)) return pool;
  if (!config.poolDeleteAllowed) {
    return rejected(
      "FORBIDDEN",
      "pool deletion is disabled; set pool-delete-allowed to true first",
    );
  }
  if (pool.settings.nodelete) {
    return rejected("FORBIDDEN", `pool "${name}" has the nodelete flag; unset it first`);
  }
  if (nameAgain !== name) {
    const found = nameAgain === "" ? "missing" : `"${nameAgain}"`;
    return rejected(
      "INVALID",
      `to delete pool "${name}", give its name twice; the second is ${found}`,
    );
  }
  if (!confirm)
    return rejected("UNCONFIRMED", `all data in pool "${name}" would be permanently lost`);
  return edit(withoutPool(pending, pool.id), `deleted pool "${name}"`);
}

/** Also removes the pool's PG entries. `poolIdMax` stays, so the ID is never reused. */
export function withoutPool(map: OsdMap, id: PoolId): OsdMap {
  const { plan } = map;
  return {
    ...map,
    plan: plan && { ...plan, removablePools: withoutKey(plan.removablePools, id) },
    pools: withoutKey(map.pools, id),
    poolSettings: withoutKey(map.poolSettings, id),
    poolScaling: withoutKey(map.poolScaling, id),
    erasureProfiles: withoutKey(map.erasureProfiles, id),
    automaticPools: withoutKey(map.automaticPools, id),
    pgUpmap: withoutKey(map.pgUpmap, id),
    pgUpmapItems: withoutKey(map.pgUpmapItems, id),
    pgTemp: withoutKey(map.pgTemp, id),
    primaryTemp: withoutKey(map.primaryTemp, id),
    creating: withoutKey(map.creating, id),
    lostPgs: withoutKey(map.lostPgs, id),
    checkedLostPgs: withoutKey(map.checkedLostPgs, id),
    crush: map.crush.chooseArgs.has(id)
      ? { ...map.crush, chooseArgs: withoutKey(map.crush.chooseArgs, id) }
      : map.crush,
  };
}

function withoutKey<K, V>(map: ReadonlyMap<K, V>, key: K): ReadonlyMap<K, V> {
  if (!map.has(key)) return map;
  const result = new Map(map);
  result.delete(key);
  return result;
}
