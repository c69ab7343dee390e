/**
 * Moves index and metadata pools to the SSDs of a cluster that also has hard disks, and back if the
 * SSDs can no longer hold them (invariant C16).
 *
 * A pool switches between its automatic rule and a copy of it that takes only SSDs. The conditions for
 * moving there are much stricter than those for staying, so a pool does not flap.
 */
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { withoutPgEntries } from "../../cluster/map/pg-table.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import { hasSameSteps } from "../../cluster/map/pool-layout.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { OPCODE } from "../../crush/map/types.ts";
import { addRuleWithSteps } from "../commands/layout-rules.ts";
import { poolSet } from "../commands/pool.ts";
import { type Edit, edit } from "../edit/edit.ts";
import { AUTOMATIC_RULE, isMetadataPool, SSD_RULE_SUFFIX } from "../edit/pool-overrides.ts";
import { deviceClassOf } from "../stats/osd-df.ts";
import { groupByDisk } from "../stats/osd-stats.ts";
import type { PgSummary } from "../stats/pg-stats.ts";
import { osdFractions } from "../stats/pool-df.ts";
import type { ControllerSettings, ControllerState, LeaderState } from "./controller-state.ts";
import { pendingMapOf } from "./pending-map.ts";
import { proposeEdit } from "./propose-edit.ts";

const CHECK_INTERVAL_MS = 10_000;
/** The SSDs must be suitable for this long, so that a pool does not move while disks are added. */
export const SETTLE_MS = 5 * 60_000;
/** A pool that had to leave the SSDs stays away for this long. */
export const RETURN_DELAY_MS = 24 * 3_600_000;
/** After a move, each SSD must be below this share of the nearfull ratio and of the PG limit. */
const MAX_LOAD_SHARE = 0.7;
/** Disk space reserved per byte of a pool, for keys, guards, garbage and growth. */
const SPACE_FACTOR = 3;

interface PoolContext {
  readonly map: OsdMap;
  readonly pool: PoolId;
  readonly name: string;
  readonly settings: ControllerSettings;
}

export function placeMetadataPools(
  state: ControllerState,
  leader: LeaderState,
  summary: PgSummary,
  nowMs: number,
): void {
  const map = pendingMapOf(leader.pipeline);
  // A pool whose SSDs have all been marked out is unavailable until it moves.
  if (nowMs < leader.nextSsdCheckAtMs && map.reweights === leader.ssdCheckReweights) return;
  leader.nextSsdCheckAtMs = nowMs + CHECK_INTERVAL_MS;
  const { ssdMoveAtMs } = leader;
  const postpone = (pool: PoolId, delayMs: number) =>
    ssdMoveAtMs.set(pool, Math.max(ssdMoveAtMs.get(pool) ?? 0, nowMs + delayMs));
  for (const [pool, { name }] of map.poolSettings) {
    const isOnSsds = ruleNameOf(map, pool).endsWith(SSD_RULE_SUFFIX);
    if (map.pinnedPools.has(pool) || !(isOnSsds || isMetadataPool(map, name))) continue;
    const context = { map, pool, name, settings: state.settings };
    const move = isOnSsds ? planRetreat(context) : planMove(context, leader, summary);
    if (move === undefined || !ssdMoveAtMs.has(pool)) postpone(pool, SETTLE_MS);
    if (move === undefined || (!isOnSsds && nowMs < (ssdMoveAtMs.get(pool) ?? 0))) continue;
    if (isOnSsds) postpone(pool, RETURN_DELAY_MS);
    // The statistics do not include this move yet.
    for (const other of ssdMoveAtMs.keys()) postpone(other, SETTLE_MS);
    proposeEdit(state, leader, () => move, { author: state.name }, nowMs);
    return;
  }
  leader.ssdCheckReweights = map.reweights;
}

function planMove(context: PoolContext, leader: LeaderState, summary: PgSummary): Edit | undefined {
  const { map, pool, name } = context;
  const { degraded, misplaced } = summary.sums;
  if (summary.unreportedCount + degraded + misplaced > 0 || map.flags.has("norebalance"))
    return undefined;
  const classes = Array.from(osdFractions(map, pool).keys(), (osd) =>
    deviceClassOf(map.crush, osd),
  );
  if (!classes.includes("hdd") || !classes.includes("ssd")) return undefined;
  const withDefault = map.automaticPools.get(pool) ? map : withRule(context, AUTOMATIC_RULE);
  if (withDefault === undefined || ruleNameOf(withDefault, pool) !== ruleNameOf(map, pool))
    return undefined;
  const moved = withSsdRule(context);
  if (moved === undefined || !hasRoom({ ...context, map: moved }, leader, summary))
    return undefined;
  return edit(moved, `moving pool "${name}" to SSDs`);
}

