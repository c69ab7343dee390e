/** Changes to the upmaps of an OSD map, and cleanup of obsolete upmaps. */

import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import type { OsdId } from "../base/ids.ts";
import { formatPgId, type PgId } from "../map/pg-id.ts";
import { pgEntries, pgEntry, updatePgTable } from "../map/pg-table.ts";
import {
  type OsdOrNone,
  Placement,
  type PlacementMap,
  type PlacementOsd,
  type UpmapPair,
} from "../map/placement.ts";
import { allowsUpmap } from "../map/rule-constraints.ts";
import { MAX_POOL_SIZE } from "../map/validate.ts";

/** A PG and its new upmap items. */
export type ItemsEntry = readonly [PgId, readonly UpmapPair[]];

export interface UpmapChanges {
  readonly set: readonly ItemsEntry[];
  /** PGs whose pg_upmap_items entry is removed. */
  readonly remove: readonly PgId[];
  /** PGs whose pg_upmap entry is removed. */
  readonly removeFull: readonly PgId[];
}

type UpmapTables = Pick<PlacementMap, "pgUpmap" | "pgUpmapItems" | "pinnedUpmaps">;

export function withUpmapChanges<M extends UpmapTables>(map: M, changes: UpmapChanges): M {
  const { set, remove, removeFull } = changes;
  const toRemoval = (pg: PgId): readonly [PgId, undefined] => [pg, undefined];
  return {
    ...map,
    pgUpmap: updatePgTable(map.pgUpmap, removeFull.map(toRemoval)),
    pgUpmapItems: updatePgTable(map.pgUpmapItems, [...set, ...remove.map(toRemoval)]),
  };
}

/** Overrides `changes` with `entries`. An entry without items becomes a removal. */
export function overrideChanges(
  changes: UpmapChanges,
  entries: readonly ItemsEntry[],
): UpmapChanges {
  const overridden = new Set(entries.map(([pg]) => formatPgId(pg)));
  const isKept = (pg: PgId): boolean => !overridden.has(formatPgId(pg));
  const withItems = entries.filter(([, items]) => items.length > 0);
  const withoutItems = entries.filter(([, items]) => items.length === 0);
  return {
    set: [...changes.set.filter(([pg]) => isKept(pg)), ...withItems],
    remove: [...changes.remove.filter(isKept), ...withoutItems.map(([pg]) => pg)],
    removeFull: changes.removeFull,
  };
}

/** Finds upmaps that have no effect or violate the CRUSH rule (Ceph's clean_pg_upmaps). */
export function cleanUpmaps(placement: Placement): UpmapChanges {
  const { map } = placement;
  const byPool = new Map([...map.pools.keys()].map((id) => [id, placement.constraintsOf(id)]));
  const isValidMapping = (pg: PgId, list: readonly OsdOrNone[]): boolean => {
    const constraints = byPool.get(pg.pool);
    return constraints !== undefined && allowsUpmap(constraints, list);
  };
  const isOut = (osd: OsdId): boolean => map.osds[osd]?.weight === 0;
  // The loss of an OSD can also change CRUSH's other choices, until it returns (invariant C35).
  const returned = map.osds.map((osd) => (mayReturn(osd) ? { ...osd, weight: WEIGHT_ONE } : osd));
  const preserved = map.checksUpmaps ? [placement, new Placement({ ...map, osds: returned })] : [];
  const set: [PgId, UpmapPair[]][] = [];
  const remove: PgId[] = [];
  for (const [pg, items] of pgEntries(map.pgUpmapItems)) {
    const raw = placement.pgToRaw(pg).osds;
    const mapping = placement.pgToUpmap(pg).osds;
    const isIgnored = (to: OsdId) => (map.checksUpmaps ? !mapping.includes(to) : isOut(to));
    const isEffective = ({ from, to }: UpmapPair) =>
      from !== to && raw.includes(from) && !isIgnored(to);
    const isNeeded = (item: UpmapPair) =>
      isReturnItem(map, item) || preserved.some((each) => each.appliesUpmapItem(pg, item));
    const kept = items.filter((item) => isEffective(item) || isNeeded(item));
    if (kept.length === 0 || !isValidMapping(pg, mapping)) remove.push(pg);
    else if (kept.length < items.length) set.push([pg, kept]);
  }
  const removeFull: PgId[] = [];
  for (const [pg, osds] of pgEntries(map.pgUpmap)) {
    const raw = placement.pgToRaw(pg).osds;
    const isSame = osds.length === raw.length && osds.every((osd, index) => osd === raw[index]);
    if (isSame || osds.some(isOut) || !isValidMapping(pg, osds)) removeFull.push(pg);
  }
  return { set, remove, removeFull };
}

/** Puts the PG's return items before `items`, so that they take precedence once they apply. */
export function withReturnItems(map: PlacementMap, pg: PgId, items: readonly UpmapPair[]) {
  const kept = pgEntry(map.pgUpmapItems, pg)?.filter((item) => isReturnItem(map, item)) ?? [];
  return [...kept, ...items].slice(-MAX_POOL_SIZE);
}

/**
 * A return item names an OSD that is down and out. It has no effect now, but restores that OSD's
 * placement if it returns (invariant C35). Keeping it is safe only if placement checks the items.
 */
function isReturnItem({ osds, checksUpmaps }: PlacementMap, { from, to }: UpmapPair): boolean {
  return checksUpmaps === true && [osds[from], osds[to]].some(mayReturn);
}

function mayReturn(osd: PlacementOsd | undefined): boolean {
  return osd?.exists === true && !osd.up && osd.weight === 0;
}

/** Whether an operator has set the PG's upmap. Kelp itself writes only upmap items. */
export function isPinned({ pgUpmap, pinnedUpmaps }: UpmapTables, pg: PgId): boolean {
  return (pgEntry(pgUpmap, pg) ?? (pinnedUpmaps && pgEntry(pinnedUpmaps, pg))) !== undefined;
}
