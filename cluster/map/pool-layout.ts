/** How a pool spreads its fragments or replicas, and which failures it therefore survives. */
import { ERASURE_TRIES } from "../../crush/map/builder.ts";
import { isChooseStep, OPCODE, type RuleStep } from "../../crush/map/types.ts";
import type { OsdId, PoolId } from "../base/ids.ts";
import { type ErasureProfile, isValidProfile } from "../erasure/profile.ts";
import type { OsdMap } from "./osd-map.ts";
import { placementOf, poolRuleIdOf } from "./osd-map-placement.ts";
import { groupByItem, type RuleBlock, type RuleConstraints } from "./rule-constraints.ts";
import { countSpareHosts } from "./tolerance.ts";

export interface PoolLayout {
  /** The CRUSH bucket that the rule takes. */
  readonly root: number;
  /** The CRUSH type of the failure domains. Type 0 is the OSD. */
  readonly domainType: number;
  /** Maximum fragments or replicas of an object in one failure domain. */
  readonly perDomain: number;
}

export const DEFAULT_SIZE = 3;
/** The autoscaler divides this many PG replicas for each OSD among the pools. */
export const PGS_PER_OSD = 100;
/** The min_size with which no write is acknowledged from a single disk. */
export const SAFE_MIN_SIZE = 2;
/** A suggested profile has at most this many fragments, unless the requested one has more. */
const SUGGESTED_SIZE = 6;

export function buildSteps({ root, domainType, perDomain }: PoolLayout, size: number): RuleStep[] {
  const { take, chooseIndep, chooseleafIndep, emit } = OPCODE;
  const step = (op: RuleStep["op"], arg1 = 0, arg2 = 0): RuleStep => ({ op, arg1, arg2 });
  const choices =
    perDomain === 1
      ? [step(domainType === 0 ? chooseIndep : chooseleafIndep, 0, domainType)]
      : [step(chooseIndep, Math.ceil(size / perDomain), domainType), step(chooseIndep, perDomain)];
  return [...ERASURE_TRIES, step(take, root), ...choices, step(emit)];
}

/** Reads the first take step of any rule, and its first two choose steps. */
export function readLayout(steps: readonly RuleStep[]): PoolLayout | undefined {
  const take = steps.find(({ op }) => op === OPCODE.take);
  const [outer, inner] = steps.filter(({ op }) => isChooseStep(op));
  return take && outer && { root: take.arg1, domainType: outer.arg2, perDomain: inner?.arg1 ?? 1 };
}

export function readPoolLayout(map: OsdMap, pool: PoolId): PoolLayout | undefined {
  return readLayout(map.crush.rules[poolRuleIdOf(map, pool) ?? -1]?.steps ?? []);
}

export function hasSameSteps(left: readonly RuleStep[], right: readonly RuleStep[]): boolean {
  const format = ({ op, arg1, arg2 }: RuleStep) => [op, arg1, arg2];
  return left.map(format).join() === right.map(format).join();
}

/** Returns undefined if the pool is replicated or has a custom rule. */
export function layoutOf(map: OsdMap, pool: PoolId): PoolLayout | undefined {
  if (!map.erasureProfiles.has(pool)) return undefined;
  const steps = map.crush.rules[poolRuleIdOf(map, pool) ?? -1]?.steps ?? [];
  const layout = readLayout(steps);
  const size = map.poolSettings.get(pool)?.size ?? 0;
  return layout && hasSameSteps(steps, buildSteps(layout, size)) ? layout : undefined;
}

/** The layout as the commands `poolCreate` and `poolSet` specify it. */
export function layoutSettingsOf(map: OsdMap, pool: PoolId) {
  const layout = layoutOf(map, pool);
  return {
    failureDomain: layout && map.crush.typeNames.get(layout.domainType),
    fragmentsPerDomain: layout?.perDomain,
  };
}

/** The weights of the usable OSDs in each of the outermost failure domains of a rule. */
export function listDomainWeights(constraints: RuleConstraints | undefined): number[][] {
  const [block] = constraints?.blocks ?? [];
  const osds = [...(block?.weights.keys() ?? [])].filter((osd) => block?.weights[osd] !== 0);
  return Array.from(groupByItem(block?.levels[0]?.itemOf ?? [], osds).values(), (members) =>
    members.map((osd) => block?.weights[osd] ?? 0),
  );
}

