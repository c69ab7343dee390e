/**
 * The commands osd safe-to-destroy and ok-to-stop, decided from the latest PG reports.
 *
 * Missing information counts as unsafe. A report is ignored if it predates the last remapping or
 * the OSD's last state change, because it may show a PG as clean only thanks to that OSD.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isInState, pgState } from "../../cluster/map/pg-state.ts";
import type { Command, CommandOf } from "../../cluster/message/command.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import type { CommandContext, CommandResult, PgReport, PgReports } from "./command-context.ts";
import { formatList, isOrAre, isRejection, osdNames } from "./format.ts";
import { findOsds } from "./lookup.ts";

const WAITING_STATES = pgState("down", "incomplete", "recovery_unfound", "backfill_unfound");
const TRANSIENT_STATES = pgState("peering", "activating", "recovering");
const PEERED_STATES = pgState("active", "peered");
/** A running primary peers and reports a PG within this time, unless it has no copy of it. */
const MAX_PEERING_MS = 10_000;

export function osdSafeToDestroy(
  pending: OsdMap,
  command: CommandOf<"osdSafeToDestroy">,
  { stats }: CommandContext,
): CommandResult {
  const found = findOsds(pending, command.osds);
  if (isRejection(found)) return found;
  const osds = [...found.keys()];
  const names = `${osdNames(osds)} ${isOrAre(osds.length)}`;
  const risk = findDestroyRisk(pending, osds, stats);
  if (risk !== undefined) return rejected("UNSAFE", `${names} not safe to destroy: ${risk}`);
  return { ...edit(pending, `${names} safe to destroy`), reply: { safeToDestroy: osds } };
}

export function osdOkToStop(
  pending: OsdMap,
  command: CommandOf<"osdOkToStop">,
  { stats }: CommandContext,
): CommandResult {
  const found = findOsds(pending, command.osds);
  if (isRejection(found)) return found;
  const osds = [...found.keys()];
  const names = `${osdNames(osds)} ${isOrAre(osds.length)}`;
  const effect = assessStop(pending, osds, stats, osds.length === 1);
  if (typeof effect === "string") return rejected("UNSAFE", `${names} not ok to stop: ${effect}`);
  return {
    ...edit(pending, `${names} ok to stop${formatStopEffect(effect)}`),
    reply: { okToStop: osds, ...effect },
  };
}

/** Returns the reason why destroying the OSDs is unsafe, or undefined. */
export function findDestroyRisk(
  pending: OsdMap,
  osds: readonly OsdId[],
  stats: PgReports,
): string | undefined {
  const targets = new Set(osds);
  const reports = collectCurrentReports(pending, osds, stats);
  if (typeof reports === "string") return reports;
  const hostedPgs = reports.filter(({ up, acting }) =>
    [...up, ...acting].some((osd) => targets.has(osd)),
  );
  if (hostedPgs.length > 0)
    return `${pgNames(hostedPgs)} ${isOrAre(hostedPgs.length)} on ${osdNames(osds)}`;
  // A remapped or recovering PG may still need a stray copy on these OSDs.
  const unclean = reports.filter(
    ({ state }) =>
      !isInState(state, "active") || !isInState(state, "clean") || isInState(state, "unverified"),
  );
  if (unclean.length === 0) return undefined;
  return `${pgNames(unclean)} ${isOrAre(unclean.length)} not active+clean`;
}

/** Returns the PGs that may lose data if `target` is declared lost. */
export function listPgsAtStake(map: OsdMap, target: OsdId, stats: PgReports): PgId[] {
  return [...stats.reports()]
    .filter((report) => assessLoss(map, target, report) === "at-stake")
    .map(({ pg }) => pg);
}

/**
 * Defers a command that gives up an OSD's data until every PG has shown whether it needs that OSD.
 * Otherwise, a PG could revert without a recorded loss (invariant L14). Previews do not wait.
 */
export function deferLoss(map: OsdMap, command: Command, stats: PgReports): Rejection | undefined {
  if (command.type !== "osdLost" && command.type !== "osdDestroy" && command.type !== "osdPurge")
    return undefined;
  const { osd, confirm } = command;
  if (!confirm || map.osds.get(osd)?.up !== false) return undefined;
  const pgs = [...stats.reports()].filter((report) => assessLoss(map, osd, report) === "undecided");
  if (pgs.length === 0) return undefined;
  return rejected("LATER", `${pgNames(pgs)} may still need osd.${osd}; try again after peering`);
}

/** Whether the PG is peering or recovering, and nothing blocks it so far. */
export function isSettling({ state }: PgReport): boolean {
  const isBlocked = (state & WAITING_STATES) !== 0 || isInState(state, "stale");
  return !isBlocked && (state & TRANSIENT_STATES) !== 0;
}

/** Whether the PG has no report yet, but a running OSD that has not had the time to send one. */
export function isAboutToReport({ osds }: OsdMap, { objects, acting, unsettledMs = 0 }: PgReport) {
  const hasPrimary = acting.some((osd) => osds.get(osd)?.up);
  return objects === undefined && hasPrimary && unsettledMs <= MAX_PEERING_MS;
}

