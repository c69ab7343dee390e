/**
 * Peering, as run by the primary at the start of an interval.
 *
 * The primary collects PG infos from the prior set, selects the authoritative log and the acting
 * set, and merges that log into its own. These are Ceph's GetInfo and GetLog states, written as
 * sequential code that is cancelled when the interval ends. Requests are retried until the peer
 * responds or the map shows it down.
 *
 * The decisions are pure functions in past-intervals.ts, authoritative-log.ts and merge-log.ts.
 */

import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import {
  compareVersions,
  isSameVersion,
  type ObjectVersion,
} from "../../../cluster/message/object-version.ts";
import type { LogEntry } from "../../types/log-entry.ts";
import type { Interval } from "../backend/interval.ts";
import { type PgContext, requestHeader } from "../backend/pg-context.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { Duplicate } from "../state/duplicates.ts";
import type { LocalPg } from "../state/local-pg.ts";
import type { AuthoritativeLog } from "../state/merge-log.ts";
import {
  buildPriorSet,
  findLostOsds,
  hasUnknownMembers,
  type LostOsds,
  type PriorSetInput,
} from "../state/past-intervals.ts";
import type { LostLog } from "../state/pg-damage.ts";
import { EMPTY_PG_INFO, mergeHistory, type PgInfo } from "../state/pg-info.ts";
import {
  type ActingChoice,
  chooseActing,
  findAuthoritativeOsd,
  findBestSurvivor,
  isComplete,
  type PgInfos,
} from "./authoritative-log.ts";
import { assignPositions, type PositionAssignment } from "./fragment-positions.ts";
import { preferTemporaryPrimary } from "./full-primary.ts";
import { createPlaceCheck, isShortOfSpace, isSurplus } from "./surplus-copies.ts";
import { withoutUnrelatedLogs } from "./unrelated-logs.ts";

/** How often blocked peering is retried when no new map arrives. */
const RETRY_MS = 1_000;

export interface PeeringContext extends PgContext {
  /** Time left on the read lease that this OSD granted to an earlier primary (invariant O2). */
  leaseRemainingMs(): number;
  /**
   * OSDs to query in addition to the prior set, normally those that sent a notify. A PG that was
   * remapped before its first write has no past intervals, yet only its former OSDs are complete.
   */
  readonly extraOsds?: ReadonlySet<OsdId>;
}

interface PeeringState extends PeeringContext {
  /** Grows as peers respond. See `PriorSetInput`. */
  readonly lostLogs: Map<OsdId, LostLog>;
}

export interface PeeringResult extends PositionAssignment {
  readonly choice: ActingChoice;
  /** Local time by which the read leases of all earlier primaries have expired. */
  readonly leasesExpireAtMs: number;
}

export type PeeringBlocker =
  /** Peering needs one of these OSDs to come back or to be marked lost. */
  | { readonly type: "down"; readonly blockedBy: ReadonlySet<OsdId> }
  /** No OSD is both complete and up to date. */
  | { readonly type: "incomplete" };

/**
 * Returns once the primary has the authoritative log and the map has the wanted acting set.
 * `onBlocked` is called with the reason whenever peering has to wait. Throws IntervalEnded.
 */