/** The number of fragments of one object that domains with these numbers of OSDs can hold. */
export function countPlaces(
  osdCounts: readonly number[],
  perDomain = Number.POSITIVE_INFINITY,
): number {
  return osdCounts.reduce((sum, count) => sum + Math.min(count, perDomain), 0);
}

/** The lowest limit per domain that places `size` fragments, or else uses every OSD. */
export function findMinPerDomain(osdCounts: readonly number[], size: number): number {
  const wanted = Math.min(size, countPlaces(osdCounts));
  let perDomain = 1;
  while (countPlaces(osdCounts, perDomain) < wanted) perDomain += 1;
  return perDomain;
}

/** Chooses the number of replicas for hosts with these numbers of OSDs, and their limit per host. */
export function spreadReplicas(osdCounts: readonly number[], wanted: number) {
  const hosts = osdCounts.length;
  const perDomain = findMinPerDomain(osdCounts, wanted);
  if (perDomain === 1) return { perDomain, size: Math.max(1, Math.min(wanted, hosts)) };
  if (hosts === 1) return { perDomain, size: perDomain };
  // Enough replicas to reach every host, and to keep SAFE_MIN_SIZE without any one of them.
  const size = Math.max(wanted, perDomain * (hosts - 1) + 1, perDomain + SAFE_MIN_SIZE);
  return { perDomain, size: Math.min(size, countPlaces(osdCounts, perDomain)) };
}

/** Single-copy writes are allowed only if the loss of one failure domain would otherwise stop I/O. */
export function minSizeOf({ size, perDomain }: { size: number; perDomain: number }): number {
  return size - perDomain >= SAFE_MIN_SIZE ? SAFE_MIN_SIZE : 1;
}

/** The worst case among all mappings that the rule allows, so it also holds for future PGs. */
export function assessTolerance(map: OsdMap, pool: PoolId, { k, m }: ErasureProfile) {
  const constraints = placementOf(map).constraintsOf(pool);
  if (constraints === undefined) return undefined;
  const { blocks } = constraints;
  const hosts = new Map<string, OsdId[]>();
  for (const [osd, { host }] of map.osds) {
    if (blocks.some(({ weights }) => weights[osd]))
      hosts.set(host, [...(hosts.get(host) ?? []), osd]);
  }
  const loads = [...hosts.values()].map((osds) =>
    blocks.reduce((sum, block) => sum + countMaxFragments(block, osds), 0),
  );
  const placedCount = Math.min(k + m, countPlaces(loads));
  const osdCounts = Array.from(hosts.values(), ({ length }) => length);
  const writeHosts = countSpareHosts(loads, placedCount - k - 1);
  return {
    placedCount,
    readHosts: countSpareHosts(loads, placedCount - k),
    writeHosts,
    alternative: writeHosts > 0 ? undefined : suggestProfile(osdCounts, k + m),
    hasSpareOsd: hasSpareOsd(constraints, k + m),
  };
}

/** The most fragments of one object that a rule block can place on these OSDs. */
function countMaxFragments({ levels, weights }: RuleBlock, osds: readonly OsdId[]): number {
  const usable = osds.filter((osd) => weights[osd]);
  return Math.min(
    ...levels.map(({ itemOf, maxPositions }) => groupByItem(itemOf, usable).size * maxPositions),
  );
}

/** Whether every fragment still has a place after any one OSD is marked out. */
function hasSpareOsd(constraints: RuleConstraints, size: number): boolean {
  const osdCounts = listDomainWeights(constraints).map(({ length }) => length);
  const perDomain = constraints.blocks[0]?.levels[0]?.maxPositions ?? 1;
  const lostPlaces = Number(osdCounts.some((count) => count <= perDomain));
  return countPlaces(osdCounts, perDomain) - lostPlaces >= size;
}

/** The most space-efficient profile that accepts writes while any one of the hosts is down. */
function suggestProfile(
  osdCounts: readonly number[],
  requestedSize: number,
): ErasureProfile | undefined {
  const maxSize = Math.min(Math.max(requestedSize, SUGGESTED_SIZE), countPlaces(osdCounts));
  return Array.from({ length: maxSize + 1 }, (_, size) => {
    const m = findMinPerDomain(osdCounts, size) + 1;
    return { k: size - m, m };
  })
    .filter(isValidProfile)
    .sort((left, right) => right.k / right.m - left.k / left.m)[0];
}
