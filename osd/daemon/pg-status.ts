/**
 * PG status as seen by the primary: statistics for the controller, and the output of
 * `kelp pg info`.
 */

import { utf8Size } from "../../cluster/base/bytes.ts";
import { isSameList, membersOf } from "../../cluster/map/pg-interval.ts";
import { formatPgState, type PgStateName, pgState } from "../../cluster/map/pg-state.ts";
import { formatVersion } from "../../cluster/message/object-version.ts";
import { MAX_OSDS_PER_PG, type PgStat, type Transfer } from "../../cluster/message/osd-report.ts";
import type { PgPeer } from "../pg/backend/pg-peer.ts";
import type { ScrubbedObject } from "../pg/message/peer-messages.ts";
import type { Primary } from "../pg/primary.ts";
import type { LocalPg } from "../pg/state/local-pg.ts";
import { hasUnknownMembers } from "../pg/state/past-intervals.ts";
import { countScrubErrors, isUnverified } from "../pg/state/pg-damage.ts";
import { positionsOfPg } from "../store/position.ts";

export interface PrimaryPg {
  readonly local: LocalPg;
  readonly primary: Primary;
  readonly isCreating: boolean;
}

export function buildPgStat(pg: PrimaryPg): Omit<PgStat, "sequence"> {
  const { local, primary } = pg;
  const { up, acting, erasure } = primary.interval.mapping;
  const { counts, history } = local.info;
  const redundancy = countDegradedAndMisplaced(pg);
  return {
    pg: local.pg,
    state: pgState(...listStates(pg, redundancy)),
    up: membersOf(up),
    acting: membersOf(acting),
    // A PG that is still being created needs no maps from before its current interval.
    lastClean: pg.isCreating ? primary.interval.since : history.lastIntervalClean,
    objects: Math.max(0, counts.objects),
    // A member counts the bytes of its own fragments.
    bytes: Math.min(Math.max(0, counts.bytes * (erasure?.k ?? 1)), Number.MAX_SAFE_INTEGER),
    ...redundancy,
    unfound: primary.unfoundCount,
    scrubErrors: countScrubErrors(local.damage.scrubErrors),
    transfers: listTransfers(pg),
    holders: listHolders(pg),
    unverified: listUnverified(pg),
  };
}

function listUnverified({ local, primary }: PrimaryPg): PgStat["unverified"] {
  if (!primary.scrubScheduler?.hasUnverifiedCopy) return undefined;
  return membersOf(primary.interval.mapping.acting).filter((osd) =>
    isUnverified((primary.peers.find((peer) => peer.osd === osd) ?? local).damage),
  );
}

/** Objects count as unfound only once recovery has tried them, which may be much later (invariant O14). */
function mayHaveUnfound({ local, primary }: PrimaryPg): boolean {
  if (primary.phase === "peering" || primary.phase === "activating") return false;
  const { acting, erasure } = primary.interval.mapping;
  const members = [local, ...primary.peers.filter(({ osd }) => membersOf(acting).includes(osd))];
  const completeCount = members.filter(({ missing }) => missing.size === 0).length;
  return completeCount < Math.min(erasure?.k ?? 1, members.length);
}

function listHolders(pg: PrimaryPg): PgStat["holders"] {
  const { local, primary } = pg;
  if (!primary.blocker && primary.unfound.length === 0 && !mayHaveUnfound(pg)) return undefined;
  // The controller would consider every unlisted OSD safe to replace (invariant L14).
  if (primary.blocker && hasUnknownMembers(local.info)) return undefined;
  const { up, acting } = primary.interval.mapping;
  const past = local.info.pastIntervals.flatMap((interval) => interval.acting);
  const osds = new Set([...past, ...membersOf(up), ...membersOf(acting)]);
  return osds.size <= MAX_OSDS_PER_PG ? [...osds] : undefined;
}