export async function runPeering(
  context: PeeringState,
  onBlocked: (blocker: PeeringBlocker | undefined) => void,
): Promise<PeeringResult> {
  const { host, local, interval } = context;
  for (;;) {
    let collected = await collectInfos(context, onBlocked);
    let authoritativeOsd = findAuthoritativeOsd(collected.infos, host.self);
    if (authoritativeOsd === undefined) {
      const { hasLostOsd, down } = findLostMembers(context);
      if (!hasLostOsd || down.size > 0) {
        const isDown = hasLostOsd || [...down].some((osd) => context.lostLogs.has(osd));
        onBlocked(isDown ? { type: "down", blockedBy: down } : { type: "incomplete" });
        await waitForMap(context);
        continue;
      }
      // Query every OSD that is up: an old stray may have more data than the current members.
      collected = await collectInfos({ ...context, extraOsds: new Set(upOsds(host)) }, onBlocked);
      // A former member that went down in the meantime was skipped, and may have the best copy.
      if (findLostMembers(context).down.size > 0) continue;
      authoritativeOsd = await chooseSurvivor(context, collected.infos);
      if (authoritativeOsd === undefined) continue;
    }
    const preferred = preferTemporaryPrimary(host.map, interval.mapping);
    const infos = mayHaveUnrelatedLogs(context)
      ? await keepMergeableLogs(context, collected.infos, authoritativeOsd, preferred)
      : collected.infos;
    if (infos === undefined) continue;
    const assignment = assignFragments(context, infos, authoritativeOsd);
    const { positions } = assignment;
    const placement = { map: host.map, pool: local.pg.pool, mapping: interval.mapping, positions };
    const choice = chooseActing(
      assignment.infos,
      authoritativeOsd,
      preferred,
      (stray, chosen) => isShortOfSpace(host.map, stray) && isSurplus(placement, stray, chosen),
      createPlaceCheck(placement),
    );
    const blocker = findFragmentShortage(context, choice);
    onBlocked(blocker);
    if (blocker !== undefined) {
      await waitForMap(context);
      continue;
    }
    if (!isCurrentActing(choice, interval)) {
      host.requestPgTemp(local.pg, choice.acting);
      await interval.sleep(RETRY_MS);
      continue;
    }
    const ownInfo = assertDefined(collected.infos.get(host.self), "the primary's own PG info");
    assert(isComplete(ownInfo), "the primary must not need backfill");
    const { lastUpdate } = assertDefined(
      collected.infos.get(authoritativeOsd),
      "the info of the authoritative OSD",
    );
    if (authoritativeOsd !== host.self && !isSameVersion(lastUpdate, local.log.head)) {
      const log = await fetchLog(context, authoritativeOsd);
      if (log === undefined) continue;
      await mergeFetchedLog(context, log);
    }
    return { choice, ...collected, ...assignment };
  }
}

function assignFragments(
  { host: { map }, local, interval: { mapping } }: PgContext,
  infos: PgInfos,
  authoritativeOsd: OsdId,
): PositionAssignment {
  const placement = { map, pool: local.pg.pool, mapping, positions: new Map() };
  const isBeingReplaced = (osd: OsdId): boolean =>
    map.features.has("release-0-4") && isSurplus(placement, osd, membersOf(mapping.up));
  return assignPositions(infos, authoritativeOsd, mapping, isBeingReplaced);
}

/** If the former members are unknown, the PG's recorded loss shows that an operator gave one up. */
function findLostMembers(context: PeeringState): LostOsds {
  const { host, local } = context;
  const areMembersUnknown = hasUnknownMembers(local.info);
  const { hasLostOsd, down } = findLostOsds(priorSetInput(context), { areMembersUnknown });
  const isLossRecorded = pgEntry(host.map.lostPgs, local.pg) !== undefined;
  return { hasLostOsd: hasLostOsd || (areMembersUnknown && isLossRecorded), down };
}

/**
 * With fewer than k positions, backfill would find every object unfound. It is worth trying, with the
 * fragments of outdated copies, only once no former member can return.
 */
function findFragmentShortage(
  context: PeeringState,
  { acting }: ActingChoice,
): PeeringBlocker | undefined {
  if (acting.length >= (context.interval.mapping.erasure?.k ?? 0)) return undefined;
  const { down } = findLostOsds(priorSetInput(context));
  return down.size > 0 ? { type: "down", blockedBy: down } : undefined;
}

/** Selects the authoritative OSD after a loss. Returns undefined if peering must start over. */
async function chooseSurvivor(context: PeeringContext, infos: PgInfos): Promise<OsdId | undefined> {
  const { self } = context.host;
  const complete = new Map([...infos].filter(([, info]) => isComplete(info)));
  if (complete.size === 0) {
    await forceComplete(context, findBestSurvivor(infos, self));
    return undefined;
  }
  // The log of an incomplete OSD is useful only if a complete one can merge it.
  const related = await withoutUnrelatedLogs(context, infos, findBestSurvivor(complete, self));
  return related && findBestSurvivor(related, self);
}

/** Comparing logs costs a request per peer, and is needed only after a loss. */
function mayHaveUnrelatedLogs({ host, lostLogs }: PeeringState): boolean {
  return lostLogs.size > 0 || [...host.map.osds.values()].some(({ lostAt }) => lostAt > 0);
}

