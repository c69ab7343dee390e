/**
 * Derives the size, min_size and rule of automatic replicated pools from the hardware (invariant C21).
 *
 * "Host" stands for the failure domain of the default rule, from which the other rules are derived.
 */
import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { isGeneratedReplicatedRule } from "../../cluster/map/pool.ts";
import {
  GATEWAY_APPLICATION,
  GATEWAY_POOL_NAMES,
  type PoolSettings,
} from "../../cluster/map/pool-info.ts";
import {
  countPlaces,
  DEFAULT_SIZE,
  findMinPerDomain,
  minSizeOf,
  type PoolLayout,
  readLayout,
  SAFE_MIN_SIZE,
  spreadReplicas,
} from "../../cluster/map/pool-layout.ts";
import { countSpareHosts, type Tolerance } from "../../cluster/map/tolerance.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { isChooseStep, RULE_TYPE, type Rule } from "../../crush/map/types.ts";
import { hasLocation } from "../edit/crush-location.ts";
import { type Edit, edit, type Rejection, rejected } from "../edit/edit.ts";
import { SSD_RULE_SUFFIX } from "../edit/pool-overrides.ts";
import type { CommandContext, CommandSettings } from "./command-context.ts";
import { isRejection } from "./format.ts";
import { findTemplateId, weighDomains, withLayout, withRule } from "./layout-rules.ts";

/**
 * CRUSH gives up on a replica after 50 draws. If the hosts that it may still choose have less than
 * this share of the weight, that happens to more than one PG in 100,000.
 */
const MIN_REMAINING_WEIGHT = 0.2;

export interface Replication extends PoolLayout {
  readonly size: number;
}

/** The default rule, and the hosts under it that have OSDs in. */
export interface Hardware {
  readonly template: Rule;
  readonly base: PoolLayout;
  readonly osdCounts: readonly number[];
  /** In descending order. */
  readonly hostWeights: readonly number[];
  /** Includes the OSDs that are out, since CRUSH still draws them. */
  readonly totalWeight: number;
  /** The most parity fragments of any pool with S3 data. */
  readonly parity: number;
}