/** Only a report from after the OSD went down can show that a PG does not need it. */
function assessLoss(
  { osds, erasureProfiles }: OsdMap,
  target: OsdId,
  { pg, state, acting, epoch, lastClean, holders, unsettledMs = 0 }: PgReport,
): "safe" | "at-stake" | "undecided" {
  const { downAt = 0, lostAt = 0 } = osds.get(target) ?? {};
  // If the OSD is already marked lost, any loss was recorded then.
  if (lostAt >= downAt || (lastClean ?? 0) > downAt) return "safe";
  const hasPrimary = acting.some((osd) => osds.get(osd)?.up);
  if (holders?.includes(target) === false) {
    if (epoch >= downAt) return "safe";
    if (hasPrimary && !isInState(state, "stale")) return "undecided";
  }
  if ((state & WAITING_STATES) !== 0) return "at-stake";
  // An interrupted create has no PG state, but may have been acknowledged after all (invariant E4).
  if (holders?.includes(target)) return "at-stake";
  // One replica holds all of a PG's data, but fewer than k fragments do not (invariant C20).
  if (erasureProfiles.has(pg.pool) && isInState(state, "peered")) return "at-stake";
  if ((state & PEERED_STATES) !== 0 && !isInState(state, "stale"))
    return epoch >= downAt ? "safe" : "undecided";
  const maySettle = unsettledMs <= MAX_PEERING_MS && hasPrimary;
  return maySettle ? "undecided" : "at-stake";
}

interface StopEffect {
  /** The erasure-coded pools that refuse writes while the OSDs are stopped. */
  readonly readOnlyPools?: readonly string[];
}

export function formatStopEffect({ readOnlyPools }: StopEffect): string {
  return readOnlyPools
    ? `; writes to pool ${formatList(readOnlyPools)} will fail during the stop`
    : "";
}

/**
 * Returns the reason why stopping the OSDs is unsafe, or else the effect. `isMinimal` means one OSD
 * or one host. Such a stop may leave an intact erasure-coded PG read-only, because neither waiting
 * nor a smaller step would avoid that (invariant C20).
 */
export function assessStop(
  pending: OsdMap,
  osds: readonly OsdId[],
  stats: PgReports,
  isMinimal: boolean,
): string | StopEffect {
  const reports = collectCurrentReports(pending, osds, stats);
  return typeof reports === "string" ? reports : assessReports(pending, osds, reports, isMinimal);
}

/** Like `assessStop`, given current reports that include every PG of the OSDs. */
export function assessReports(
  pending: OsdMap,
  osds: readonly OsdId[],
  reports: readonly PgReport[],
  isMinimal: boolean,
): string | StopEffect {
  const targets = new Set(osds);
  const affected = reports.filter(({ acting }) => acting.some((osd) => targets.has(osd)));
  // The controller does not know which replicas of a degraded PG are complete, so stopping any of
  // its OSDs is unsafe.
  const unhealthy = affected.filter(
    ({ state }) => !isInState(state, "active") || isInState(state, "degraded"),
  );
  if (unhealthy.length > 0) {
    return `${pgNames(unhealthy)} ${isOrAre(unhealthy.length)} already degraded or inactive`;
  }
  // The damaged OSD itself may stop, so that its disk can be replaced.
  const unverified = affected.filter(
    (report) =>
      isInState(report.state, "unverified") && !report.unverified?.every((osd) => targets.has(osd)),
  );
  if (unverified.length > 0) {
    return `${pgNames(unverified)} may have a damaged replica; wait for the deep scrub to finish`;
  }
  const belowMinSize: PgReport[] = [];
  const readOnlyPools = new Set<string>();
  for (const report of affected) {
    const { pg, acting } = report;
    const running = acting.filter((osd) => pending.osds.get(osd)?.up === true);
    const remaining = running.filter((osd) => !targets.has(osd));
    const {
      name = "",
      size,
      minSize = Number.POSITIVE_INFINITY,
    } = pending.poolSettings.get(pg.pool) ?? {};
    if (remaining.length >= minSize) continue;
    const isReadable = remaining.length === pending.erasureProfiles.get(pg.pool)?.k;
    if (isReadable && isMinimal && running.length === size) readOnlyPools.add(name);
    else belowMinSize.push(report);
  }
  if (belowMinSize.length > 0) return `${pgNames(belowMinSize)} would be below min_size`;
  return readOnlyPools.size === 0 ? {} : { readOnlyPools: [...readOnlyPools] };
}

/** Returns an up-to-date report for every PG, or a message if some are missing. */
export function collectCurrentReports(
  pending: OsdMap,
  osds: readonly OsdId[],
  stats: PgReports,
): readonly PgReport[] | string {
  const minEpoch = Math.max(stats.remappedAt, ...osds.map((osd) => lastChangeOf(pending, osd)));
  const reports: PgReport[] = [];
  for (const report of stats.reports()) {
    const { pg, state, epoch } = report;
    const exists = pg.seed < (pending.pools.get(pg.pool)?.pgNum ?? 0);
    if (exists && state !== 0 && !isInState(state, "stale") && epoch >= minEpoch)
      reports.push(report);
  }
  const pgCount = [...pending.pools.values()].reduce((sum, { pgNum }) => sum + pgNum, 0);
  if (reports.length >= pgCount) return reports;
  return `${pgCount - reports.length} of ${pgCount} PGs have not reported since the last change`;
}

function lastChangeOf({ osds }: OsdMap, osd: OsdId): number {
  const info = osds.get(osd);
  return Math.max(info?.upFrom ?? 0, info?.downAt ?? 0);
}

function pgNames(reports: readonly PgReport[]): string {
  return `PG ${formatList(reports.map(({ pg }) => formatPgId(pg)))}`;
}
