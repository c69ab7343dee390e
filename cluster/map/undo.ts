/**
 * Undo of an epoch. It reverts configuration, never cluster state (invariant C8).
 *
 * An epoch's undo entries hold the old and new values of the configuration entries that it changed
 * (see section.ts). An undo is a new edit of the current map. It is rejected if one of those
 * entries has changed since, or if the result would be inconsistent with the existing OSDs and
 * pools.
 */
import { equalBytes } from "../base/bytes.ts";
import { type Epoch, epoch, type OsdId } from "../base/ids.ts";
import { bytes, list, optional, record, type TypeOf, u8 } from "../wire/codec.ts";
import { MAX_ENTRY_COUNT, sectionOf, withEntries } from "./incremental.ts";
import type { OsdMap } from "./osd-map.ts";
import { OWNED_SECTIONS, REWEIGHTS_ID, UPMAP_ITEMS_ID } from "./osd-map-sections.ts";
import { formatPgId, type PgId } from "./pg-id.ts";
import { pgEntries, pgEntry } from "./pg-table.ts";
import type { EntryChange } from "./section.ts";
import { validateMap } from "./validate.ts";

const undoEntry = record({
  section: u8,
  key: bytes,
  before: optional(bytes),
  after: optional(bytes),
});
export const undoEntries = list(undoEntry, { max: MAX_ENTRY_COUNT });
export type UndoEntries = TypeOf<typeof undoEntries>;

export function selectUndoEntries(changes: readonly EntryChange[]): UndoEntries {
  return changes.filter(({ section }) => sectionOf(section).isUndoable);
}

/** The description of an undo in the map history. `parseUndoneEpoch` reads it back. */
export function describeUndo(undone: Epoch): string {
  return `undid epoch ${undone}`;
}

/** Returns undefined unless the description is that of an undo. */
export function parseUndoneEpoch(description: string): Epoch | undefined {
  const digits = /^undid epoch (\d{1,15})$/.exec(description)?.[1];
  return digits === undefined ? undefined : epoch(Number(digits));
}

/**
 * Whether the entries could be undone, if nothing had changed since. The settings of an OSD or a
 * pool are added or removed only when the OSD or pool is created or deleted, which cannot be
 * undone.
 */
export function isReversible(entries: UndoEntries): boolean {
  const isLifecycleChange = ({ section, before, after }: UndoEntries[number]): boolean =>
    OWNED_SECTIONS.includes(section) && (before === undefined || after === undefined);
  return entries.length > 0 && !entries.some(isLifecycleChange);
}

/** Whether the entries only reweight OSDs or mark them in or out, with the upmaps planned for that. */
export function isReweighting(entries: UndoEntries): boolean {
  const changes = entries.filter(({ section }) => section !== UPMAP_ITEMS_ID);
  return isReversible(changes) && changes.every(({ section }) => section === REWEIGHTS_ID);
}

export type UndoResult =
  | { readonly type: "undone"; readonly map: OsdMap }
  /** One message per conflict. */
  | { readonly type: "rejected"; readonly conflicts: readonly string[] };

/** Restores the old values in `map`. The result is unpublished, so it keeps the epoch of `map`. */
export function undo(map: OsdMap, entries: UndoEntries): UndoResult {
  const conflicts: string[] = [];
  for (const { section: id, key, after } of entries) {
    const section = sectionOf(id);
    if (isSame(section.valueOf(map, key), after)) continue;
    const subject = `${section.name} ${section.describe(key)}`.trimEnd();
    conflicts.push(`${subject} has changed since`);
  }
  if (conflicts.length > 0) return { type: "rejected", conflicts };
  const before = entries.map(({ section, key, before: value }) => ({ section, key, value }));
  const undone = withEntries(map, before);
  const problems = [...validateMap(undone), ...findMissingTargets(map, undone)];
  if (problems.length > 0) return { type: "rejected", conflicts: problems };
  return { type: "undone", map: undone };
}

/** A restored upmap must not target an OSD that has been purged since. */
function* findMissingTargets(map: OsdMap, undone: OsdMap): Generator<string> {
  for (const [pg, osds] of pgEntries(undone.pgUpmap)) {
    if (pgEntry(map.pgUpmap, pg) === osds) continue;
    for (const osd of osds) if (!map.osds.has(osd)) yield describeMissingTarget(pg, osd);
  }
  for (const [pg, pairs] of pgEntries(undone.pgUpmapItems)) {
    if (pgEntry(map.pgUpmapItems, pg) === pairs) continue;
    for (const { to } of pairs) if (!map.osds.has(to)) yield describeMissingTarget(pg, to);
  }
}

function describeMissingTarget(pg: PgId, osd: OsdId): string {
  return `PG ${formatPgId(pg)} would be mapped to osd.${osd}, which no longer exists`;
}

export function isSame(left: Uint8Array | undefined, right: Uint8Array | undefined): boolean {
  if (left === undefined || right === undefined) return left === right;
  return equalBytes(left, right);
}