/**
 * The primary merges the authoritative log and the replicas merge the primary's, so a copy that is
 * unrelated to either needs backfill (invariant O12). Returns undefined if a peer goes down.
 */
async function keepMergeableLogs(
  context: PgContext,
  infos: PgInfos,
  authoritativeOsd: OsdId,
  mapping: PgMapping,
): Promise<PgInfos | undefined> {
  const related = await withoutUnrelatedLogs(context, infos, authoritativeOsd);
  if (related === undefined) return undefined;
  const candidates = assignFragments(context, related, authoritativeOsd).infos;
  const [primary] = chooseActing(candidates, authoritativeOsd, mapping).acting;
  if (primary === authoritativeOsd) return related;
  return await withoutUnrelatedLogs(context, related, assertDefined(primary, "a primary"));
}

/** Continues with a partly backfilled OSD after an operator has marked all complete ones lost. */
async function forceComplete(
  { host, local, writer, interval }: PeeringContext,
  osd: OsdId,
): Promise<void> {
  if (osd === host.self) {
    host.log.warn(
      `PG ${local.name}: every OSD with a complete copy is marked lost; continuing with the partial copy on this OSD`,
    );
    await interval.waitFor(writer.write(local.forceComplete(host.map.epoch)));
    return;
  }
  host.requestPgTemp(local.pg, [osd]);
  await interval.sleep(RETRY_MS);
}

function priorSetInput({ host: { map }, local, lostLogs }: PeeringState): PriorSetInput {
  return { map, lostLogs, history: local.info.history, intervals: local.info.pastIntervals };
}

interface CollectedInfos {
  readonly infos: Map<OsdId, PgInfo>;
  readonly leasesExpireAtMs: number;
}

/** Collects the infos of the up set, the acting set and the prior set. */
async function collectInfos(
  context: PeeringState,
  onBlocked: (blocker: PeeringBlocker | undefined) => void,
): Promise<CollectedInfos> {
  const { host, local, writer, interval, lostLogs, extraOsds = new Set() } = context;
  await interval.waitFor(writer.flush());
  /** An undefined value means that the OSD does not have the PG. */
  const infos = new Map<OsdId, PgInfo | undefined>();
  let leasesExpireAtMs = host.clock.nowMs() + context.leaseRemainingMs();
  for (;;) {
    const { history } = local.info;
    if (local.damage.lostLog !== undefined) lostLogs.set(host.self, local.damage.lostLog);
    const priorSet = buildPriorSet(priorSetInput(context));
    const { up, acting } = interval.mapping;
    const probe = new Set([
      ...membersOf(up),
      ...membersOf(acting),
      ...priorSet.probe,
      ...lostLogs.keys(),
      ...extraOsds,
    ]);
    probe.delete(host.self);
    const pending = [...probe].filter((osd) => !infos.has(osd));
    const responses = await Promise.all(
      pending.map(async (osd) => {
        const request = { type: "queryInfo", ...requestHeader(context) } as const;
        return [osd, await host.call(interval, osd, request, "info")] as const;
      }),
    );
    let merged = history;
    let hasNewLostLog = false;
    for (const [osd, response] of responses) {
      if (response === undefined) continue;
      const { info, leaseRemainingMs, lostLog } = response.message;
      if (lostLog !== undefined) {
        hasNewLostLog ||= lostLog.epoch !== lostLogs.get(osd)?.epoch;
        lostLogs.set(osd, lostLog);
      }
      leasesExpireAtMs = Math.max(leasesExpireAtMs, host.clock.nowMs() + leaseRemainingMs);
      infos.set(osd, info);
      if (info !== undefined) merged = mergeHistory(merged, info.history);
    }
    const hasNewerHistory =
      merged.lastIntervalStarted > history.lastIntervalStarted ||
      merged.lastIntervalClean > history.lastIntervalClean;
    if (hasNewerHistory) local.updateInfo({ history: merged });
    // The prior set may have counted that OSD as a survivor.
    if (hasNewLostLog) continue;
    const isBlocked = priorSet.blockedBy.size > 0 && !hasNewerHistory;
    if (isBlocked) {
      onBlocked({ type: "down", blockedBy: priorSet.blockedBy });
      await waitForMap(context);
      // The OSDs that responded may have restarted in the meantime.
      infos.clear();
      continue;
    }
    // A member of the prior set that went down before it responded may have been the last survivor
    // of its interval, so the prior set must be built again (invariant O29).
    const mayBeSkipped = (osd: OsdId): boolean => !isUp(host, osd) && !priorSet.probe.has(osd);
    const hasAll = [...probe].every((osd) => infos.has(osd) || mayBeSkipped(osd));
    if (!hasAll || hasNewerHistory) continue;
    assert(
      priorSet.blockedBy.size === 0,
      "peering must not proceed while a past interval blocks it",
    );
    // While the PG is being created, an OSD without it counts as complete and empty.
    const isNew = pgEntry(host.map.creating, local.pg) !== undefined && local.log.head.number === 0;
    const peerInfos = [...infos].flatMap(([osd, info]) => {
      if (info !== undefined) return [[osd, info] as const];
      return isNew ? [[osd, EMPTY_PG_INFO] as const] : [];
    });
    if (haveOldPrimariesResponded(local, infos, host.self)) leasesExpireAtMs = 0;
    return { infos: new Map([[host.self, local.info], ...peerInfos]), leasesExpireAtMs };
  }
}

