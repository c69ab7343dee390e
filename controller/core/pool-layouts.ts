/**
 * Adapts the layouts of pools to the hardware, unless the operator has chosen them.
 *
 * A replicated pool moves only to a layout that survives more failures (invariant C21). For an
 * erasure-coded pool, the limit of fragments per failure domain falls as hosts join, and rises here only
 * if the CRUSH map has too few places, counting OSDs that are down or out (invariant C19).
 */

import { formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isCleanButRemapped, isInState, pgState } from "../../cluster/map/pg-state.ts";
import type { PoolSettings } from "../../cluster/map/pool-info.ts";
import { rawFactor } from "../../cluster/map/pool-info.ts";
import {
  countPlaces,
  findMinPerDomain,
  layoutOf,
  minSizeOf,
} from "../../cluster/map/pool-layout.ts";
import { isRejection } from "../commands/format.ts";
import { countPlaced, surveyDomains, withLayout } from "../commands/layout-rules.ts";
import { withSettings } from "../commands/pool.ts";
import { countOsds } from "../commands/pool-hazards.ts";
import {
  fitPool,
  type Hardware,
  listImprovements,
  readReplication,
  suitsTemplate,
  surveyHardware,
} from "../commands/replication.ts";
import { type Edit, edit } from "../edit/edit.ts";
import { computeOsdLoads } from "../stats/osd-df.ts";
import { groupByDisk } from "../stats/osd-stats.ts";
import type { PgSummary } from "../stats/pg-stats.ts";
import { osdFractions } from "../stats/pool-df.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { pendingMapOf } from "./pending-map.ts";
import { proposeEdit } from "./propose-edit.ts";
import { SETTLE_MS } from "./ssd-placement.ts";

const CHECK_INTERVAL_MS = 10_000;
/** Short, because a pool that is too small grows by itself, but one that is too large stays undersized. */
const FIRST_START_MS = 60_000;
const INCOMPLETE_STATES = pgState("undersized", "stale");
/** An erasure-coded pool that already survives the loss of a domain must keep this share of its capacity. */
export const MIN_CAPACITY_SHARE = 0.8;

interface PoolContext {
  readonly map: OsdMap;
  readonly pool: PoolId;
  readonly settings: PoolSettings;
  readonly leader: LeaderState;
  readonly summary: PgSummary;
}

export function updateLayouts(
  state: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  const { crush, poolSettings, osds } = pendingMapOf(leader.pipeline);
  const check = leader.layoutCheck;
  if (crush !== check.crush) Object.assign(check, { crush, changedAtMs: nowMs });
  // New OSDs report their sizes a moment after they change the CRUSH map.
  if (nowMs < check.nextAtMs && nowMs > check.changedAtMs + CHECK_INTERVAL_MS) return;
  check.nextAtMs = nowMs + CHECK_INTERVAL_MS;
  leader.blockedPools.clear();
  const hardware = surveyHardware(pendingMapOf(leader.pipeline), state.settings);
  const newOsds = [...osds.values()].filter(({ isNew }) => isNew);
  leader.startDeadlinesMs = new Map(
    newOsds.map(({ uuid }) => [uuid, leader.startDeadlinesMs.get(uuid) ?? nowMs + FIRST_START_MS]),
  );
  // A joining host registers all its OSDs before it starts them.
  const isJoining = newOsds.length > 0;
  for (const [pool, settings] of poolSettings) {
    const map = pendingMapOf(leader.pipeline);
    if (!isReported(map, pool, leader)) continue;
    const context = { map, pool, settings, leader, summary };
    const profile = map.erasureProfiles.get(pool);
    const isSettled = nowMs >= check.changedAtMs + SETTLE_MS;
    const move = profile
      ? planFragmentMove(context, profile, isSettled)
      : hardware && planGrowth(context, hardware, isSettled || !isJoining);
    if (move === undefined) continue;
    proposeEdit(state, leader, () => move, { author: state.name }, nowMs);
    if (profile) check.changedAtMs = nowMs;
  }
}

function planGrowth(context: PoolContext, hardware: Hardware, mayMove: boolean): Edit | undefined {
  const { map, pool, settings } = context;
  const current = map.automaticPools.get(pool) && readReplication(map, pool, hardware);
  if (!current) return undefined;
  const isPaused = !mayMove || map.flags.has("norebalance");
  const targets = isPaused ? [] : listImprovements(hardware, settings.name, current);
  // The default rule leaves some PGs undersized once the hosts have become very uneven, or many OSDs
  // are out. Replacing it restores missing copies, so norebalance does not pause that.
  const hasOutgrownRule =
    settings.rule === hardware.template.ruleset &&
    hardware.osdCounts.length >= current.size &&
    !suitsTemplate(hardware, current) &&
    hasUnplacedReplicas(context);
  if (hasOutgrownRule && mayMove) targets.push(current);
  for (const target of targets) {
    const move = fitPool(map, pool, settings, hardware, target);
    if (!isRejection(move) && checkRoom(context, move.map)) return move;
  }
  const minSize = minSizeOf(current);
  if (minSize <= settings.minSize || !hasAllReplicas(context)) return undefined;
  const raised = withSettings(map, pool, { ...settings, minSize });
  return edit(raised, `raised min_size of pool "${settings.name}" to ${minSize}`);
}