/** The primary pushes objects to its peers, and pulls those that it is missing itself. */
function listTransfers({ local, primary }: PrimaryPg): Transfer[] {
  const self = primary.interval.mapping.acting.primary;
  if (self === undefined) return [];
  const needsObjects = ({ isComplete, missing }: PgPeer): boolean =>
    !isComplete || missing.size > 0;
  const pushes = primary.peers.filter(needsObjects).map(({ osd }) => ({ from: self, to: osd }));
  if (local.missing.size <= primary.unfoundCount) return pushes;
  // The source can differ per object. For simplicity, report one peer that has every object.
  const source = primary.peers.find((peer) => !needsObjects(peer));
  return source === undefined ? pushes : [...pushes, { from: source.osd, to: self }];
}

function listStates(
  { local, primary, isCreating }: PrimaryPg,
  { degraded, misplaced }: RedundancyCounts,
): PgStateName[] {
  const { acting, up, size } = primary.interval.mapping;
  const { phase, blocker, recoveryState } = primary;
  const states: PgStateName[] = [phase];
  if (isCreating) states.push("creating");
  if (blocker !== undefined) states.push(blocker.type);
  if (primary.blockingLostLogs.length > 0) states.push("incomplete");
  if (countScrubErrors(local.damage.scrubErrors) > 0) states.push("inconsistent");
  if (phase === "peering" || phase === "activating") return states;
  if (phase === "active" && !primary.interval.hasMinSize) states.push("read_only");
  if (primary.isClean) states.push("clean");
  if (membersOf(acting).length < size) states.push("undersized");
  if (degraded > 0) states.push("degraded");
  if (misplaced > 0) states.push("misplaced");
  if (!isSameList(membersOf(acting), membersOf(up))) states.push("remapped");
  if (recoveryState === "recovery") states.push("recovering");
  if (recoveryState === "backfill") states.push("backfilling");
  if (recoveryState === "backfill_wait") states.push("backfill_wait");
  if (primary.isRecoveryTooFull) states.push("recovery_toofull");
  if (primary.isBackfillTooFull) states.push("backfill_toofull");
  if (primary.unfoundCount > 0) {
    states.push(backfillTargets(primary).length > 0 ? "backfill_unfound" : "recovery_unfound");
  }
  const { scrubScheduler } = primary;
  if (scrubScheduler?.hasUnverifiedCopy) states.push("unverified");
  if (scrubScheduler?.isOverdue) states.push("scrub_overdue");
  if (scrubScheduler?.runningScrub !== undefined) states.push("scrubbing");
  if (scrubScheduler?.runningScrub?.isDeep) states.push("deep");
  if (scrubScheduler?.runningScrub?.breaksTies) states.push("repair");
  return states;
}

/**
 * Returns the backfill targets, including finished ones that have not joined the acting set yet.
 */
function backfillTargets({ interval, peers }: Primary): PgPeer[] {
  const acting = membersOf(interval.mapping.acting);
  return peers.filter(({ osd }) => !acting.includes(osd));
}

/** Degraded copies do not exist yet. Misplaced copies exist, but on the wrong OSD. */
type RedundancyCounts = Pick<PgStat, "degraded" | "misplaced">;

function countDegradedAndMisplaced({ local, primary }: PrimaryPg): RedundancyCounts {
  const { acting, size } = primary.interval.mapping;
  const objects = Math.max(0, local.info.counts.objects);
  let degraded = local.missing.size;
  for (const { missing } of primary.peers) degraded += missing.size;
  const remaining = backfillTargets(primary)
    .map((peer) => objects * fractionToBackfill(local, primary, peer))
    .sort((left, right) => left - right);
  const vacancies = Math.max(0, size - membersOf(acting).length);
  // Backfill that fills a vacancy in the acting set counts as degraded, the rest as misplaced.
  const fillingVacancies = remaining.slice(0, vacancies);
  degraded += fillingVacancies.reduce(
    (sum, count) => sum + count,
    (vacancies - fillingVacancies.length) * objects,
  );
  const misplaced = remaining.slice(vacancies).reduce((sum, count) => sum + count, 0);
  return { degraded: Math.ceil(degraded), misplaced: Math.ceil(misplaced) };
}

