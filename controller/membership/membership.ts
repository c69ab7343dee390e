/**
 * Failure detection: decides which OSDs to mark down and out (invariant C4).
 *
 * Sessions, failure reports and probe results are recorded as they arrive. `decideDownsAndOuts`
 * evaluates all of them together and does not consume them, so an edit that was not published is
 * proposed again.
 */

import type { OsdId } from "../../cluster/base/ids.ts";
import { isInMaintenance, listHostOsds } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PendingMarkOut } from "../../cluster/message/episode.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import { type Edit, edit, type Rejection } from "../edit/edit.ts";
import {
  changesState,
  downFields,
  isDownAndIn,
  type OsdChange,
  type PendingView,
  withOsds,
} from "../edit/osd-edits.ts";
import { findUnreachable } from "./broken-links.ts";
import {
  type AliveMessage,
  addReport,
  cancelReport,
  expireReports,
  type FailureMessage,
} from "./failure-reports.ts";
import { bootDelayEnd } from "./flapping.ts";
import { graceOf } from "./grace.ts";
import { decideDown } from "./mark-down.ts";
import { decideOuts, type OutDecision } from "./mark-out.ts";
import {
  hasOsdContact,
  isResponsive,
  type Membership,
  observeMap,
  recordContact,
  stallAdjustedTime,
} from "./membership-state.ts";
import { type ProbeResult, probeStatusOf, recordProbeResult, startDueProbes } from "./probes.ts";
import { recordUnreachable } from "./readmission.ts";
import { countBurstAbsences } from "./sessions.ts";

/** Maximum number of mark-downs described in one log line. */
const MAX_DESCRIBED_DOWNS = 8;
/**
 * After a mass session loss, this many healthy OSDs are probed too, to check that the controller's
 * own network works.
 */
const MAX_HEALTHY_PROBES = 3;

export interface Registration {
  readonly nonce: number;
}

/** Sets the initial registrations after an election. Until then, no session counts as lost. */
export function setRegistrations(
  state: Membership,
  registrations: ReadonlyMap<OsdId, Registration>,
): void {
  const { sessions, dirty } = state;
  sessions.isLoaded = true;
  for (const osd of sessions.registered.keys()) dirty.add(osd);
  for (const osd of state.incarnations.keys()) dirty.add(osd);
  sessions.registered.clear();
  for (const [osd, { nonce }] of registrations) {
    sessions.registered.set(osd, nonce);
    dirty.add(osd);
  }
}

/** `registration` is undefined if the session has ended. */
export function updateSession(
  state: Membership,
  osd: OsdId,
  registration: Registration | undefined,
): void {
  if (registration === undefined) state.sessions.registered.delete(osd);
  else state.sessions.registered.set(osd, registration.nonce);
  state.dirty.add(osd);
}

/** Returns undefined if the report is accepted. */
export function handleFailure(
  state: Membership,
  map: OsdMap,
  message: FailureMessage,
  nowMs: number,
): Rejection | undefined {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, map, stallAdjustedMs);
  const problem = addReport(state.reports, map, message, stallAdjustedMs);
  if (problem === undefined) recordContact(state, stallAdjustedMs);
  return problem;
}

export function handleAlive(
  state: Membership,
  map: OsdMap,
  message: AliveMessage,
  nowMs: number,
): Rejection | undefined {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, map, stallAdjustedMs);
  const problem = cancelReport(state.reports, map, message);
  if (problem === undefined) recordContact(state, stallAdjustedMs);
  return problem;
}

/** Records any other message from an OSD as evidence that the controller is reachable. */
export function recordOsdMessage(state: Membership, nowMs: number): void {
  recordContact(state, stallAdjustedTime(state, nowMs));
}

export function recordStatsMessage(state: Membership, osd: OsdId, nowMs: number): void {
  recordOsdMessage(state, nowMs);
  state.lastStatsAtMs.set(osd, stallAdjustedTime(state, nowMs));
}

export function handleProbeResult(
  state: Membership,
  osd: OsdId,
  result: ProbeResult,
  nowMs: number,
): void {
  const wasInFlight = recordProbeResult(state.probes, osd, result);
  if (wasInFlight && result !== "timeout") recordContact(state, stallAdjustedTime(state, nowMs));
}

/** Called for a late tick. A controller stall must not count against OSDs (invariant R6). */
export function recordStall(state: Membership, lateMs: number): void {
  state.stallTotalMs += lateMs;
}

