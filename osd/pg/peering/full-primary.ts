/**
 * Moves the primary's role away from a full OSD that lacks objects (invariant D10).
 *
 * A primary has to pull a missing object before it can serve any operation on it, even a delete. A
 * replica only logs such operations. The full OSD therefore stays in the acting set as a replica, and
 * another member becomes the temporary primary.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { membersOf, type PgMapping } from "../../../cluster/map/pg-interval.ts";
import { type CopiesContext, listCurrentCopies } from "../recovery/copies.ts";

/** Returns the pg_temp with which a primary at its failsafe limit hands the PG over, if it should. */
export function chooseHandover(context: CopiesContext): readonly OsdId[] | undefined {
  const { host, local, interval } = context;
  const { up, acting } = interval.mapping;
  if (local.missing.size === 0 || !host.isFailsafeFull(host.self)) return undefined;
  // Without the full flag in the map, peering would return the role at once.
  if (!mayHandOver(host.map, interval.mapping, host.self)) return undefined;
  const { intact } = listCurrentCopies(context);
  // The controller would clear a pg_temp that equals the up set, so its first member is skipped.
  const [, ...candidates] = membersOf(up);
  const successor = candidates.find((osd) => intact.includes(osd) && acting.osds.includes(osd));
  return successor === undefined ? undefined : [...new Set([successor, ...membersOf(acting)])];
}

/** Returns the mapping from which peering chooses the acting set, so that a temporary primary keeps its role. */
export function preferTemporaryPrimary(map: OsdMap, mapping: PgMapping): PgMapping {
  if (!hasTemporaryPrimary(map, mapping)) return mapping;
  return { ...mapping, up: { ...mapping.up, primary: mapping.acting.primary } };
}

/** Whether the temporary primary keeps its role after recovery has done what it can. */
export function needsTemporaryPrimary({ host, interval, peers }: CopiesContext): boolean {
  const { up, acting } = interval.mapping;
  if (!hasTemporaryPrimary(host.map, interval.mapping)) return false;
  // A finished backfill target must join the acting set. The PG is then handed over again.
  if (membersOf(up).some((osd) => !acting.osds.includes(osd))) return false;
  return peers.some(({ osd, missing }) => osd === up.primary && missing.size > 0);
}

function hasTemporaryPrimary(map: OsdMap, mapping: PgMapping): boolean {
  const { up, acting } = mapping;
  if (up.primary === undefined || acting.primary === undefined) return false;
  if (acting.primary === up.primary || !up.osds.includes(acting.primary)) return false;
  return mayHandOver(map, mapping, up.primary);
}

/** An erasure-coded PG would gain nothing, because an operation needs the object on every member. */
function mayHandOver({ features, osds }: OsdMap, { erasure }: PgMapping, osd: OsdId): boolean {
  return features.has("release-0-4") && erasure === undefined && osds.get(osd)?.fullness === "full";
}