/**
 * Estimates the fraction left to backfill from the position of `lastBackfill` in the PG's range.
 */
function fractionToBackfill(
  { pg }: LocalPg,
  { interval }: Primary,
  { lastBackfill }: PgPeer,
): number {
  if (lastBackfill === undefined) return 0;
  const { from, until } = positionsOfPg(pg, interval.mapping.pgNum);
  const start = hashPrefix(from);
  const end = until === undefined ? 2 ** 32 : hashPrefix(until);
  const reached = lastBackfill.byteLength === 0 ? start : hashPrefix(lastBackfill);
  return Math.min(1, Math.max(0, (end - reached) / (end - start)));
}

function hashPrefix(position: Uint8Array): number {
  return Buffer.from(position).readUInt32BE();
}

/** Size limit of each of the two object lists, so that the description fits in one message. */
const MAX_LIST_BYTES = 1 << 20;

/** Builds the JSON output of `kelp pg info`. */
export function describePg(pg: PrimaryPg): object {
  const { local, primary } = pg;
  const { info } = local;
  const stat = buildPgStat(pg);
  const { blocker, scrubScheduler } = primary;
  return {
    pg: local.name,
    state: formatPgState(stat.state),
    up: stat.up,
    acting: stat.acting,
    positions: Array.from(primary.fragmentPositions, ([osd, position]) => ({
      osd,
      position,
    })).filter(({ osd }) => stat.up.includes(osd) || stat.acting.includes(osd)),
    intervalSince: info.sameIntervalSince,
    lastStarted: info.history.lastIntervalStarted,
    lastClean: info.history.lastIntervalClean,
    objects: stat.objects,
    bytes: stat.bytes,
    log: { from: formatVersion(info.logTail), to: formatVersion(info.lastUpdate) },
    // The equivalent of Ceph's blocked_by.
    waitsFor: blocker?.type === "down" ? [...blocker.blockedBy].map((osd) => `osd.${osd}`) : [],
    isLogLost: primary.blockingLostLogs.length > 0,
    missing: local.missing.size,
    members: primary.peers.map(({ osd, isComplete, missing }) => ({
      osd,
      isFilled: isComplete, // Backfill has finished.
      missing: missing.size,
    })),
    unfound: truncateList(primary.unfound),
    mightHaveUnfound: primary.unqueriedOsds.map((osd) => `osd.${osd}`),
    pastIntervals: info.pastIntervals,
    lastScrub: info.lastScrub,
    awaitedDisks: scrubScheduler?.awaitedDisks ?? [],
    isScrubRequested: scrubScheduler?.isRequested ?? false,
    inconsistent: truncateList(
      local.damage.scrubErrors.listed.map(({ object, copies }) => ({
        object,
        copies: copies.map(({ osd, copy }) => ({ osd, ...describeCopy(copy) })),
      })),
    ),
  };
}

/** Returns the longest prefix that fits in MAX_LIST_BYTES. */
function truncateList<T>(objects: readonly T[]): readonly T[] {
  let bytes = 0;
  const end = objects.findIndex((object) => {
    bytes += utf8Size(JSON.stringify(object)) + 1;
    return bytes > MAX_LIST_BYTES;
  });
  return end < 0 ? objects : objects.slice(0, end);
}

function describeCopy(copy: ScrubbedObject | undefined): object {
  if (copy === undefined) return { state: "absent" };
  if (copy.isCorrupt) return { state: "damaged" };
  const { version, size, metadataDigest, dataDigest } = copy;
  return {
    state: "there", // The copy is present.
    version: formatVersion(version),
    size,
    digest: metadataDigest.toString(16),
    ...(dataDigest !== undefined && { data: dataDigest.toString(16) }),
  };
}
