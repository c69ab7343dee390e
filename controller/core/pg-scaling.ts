/**
 * Grows pools toward their target pg_num, one small step per second (compare Ceph's pg_autoscaler
 * and the manager's adjust_pgs).
 *
 *   autoscaler or operator --> target --> pg_num (split in place) --> pgp_num (move the children)
 *
 * pg_num stays within twice pgp_num, so an OSD's share of a pool's PGs at most doubles before they
 * move. Only the target is stored, so a new controller simply continues.
 */
import { nextEpoch } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isSamePgMapping, pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { scalingOf } from "../../cluster/map/pool-info.ts";
import { poolScale } from "../commands/pool-scale.ts";
import { type Edit, edit, routineEdit } from "../edit/edit.ts";
import { movePgs, splitLimitOf, splitPgs } from "../edit/pg-split.ts";
import { recommendPgNum } from "../stats/pg-num-recommendation.ts";
import { countPgsInState, listPoolsBySize, type PgSummary } from "../stats/pg-stats.ts";
import { osdFractions } from "../stats/pool-df.ts";
import type { PoolPgStats } from "../stats/pool-pg-stats.ts";
import type { ControllerState, LeaderState } from "./controller-state.ts";
import { pendingMapOf } from "./pending-map.ts";
import { proposeEdit } from "./propose-edit.ts";

/** Average PGs that one step splits on each OSD. A split copies the PG's log. */
const SPLITS_PER_OSD = 8;
/** Maximum PGs that one step splits or moves. Bounds the size of the resulting epochs. */
const MAX_PGS_PER_STEP = 1_024;

export function scalePools(
  state: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  const { published: map } = leader.pipeline;
  // The statistics describe the published map, so wait until earlier steps are part of it.
  const { pools, poolScaling } = pendingMapOf(leader.pipeline);
  if (pools !== map.pools || poolScaling !== map.poolScaling) return;
  const makeEdit = (pending: OsdMap): Edit =>
    raiseTarget(state, pending, summary) ??
    splitNext(pending, leader) ??
    moveNext(state, pending, leader, summary) ??
    edit(pending, "no pool needs scaling");
  proposeEdit(state, leader, makeEdit, { author: `${state.name} autoscaler` }, nowMs);
}

/** Whether the PGs of any pool have yet to split or move. */
export function isScaling(map: OsdMap): boolean {
  return [...map.pools].some(([id, { pgpNum }]) => pgpNum < scalingOf(map, id).pgNumTarget);
}

function raiseTarget(
  { settings }: ControllerState,
  map: OsdMap,
  summary: PgSummary,
): Edit | undefined {
  // A split is irreversible, so it must not be based on partial statistics.
  if (summary.unreportedCount > 0) return undefined;
  for (const [id, advice] of recommendPgNum(map, summary, settings)) {
    const name = map.poolSettings.get(id)?.name;
    if (name === undefined || !advice.exceedsThreshold || !advice.isAutoscaled) continue;
    // Settle for fewer PGs if the recommendation exceeds a limit.
    for (let pgNum = advice.target; pgNum > advice.pgNum; pgNum /= 2) {
      const result = poolScale(map, { type: "poolScale", name, pgNum }, { settings });
      if (result.type === "edit") return edit(result.map, `autoscaler: ${result.description}`);
    }
  }
  return undefined;
}

function splitNext(map: OsdMap, { pgs }: LeaderState): Edit | undefined {
  for (const [id, { pgNum }] of map.pools) {
    const limit = splitLimitOf(map, id);
    const settings = map.poolSettings.get(id);
    if (pgNum >= limit || settings === undefined) continue;
    // Unreported PGs include the children of the previous step.
    if (pgs.pools.get(id)?.reportedCount !== pgNum) continue;
    const step = Math.ceil((SPLITS_PER_OSD * osdFractions(map, id).size) / settings.size);
    const next = Math.min(limit, pgNum + Math.min(Math.max(1, step), MAX_PGS_PER_STEP));
    return routineEdit(splitPgs(map, id, next), `split pool "${settings.name}" into ${next} PGs`);
  }
  return undefined;
}

/** Moves as many PGs as `maxMisplacedRatio` allows, but never while the cluster is recovering. */
function moveNext(
  { settings }: ControllerState,
  map: OsdMap,
  leader: LeaderState,
  summary: PgSummary,
): Edit | undefined {
  const { misplaced, degraded } = summary.sums;
  if (map.flags.has("norebalance") || degraded > 0 || !isLastMoveReported(leader)) return undefined;
  for (const pool of listPoolsBySize(summary)) {
    const [info, stats, counts] = [
      map.pools.get(pool),
      leader.pgs.pools.get(pool),
      summary.pools.get(pool),
    ];
    const { name, size = 0 } = map.poolSettings.get(pool) ?? {};
    if (info === undefined || stats === undefined || counts === undefined) continue;
    const { pgNum, pgpNum } = info;
    if (pgpNum === pgNum || countPgsInState(counts, "active") < pgNum) continue;
    const maxObjects = (settings.maxMisplacedRatio * summary.copies - misplaced) / size;
    // One PG may exceed the limit on its own.
    const count = Math.max(countPgsWithin(stats, pgpNum, maxObjects), Number(misplaced === 0));
    if (count === 0) continue;
    const next = pgpNum + count;
    const moved = movePgs(map, pool, next);
    const seeds = Array.from({ length: count }, (_, index) => pgpNum + index).filter(
      (seed) =>
        !isSamePgMapping(pgMappingOf(map, { pool, seed }), pgMappingOf(moved, { pool, seed })),
    );
    leader.lastPgMove = { pool, seeds, epoch: nextEpoch(map) };
    const isDone = next === scalingOf(map, pool).pgNumTarget;
    const description = `raised pgp_num of pool "${name}" to ${next}`;
    return (isDone ? edit : routineEdit)(moved, description);
  }
  return undefined;
}

/** Counts the consecutive PGs from `fromSeed` that hold at most `maxObjects` together. */
function countPgsWithin(stats: PoolPgStats, fromSeed: number, maxObjects: number): number {
  const objects = stats.columns.objects.subarray(fromSeed, fromSeed + MAX_PGS_PER_STEP);
  let total = 0;
  const count = objects.findIndex((each) => {
    total += each;
    return total > maxObjects;
  });
  return count < 0 ? objects.length : count;
}

function isLastMoveReported({ lastPgMove: move, pgs }: LeaderState): boolean {
  if (move === undefined) return true;
  const epochs = pgs.pools.get(move.pool)?.epochs;
  return move.seeds.every((seed) => (epochs?.[seed] ?? move.epoch) >= move.epoch);
}
