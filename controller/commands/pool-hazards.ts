/**
 * Detects map changes that would take a pool out of service. The checks compare the map before and
 * after a command, so they cover every command that can have the effect, including undo.
 */

import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import {
  BLOCK_APPLICATION,
  BLOCK_POOL_NAME,
  FS_APPLICATION,
  FS_POOL_NAME,
  GATEWAY_APPLICATION,
} from "../../cluster/map/pool-info.ts";
import { countSpareHosts } from "../../cluster/map/tolerance.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { withReweights } from "../edit/osd-edits.ts";
import type { PgReports } from "./command-context.ts";

/** PGs checked per pool. Placement is pseudo-random, so the first seeds are a fair sample. */
const MAX_SAMPLED_PGS = 256;

export const CATALOG_SERVICES = new Map([
  [BLOCK_APPLICATION, { contents: "volumes", protocol: "NBD", poolName: BLOCK_POOL_NAME }],
  [FS_APPLICATION, { contents: "file systems", protocol: "NFS", poolName: FS_POOL_NAME }],
]);

/** Returns one description per affected pool. */
export function findPoolHazards(before: OsdMap, after: OsdMap, stats: PgReports): string[] {
  return [...before.poolSettings.keys()].flatMap(
    (pool) =>
      checkGatewayPool(before, after, pool) ??
      checkCatalogPool(before, after, pool) ??
      checkPlacement(before, after, pool) ??
      checkPrimaries(before, after, pool) ??
      checkReplicas(before, after, pool, stats) ??
      [],
  );
}

function checkGatewayPool(before: OsdMap, after: OsdMap, pool: PoolId): string | undefined {
  const old = before.poolSettings.get(pool);
  const name = after.poolSettings.get(pool)?.name;
  if (old?.application !== GATEWAY_APPLICATION || name === old.name) return undefined;
  const effect =
    name === undefined
      ? "deleting it destroys every bucket stored in it"
      : "gateways that use it would keep using it under the new name";
  return `pool "${old.name}" holds S3 data: ${effect}`;
}

/** A catalog refers to data pools by ID, so only the pool with the catalog has to keep its name. */
function checkCatalogPool(before: OsdMap, after: OsdMap, pool: PoolId): string | undefined {
  const old = before.poolSettings.get(pool);
  const service = CATALOG_SERVICES.get(old?.application ?? "");
  if (old === undefined || service === undefined) return undefined;
  const settings = after.poolSettings.get(pool);
  const hazard = (effect: string): string =>
    `pool "${old.name}" holds ${service.contents}: ${effect}`;
  if (settings === undefined) return hazard("deleting it destroys them");
  if (settings.application !== old.application)
    return hazard(`${service.protocol} servers would lose access`);
  const isCatalogRenamed = old.name === service.poolName && settings.name !== old.name;
  return isCatalogRenamed ? hazard("their catalog is found by the pool's name") : undefined;
}

/**
 * A pool whose PGs already map to fewer than min_size OSDs may be edited, unless the edit lowers
 * that count.
 */
function checkPlacement(before: OsdMap, after: OsdMap, pool: PoolId): string | undefined {
  const settings = after.poolSettings.get(pool);
  if (settings === undefined) return undefined;
  if (after.crush === before.crush && settings === before.poolSettings.get(pool)) return undefined;
  const { name, minSize } = settings;
  const oldMinSize = before.poolSettings.get(pool)?.minSize ?? 0;
  for (const pg of samplePgs(after, pool)) {
    const count = countOsds(after, pg);
    if (count >= minSize) continue;
    const oldCount = countOsds(before, pg);
    if (oldCount < oldMinSize && count >= oldCount) continue;
    const osds = formatQuantity(count, "OSD");
    return `pool "${name}" would have PGs mapped to ${osds} (min_size is ${minSize})`;
  }
  return undefined;
}

