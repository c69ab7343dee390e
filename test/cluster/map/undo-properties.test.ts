/**
 * Compares undo after random histories with a reference model that restores the old map entries.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import {
  computeDigest,
  diffMaps,
  mapEntries,
  mapFromEntries,
} from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { SECTIONS } from "../../../cluster/map/osd-map-sections.ts";
import type { MapEntry } from "../../../cluster/map/section.ts";
import {
  selectUndoEntries,
  type UndoEntries,
  undo,
  undoEntries,
} from "../../../cluster/map/undo.ts";
import { validateMap } from "../../../cluster/map/validate.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import {
  applyStep,
  CONFIG_EDITS,
  LIFECYCLE_EDITS,
  STATE_EDITS,
  type Step,
  startMap,
} from "./random-edits.ts";

const UNDOABLE_SECTIONS = new Set(
  SECTIONS.filter(({ isUndoable }) => isUndoable).map(({ id }) => id),
);

const [UPMAP, UPMAP_ITEMS] = [8, 9];
const NOTHING = new Uint8Array();

function stepsOf(edits: object): fc.Arbitrary<Step> {
  return fc.record({ edit: fc.constantFrom(...Object.keys(edits)), seed: fc.nat() });
}

const configStep = stepsOf(CONFIG_EDITS);
const historyStep = stepsOf({ ...CONFIG_EDITS, ...STATE_EDITS, ...LIFECYCLE_EDITS });
const history = fc.array(historyStep, { maxLength: 10, size: "max" });

/** Skips a step that would make the map invalid. */
function next(map: OsdMap, step: Step): OsdMap {
  const pending = applyStep(map, step);
  return validateMap(pending).length > 0 ? map : (diffMaps(map, pending)?.map ?? map);
}

function after(map: OsdMap, steps: readonly Step[]): OsdMap {
  return steps.reduce(next, map);
}

/** The undo entries of the change, round-tripped through their codec. */
function undoEntriesBetween(before: OsdMap, changed: OsdMap): UndoEntries {
  const changes = diffMaps(before, { ...changed, epoch: before.epoch })?.changes ?? [];
  return decode(undoEntries, encode(undoEntries, selectUndoEntries(changes)));
}

type Entries = ReadonlyMap<string, MapEntry>;

function entriesByKey(map: OsdMap, isIncluded: (section: number) => boolean = () => true): Entries {
  const entries = [...mapEntries(map)].filter(({ section }) => isIncluded(section));
  return new Map(entries.map((entry) => [keyOf(entry), entry]));
}

function keyOf({ section, key }: Pick<MapEntry, "section" | "key">): string {
  return `${section}:${Buffer.from(key).toString("hex")}`;
}

function mappingsOf(map: OsdMap): string[] {
  const placement = placementOf(map);
  return [...map.pools].flatMap(([pool, { pgNum }]) =>
    Array.from({ length: pgNum }, (_, seed) => {
      const pg = { pool, seed };
      return JSON.stringify([placement.pgToUpmap(pg), placement.pgToActing(pg)]);
    }),
  );
}

test("undoing a configuration change restores every map entry and every PG mapping", async () => {
  await fc.assert(
    fc.property(history, configStep, (steps, step) => {
      const before = after(startMap(), steps);
      const changed = next(before, step);
      const result = undo(changed, undoEntriesBetween(before, changed));
      if (result.type === "rejected") {
        // The old map may have had an upmap to an OSD that was already purged.
        for (const conflict of result.conflicts) expect(conflict).toContain("no longer exists");
        return;
      }
      expect(result.map.epoch).toBe(changed.epoch);
      expect(computeDigest(result.map)).toBe(before.digest);
      expect(mappingsOf(result.map)).toEqual(mappingsOf(before));
    }),
    { numRuns: 120 },
  );
});

test("undo never changes cluster state", async () => {
  await fc.assert(
    fc.property(history, historyStep, history, (steps, step, laterSteps) => {
      const before = after(startMap(), steps);
      const changed = next(before, step);
      const now = after(changed, laterSteps);
      const result = undo(now, undoEntriesBetween(before, changed));
      if (result.type === "rejected") return;
      const isState = (section: number): boolean => !UNDOABLE_SECTIONS.has(section);
      expect(entriesByKey(result.map, isState)).toEqual(entriesByKey(now, isState));
      expect([...result.map.osds.keys()]).toEqual([...result.map.reweights.keys()]);
      expect([...result.map.pools.keys()]).toEqual([...result.map.poolSettings.keys()]);
    }),
    { numRuns: 150 },
  );
});

test("undo is rejected exactly if a map entry has changed since or the result would be invalid", async () => {
  const counts = { rejected: 0, undone: 0 };
  await fc.assert(
    fc.property(history, historyStep, history, (steps, step, laterSteps) => {
      const before = after(startMap(), steps);
      const changed = next(before, step);
      const now = after(changed, laterSteps);
      const edit = undoEntriesBetween(before, changed);
      const result = undo(now, edit);
      const expected = modelUndo(now, edit);
      counts[result.type] += 1;
      expect(result.type).toBe(expected === undefined ? "rejected" : "undone");
      if (result.type === "undone" && expected !== undefined) {
        expect(entriesByKey(result.map)).toEqual(entriesByKey(expected));
        expect(validateMap(result.map)).toEqual([]);
      }
      if (result.type === "rejected") {
        for (const conflict of result.conflicts) expect(conflict).toMatch(/^[a-zA-Z].* .*[^ ]$/);
        expect(result.conflicts).not.toEqual([]);
      }
    }),
    { numRuns: 500 },
  );
  expect(Math.min(counts.rejected, counts.undone)).toBeGreaterThan(10);
});

/** The reference model: restores the old map entries, or returns undefined on a conflict. */
function modelUndo(now: OsdMap, edit: UndoEntries): OsdMap | undefined {
  const entries = new Map(entriesByKey(now));
  const isSame = (left: Uint8Array | undefined, right: Uint8Array | undefined): boolean =>
    JSON.stringify(left) === JSON.stringify(right);
  for (const { section, key, before, after: written } of edit) {
    const name = keyOf({ section, key });
    if (!isSame(entries.get(name)?.value, written)) return undefined;
    if (before === undefined) entries.delete(name);
    else entries.set(name, { section, key, value: before });
  }
  const map = mapFromEntries(now.epoch, [...entries.values()]);
  return validateMap(map).length > 0 || hasMissingTarget(map, edit) ? undefined : map;
}

/** Whether a restored upmap targets a nonexistent OSD. */
function hasMissingTarget({ osds }: OsdMap, edit: UndoEntries): boolean {
  const back = edit.flatMap(({ section, before = NOTHING }) => targetsOf(section, before));
  return back.some((osd) => !osds.has(osdId(osd)));
}

/** Both kinds of upmap are lists of 32-bit IDs. In items, every second ID is a target. */
function targetsOf(section: number, value: Uint8Array): number[] {
  const view = new DataView(value.buffer, value.byteOffset, value.byteLength);
  const ids: number[] = [];
  if (section !== UPMAP && section !== UPMAP_ITEMS) return ids;
  const [first, step] = section === UPMAP ? [4, 4] : [8, 8];
  for (let at = first; at < value.byteLength; at += step) ids.push(view.getUint32(at, true));
  return ids;
}
