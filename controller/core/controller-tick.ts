/** Periodic work: mark-downs, mark-outs, probes, health, quotas, splits, balancing and trimming. */

import { formatQuantity } from "../../cluster/base/format.ts";
import { epoch, type PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { summarizeEpisode } from "../../cluster/message/episode.ts";
import type { Tick } from "../../cluster/runtime/core.ts";
import { edit } from "../edit/edit.ts";
import { decideDownsAndOuts, recordStall, startProbes } from "../membership/membership.ts";
import {
  findMinRequiredEpoch,
  listPoolsBySize,
  type PgSummary,
  summarizePgs,
  tickPgStats,
} from "../stats/pg-stats.ts";
import { findQuotaFlagChanges } from "../stats/pool-df.ts";
import { tickProgress } from "../stats/progress.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { updateHealth } from "./health-updates.ts";
import { hasCapacity, pendingMapOf, propose } from "./pending-map.ts";
import { isScaling, scalePools } from "./pg-scaling.ts";
import { prepareRebuild, withRebuildPlan } from "./planning.ts";
import { updateLayouts } from "./pool-layouts.ts";
import { pendingViewOf, proposeEdit } from "./propose-edit.ts";
import { updateRebuiltOsds } from "./rebuilt-osds.ts";
import { markSlowDisks } from "./slow-disks.ts";
import { placeMetadataPools } from "./ssd-placement.ts";

const PERIODIC_INTERVAL_MS = 1_000;
const TRIM_INTERVAL_MS = 10_000;
/** Trim in batches of at least this many epochs. */
const MIN_TRIM_EPOCHS = 100;

export function controllerTick(
  state: ControllerState,
  leader: LeaderState,
  { lateMs }: Tick,
  nowMs: number,
): void {
  if (lateMs > 0) recordStall(leader.membership, lateMs);
  tickPgStats(leader.pgs, { lateMs }, nowMs);
  proposeDownsAndOuts(state, leader, nowMs);
  const { base } = pendingViewOf(leader);
  for (const osd of startProbes(leader.membership, base, nowMs)) {
    const info = base.osds.get(osd);
    if (info === undefined) continue;
    const { heartbeatAddress: address, nonce } = info;
    state.out.push({ type: "probe", osd, address, nonce, epoch: base.epoch });
  }
  if (nowMs < leader.nextPeriodicAtMs) return;
  leader.nextPeriodicAtMs = nowMs + PERIODIC_INTERVAL_MS;
  runPeriodicTasks(state, leader, nowMs);
}

/** Proposes the mark-downs and mark-outs that are due. */
export function proposeDownsAndOuts(
  state: ControllerState,
  leader: LeaderState,
  nowMs: number,
): void {
  for (const due of decideDownsAndOuts(leader.membership, pendingViewOf(leader), nowMs)) {
    if (!hasCapacity(leader.pipeline)) return;
    const before = pendingMapOf(leader.pipeline);
    const map = withRebuildPlan(state, leader, { cause: "osdOut", before, after: due.map }, nowMs);
    propose(leader.pipeline, { ...due, map }, { author: state.name }, nowMs);
  }
}

function runPeriodicTasks(state: ControllerState, leader: LeaderState, nowMs: number): void {
  const { published } = leader.pipeline;
  const summary = summarizePgs(leader.pgs, published);
  leader.backfillRate.sample(published, leader.pgs.cache, nowMs);
  for (const episode of tickProgress(leader.progress, leader.pgs, published, nowMs)) {
    const { outcome, cost } = summarizeEpisode(episode);
    const wallMs = Math.round(nowMs + state.wallOffsetMs);
    state.out.push({ type: "event", level: "info", text: `${cost} (${outcome})`, wallMs });
  }
  const quotaFlagChanges = findQuotaFlagChanges(published, summary);
  if (quotaFlagChanges.length > 0) {
    const makeEdit = (pending: OsdMap) =>
      edit(
        withQuotaFull(pending, quotaFlagChanges),
        `updated the quota status of ${formatQuantity(quotaFlagChanges.length, "pool")}`,
      );
    proposeEdit(state, leader, makeEdit, { author: state.name }, nowMs);
  }
  const rebuilt = updateRebuiltOsds(leader);
  if (rebuilt) proposeEdit(state, leader, () => rebuilt, { author: state.name }, nowMs);
  updateHealth(state, leader, summary, nowMs);
  markSlowDisks(state, leader, nowMs);
  scalePools(state, leader, summary, nowMs);
  placeMetadataPools(state, leader, summary, nowMs);
  updateLayouts(state, leader, summary, nowMs);
  prepareRebuild(state, leader, nowMs);
  maybeBalance(state, leader, summary, nowMs);
  maybeTrim(state, leader, nowMs);
}

function withQuotaFull(
  pending: OsdMap,
  quotaFlagChanges: readonly (readonly [PoolId, boolean])[],
): OsdMap {
  const pools = new Map(pending.pools);
  for (const [id, isQuotaFull] of quotaFlagChanges) {
    const info = pools.get(id);
    if (info !== undefined) pools.set(id, { ...info, isQuotaFull });
  }
  return { ...pending, pools };
}

/**
 * Skips balancing while objects are degraded, too many are misplaced, or a split has yet to move
 * PGs. The pools with the most data go first.
 */
function maybeBalance(
  { settings, out }: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  if (settings.balancer === "off" || leader.isBalancing || leader.plans.change) return;
  if (nowMs - leader.lastBalanceAtMs < settings.balancerInterval) return;
  leader.lastBalanceAtMs = nowMs;
  const { published } = leader.pipeline;
  const { misplaced, degraded } = summary.sums;
  const isBusy = summary.copies > 0 && misplaced / summary.copies >= settings.maxMisplacedRatio;
  if (published === leader.balancedMap) return;
  if (published.flags.has("norebalance") || isBusy || degraded > 0) return;
  if (summary.pgCount === 0 || published.osds.size === 0 || isScaling(published)) return;
  leader.isBalancing = true;
  const { maxMisplacedRatio } = settings;
  out.push({ type: "balance", map: published, maxMisplacedRatio, pools: listPoolsBySize(summary) });
}

/** Keeps every epoch that a PG may need (invariant O29), and the last `epochsKept` epochs. */
function maybeTrim({ settings, out }: ControllerState, leader: LeaderState, nowMs: number): void {
  if (leader.isTrimming || nowMs < leader.nextTrimAtMs) return;
  leader.nextTrimAtMs = nowMs + TRIM_INTERVAL_MS;
  const { published } = leader.pipeline;
  const minEpoch = findMinRequiredEpoch(leader.pgs, published);
  if (minEpoch === undefined) return;
  const below = Math.min(minEpoch, published.epoch - settings.epochsKept);
  if (below - leader.oldestEpoch < MIN_TRIM_EPOCHS) return;
  leader.isTrimming = true;
  out.push({ type: "trim", below: epoch(below) });
}
