/**
 * Selects a PG's authoritative log and acting set from the infos collected during peering (Ceph's
 * find_best_info and choose_acting).
 *
 * An acknowledged write is durable on every member of its interval. It is therefore in the log of
 * every complete OSD that activated in the latest started interval, and the newest of those logs
 * contains all acknowledged writes.
 */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { compareVersions } from "../../../cluster/message/object-version.ts";
import { compareEnds } from "../../store/position.ts";
import type { PgInfo } from "../state/pg-info.ts";

export type PgInfos = ReadonlyMap<OsdId, PgInfo>;

/** Returns the OSD with the authoritative log, or undefined if the PG is incomplete. */
export function findAuthoritativeOsd(infos: PgInfos, self: OsdId): OsdId | undefined {
  const latestStarted = Math.max(
    ...Array.from(infos.values(), (info) =>
      isComplete(info)
        ? Math.max(info.lastIntervalStarted, info.history.lastIntervalStarted)
        : info.history.lastIntervalStarted,
    ),
  );
  let best: readonly [OsdId, PgInfo] | undefined;
  for (const candidate of infos) {
    const [, info] = candidate;
    if (!isComplete(info) || info.lastIntervalStarted < latestStarted) continue;
    if (best === undefined || isBetter(candidate, best, self)) best = candidate;
  }
  return best?.[0];
}

/**
 * Selects the authoritative log after an operator has marked every up-to-date, complete OSD lost.
 *
 * Prefers the newest log from which a complete OSD can recover, which loses only the latest writes.
 * Otherwise returns the newest log of all, whose OSD is then declared complete.
 */
export function findBestSurvivor(infos: PgInfos, self: OsdId): OsdId {
  const ranked = [...infos].sort((left, right) => (isBetter(left, right, self) ? -1 : 1));
  const complete = ranked.filter(([, info]) => isComplete(info));
  const overlapping = ranked.find(([, log]) =>
    complete.some(([, info]) => canRecoverFromLog(info, log)),
  );
  const [survivor] = assertDefined(overlapping ?? ranked[0], "the primary's own PG info");
  return survivor;
}

/** Whether backfill has finished: the OSD has every object or lists it in its missing set. */
export function isComplete({ lastBackfill }: PgInfo): boolean {
  return lastBackfill === undefined;
}

function isBetter(
  [osd, info]: readonly [OsdId, PgInfo],
  [bestOsd, best]: readonly [OsdId, PgInfo],
  self: OsdId,
): boolean {
  const byHead = compareVersions(info.lastUpdate, best.lastUpdate);
  if (byHead !== 0) return byHead > 0;
  const byBackfill = compareEnds(info.lastBackfill, best.lastBackfill);
  if (byBackfill !== 0) return byBackfill > 0;
  // A longer log lets more peers recover without backfill.
  const byTail = compareVersions(best.logTail, info.logTail);
  if (byTail !== 0) return byTail > 0;
  return osd === self && bestOsd !== self;
}

export function canRecoverFromLog({ lastUpdate }: PgInfo, { logTail }: PgInfo): boolean {
  return compareVersions(lastUpdate, logTail) >= 0;
}

export interface ActingChoice {
  /** The wanted acting set, primary first. */
  readonly acting: readonly OsdId[];
  /** Members of the up set that need backfill. */
  readonly backfillTargets: readonly OsdId[];
}

/** Whether the pool's rule has a place for a copy on `osd` beside those on `others`. */
export type PlaceCheck = (osd: OsdId, others: readonly OsdId[]) => boolean;

/**
 * Orders the OSDs that could stand in for absent members. Those in a failure domain that `chosen`
 * lacks come first, because the others leave the PG and lose their copies (invariant O26).
 */
function rankStandIns(osds: readonly OsdId[], chosen: readonly OsdId[], hasPlace: PlaceCheck) {
  const spread: OsdId[] = [];
  for (const osd of osds) if (hasPlace(osd, [...chosen, ...spread])) spread.push(osd);
  return [...new Set([...spread, ...osds])];
}