/** Whether every PG gets all its replicas, on OSDs that are up and have room for them. */
function hasRoom(
  { map, pool, settings }: PoolContext,
  leader: LeaderState,
  summary: PgSummary,
): boolean {
  const pgs = mapPgs(map, pool);
  if (pgs.some(({ length }) => length !== map.poolSettings.get(pool)?.size)) return false;
  const pgCounts = new Map<OsdId, number>();
  for (const osd of pgs.flat()) pgCounts.set(osd, (pgCounts.get(osd) ?? 0) + 1);
  for (const [osd, count] of pgCounts) {
    const isKnown = map.osds.get(osd)?.up === true && leader.osds.entries.has(osd);
    if (!isKnown || count > MAX_LOAD_SHARE * settings.pgsPerOsdMax) return false;
  }
  const bytesPerPg = (SPACE_FACTOR * (summary.pools.get(pool)?.sums.bytes ?? 0)) / pgs.length;
  return groupByDisk(leader.osds, pgCounts.keys()).every(({ osds, newest: { stat } }) => {
    const addedBytes = osds.reduce((sum, osd) => sum + (pgCounts.get(osd) ?? 0) * bytesPerPg, 0);
    return (
      peakUtilization(stat) + addedBytes / stat.totalBytes <= MAX_LOAD_SHARE * map.ratios.nearfull
    );
  });
}

/** An SSD that is merely down still counts. Like any other OSD, it is marked out in time. */
function planRetreat(context: PoolContext): Edit | undefined {
  const { map, pool, name } = context;
  const original = ruleNameOf(map, pool).slice(0, -SSD_RULE_SUFFIX.length);
  const restored = withRule(context, original);
  const moved = restored ?? withRule(context, AUTOMATIC_RULE);
  if (moved === undefined) return undefined;
  const replicas = mapPgs(map, pool).flat();
  const gainedReplicas = mapPgs(moved, pool).flat().length - replicas.length;
  const full = replicas.find((osd) => map.osds.get(osd)?.fullness !== "ok");
  const retreat = (reason: string) => edit(moved, `moving pool "${name}" off SSDs: ${reason}`);
  if (gainedReplicas < 0) return undefined;
  if (gainedReplicas > 0) return retreat("too few are left for all replicas");
  if (full !== undefined) return retreat(`osd.${full} is nearly full`);
  if (restored === undefined || withSsdRule({ ...context, map: restored })) return undefined;
  return retreat(
    `rule "${original}" has changed; remove rule "${ruleNameOf(map, pool)}" to let the pool return`,
  );
}

/** Returns undefined unless the pool's rule has one take step, and matches any existing copy. */
function withSsdRule(context: PoolContext): OsdMap | undefined {
  const { map, pool } = context;
  const { rules, ruleNames, classNames, classBuckets } = map.crush;
  const rule = rules[poolRuleIdOf(map, pool) ?? -1];
  const [take, ...others] = rule?.steps.filter(({ op }) => op === OPCODE.take) ?? [];
  const root = take && classBuckets.get(take.arg1)?.get(findIdByName(classNames, "ssd") ?? -1);
  if (rule === undefined || root === undefined || others.length > 0) return undefined;
  const steps = rule.steps.map((step) => (step === take ? { ...step, arg1: root } : step));
  const name = ruleNameOf(map, pool) + SSD_RULE_SUFFIX;
  const copy = rules[findIdByName(ruleNames, name) ?? -1];
  if (copy) return hasSameSteps(copy.steps, steps) ? withRule(context, name) : undefined;
  const created = addRuleWithSteps(map, name, { ...rule, steps });
  return created.type === "edit" ? withRule({ ...context, map: created.map }, name) : undefined;
}

/** Drops the pool's upmap items, which could put two replicas on one host under another rule. */
function withRule({ map, pool, name, settings }: PoolContext, rule: string): OsdMap | undefined {
  // With a size, AUTOMATIC_RULE selects the default rule and leaves the redundancy alone.
  const size = map.poolSettings.get(pool)?.size;
  const result = poolSet(map, { type: "poolSet", name, rule, size, confirm: false }, { settings });
  if (result.type === "rejected") return undefined;
  const pgUpmapItems = withoutPgEntries(map.pgUpmapItems, (_, pg) => pg.pool === pool);
  return { ...result.map, pgUpmapItems };
}

function ruleNameOf(map: OsdMap, pool: PoolId): string {
  return map.crush.ruleNames.get(poolRuleIdOf(map, pool) ?? -1) ?? "";
}

/** Returns the OSDs that CRUSH chooses for each PG, including those that are down. */
function mapPgs(map: OsdMap, pool: PoolId): OsdId[][] {
  const placement = placementOf(map);
  return Array.from({ length: map.pools.get(pool)?.pgNum ?? 0 }, (_, seed) =>
    placement.pgToRaw({ pool, seed }).osds.filter(isOsd),
  );
}
