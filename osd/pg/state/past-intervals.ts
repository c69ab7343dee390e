/**
 * What of a PG's past could still matter: the intervals in which writes may have been acknowledged. Each needs a survivor that
 * is asked before the PG goes on, because every member of an interval has what was acknowledged in it.
 */
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { membersOf, type PgSituation } from "../../../cluster/map/pg-interval.ts";
import { PAST_INTERVALS_MAX, type PastInterval, type PgHistory } from "./pg-info.ts";

/** Beyond it, those that decide nothing any more go. */
const KEPT_MAX = 256;

/**
 * An interval that is over, as its last map shows it; undefined if nothing can have been written in it. A primary takes writes
 * only once the map says that it was alive in that interval (`upThru`), so the map knows who never did.
 */
export function writtenInterval(
  lastMap: OsdMap,
  { acting, minSize }: PgSituation,
  since: Epoch,
): PastInterval | undefined {
  const { primary } = acting;
  if (primary === undefined) return undefined;
  const members = membersOf(acting);
  const upThru = lastMap.osds.get(primary)?.upThru ?? 0;
  if (members.length < minSize || upThru < since) return undefined;
  return { first: since, last: lastMap.epoch, acting: members, primary };
}

/**
 * With one more; those before the PG was clean matter to nobody. Intervals of the same members are one: who survived the first
 * of them survived the last, so a PG that goes back and forth for days between the same few keeps a short list. Intervals of
 * different members must stay apart, for an operator may give up one member and not the other; and so must those between which
 * a member got a new store, which is no survivor of the first.
 */
export function withInterval(
  intervals: readonly PastInterval[],
  { clean, started }: PgHistory,
  added: PastInterval,
  { osds }: Pick<OsdMap, "osds">,
): readonly PastInterval[] {
  const known = intervals.filter(({ last }) => last >= clean);
  const isOlder = (osd: OsdId, { first }: PastInterval): boolean =>
    (osds.get(osd)?.born ?? 0) <= first;
  const same = known.find(
    (other) => isSameCast(other, added) && other.acting.every((osd) => isOlder(osd, other)),
  );
  const kept = known.filter((other) => other !== same);
  kept.push({ ...added, first: same?.first ?? added.first });
  // What was before the last active interval only says where an object may still be found.
  const excess = kept.length - KEPT_MAX;
  return drawnTogether(kept.filter(({ last }, index) => index >= excess || last >= started));
}

/**
 * With more than there is room for, two neighbours become one of the members that were in both: any of them answers for both.
 * Newer ones first, for the oldest is the last that was active, and took writes for certain.
 */
function drawnTogether(intervals: readonly PastInterval[]): readonly PastInterval[] {
  if (intervals.length <= PAST_INTERVALS_MAX) return intervals;
  for (let index = intervals.length - 1; index > 0; index--) {
    const [earlier, later] = intervals.slice(index - 1) as [PastInterval, PastInterval];
    const acting = later.acting.filter((osd) => earlier.acting.includes(osd));
    if (acting.length === 0) continue;
    return intervals.toSpliced(index - 1, 2, { ...later, first: earlier.first, acting });
  }
  return intervals.slice(1);
}

function isSameCast(left: PastInterval, right: PastInterval): boolean {
  return (
    left.primary === right.primary &&
    left.acting.length === right.acting.length &&
    left.acting.every((osd, index) => osd === right.acting[index])
  );
}

export interface PriorSet {
  /** Who is asked what it has: members of those intervals that are up. */
  readonly asked: ReadonlySet<OsdId>;
  /** Who has to come back, or be given up by an operator, before anything can be decided; empty if all is there. */
  readonly awaited: ReadonlySet<OsdId>;
}

export interface PriorQuestion {
  readonly map: OsdMap;
  readonly history: PgHistory;
  readonly intervals: readonly PastInterval[];
}

/** Whom a primary has to hear before it can know what was written. */
export function priorSet({ map, history, intervals }: PriorQuestion): PriorSet {
  const asked = new Set<OsdId>();
  const awaited = new Set<OsdId>();
  for (const interval of intervals) {
    // Whatever was acknowledged before the last interval that was active is in the log that it began with.
    if (interval.last < history.started) continue;
    const missing: OsdId[] = [];
    let hasSurvivor = false;
    for (const osd of interval.acting) {
      const fate = fateOf(map, osd, interval);
      if (fate === "away") missing.push(osd);
      if (fate !== "up") continue;
      asked.add(osd);
      hasSurvivor = true;
    }
    if (!hasSurvivor) for (const osd of missing) awaited.add(osd);
  }
  return { asked, awaited };
}

export interface Forfeit {
  /** Whether an operator gave up any member of those intervals. */
  readonly isGiven: boolean;
  /** Other members that are away, and may have more of the PG than who is here. */
  readonly away: ReadonlySet<OsdId>;
}

/** What is given up of a PG of which nobody who is here has everything. */
export function forfeitOf({ map, intervals }: PriorQuestion): Forfeit {
  const away = new Set<OsdId>();
  let isGiven = false;
  for (const interval of intervals) {
    for (const osd of interval.acting) {
      const fate = fateOf(map, osd, interval);
      if (fate === "away") away.add(osd);
      isGiven ||= fate === "given up";
    }
  }
  return { isGiven, away };
}

/**
 * `given up`: nobody waits for what it had, by an operator's word; what others had of the interval still counts. An OSD whose
 * store is younger than the interval has nothing of it, though it is up (C6).
 */
function fateOf(
  map: OsdMap,
  osd: OsdId,
  { first, last }: PastInterval,
): "up" | "away" | "given up" {
  const info = map.osds.get(osd);
  if (info?.up === true && info.born <= first) return "up";
  return info === undefined || info.lostAt > last ? "given up" : "away";
}