/**
 * Chooses up to `size` OSDs that can recover from the log, preferring the up set, then the current
 * acting set, then strays. Other members of the up set become backfill targets. The primary is the
 * first usable one of: the up primary, the acting primary, the authoritative OSD, any other OSD.
 * The last case arises when `findBestSurvivor` chose the log of an incomplete OSD.
 *
 * `isDropped` keeps out a surplus stray on an OSD that is short of space (invariant O26).
 */
export function chooseActing(
  infos: PgInfos,
  authoritativeOsd: OsdId,
  { up, acting, size }: PgMapping,
  isDropped: (stray: OsdId, chosen: readonly OsdId[]) => boolean = () => false,
  hasPlace: PlaceCheck = () => true,
): ActingChoice {
  const authoritativeInfo = infos.get(authoritativeOsd) as PgInfo;
  const isRecoverable = (osd: OsdId, log: PgInfo): boolean => {
    const info = infos.get(osd);
    // A log that was started anew (invariant O12) may begin after the authoritative one ends.
    if (info !== undefined && !canRecoverFromLog(authoritativeInfo, info)) return false;
    return info !== undefined && isComplete(info) && canRecoverFromLog(info, log);
  };
  const candidates = [up.primary, acting.primary, authoritativeOsd, ...infos.keys()];
  const primary = assertDefined(
    candidates.find((osd) => osd !== undefined && isRecoverable(osd, authoritativeInfo)),
    "an OSD that can recover from the authoritative log",
  );
  // Replicas fetch the log from the primary, whose tail may be newer than the authoritative log's.
  const primaryInfo = infos.get(primary) as PgInfo;
  const isUsable = (osd: OsdId): boolean => isRecoverable(osd, primaryInfo);
  const chosen = new Set<OsdId>([primary]);
  const backfillTargets: OsdId[] = [];
  for (const osd of membersOf(up)) {
    if (!isUsable(osd)) backfillTargets.push(osd);
    // A primary from outside the up set occupies one slot in the acting set. The OSD that it
    // displaces joins when pg_temp is cleared.
    else if (chosen.size < size) chosen.add(osd);
  }
  const standIns = membersOf(acting).filter((osd) => !chosen.has(osd) && isUsable(osd));
  for (const osd of rankStandIns(standIns, [...chosen], hasPlace)) {
    if (chosen.size < size) chosen.add(osd);
  }
  const strays = [...infos.keys()].filter((osd) => !chosen.has(osd) && isUsable(osd));
  for (const osd of rankStandIns(strays, [...chosen], hasPlace)) {
    if (chosen.size < size && !isDropped(osd, [...chosen])) chosen.add(osd);
  }
  assert(chosen.size <= size, "the acting set must not exceed the pool size");
  return { acting: [...chosen], backfillTargets };
}

/**
 * Returns the pg_temp to request once backfill has finished: an empty list for the up set, or
 * undefined if the acting set is already right.
 *
 * An undersized up set is padded with current acting members, as `chooseActing` would do. Otherwise
 * the PG would alternate between the two sets forever.
 */
export function chooseFinalActing(
  { up, acting, size }: PgMapping,
  positions?: ReadonlyMap<OsdId, number>,
  hasPlace: PlaceCheck = () => true,
): readonly OsdId[] | undefined {
  const [upOsds, current] = [membersOf(up), membersOf(acting)];
  // Padding must add a fragment position that the up set lacks. Any further replica is useful.
  const contentOf = (osd: OsdId): number => positions?.get(osd) ?? osd;
  const covered = upOsds.map(contentOf);
  const standIns = current.filter((osd) => !covered.includes(contentOf(osd)));
  const padding = rankStandIns(standIns, upOsds, hasPlace).slice(0, size - upOsds.length);
  if (upOsds.length >= size || padding.length === 0) {
    const isUpSet = current.every((osd, index) => osd === upOsds[index]);
    const isCurrent = isUpSet && current.length === upOsds.length && up.primary === acting.primary;
    return isCurrent ? undefined : [];
  }
  const primary = up.primary ?? acting.primary;
  const all = new Set([...(primary === undefined ? [] : [primary]), ...upOsds, ...padding]);
  const isCurrent =
    acting.primary === primary &&
    current.length === all.size &&
    (!positions?.size || current.every((osd) => all.has(osd)));
  return isCurrent ? undefined : [...all];
}