/** Returns the OSDs to probe now, and records their probes as in flight. */
export function startProbes(state: Membership, map: OsdMap, nowMs: number): OsdId[] {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, map, stallAdjustedMs);
  expireReports(state.reports, stallAdjustedMs);
  const suspects = listSuspects(state);
  if (countBurstAbsences(state.sessions) > 0) {
    let healthyCount = 0;
    for (const [osd, { up }] of map.osds) {
      if (!up || suspects.has(osd)) continue;
      suspects.add(osd);
      healthyCount += 1;
      if (healthyCount === MAX_HEALTHY_PROBES) break;
    }
  }
  return startDueProbes(state.probes, suspects, stallAdjustedMs);
}

/** The mark-downs and mark-outs that are due. Each edit builds on the previous one. */
export function decideDownsAndOuts(state: Membership, view: PendingView, nowMs: number): Edit[] {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, view.base, stallAdjustedMs);
  expireReports(state.reports, stallAdjustedMs);
  const downs = decideDowns(state, view, stallAdjustedMs);
  const outs = evaluateMarkOuts(state, downs?.map ?? view.pending, stallAdjustedMs);
  for (const osd of outs.blocked.subtree) state.markOutBlockedAtMs.set(osd, stallAdjustedMs);
  restartMaintenanceTimers(state, view.pending, stallAdjustedMs);
  return [downs, outs.edit].filter((due) => due !== undefined);
}

/** Gives the OSDs of a host that leaves maintenance a full down-out interval to boot. */
function restartMaintenanceTimers(state: Membership, map: OsdMap, stallAdjustedMs: number): void {
  if (map.maintenance.size === 0) return;
  for (const osd of listHostOsds(map, map.maintenance))
    state.markOutBlockedAtMs.set(osd, stallAdjustedMs);
}

export interface MembershipHealth {
  /**
   * Many OSDs lost their sessions at once, which suggests that the coordinator (the monitors or
   * ZooKeeper) failed rather than the OSDs. `absentCount` of them still have no session.
   */
  readonly isCoordinatorSuspect: boolean;
  readonly absentCount: number;
  /** OSDs whose boot is being delayed. */
  readonly flapping: readonly OsdId[];
  /** Running OSDs that are kept down because of broken links. */
  readonly unreachable: readonly { readonly osd: OsdId; readonly reason: string }[];
  /** OSDs that have been down past the down-out interval, but whose mark-out is blocked. */
  readonly blockedMarkOuts: readonly { readonly osd: OsdId; readonly reason: string }[];
}

export function membershipHealth(state: Membership, map: OsdMap, nowMs: number): MembershipHealth {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, map, stallAdjustedMs);
  const { minInRatio, downOutSubtreeLimit } = state.options;
  const { noout, ratio, subtree } = evaluateMarkOuts(state, map, stallAdjustedMs).blocked;
  const withReason = (osds: readonly OsdId[], reason: string) =>
    osds.map((osd) => ({ osd, reason }));
  const absentCount = countBurstAbsences(state.sessions);
  return {
    isCoordinatorSuspect: absentCount > 0,
    absentCount,
    flapping: [...state.flaps.keys()].filter((osd) => {
      return (
        map.osds.get(osd)?.up === false &&
        bootDelayEnd(state.flaps, osd, stallAdjustedMs) !== undefined
      );
    }),
    unreachable: [...state.unreachable]
      .filter(([, { isConfirmed }]) => isConfirmed)
      .map(([osd, { reason }]) => ({ osd, reason })),
    blockedMarkOuts: [
      ...withReason(noout, map.flags.has("noout") ? "noout is set" : "down-out-interval is 0"),
      ...withReason(ratio, `the fraction of in OSDs would fall below ${minInRatio}`),
      ...withReason(subtree, `its entire ${downOutSubtreeLimit}, or a larger subtree, is down`),
    ],
  };
}

/** Predicts the fate of each OSD that is down and in, if nothing else changes. */
export function forecastMarkOuts(state: Membership, map: OsdMap, nowMs: number): PendingMarkOut[] {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, map, stallAdjustedMs);
  const { downOutInterval, downOutSubtreeLimit } = state.options;
  // Every timer will have expired by then.
  const { blocked } = evaluateMarkOuts(state, map, stallAdjustedMs + downOutInterval + 1);
  const [ratio, subtree] = [new Set(blocked.ratio), new Set(blocked.subtree)];
  const findObstacle = (osd: OsdId): string | undefined => {
    if (isInMaintenance(map, osd)) return "the host is in maintenance";
    if (downOutInterval <= 0) return "down-out-interval is 0";
    if (map.flags.has("noout")) return "noout is set";
    if (subtree.has(osd)) return `the whole ${downOutSubtreeLimit} is down`;
    return ratio.has(osd) ? "too many OSDs have failed (min-in-ratio)" : undefined;
  };
  return [...state.downIncarnations]
    .filter(([osd]) => isDownAndIn(map, osd))
    .map(([osd, { observedAtMs }]) => {
      const sinceMs = Math.max(observedAtMs, state.markOutBlockedAtMs.get(osd) ?? observedAtMs);
      const dueInMs = Math.max(0, sinceMs + downOutInterval - stallAdjustedMs);
      return { osd, dueInMs, obstacle: findObstacle(osd) };
    });
}