/**
 * `countPlaced` only samples a large pool, so this also checks the PGs that are reported undersized,
 * or that are clean only because they keep an OSD that is out.
 */
function hasUnplacedReplicas({ map, pool, settings: { size }, leader }: PoolContext): boolean {
  const isUnplaced = (state: number, seed: number): boolean =>
    (isInState(state, "undersized") || isCleanButRemapped(state)) &&
    countOsds(map, { pool, seed }) < size;
  return (
    countPlaced(map, pool) < size || leader.pgs.pools.get(pool)?.states.some(isUnplaced) === true
  );
}

/** A report from before the last remapping may call a PG clean at its old size (invariant C22). */
function hasAllReplicas({ map, pool, leader: { pgs, pipeline } }: PoolContext): boolean {
  const stats = pgs.pools.get(pool);
  const isPublished = map.poolSettings.get(pool) === pipeline.published.poolSettings.get(pool);
  if (stats === undefined || !isPublished) return false;
  if (stats.epochs.some((epoch) => epoch < pgs.remappedAt)) return false;
  return [...stats.counts.keys()].every(
    (state) => isInState(state, "clean") && (state & INCOMPLETE_STATES) === 0,
  );
}

/** A PG that has yet to be created may have no OSD to report it. */
function isReported({ creating }: OsdMap, pool: PoolId, { pgs }: LeaderState): boolean {
  const flags = pgs.pools.get(pool)?.isReported;
  return flags?.every((flag, seed) => flag === 1 || creating.get(pool)?.has(seed)) === true;
}

function planFragmentMove(
  context: PoolContext,
  profile: ErasureProfile,
  isSettled: boolean,
): Edit | undefined {
  const { map, pool, settings, summary } = context;
  const [layout, sums] = [layoutOf(map, pool), summary.pools.get(pool)?.sums];
  if (layout === undefined || sums === undefined || map.pinnedPools.has(pool)) return undefined;
  // A pool with data waits, so that it moves only once while several hosts join.
  if (sums.objects > 0 && (!isSettled || map.flags.has("norebalance"))) return undefined;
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
  if (!mustRise && (sums.degraded > 0 || !checkRoom(context, moved, minShare))) return undefined;
  const domain = map.crush.typeNames.get(layout.domainType);
  return edit(
    moved,
    `moving pool "${name}" to at most ${formatQuantity(perDomain, "fragment")} per ${domain}`,
  );
}

/**
 * Whether the pool's OSDs under the new layout are up, and have room once every pool has finished
 * moving. Records the pool as blocked if they do not have room.
 */
export function checkRoom(
  { map, pool, leader, summary }: Omit<PoolContext, "settings">,
  moved: OsdMap,
  minCapacityShare = 0,
): boolean {
  const { osds, pgs, pipeline } = leader;
  const [before, after] = [osdFractions(map, pool), osdFractions(moved, pool)];
  if ([...after.keys()].some((osd) => !map.osds.get(osd)?.up || !osds.entries.has(osd)))
    return false;
  const demands = Array.from(summary.pools, ([id, { sums }]) => ({
    rawBytes: sums.bytes * rawFactor(moved, id),
    fractions: osdFractions(moved, id),
  }));
  const currentOf = computeOsdLoads(pgs, pipeline.published);
  // A disk's load is the utilization that one byte of a pool adds. The highest limits the pool.
  let [peakBefore, peakAfter] = [0, 0];
  let fullOsd: OsdId | undefined;
  for (const disk of groupByDisk(osds, after.keys())) {
    const { totalBytes, usedBytes } = disk.newest.stat;
    if (totalBytes === 0) continue;
    const loadOf = (fractions: ReadonlyMap<OsdId, number>): number =>
      disk.osds.reduce((sum, osd) => sum + (fractions.get(osd) ?? 0), 0) / totalBytes;
    const heldBytes = disk.osds.reduce((sum, osd) => sum + currentOf(osd).dataBytes, 0);
    const needed = demands.reduce((sum, each) => sum + each.rawBytes * loadOf(each.fractions), 0);
    const growth = needed - Math.min(heldBytes, usedBytes) / totalBytes;
    if (growth > 0 && usedBytes / totalBytes + growth >= map.ratios.nearfull)
      fullOsd = disk.osds[0];
    peakBefore = Math.max(peakBefore, loadOf(before));
    peakAfter = Math.max(peakAfter, loadOf(after));
  }
  if (peakBefore < minCapacityShare * peakAfter) return false;
  if (fullOsd !== undefined) leader.blockedPools.set(pool, fullOsd);
  return fullOsd === undefined;
}