/**
 * Whether the primaries of all past intervals have responded. If so, they know of the new interval
 * and have stopped serving reads, so there is no need to wait for their leases to expire (invariant
 * O2). Checking only the most recent interval is not enough: its primary may itself still have been
 * waiting for earlier leases. Those from before `lastIntervalStarted` are known to have expired.
 */
function haveOldPrimariesResponded(
  { info: { pastIntervals, history } }: LocalPg,
  peerInfos: ReadonlyMap<OsdId, unknown>,
  self: OsdId,
): boolean {
  return pastIntervals
    .filter(({ last }) => last >= history.lastIntervalStarted)
    .every(({ primary }) => primary === self || peerInfos.has(primary));
}

export interface FetchedLog extends AuthoritativeLog {
  readonly counts: PgInfo["counts"];
  readonly duplicates: readonly Duplicate[];
}

/**
 * Fetches a peer's log, in pages, from the newest entry that both logs share. Local entries after
 * that one are divergent. Returns undefined if the peer goes down.
 */
export async function fetchLog(context: PgContext, from: OsdId): Promise<FetchedLog | undefined> {
  const { host, local, interval } = context;
  const header = requestHeader(context);
  let after: ObjectVersion = local.log.head;
  let base: ObjectVersion | undefined;
  const entries: LogEntry[] = [];
  for (;;) {
    const response = await host.call(interval, from, { type: "queryLog", ...header, after }, "log");
    if (response === undefined) return undefined;
    const { message } = response;
    if (base === undefined && !local.log.contains(message.base)) {
      // The peer's base is not in the local log, so the logs diverged earlier. Search further back.
      const earlier = local.log.latestAtOrBefore(message.base);
      assert(
        earlier !== undefined && compareVersions(earlier, after) < 0,
        `PG ${local.name}: the local log must share an entry with the log of osd.${from}`,
      );
      after = earlier;
      continue;
    }
    base ??= message.base;
    entries.push(...message.entries);
    if (message.end !== undefined) return { base, entries, ...message.end };
    after = assertDefined(entries.at(-1), "the last entry of a non-final log page").version;
  }
}

/** Merges a fetched log and resolves when the result is durable. */
export async function mergeFetchedLog(
  { host, local, writer }: PgContext,
  log: FetchedLog,
): Promise<void> {
  const { records, removed } = local.mergeLog(log, host.clock.nowMs());
  await writer.remove(removed, records);
}

function isCurrentActing({ acting }: ActingChoice, { mapping }: Interval): boolean {
  const current = membersOf(mapping.acting);
  return (
    acting[0] === mapping.acting.primary &&
    acting.length === current.length &&
    acting.every((osd) => current.includes(osd))
  );
}

function upOsds(host: PgHost): OsdId[] {
  return [...host.map.osds.keys()].filter((osd) => isUp(host, osd));
}

function isUp({ map }: PgHost, osd: OsdId): boolean {
  return map.osds.get(osd)?.up === true;
}

export async function waitForMap({ host, interval }: PgContext): Promise<void> {
  await interval.waitFor(host.waitForMap(RETRY_MS));
}
