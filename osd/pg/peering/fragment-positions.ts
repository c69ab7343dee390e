/**
 * Assigns fragment positions to the copies of an erasure-coded PG (invariant E3).
 *
 * A copy keeps its position when CRUSH moves its OSD to another index of the up set. Unlike in
 * Ceph, such a remap therefore moves no data, and an OSD never holds two positions of a PG.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { listPositions } from "../../../cluster/erasure/fragment.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { NOTHING_BACKFILLED, type PgInfo } from "../state/pg-info.ts";
import { canRecoverFromLog, isComplete, type PgInfos } from "./authoritative-log.ts";

export interface PositionAssignment {
  /**
   * The infos from which to choose the acting set. At most one copy per position is complete, and
   * a copy that changes its position has no backfill progress.
   */
  readonly infos: PgInfos;
  /** Covers the up set and all complete copies. Empty for a replicated PG. */
  readonly positions: ReadonlyMap<OsdId, number>;
  /** Copies that could recover from the log, but whose position a better copy has. */
  readonly displaced: ReadonlySet<OsdId>;
}

/** `isBeingReplaced` tells whether the up set fills the failure domain of an OSD outside it. */
export function assignPositions(
  collected: PgInfos,
  authoritativeOsd: OsdId,
  mapping: PgMapping,
  isBeingReplaced: (osd: OsdId) => boolean = () => false,
): PositionAssignment {
  const infos = new Map(collected);
  const displaced = new Set<OsdId>();
  if (mapping.erasure === undefined) return { infos, positions: new Map(), displaced };
  const copies = rankCopies(collected, authoritativeOsd, mapping);
  const positions = assignUpSet(copies, mapping, isBeingReplaced);
  const taken = new Set<number>();
  for (const { osd, info, isRecoverable } of copies) {
    // A copy without a position has no fragments, so it can take any.
    const vacant = listPositions(mapping.size).find((each) => !taken.has(each));
    const position = positions.get(osd) ?? info.fragmentPosition ?? vacant ?? 0;
    positions.set(osd, position);
    const keepsPosition = position === (info.fragmentPosition ?? position);
    if (isRecoverable && keepsPosition && !taken.has(position)) taken.add(position);
    else if (isComplete(info) || !keepsPosition) {
      infos.set(osd, { ...info, lastBackfill: NOTHING_BACKFILLED });
      if (isRecoverable) displaced.add(osd);
    }
  }
  return { infos, positions, displaced };
}

interface RankedCopy {
  readonly osd: OsdId;
  readonly info: PgInfo;
  /** The copy needs no backfill to catch up with the authoritative log. */
  readonly isRecoverable: boolean;
}

/** Orders the copies by their claim to a position. Every primary must arrive at the same order. */
function rankCopies(
  infos: PgInfos,
  authoritativeOsd: OsdId,
  { up, acting }: PgMapping,
): RankedCopy[] {
  const log = assertDefined(infos.get(authoritativeOsd), "the authoritative PG info");
  // Positions are fixed only by the first write. Otherwise the first disks of a new cluster would
  // keep the data positions of every PG, and serve all reads.
  const hasNoWrites = log.lastUpdate.number === 0;
  const copies = Array.from(infos, ([osd, info]) => ({
    osd,
    info: hasNoWrites ? { ...info, fragmentPosition: undefined } : info,
    isRecoverable: isComplete(info) && canRecoverFromLog(info, log) && canRecoverFromLog(log, info),
  }));
  const possiblePrimaries = copies.filter(({ isRecoverable }) => isRecoverable);
  const criteria: ((copy: RankedCopy) => boolean | number)[] = [
    ({ isRecoverable }) => isRecoverable,
    ({ info }) => possiblePrimaries.every((primary) => canRecoverFromLog(info, primary.info)),
    ({ osd }) => up.osds.includes(osd),
    ({ info }) => info.lastIntervalStarted,
    ({ info }) => info.lastUpdate.epoch,
    ({ info }) => info.lastUpdate.number,
    ({ osd }) => acting.osds.includes(osd),
    ({ osd }) => -osd,
  ];
  return copies.sort(
    (left, right) => criteria.map((of) => Number(of(right)) - Number(of(left))).find(Boolean) ?? 0,
  );
}

/** Gives each member of the up set a different position. */
function assignUpSet(
  copies: readonly RankedCopy[],
  { up, size }: PgMapping,
  isBeingReplaced: (osd: OsdId) => boolean,
): Map<OsdId, number> {
  const members = membersOf(up);
  const positions = new Map<OsdId, number>();
  let free = new Set(listPositions(size));
  const claim = (osd: OsdId, position: number | undefined): void => {
    if (position !== undefined && !positions.has(osd) && free.delete(position))
      positions.set(osd, position);
  };
  for (const { osd, info } of copies) if (members.includes(osd)) claim(osd, info.fragmentPosition);
  // If the up set has holes, leave the positions that strays can fill to them.
  const countHolders = (position: number): number =>
    copies.filter(({ info, isRecoverable }) => isRecoverable && info.fragmentPosition === position)
      .length;
  const isHole = (position: number): number =>
    Number(!members.some((osd) => osd === up.osds[position]));
  // A new disk takes over from the one that it replaces, which can then be released (invariant O26).
  const leaving = copies.filter(
    ({ osd, isRecoverable }) =>
      isRecoverable && members.length < size && !members.includes(osd) && isBeingReplaced(osd),
  );
  const isInherited = (position: number): number =>
    Number(leaving.some(({ info }) => info.fragmentPosition === position));
  const byNeed = [...free].sort(
    (left, right) =>
      isInherited(right) - isInherited(left) ||
      countHolders(left) - countHolders(right) ||
      isHole(left) - isHole(right),
  );
  free = new Set(byNeed.slice(0, members.length - positions.size));
  // Clients first look for a fragment at its index in the up set.
  for (const osd of members) claim(osd, up.osds.indexOf(osd));
  for (const osd of members) claim(osd, [...free][0]);
  return positions;
}
