/** Health checks for pools. */

import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isFormerPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { erasureProfileOf, type PoolSettings } from "../../cluster/map/pool-info.ts";
import {
  countPlaces,
  layoutOf,
  layoutSettingsOf,
  readPoolLayout,
} from "../../cluster/map/pool-layout.ts";
import type { HealthCheck } from "../../cluster/message/query.ts";
import { surveyDomains } from "../commands/layout-rules.ts";
import { ratio } from "../stats/osd-df.ts";
import type { PgNumRecommendation } from "../stats/pg-num-recommendation.ts";
import { osdFractions, quotaRatioOf } from "../stats/pool-df.ts";
import { type HealthCode, healthCheck } from "./health-codes.ts";
import type { HealthInput } from "./health-input.ts";
import { findFullOsds } from "./health-space.ts";

const QUOTA_NEARFULL = 0.8;

export function* poolChecks(input: HealthInput): Generator<HealthCheck> {
  yield* fullChecks(input);
  yield* pgCountChecks(input);
  const { pgs } = input;
  yield* crowdingChecks(input);
  yield* redundancyChecks(input);
  yield* perPoolCheck(
    input,
    "POOL_APP_NOT_ENABLED",
    "with no application enabled",
    (id, { name, application }) =>
      // Skip empty pools: the application may be set right after creation.
      application === "" && (pgs.pools.get(id)?.sums.objects ?? 0) > 0
        ? `application not enabled on pool '${name}'`
        : undefined,
    (_, { name }) => `kelp pool set ${name} application NAME`,
  );
  yield* perPoolCheck(
    input,
    "POOL_TOO_FEW_PGS",
    "with too few placement groups",
    pgNumDetail(input, ({ pgNum, target, isAutoscaled }) => target > pgNum && !isAutoscaled),
    (id, { name }) => `kelp pool set ${name} pg_num ${input.pgNumRecommendations.get(id)?.target}`,
  );
  // Excess PGs are harmless while the OSDs are below their target PG count.
  yield* perPoolCheck(
    input,
    "POOL_TOO_MANY_PGS",
    "with too many placement groups",
    pgNumDetail(input, ({ pgNum, target, isRootOverTarget }) => isRootOverTarget && target < pgNum),
  );
}

function* redundancyChecks(input: HealthInput): Generator<HealthCheck> {
  const { map, blockedPools } = input;
  const isAutomatic = (id: PoolId) => map.automaticPools.get(id) === true;
  const suggestDisk = (id: PoolId) => {
    const hosts = listHosts(map, id);
    const host = hosts.find((each) => hosts.indexOf(each) === hosts.lastIndexOf(each));
    return host && `kelp disk add ${host}:DIR`;
  };
  const [, fixed] =
    [...map.poolSettings].find(([id, { size }]) => size <= 1 && !isAutomatic(id)) ?? [];
  yield* perPoolCheck(
    input,
    "POOL_NO_REDUNDANCY",
    "with no replicas configured",
    (_, { name, size }) => (size <= 1 ? `pool '${name}' has no replicas configured` : undefined),
    () => fixed && `kelp pool set ${fixed.name} size auto`,
  );
  yield* perPoolCheck(
    input,
    "POOL_SINGLE_COPY_WRITES",
    "may write a single copy",
    (id, { name, size, minSize }) =>
      isAutomatic(id) && size > 1 && minSize === 1
        ? `pool '${name}' has size ${size} and min_size 1`
        : undefined,
    suggestDisk,
  );
  yield* perPoolCheck(
    input,
    "POOL_UNEVEN_HOSTS",
    "would stop I/O without one host",
    (id, { name, size, minSize }) => {
      const perDomain = readPoolLayout(map, id)?.perDomain ?? 1;
      return isAutomatic(id) && perDomain > 1 && size - perDomain < minSize
        ? `pool '${name}' has ${perDomain} of ${size} replicas on one host, and min_size ${minSize}`
        : undefined;
    },
    suggestDisk,
  );
  const [fullOsd] = blockedPools?.values() ?? [];
  const host = fullOsd === undefined ? undefined : map.osds.get(fullOsd)?.host;
  yield* perPoolCheck(
    input,
    "POOL_GROWTH_BLOCKED",
    "without space for more redundancy",
    (id, { name }) =>
      blockedPools?.has(id)
        ? `pool '${name}' would make osd.${blockedPools.get(id)} nearly full`
        : undefined,
    () => host && `kelp disk add ${host}:DIR`,
  );
}

/** The host of each OSD that the pool can use. */
function listHosts(map: OsdMap, id: PoolId) {
  return Array.from(osdFractions(map, id).keys(), (osd) => map.osds.get(osd)?.host);
}

function* crowdingChecks(input: HealthInput): Generator<HealthCheck> {
  const describeIf =
    (isPending: boolean): PoolText =>
    (id, settings) => {
      const text = describeCrowding(input, id, settings);
      return text && isAboutToSpread(input, id, settings) === isPending ? text : undefined;
    };
  yield* perPoolCheck(input, "POOL_TOO_FEW_HOSTS", "with too few hosts or OSDs", describeIf(false));
  yield* perPoolCheck(
    input,
    "POOL_SPREAD_PENDING",
    "about to spread over more hosts",
    describeIf(true),
  );
}

