/** Changes to the upmaps of an OSD map, and cleanup of obsolete upmaps. */

import type { OsdId } from "../base/ids.ts";
import { formatPgId, type PgId } from "../map/pg-id.ts";
import { pgEntries, pgEntry, updatePgTable } from "../map/pg-table.ts";
import type { OsdOrNone, Placement, PlacementMap, UpmapPair } from "../map/placement.ts";
import { allowsUpmap } from "../map/rule-constraints.ts";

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
  const set: [PgId, UpmapPair[]][] = [];
  const remove: PgId[] = [];
  for (const [pg, items] of pgEntries(map.pgUpmapItems)) {
    const raw = placement.pgToRaw(pg).osds;
    const mapping = placement.pgToUpmap(pg).osds;
    const isIgnored = (to: OsdId) => (map.checksUpmaps ? !mapping.includes(to) : isOut(to));
    const effectiveItems = items.filter(
      ({ from, to }) => from !== to && raw.includes(from) && !isIgnored(to),
    );
    if (effectiveItems.length === 0 || !isValidMapping(pg, mapping)) remove.push(pg);
    else if (effectiveItems.length < items.length) set.push([pg, effectiveItems]);
  }
  const removeFull: PgId[] = [];
  for (const [pg, osds] of pgEntries(map.pgUpmap)) {
    const raw = placement.pgToRaw(pg).osds;
    const isSame = osds.length === raw.length && osds.every((osd, index) => osd === raw[index]);
    if (isSame || osds.some(isOut) || !isValidMapping(pg, osds)) removeFull.push(pg);
  }
  return { set, remove, removeFull };
}

/** Whether an operator has set the PG's upmap. Kelp itself writes only upmap items. */
export function isPinned({ pgUpmap, pinnedUpmaps }: UpmapTables, pg: PgId): boolean {
  return (pgEntry(pgUpmap, pg) ?? (pinnedUpmaps && pgEntry(pinnedUpmaps, pg))) !== undefined;
}
