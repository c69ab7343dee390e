/**
 * Decides which copies of a PG an OSD that is short of space may give up (invariant O26).
 *
 * A PG normally keeps its old copies until it is clean, which it cannot become while a host is down
 * or a backfill target is full. A copy is *surplus* if the other copies already fill every place that
 * the pool's rule has for it. This is the case once a new disk of the same host has the PG.
 */
import type { OsdId, PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { hasDevice, type RuleLevel } from "../../../cluster/map/rule-constraints.ts";
import type { PgInfo } from "../state/pg-info.ts";
import { isComplete, type PlaceCheck } from "./authoritative-log.ts";

export interface PgPlacement {
  readonly map: OsdMap;
  readonly pool: PoolId;
  readonly mapping: PgMapping;
  /** The fragment position of each copy. Empty for a replicated PG. */
  readonly positions: ReadonlyMap<OsdId, number>;
}

/** Until the feature is enabled, an older primary would take a dropped copy back into the acting set. */
export function isShortOfSpace({ features, osds }: OsdMap, osd: OsdId): boolean {
  return features.has("release-0-4") && (osds.get(osd)?.fullness ?? "ok") !== "ok";
}

/** Whether the copies on `others` are enough for writes, and survive the same failures without `osd`. */
export function isSurplus(
  { map, pool, mapping, positions }: PgPlacement,
  osd: OsdId,
  others: readonly OsdId[],
): boolean {
  const [block, ...furtherBlocks] = placementOf(map).constraintsOf(pool)?.blocks ?? [];
  if (block === undefined || furtherBlocks.length > 0) return false;
  if (others.length < mapping.minSize) return false;
  // Another fragment is no replacement: an OSD that is down may have that one too.
  const position = positions.get(osd);
  if (position !== undefined && !others.some((other) => positions.get(other) === position))
    return false;
  const placed: OsdId[] = [];
  for (const other of others) {
    if (hasDevice(block, other) && hasPlace(block.levels, other, placed)) placed.push(other);
  }
  return placed.length >= mapping.size || !hasPlace(block.levels, osd, placed);
}

/** Returns a check that always passes if the pool's rule has several `take` steps. */
export function createPlaceCheck({ map, pool }: PgPlacement): PlaceCheck {
  const [block, ...furtherBlocks] = placementOf(map).constraintsOf(pool)?.blocks ?? [];
  if (block === undefined || furtherBlocks.length > 0) return () => true;
  return (osd, others) => hasPlace(block.levels, osd, others);
}

/** Whether each failure domain of `osd` may hold another copy beside those on `placed`. */
function hasPlace(levels: readonly RuleLevel[], osd: OsdId, placed: readonly OsdId[]): boolean {
  return levels.every(
    ({ itemOf, maxPositions }) =>
      placed.filter((other) => itemOf[other] === itemOf[osd]).length < maxPositions,
  );
}

export interface PgCopies {
  /** The acting set, and the backfill targets that have finished. */
  readonly complete: readonly OsdId[];
  /** The complete copies that have neither missing objects nor known damage. */
  readonly intact: readonly OsdId[];
}

/**
 * Returns a pg_temp without the surplus copies on OSDs that are short of space, or undefined if the
 * acting set must stay. An empty list stands for the up set.
 */
export function chooseActingWithoutSurplus(
  placement: PgPlacement,
  { complete, intact }: PgCopies,
): readonly OsdId[] | undefined {
  const { map, mapping, positions } = placement;
  const up = membersOf(mapping.up);
  const kept = new Set(complete);
  const dropIfSurplus = (osd: OsdId): void => {
    const others = intact.filter((other) => other !== osd && kept.has(other));
    if (isSurplus(placement, osd, others)) kept.delete(osd);
  };
  const leaving = complete.filter((osd) => !up.includes(osd));
  for (const osd of leaving) if (isShortOfSpace(map, osd)) dropIfSurplus(osd);
  if (kept.size === complete.length) return undefined;
  // Finished backfill targets join, so the set can still be too large.
  for (const osd of leaving) if (kept.size > mapping.size) dropIfSurplus(osd);
  const contents = new Set([...kept].map((osd) => positions.get(osd) ?? osd));
  if (kept.size > mapping.size || contents.size < kept.size) return undefined;
  if (kept.size === up.length && up.every((osd) => kept.has(osd))) return [];
  const primary = [mapping.up.primary, mapping.acting.primary].find(
    (osd) => osd !== undefined && kept.has(osd),
  );
  return [...new Set(primary === undefined ? kept : [primary, ...kept])];
}

export interface Stray extends Pick<PgCopies, "intact"> {
  readonly osd: OsdId;
  readonly info: PgInfo;
  /** Whether the copy is too old to recover from the log, so that it cannot join the acting set. */
  readonly isOutdated: boolean;
  /** Whether any member of the PG has missing objects. */
  readonly hasMissing: boolean;
  /** Whether a backfill target of the PG is too full. */
  readonly isWaitingForSpace: boolean;
}

/** Whether an OSD outside the up and acting sets may delete its copy of a PG that is not clean. */
export function isRemovableStray(placement: PgPlacement, stray: Stray): boolean {
  const { map, mapping } = placement;
  const { osd, info } = stray;
  // An OSD below the nearfull ratio can lack the room for a PG too, and so be part of the wait.
  const mayBlockBackfill = stray.isWaitingForSpace && map.features.has("release-0-4");
  if (!isShortOfSpace(map, osd) && !mayBlockBackfill) return false;
  // A removed copy claims that it never had a fragment. Only an interval in which every member had
  // every fragment disproves that (invariant E4).
  if (mapping.erasure !== undefined && stray.hasMissing) return false;
  // Later peering does not count a finished backfill target until it has joined the acting set.
  const others = stray.intact.filter((other) => mapping.acting.osds.includes(other));
  const positions = new Map(placement.positions);
  if (info.fragmentPosition !== undefined) positions.set(osd, info.fragmentPosition);
  if (isSurplus({ ...placement, positions }, osd, others)) return true;
  // A partial or outdated copy may take the space that other PGs are waiting for.
  if (!stray.isWaitingForSpace || others.length < mapping.minSize) return false;
  if (!isComplete(info)) return true;
  // As in invariant O25, old data is the last resort until two copies have the current data.
  if (!stray.isOutdated || others.length < 2) return false;
  // Fragments are never overwritten, so those of an outdated copy still protect their objects.
  if (mapping.erasure !== undefined) return false;
  // An OSD that is out takes no PGs, and its copy is useful again if it is marked in.
  const isIn = (map.reweights.get(osd)?.weight ?? 0) > 0;
  return isIn && isShortOfSpace(map, osd);
}