/** Whether the pool has enough hosts to survive the loss of one, and nothing blocks its move. */
function isAboutToSpread(input: HealthInput, id: PoolId, { size }: PoolSettings): boolean {
  const { map, pgs, blockedPools } = input;
  const [layout, profile] = [layoutOf(map, id), erasureProfileOf(map, id)];
  if (layout === undefined || profile === undefined || map.pinnedPools.has(id)) return false;
  if (map.flags.has("norebalance") || blockedPools?.has(id)) return false;
  const isWorking = [...osdFractions(map, id).keys()].every((osd) => map.osds.get(osd)?.up);
  if (!isWorking || pgs.pools.get(id)?.sums.degraded !== 0) return false;
  return countPlaces(surveyDomains(map, layout, "in"), profile.m) >= size;
}

/** A placement that the operator has chosen raises no warning, as long as it has enough OSDs. */
function describeCrowding(
  { map, pgs }: HealthInput,
  id: PoolId,
  { name, size, minSize }: PoolSettings,
): string | undefined {
  const profile = erasureProfileOf(map, id);
  const { failureDomain, fragmentsPerDomain } = layoutSettingsOf(map, id);
  if (profile === undefined || fragmentsPerDomain === undefined) return undefined;
  const osdCount = osdFractions(map, id).size;
  if (osdCount < size)
    return `pool '${name}' has ${osdCount} of ${size} OSDs, and needs ${minSize} to accept writes`;
  if (fragmentsPerDomain <= profile.m || map.pinnedPools.has(id)) return undefined;
  // A default pool stays after a plan has emptied it, and then has nothing to lose.
  const isEmpty = pgs.unreportedCount === 0 && pgs.pools.get(id)?.sums.objects === 0;
  if (isEmpty && isFormerPool(map, id)) return undefined;
  // A single server is not expected to survive its own loss.
  if (new Set(listHosts(map, id)).size === 1) return undefined;
  return `pool '${name}' has up to ${fragmentsPerDomain} fragments per ${failureDomain}, but survives the loss of only ${profile.m}`;
}

/** Describes a pool whose pg_num is far from its recommendation and satisfies `matches`. */
function pgNumDetail(input: HealthInput, matches: (advice: PgNumRecommendation) => boolean) {
  return (id: PoolId, { name }: PoolSettings): string | undefined => {
    const advice = input.pgNumRecommendations.get(id);
    if (advice === undefined || !advice.exceedsThreshold || !matches(advice)) return undefined;
    return `pool '${name}' has ${advice.pgNum} placement groups, should have ${advice.target}`;
  };
}

function* fullChecks(input: HealthInput): Generator<HealthCheck> {
  const { map, pgs } = input;
  const fullOsds = findFullOsds(map, "full");
  const suggestQuota: PoolText = (id, { name, quotaBytes, quotaObjects }) => {
    const { bytes = 0, objects = 0 } = pgs.pools.get(id)?.sums ?? {};
    const [byteRatio, objectRatio] = [ratio(bytes, quotaBytes), ratio(objects, quotaObjects)];
    if (Math.max(byteRatio, objectRatio) < QUOTA_NEARFULL) return "kelp df --pools";
    const quota = byteRatio >= objectRatio ? "quota_bytes SIZE" : "quota_objects COUNT";
    return `kelp pool set ${name} ${quota}`;
  };
  const describeFull: PoolText = (id, { name }) => {
    if (map.pools.get(id)?.isQuotaFull === true) {
      return `pool '${name}' is full (running out of quota)`;
    }
    const fractions = fullOsds.length === 0 ? undefined : osdFractions(map, id);
    const isFull = fullOsds.some((osd) => fractions?.has(osd) === true);
    return isFull ? `pool '${name}' is full (no space)` : undefined;
  };
  yield* perPoolCheck(input, "POOL_FULL", "full", describeFull, (id, settings) =>
    map.pools.get(id)?.isQuotaFull ? suggestQuota(id, settings) : undefined,
  );
  const describeNearfull: PoolText = (id, settings) => {
    const counts = pgs.pools.get(id);
    const used = counts === undefined ? undefined : quotaRatioOf(settings, counts);
    if (used === undefined || used < QUOTA_NEARFULL) return undefined;
    if (map.pools.get(id)?.isQuotaFull === true) return undefined;
    return `pool '${settings.name}' has used ${Math.floor(100 * used)}% of its quota`;
  };
  yield* perPoolCheck(input, "POOL_NEARFULL", "nearfull", describeNearfull, suggestQuota);
}

function* pgCountChecks(input: HealthInput): Generator<HealthCheck> {
  const { map, osdStats, pgsPerOsdMax } = input;
  let replicas = 0;
  for (const [id, { size }] of map.poolSettings) replicas += (map.pools.get(id)?.pgNum ?? 0) * size;
  const perOsd = Math.floor(replicas / Math.max(osdStats.in, 1));
  if (osdStats.in === 0 || perOsd <= pgsPerOsdMax) return;
  const summary = `too many PGs per OSD (${perOsd} > max ${pgsPerOsdMax})`;
  yield healthCheck("TOO_MANY_PGS", { summary, count: perOsd, details: [] });
}

type PoolText = (id: PoolId, settings: PoolSettings) => string | undefined;

/** A check with one detail line per affected pool, and a command for the first of them. */
function* perPoolCheck(
  { map }: HealthInput,
  code: HealthCode,
  condition: string,
  detailOf: PoolText,
  commandOf?: PoolText,
): Generator<HealthCheck> {
  const details = [...map.poolSettings].flatMap(([id, settings]) => detailOf(id, settings) ?? []);
  if (details.length === 0) return;
  const summary = `${formatQuantity(details.length, "pool")} ${condition}`;
  const first = [...map.poolSettings].find((pool) => detailOf(...pool) !== undefined);
  const command = first && commandOf?.(...first);
  yield healthCheck(code, { summary, count: details.length, details, command });
}
