/**
 * Keeps the fragments per failure domain of each erasure-coded pool as low as the cluster allows,
 * unless the operator has chosen the number or the rule (invariant C19).
 *
 * The limit falls as hosts join. It rises only if the CRUSH map has too few places for all
 * fragments. OSDs that are down or out still count for that, so a failure never changes the rule.
 */

import { formatQuantity } from "../../../cluster/base/format.ts";
import type { OsdId, PoolId } from "../../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { countPlaces, findMinPerDomain, layoutOf } from "../../../cluster/map/erasure-layout.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { surveyDomains, withLayout } from "../commands/erasure-rules.ts";
import { isRejection } from "../commands/format.ts";
import { type Edit, edit } from "../edit/edit.ts";
import { computeOsdLoads } from "../stats/osd-df.ts";
import { groupByDisk } from "../stats/osd-stats.ts";
import type { PgSummary } from "../stats/pg-stats.ts";
import { osdFractions, rawFactor } from "../stats/pool-df.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { pendingMapOf } from "./pending-map.ts";
import { proposeEdit } from "./propose-edit.ts";
import { SETTLE_MS } from "./ssd-placement.ts";

const CHECK_INTERVAL_MS = 10_000;
/** A pool that already survives the loss of a domain must keep this share of its capacity. */
const MIN_CAPACITY_SHARE = 0.8;

interface PoolContext {
  readonly map: OsdMap;
  readonly pool: PoolId;
  readonly profile: ErasureProfile;
  readonly leader: Pick<LeaderState, "osds" | "pgs">;
  readonly sums: PgSummary["sums"];
}

export function placeErasurePools(
  state: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  const map = pendingMapOf(leader.pipeline);
  const check = leader.erasureCheck;
  if (map.crush !== check.crush) Object.assign(check, { crush: map.crush, changedAtMs: nowMs });
  // New OSDs report their sizes a moment after they change the CRUSH map.
  if (nowMs < check.nextAtMs && nowMs > check.changedAtMs + CHECK_INTERVAL_MS) return;
  check.nextAtMs = nowMs + CHECK_INTERVAL_MS;
  const isSettled = nowMs >= check.changedAtMs + SETTLE_MS && !map.flags.has("norebalance");
  for (const [pool, profile] of map.erasureProfiles) {
    const sums = summary.pools.get(pool)?.sums;
    if (sums === undefined || map.pinnedPools.has(pool) || !isReported(map, pool, leader)) continue;
    // A pool with data waits, so that it moves only once while several hosts join.
    if (sums.objects > 0 && !isSettled) continue;
    const move = planMove({ map, pool, profile, leader, sums });
    if (move === undefined) continue;
    proposeEdit(state, leader, () => move, { author: state.name }, nowMs);
    check.changedAtMs = nowMs;
    return;
  }
}

/** A PG that has yet to be created may have no OSD to report it. */
function isReported({ creating }: OsdMap, pool: PoolId, { pgs }: LeaderState): boolean {
  const flags = pgs.pools.get(pool)?.isReported;
  return flags?.every((flag, seed) => flag === 1 || creating.get(pool)?.has(seed)) === true;
}

function planMove(context: PoolContext): Edit | undefined {
  const { map, pool, profile } = context;
  const [layout, settings] = [layoutOf(map, pool), map.poolSettings.get(pool)];
  if (layout === undefined || settings === undefined) return undefined;
  const { name, size } = settings;
  const required = findMinPerDomain(surveyDomains(map, layout, "all"), size);
  if (required === layout.perDomain) return undefined;
  const mustRise = required > layout.perDomain;
  const inCounts = surveyDomains(map, layout, "in");
  const perDomain = mustRise ? required : findMinPerDomain(inCounts, size);
  if (!mustRise && (perDomain >= layout.perDomain || countPlaces(inCounts) < size))
    return undefined;
  const moved = withLayout(map, pool, settings, { ...layout, perDomain });
  if (isRejection(moved)) return undefined;
  const minShare = layout.perDomain <= profile.m ? MIN_CAPACITY_SHARE : 0;
  if (!mustRise && !canSpread(context, moved, minShare)) return undefined;
  const domain = map.crush.typeNames.get(layout.domainType);
  return edit(
    moved,
    `moving pool "${name}" to at most ${formatQuantity(perDomain, "fragment")} per ${domain}`,
  );
}

/** Whether the pool is intact, and its OSDs under the new rule are up and have room for it. */
function canSpread(
  { map, pool, leader: { osds, pgs }, sums }: PoolContext,
  moved: OsdMap,
  minCapacityShare: number,
): boolean {
  if (sums.degraded > 0) return false;
  const [before, after] = [osdFractions(map, pool), osdFractions(moved, pool)];
  if ([...after.keys()].some((osd) => !map.osds.get(osd)?.up || !osds.entries.has(osd)))
    return false;
  const rawBytes = sums.bytes * rawFactor(map, pool);
  // A new OSD may not have received its share under the current rule yet.
  const pools = new Map([...pgs.pools].filter(([id]) => id === pool));
  const currentOf = computeOsdLoads({ ...pgs, pools }, map);
  // A disk's load is the utilization that one byte of the pool adds. The highest limits the pool.
  let [peakBefore, peakAfter] = [0, 0];
  for (const disk of groupByDisk(osds, after.keys())) {
    const { totalBytes, usedBytes } = disk.newest.stat;
    if (totalBytes === 0) continue;
    const loadOf = (fractions: ReadonlyMap<OsdId, number>): number =>
      disk.osds.reduce((sum, osd) => sum + (fractions.get(osd) ?? 0), 0) / totalBytes;
    const heldBytes = disk.osds.reduce((sum, osd) => sum + currentOf(osd).dataBytes, 0);
    const growth = rawBytes * loadOf(after) - Math.min(heldBytes, usedBytes) / totalBytes;
    if (growth > 0 && usedBytes / totalBytes + growth >= map.ratios.nearfull) return false;
    peakBefore = Math.max(peakBefore, loadOf(before));
    peakAfter = Math.max(peakAfter, loadOf(after));
  }
  return peakBefore >= minCapacityShare * peakAfter;
}
