/**
 * Past intervals and the prior set, as in Ceph.
 *
 * Every member of an interval has all writes acknowledged in it. Peering must therefore query at
 * least one survivor of each interval that may have accepted writes (invariants O28 and O29).
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import type { LostLog } from "./pg-damage.ts";
import { MAX_PAST_INTERVALS, type PastInterval, type PgHistory, type PgInfo } from "./pg-info.ts";

/** Beyond this many intervals, those older than `lastIntervalStarted` are dropped. */
export const PRUNE_THRESHOLD = 256;

/**
 * The fewest members with which a PG serves clients. An erasure-coded PG with k members stores nothing
 * new. It holds leases, selects the authoritative log and may log deletions (invariant Y2), so later
 * peering must query it too.
 */
export function minActiveSize({ erasure, minSize }: PgMapping): number {
  return erasure?.k ?? minSize;
}

/**
 * Describes an interval that has ended, or returns undefined if it cannot have accepted writes
 * (Ceph's maybe_went_rw). A primary accepts writes only after the map records its up_thru.
 */
export function toPastInterval(
  lastMap: OsdMap,
  mapping: PgMapping,
  since: Epoch,
): PastInterval | undefined {
  const { acting } = mapping;
  const { primary } = acting;
  if (primary === undefined) return undefined;
  const members = membersOf(acting);
  const upThru = lastMap.osds.get(primary)?.upThru ?? 0;
  if (members.length < minActiveSize(mapping) || upThru < since) return undefined;
  return { first: since, last: lastMap.epoch, acting: members, primary };
}

/**
 * Appends an interval and drops those that ended before the PG was last clean.
 *
 * Intervals with the same acting set are merged, which keeps the list short for a flapping PG.
 * Intervals with different members stay separate, because an operator may mark only one of those
 * members lost. They also stay separate if a member's store was replaced between them (`born` is
 * the epoch in which a store was created), because the new store has no data from the earlier
 * interval.
 */
export function addPastInterval(
  intervals: readonly PastInterval[],
  { lastIntervalClean, lastIntervalStarted }: PgHistory,
  added: PastInterval,
  { osds }: Pick<OsdMap, "osds">,
): readonly PastInterval[] {
  const relevant = intervals.filter(({ last }) => last >= lastIntervalClean);
  const hasSameStore = (osd: OsdId, { first }: PastInterval): boolean =>
    (osds.get(osd)?.born ?? 0) <= first;
  const sameActing = relevant.find(
    (other) =>
      isSameActingSet(other, added) && other.acting.every((osd) => hasSameStore(osd, other)),
  );
  const updatedIntervals = relevant.filter((other) => other !== sameActing);
  updatedIntervals.push({ ...added, first: sameActing?.first ?? added.first });
  // Intervals before the last started one only help to locate unfound objects.
  const excess = updatedIntervals.length - PRUNE_THRESHOLD;
  return enforceLimit(
    updatedIntervals.filter(({ last }, index) => index >= excess || last >= lastIntervalStarted),
  );
}

/**
 * Enforces the size limit by merging two adjacent intervals into one that lists only their common
 * members, each of which has the writes of both. Newer intervals are merged first, because the
 * oldest is the last one known to have been active.
 */
function enforceLimit(intervals: readonly PastInterval[]): readonly PastInterval[] {
  if (intervals.length <= MAX_PAST_INTERVALS) return intervals;
  assert(intervals.length === MAX_PAST_INTERVALS + 1, "past intervals must be added one at a time");
  for (let index = intervals.length - 1; index > 0; index--) {
    const [earlier, later] = intervals.slice(index - 1) as [PastInterval, PastInterval];
    const acting = later.acting.filter((osd) => earlier.acting.includes(osd));
    if (acting.length === 0) continue;
    return intervals.toSpliced(index - 1, 2, { ...later, first: earlier.first, acting });
  }
  return intervals.slice(1);
}

function isSameActingSet(left: PastInterval, right: PastInterval): boolean {
  return (
    left.primary === right.primary &&
    left.acting.length === right.acting.length &&
    left.acting.every((osd, index) => osd === right.acting[index])
  );
}