/** Returns undefined unless the default rule is a replicated one with a single choose step. */
export function surveyHardware(map: OsdMap, config: CommandSettings): Hardware | undefined {
  const template = map.crush.rules[findTemplateId(map.crush, config.poolDefaultRule) ?? -1];
  const base = readLayout(template?.steps ?? []);
  if (template?.type !== RULE_TYPE.replicated || base === undefined) return undefined;
  if (template.steps.filter(({ op }) => isChooseStep(op)).length > 1) return undefined;
  const hosts = weighDomains(map, base, "in");
  const parities = Array.from(map.erasureProfiles, ([pool, { m }]) =>
    map.poolSettings.get(pool)?.application === GATEWAY_APPLICATION ? m : 0,
  );
  return {
    template,
    base,
    osdCounts: hosts.map(({ length }) => length),
    hostWeights: hosts.map(sum).sort((left, right) => right - left),
    totalWeight: sum(weighDomains(map, base, "all").flat()),
    parity: Math.max(config.gatewayDataErasure?.m ?? 0, config.fsDataErasure?.m ?? 0, ...parities),
  };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function planReplication({ base, osdCounts, parity }: Hardware, name: string): Replication {
  const hosts = osdCounts.length;
  // The bucket index outlives as many disks as the objects do. If that leaves a spare host, one more
  // replica also keeps it available without those disks.
  const m = name === GATEWAY_POOL_NAMES.index ? parity : 0;
  const wanted = Math.max(DEFAULT_SIZE, hosts > m + 2 ? m + 2 : m + 1);
  const { size, perDomain } = spreadReplicas(osdCounts, wanted);
  if (perDomain === 1) return { ...base, size };
  return hosts === 1 ? { ...base, domainType: 0, size } : { ...base, perDomain, size };
}

/** Also counts OSDs that are about to start, so that the first writes do not go to a single disk. */
export function planNewPool(
  map: OsdMap,
  hardware: Hardware,
  name: string,
  expectedOsds = 0,
  isOverdue?: CommandContext["isOverdue"],
): Replication {
  const plan = planReplication(hardware, name);
  const starting = [...map.osds].filter(
    ([osd, { isNew, uuid }]) => isNew && !isOverdue?.(uuid) && !hasLocation(map.crush, osd),
  );
  const osdCount = Math.max(expectedOsds, sum(hardware.osdCounts) + starting.length);
  const size = Math.min(DEFAULT_SIZE, osdCount);
  return plan.size >= size ? plan : { ...hardware.base, domainType: 0, size };
}

/** The layouts that survive more failures than `current`: the planned one, then smaller ones. */
export function listImprovements(
  hardware: Hardware,
  name: string,
  current: Replication,
): Replication[] {
  const target = planReplication(hardware, name);
  if (target.size < Math.min(current.size, DEFAULT_SIZE)) return [];
  const candidates = [target];
  for (let size = target.size - 1; size >= current.size; size--) {
    const perDomain = Math.min(target.perDomain, findMinPerDomain(hardware.osdCounts, size));
    candidates.push({ ...target, size, perDomain });
  }
  return candidates.filter((each) => compareReplication(hardware, each, current) > 0);
}

/** Returns undefined if the pool's rule is not derived from the default rule. */
export function readReplication(
  map: OsdMap,
  pool: PoolId,
  { template, base }: Hardware,
): Replication | undefined {
  const { rules, ruleNames } = map.crush;
  const name = ruleNames.get(poolRuleIdOf(map, pool) ?? -1)?.replace(SSD_RULE_SUFFIX, "");
  const rule = rules[findIdByName(ruleNames, name ?? "") ?? -1];
  const size = map.poolSettings.get(pool)?.size ?? 0;
  if (rule?.ruleset === template.ruleset) return { ...base, size };
  const layout = rule && isGeneratedReplicatedRule(rule) ? readLayout(rule.steps) : undefined;
  const isDerived = layout?.root === base.root && [0, base.domainType].includes(layout.domainType);
  return isDerived ? { ...layout, size } : undefined;
}

/** Positive if the data survives more failures with `left`. Missing hardware counts against neither. */
function compareReplication(
  { osdCounts }: Hardware,
  left: Replication,
  right: Replication,
): number {
  const toleranceOf = ({ size, domainType, perDomain }: Replication): Tolerance => {
    const disks = size - 1;
    if (domainType === 0) return { hosts: 0, disks };
    const loads = osdCounts.map((count) => Math.min(count, perDomain));
    const isFilled = sum(loads) >= size;
    return {
      hosts: isFilled ? countSpareHosts(loads, disks) : Math.floor(disks / perDomain),
      disks,
    };
  };
  const [first, second] = [toleranceOf(left), toleranceOf(right)];
  // With fewer replicas per host, more of them remain after the loss of one.
  return (
    first.hosts - second.hosts || first.disks - second.disks || right.perDomain - left.perDomain
  );
}

/** Whether the default rule can place these replicas. */
export function suitsTemplate(
  { template, base, hostWeights, totalWeight }: Hardware,
  { size, domainType, perDomain }: Replication,
): boolean {
  return (
    domainType === base.domainType &&
    perDomain === 1 &&
    size >= template.minSize &&
    size <= template.maxSize &&
    sum(hostWeights.slice(size - 1)) >= MIN_REMAINING_WEIGHT * totalWeight
  );
}

/** Stores the pool's settings with the target's size and rule. Keeps min_size (invariants C21, C22). */
export function fitPool(
  map: OsdMap,
  pool: PoolId,
  current: PoolSettings,
  hardware: Hardware,
  target: Replication,
): Edit | Rejection {
  const settings = { ...current, size: target.size };
  const fitted = suitsTemplate(hardware, target)
    ? withRule(map, pool, { ...settings, rule: hardware.template.ruleset })
    : withLayout(map, pool, settings, target);
  if (isRejection(fitted)) return fitted;
  return edit(fitted, `moving pool "${current.name}" to ${describeReplication(map, target)}`);
}

function describeReplication({ crush }: OsdMap, replication: Replication): string {
  const { size, domainType, perDomain } = replication;
  return `${formatQuantity(size, "replica")}, at most ${perDomain} per ${crush.typeNames.get(domainType)}`;
}

/** Prepares a pool for becoming automatic. Growth is left to the controller, which checks for room. */
export function releasePool(
  map: OsdMap,
  pool: PoolId,
  settings: PoolSettings,
  { hardware, confirm }: { readonly hardware: Hardware; readonly confirm: boolean },
): OsdMap | Rejection {
  const current = readReplication(map, pool, hardware);
  const target = planReplication(hardware, settings.name);
  const gain = current
    ? compareReplication(hardware, target, current)
    : target.size - settings.size;
  if (gain < 0 && !confirm) {
    const result = describeReplication(map, target);
    return rejected("UNCONFIRMED", `pool "${settings.name}" would be reduced to ${result}`);
  }
  const minSize = Math.min(settings.minSize, minSizeOf(target));
  if (minSize < Math.min(settings.minSize, SAFE_MIN_SIZE) && !confirm)
    return rejected("UNCONFIRMED", `pool "${settings.name}" would accept single-copy writes`);
  if (current && gain >= 0) return withRule(map, pool, { ...settings, minSize });
  const fitted = fitPool(map, pool, { ...settings, minSize }, hardware, target);
  return isRejection(fitted) ? fitted : fitted.map;
}

/** Whether enough OSDs are in for all the replicas. */
export function hasPlaces({ osdCounts }: Hardware, current: Replication): boolean {
  const { size, domainType, perDomain } = current;
  return countPlaces(osdCounts, domainType === 0 ? undefined : perDomain) >= size;
}

/** Fits an automatic pool to the OSDs that are in. If there are enough, only its rule changes. */
export function shrinkPool(
  map: OsdMap,
  pool: PoolId,
  settings: PoolSettings,
  hardware: Hardware,
  current: Replication,
): Edit | Rejection {
  if (hasPlaces(hardware, current)) return fitPool(map, pool, settings, hardware, current);
  const target = planReplication(hardware, settings.name);
  const minSize = Math.min(settings.minSize, minSizeOf(target));
  return fitPool(map, pool, { ...settings, minSize }, hardware, target);
}