function listSuspects({ sessions, reports }: Membership): Set<OsdId> {
  return new Set([...sessions.absences.keys(), ...reports.keys()]);
}

function decideDowns(
  state: Membership,
  { base, pending }: PendingView,
  stallAdjustedMs: number,
): Edit | undefined {
  if (pending.flags.has("nodown")) return undefined;
  const isCoordinatorSuspect = countBurstAbsences(state.sessions) > 0;
  const context = {
    base,
    isCoordinatorSuspect,
    hasOsdContact: hasOsdContact(state, stallAdjustedMs),
  };
  const changes: OsdChange[] = [];
  const descriptions: string[] = [];
  for (const osd of listSuspects(state)) {
    const info = pending.osds.get(osd);
    if (info?.up !== true || changesState({ base, pending }, osd)) continue;
    const reason = findDownReason(state, osd, context, stallAdjustedMs);
    if (reason === undefined) continue;
    changes.push([osd, downFields(pending)]);
    descriptions.push(`osd.${osd} marked down: ${reason}`);
    state.failedIncarnations.set(osd, info.upFrom);
  }
  const remaining = changes.length === 0 ? pending : withOsds(pending, changes);
  for (const [osd, reason] of findUnreachable(state, remaining, stallAdjustedMs)) {
    if (changesState({ base, pending }, osd)) continue;
    changes.push([osd, downFields(pending)]);
    descriptions.push(`osd.${osd} marked down: ${reason}`);
    recordUnreachable(state, osd, reason, stallAdjustedMs);
  }
  if (changes.length === 0) return undefined;
  const rest = descriptions.length - MAX_DESCRIBED_DOWNS;
  const described = descriptions.slice(0, MAX_DESCRIBED_DOWNS).join("; ");
  return edit(withOsds(pending, changes), `${described}${rest > 0 ? `; and ${rest} more` : ""}`);
}

/** The inputs to a mark-down decision that are the same for all OSDs. */
interface DownContext {
  readonly base: OsdMap;
  readonly isCoordinatorSuspect: boolean;
  readonly hasOsdContact: boolean;
}

function findDownReason(
  state: Membership,
  osd: OsdId,
  { base, isCoordinatorSuspect, hasOsdContact }: DownContext,
  stallAdjustedMs: number,
): string | undefined {
  const { sessions, reports, probes, graces, options } = state;
  const peerReports = [...(reports.get(osd) ?? [])].map(([reporter, report]) => {
    return { ...report, osd: reporter, host: hostOf(base, reporter) };
  });
  const isRunning = isResponsive(state, osd, stallAdjustedMs);
  const evidence = {
    absence: sessions.absences.get(osd),
    isCoordinatorSuspect,
    // Other kinds of reports concern an OSD that is still running; broken-links.ts handles those.
    reports: peerReports.filter(
      ({ kind }) => kind === "refused" || (kind === "silent" && !isRunning),
    ),
    probe: probeStatusOf(probes, osd, stallAdjustedMs),
    graceMs: graceOf(graces, osd, options, stallAdjustedMs),
    hasOsdContact,
    isOneHostLeft: () => isOneHostLeft(base, osd),
  };
  return decideDown(evidence, options, stallAdjustedMs);
}

function isOneHostLeft(map: OsdMap, excluded: OsdId): boolean {
  const hosts = new Set<string>();
  for (const [id, { up }] of map.osds) {
    if (up && id !== excluded) hosts.add(hostOf(map, id));
    if (hosts.size > 1) return false;
  }
  return true;
}

function evaluateMarkOuts(
  state: Membership,
  pending: OsdMap,
  stallAdjustedMs: number,
): OutDecision {
  const downOsds = [...state.downIncarnations]
    .filter(([osd]) => !isInMaintenance(pending, osd))
    .map(([osd, { observedAtMs }]) => {
      const blockedAtMs = state.markOutBlockedAtMs.get(osd) ?? Number.NEGATIVE_INFINITY;
      return {
        osd,
        downForMs: stallAdjustedMs - observedAtMs,
        unblockedForMs: stallAdjustedMs - blockedAtMs,
      };
    });
  return decideOuts(pending, downOsds, state.options);
}