export interface PriorSet {
  /** The surviving members that are up, which the primary must query. */
  readonly probe: ReadonlySet<OsdId>;
  /**
   * Members of intervals without a survivor. Peering waits until they return or are marked lost.
   */
  readonly blockedBy: ReadonlySet<OsdId>;
}

export interface PriorSetInput {
  readonly map: OsdMap;
  readonly history: PgHistory;
  readonly intervals: readonly PastInterval[];
  /** The OSDs that are known to have lost their logs of the PG. */
  readonly lostLogs?: ReadonlyMap<OsdId, LostLog>;
}

/** Returns the OSDs that the primary must query to find all acknowledged writes. */
export function buildPriorSet(input: PriorSetInput): PriorSet {
  const { history, intervals } = input;
  const probe = new Set<OsdId>();
  const blockedBy = new Set<OsdId>();
  for (const interval of intervals) {
    // Writes from before `lastIntervalStarted` are already in the log with which the PG last went
    // active.
    if (interval.last < history.lastIntervalStarted) continue;
    const downMembers: OsdId[] = [];
    let hasSurvivor = false;
    for (const osd of interval.acting) {
      const state = classifyMember(input, osd, interval);
      if (state === "down") downMembers.push(osd);
      if (state !== "up") continue;
      probe.add(osd);
      hasSurvivor = true;
    }
    if (!hasSurvivor) for (const osd of downMembers) blockedBy.add(osd);
  }
  return { probe, blockedBy };
}

/**
 * Whether the past intervals of a peering PG do not reach back to its last activation. This is the
 * case for a copy that has lost its PG info, or was created from such a copy (invariant O12).
 */
export function hasUnknownMembers(info: PgInfo): boolean {
  const lastStarted = Math.max(info.lastIntervalStarted, info.history.lastIntervalStarted);
  return info.pastIntervals.every(({ first }) => first > lastStarted);
}

export interface LostOsds {
  /** Whether an operator has marked any member of the past intervals lost. */
  readonly hasLostOsd: boolean;
  /** Members that are down but not lost. They may have more data than the OSDs that are up. */
  readonly down: ReadonlySet<OsdId>;
}

/** Used to decide whether an incomplete PG may continue with the data that is left. */
export function findLostOsds(input: PriorSetInput, { areMembersUnknown = false } = {}): LostOsds {
  // An OSD may have lost its past intervals together with its log.
  const forgotten = [...(input.lostLogs ?? [])]
    .filter(([, { epoch }]) => epoch >= input.history.lastIntervalClean)
    .map(([osd, { epoch }]) => ({ first: epoch, last: epoch, acting: [osd], primary: osd }));
  const intervals = [...input.intervals, ...forgotten];
  const down = new Set<OsdId>();
  // Any OSD may have been a member of a forgotten interval.
  const possibleMembers = areMembersUnknown || forgotten.length > 0 ? input.map.osds : [];
  for (const [osd, { up, downAt, lostAt }] of possibleMembers) {
    if (!up && lostAt < downAt) down.add(osd);
  }
  let hasLostOsd = false;
  for (const interval of intervals) {
    for (const osd of interval.acting) {
      const state = classifyMember(input, osd, interval);
      if (state === "down") down.add(osd);
      hasLostOsd ||= state === "lost";
    }
  }
  return { hasLostOsd, down };
}

/**
 * Classifies a member of a past interval. Peering does not wait for a lost OSD. An OSD whose store
 * was created (epoch `born`) after the interval began has none of its data and counts as down
 * (invariant O28). So does an OSD that has lost its log since then (invariant O12).
 */
export function classifyMember(
  { map, lostLogs }: PriorSetInput,
  osd: OsdId,
  { first, last }: PastInterval,
): "up" | "down" | "lost" {
  const info = map.osds.get(osd);
  const lostLog = info?.up ? lostLogs?.get(osd) : undefined;
  if (lostLog !== undefined && lostLog.epoch >= first) return lostLog.isAccepted ? "lost" : "down";
  if (info?.up === true && info.born <= first) return "up";
  return info === undefined || info.lostAt > last ? "lost" : "down";
}