/** OSDs that are marked out keep serving a PG through pg_temp, but only a primary can request that. */
function checkPrimaries(before: OsdMap, after: OsdMap, pool: PoolId): string | undefined {
  const isReweighted = [...after.reweights].some(
    ([osd, { weight }]) => weight !== before.reweights.get(osd)?.weight,
  );
  if (after.crush === before.crush && !isReweighted) return undefined;
  const hasPrimary = (map: OsdMap, pg: PgId) => placementOf(map).pgToActing(pg).osds.some(isOsd);
  return samplePgs(after, pool).some((pg) => !hasPrimary(after, pg) && hasPrimary(before, pg))
    ? `pool "${after.poolSettings.get(pool)?.name}" would have PGs with no running OSD`
    : undefined;
}

/** A higher min_size blocks a PG until that many replicas have been backfilled (invariant C22). */
function checkReplicas(
  before: OsdMap,
  after: OsdMap,
  pool: PoolId,
  stats: PgReports,
): string | undefined {
  const [old, settings] = [before.poolSettings.get(pool), after.poolSettings.get(pool)];
  if (old === undefined || settings === undefined || settings.minSize <= old.minSize)
    return undefined;
  for (const { pg, acting, objects } of stats.reports()) {
    if (pg.pool !== pool) continue;
    // A PG that is known to be empty gets its new replicas at once.
    const addedCount = objects === 0 ? Math.max(0, settings.size - old.size) : 0;
    if (acting.length < old.minSize || acting.length + addedCount >= settings.minSize) continue;
    const replicas = formatQuantity(acting.length, "replica");
    return `pool "${old.name}" has PGs with ${replicas}, which min_size ${settings.minSize} would block; add replicas one at a time, and wait for recovery`;
  }
  return undefined;
}

/** Returns words such as "1 disk instead of 2" if `to` survives fewer failures than `from` (invariant A5). */
export function describeProtectionLoss(
  map: OsdMap,
  from: PoolId,
  to: PoolId,
  survivor: "data" | "writes",
): string | undefined {
  // An API admin can take OSDs out for a while, so `from` counts as it is once they have returned.
  const allIn = withReweights(
    map,
    Array.from(map.osds.keys(), (osd) => [osd, WEIGHT_ONE]),
  );
  const losses = (["disk", "host"] as const).flatMap((unit) => {
    const before = Math.max(
      ...[map, allIn].map((each) => countTolerated(each, from, survivor, unit)),
    );
    const after = countTolerated(map, to, survivor, unit);
    return after < before ? `${formatQuantity(after, unit)} instead of ${before}` : [];
  });
  return losses.length > 0 ? losses.join(", and ") : undefined;
}

/** Returns how many disks or hosts can be lost at once, in the worst case. */
function countTolerated(
  map: OsdMap,
  pool: PoolId,
  survivor: "data" | "writes",
  unit: "disk" | "host",
): number {
  const neededCount =
    survivor === "data" ? map.erasureProfiles.get(pool)?.k : map.poolSettings.get(pool)?.minSize;
  const counts = samplePgs(map, pool).map((pg) => {
    const osds = placementOf(map).pgToRaw(pg).osds.filter(isOsd);
    const groups = Map.groupBy(osds, (osd) => (unit === "disk" ? osd : map.osds.get(osd)?.host));
    const loads = Array.from(groups.values(), ({ length }) => length);
    return countSpareHosts(loads, osds.length - (neededCount ?? 1));
  });
  return Math.min(...counts);
}

export function samplePgs({ pools }: OsdMap, pool: PoolId): PgId[] {
  const length = Math.min(pools.get(pool)?.pgNum ?? 0, MAX_SAMPLED_PGS);
  return Array.from({ length }, (_, seed) => ({ pool, seed }));
}

/** Counts down OSDs too: a temporary failure must not change the result. */
export function countOsds(map: OsdMap, pg: PgId): number {
  return placementOf(map).pgToRaw(pg).osds.filter(isOsd).length;
}
