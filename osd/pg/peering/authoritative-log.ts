/**
 * Whose log of a PG counts, and who is to serve it: decided by the primary from what everybody who may know has said. Both
 * follow Ceph's peering, whose argument is known: what was acknowledged is on every member of its interval, so it is in the
 * log of each copy that took part in the newest interval, and of those the one that goes furthest has it all.
 */
import { present } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { membersOf, type PgSituation } from "../../../cluster/map/pg-interval.ts";
import { compareVersions } from "../../../cluster/message/object-version.ts";
import type { PgInfo } from "../state/pg-info.ts";

export type Infos = ReadonlyMap<OsdId, PgInfo>;

/** Undefined if no copy is known that has everything: the PG is `incomplete`. */
export function findAuthority(infos: Infos, self: OsdId): OsdId | undefined {
  const started = Math.max(
    ...Array.from(infos.values(), (info) =>
      isWhole(info) ? Math.max(info.started, info.history.started) : info.history.started,
    ),
  );
  let best: readonly [OsdId, PgInfo] | undefined;
  for (const candidate of infos) {
    const [, info] = candidate;
    if (!isWhole(info) || info.started < started) continue;
    if (best === undefined || isBetter(candidate, best, self)) best = candidate;
  }
  return best?.[0];
}

/**
 * Whose log counts when operators gave up all copies that had everything: the newest that brings a whole copy up to date, else
 * the newest of all, whose copy is then taken for whole. The first time nothing else is lost than what was written last.
 */
export function findRemains(infos: Infos, self: OsdId): OsdId {
  const ranked = [...infos].sort((left, right) => (isBetter(left, right, self) ? -1 : 1));
  const whole = ranked.filter(([, info]) => isWhole(info));
  const reaching = ranked.find(([, log]) => whole.some(([, info]) => isUpdatedBy(info, log)));
  const [remains] = present(reaching ?? ranked[0], "this OSD's own copy");
  return remains;
}

/** It has every object that its log speaks of, or knows that it misses it. */
export function isWhole({ backfilledTo }: PgInfo): boolean {
  return backfilledTo === undefined;
}

function isBetter(
  [osd, info]: readonly [OsdId, PgInfo],
  [bestOsd, best]: readonly [OsdId, PgInfo],
  self: OsdId,
): boolean {
  const newer = compareVersions(info.lastUpdate, best.lastUpdate);
  if (newer !== 0) return newer > 0;
  const further = compareBorders(info.backfilledTo, best.backfilledTo);
  if (further !== 0) return further > 0;
  // A longer log brings more of the others up to date without comparing all objects.
  const longer = compareVersions(best.logTail, info.logTail);
  if (longer !== 0) return longer > 0;
  return osd === self && bestOsd !== self;
}

/** Undefined is behind every position. */
function compareBorders(left: Uint8Array | undefined, right: Uint8Array | undefined): number {
  if (left === undefined || right === undefined) {
    return Number(left === undefined) - Number(right === undefined);
  }
  return Buffer.compare(left, right);
}

function isUpdatedBy({ lastUpdate }: PgInfo, { logTail }: PgInfo): boolean {
  return compareVersions(lastUpdate, logTail) >= 0;
}

export interface Roster {
  /** Who is to serve, the primary first. */
  readonly acting: readonly OsdId[];
  /** Who should have the PG and has to be filled object by object first. */
  readonly targets: readonly OsdId[];
}

/**
 * As many as the pool wants of those whose copies the log brings up to date: first of the up set, then of those that serve or
 * served it. The others of the up set are filled meanwhile. The up set's own primary leads if it can, else who leads now.
 */
export function chooseRoster(
  infos: Infos,
  authority: OsdId,
  { up, acting, size }: PgSituation,
): Roster {
  const isReached = (osd: OsdId, log: PgInfo): boolean => {
    const info = infos.get(osd);
    return info !== undefined && isWhole(info) && isUpdatedBy(info, log);
  };
  const leaders = [up.primary, acting.primary, authority];
  const counting = infos.get(authority) as PgInfo;
  const primary = leaders.find((osd) => osd !== undefined && isReached(osd, counting)) as OsdId;
  // The others get the log from the primary, whose own may begin later than the one that counts.
  const leading = infos.get(primary) as PgInfo;
  const isUsable = (osd: OsdId): boolean => isReached(osd, leading);
  const chosen = new Set<OsdId>([primary]);
  const targets: OsdId[] = [];
  for (const osd of membersOf(up)) {
    if (!isUsable(osd)) targets.push(osd);
    // A primary from elsewhere takes a place: who finds none comes in when the others of the up set know what it knows.
    else if (chosen.size < size) chosen.add(osd);
  }
  for (const osd of [...membersOf(acting), ...infos.keys()]) {
    if (chosen.size >= size) break;
    if (isUsable(osd)) chosen.add(osd);
  }
  return { acting: [...chosen], targets };
}

/**
 * Whom to ask for as the acting set when every member has everything; undefined if they serve already. None means the up set. One
 * that is smaller than the pool wants is helped out by who serves now, just as the next primary would choose: else the PG went back
 * and forth between the two for ever.
 */
export function settledActing({ up, acting, size }: PgSituation): readonly OsdId[] | undefined {
  const [wanted, serving] = [membersOf(up), membersOf(acting)];
  const helpers = serving.filter((osd) => !wanted.includes(osd)).slice(0, size - wanted.length);
  if (wanted.length >= size || helpers.length === 0) {
    const isUpSet = serving.every((osd, index) => osd === wanted[index]);
    const isInPlace = isUpSet && serving.length === wanted.length && up.primary === acting.primary;
    return isInPlace ? undefined : [];
  }
  const primary = up.primary ?? acting.primary;
  const all = new Set([...(primary === undefined ? [] : [primary]), ...wanted, ...helpers]);
  const isInPlace = acting.primary === primary && serving.length === all.size;
  return isInPlace ? undefined : [...all];
}
