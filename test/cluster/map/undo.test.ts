import { expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { diffMaps } from "../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgTable, updatePgTable } from "../../../cluster/map/pg-table.ts";
import { selectUndoEntries, type UndoEntries, undo } from "../../../cluster/map/undo.ts";
import { addBucket, reweightItem } from "../../../crush/map/builder.ts";
import { buildOsdMap, published } from "./osd-map-fixture.ts";

const TREE = { racks: 1, hosts: 4, osds: 2 };
const POOL = poolId(1);
const map = buildOsdMap(TREE, { pools: [{ pgNum: 8 }] });

interface Change {
  readonly after: OsdMap;
  readonly undoEntries: UndoEntries;
}

function publishChange(before: OsdMap, change: (map: OsdMap) => OsdMap): Change {
  const edit = diffMaps(before, change(before));
  return { after: edit?.map ?? before, undoEntries: selectUndoEntries(edit?.changes ?? []) };
}

const out =
  (id: number, weight = 0) =>
  (from: OsdMap): OsdMap => ({
    ...from,
    reweights: new Map(from.reweights).set(osdId(id), { ...DEFAULT_REWEIGHT, weight }),
  });

const down =
  (id: number) =>
  (from: OsdMap): OsdMap => ({
    ...from,
    osds: new Map(from.osds).set(osdId(id), { ...NEW_OSD, downAt: epoch(2) }),
  });

const purged =
  (id: number) =>
  (from: OsdMap): OsdMap => {
    const [osds, reweights] = [new Map(from.osds), new Map(from.reweights)];
    osds.delete(osdId(id));
    reweights.delete(osdId(id));
    return { ...from, osds, reweights };
  };

const created =
  (id: number) =>
  (from: OsdMap): OsdMap => ({
    ...from,
    osds: new Map(from.osds).set(osdId(id), NEW_OSD),
    reweights: new Map(from.reweights).set(osdId(id), DEFAULT_REWEIGHT),
  });

const poolDeleted = (from: OsdMap): OsdMap => ({
  ...from,
  pools: new Map(),
  poolSettings: new Map(),
  pgUpmapItems: new Map(),
});

const renamed = (from: OsdMap): OsdMap => {
  const settings = from.poolSettings.get(POOL);
  if (settings === undefined) return from;
  return { ...from, poolSettings: new Map([[POOL, { ...settings, name: "other" }]]) };
};

const upmapped = (from: OsdMap): OsdMap => ({
  ...from,
  pgUpmapItems: pgTable([[{ pool: POOL, seed: 5 }, [{ from: osdId(0), to: osdId(7) }]]]),
});

function conflictsOf(now: OsdMap, undoEntries: UndoEntries): readonly string[] {
  const result = undo(now, undoEntries);
  return result.type === "rejected" ? result.conflicts : [];
}

test("undo records contain configuration but no cluster state", () => {
  const { undoEntries } = publishChange(map, (from) => down(3)(out(3)(from)));
  expect(undoEntries.map(({ section }) => section)).toEqual([2]);
  expect(publishChange(map, down(3)).undoEntries).toEqual([]);
});

test("undo reverts configuration and keeps state changes from the same and later epochs", () => {
  const { after, undoEntries } = publishChange(map, (from) => down(3)(out(3)(from)));
  const now = published(after, down(4)(after));
  const result = undo(now, undoEntries);
  expect(result).toEqual({ type: "undone", map: { ...now, reweights: map.reweights } });
});

test("an empty undo record changes nothing", () => {
  expect(undo(map, [])).toEqual({ type: "undone", map });
});

test("unrelated later changes are kept", () => {
  const { after, undoEntries } = publishChange(map, out(3));
  const now = published(after, out(4, 0x8000)(after));
  const result = undo(now, undoEntries);
  const reweights = new Map(map.reweights).set(osdId(4), { ...DEFAULT_REWEIGHT, weight: 0x8000 });
  expect(result).toEqual({ type: "undone", map: { ...now, reweights } });
});

test("an epoch cannot be undone twice", () => {
  const { after, undoEntries } = publishChange(map, out(3));
  const result = undo(after, undoEntries);
  const back = result.type === "undone" ? published(after, result.map) : after;
  expect(conflictsOf(back, undoEntries)).toEqual(["weight of osd 3 has changed since"]);
});

test("an undo can itself be undone", () => {
  const { after, undoEntries } = publishChange(map, out(3));
  const result = undo(after, undoEntries);
  const again = publishChange(after, () => (result.type === "undone" ? result.map : after));
  const twice = undo(again.after, again.undoEntries);
  expect(twice.type === "undone" && twice.map.reweights).toEqual(after.reweights);
});

test.each<[string, (map: OsdMap) => OsdMap, (map: OsdMap) => OsdMap, string[]]>([
  [
    "a reweight that was changed again",
    out(3),
    out(3, 0x8000),
    ["weight of osd 3 has changed since"],
  ],
  ["the creation of an OSD", created(9), (now) => now, ["osd.9 has no reweight"]],
  ["the purge of an OSD", purged(3), (now) => now, ["reweight for nonexistent osd.3"]],
  [
    "the deletion of a pool",
    poolDeleted,
    (now) => now,
    ["settings for nonexistent pool 1", "upmap for nonexistent PG 1.5"],
  ],
  ["a rename of a deleted pool", renamed, poolDeleted, ["settings of pool 1 has changed since"]],
  [
    "the removal of an upmap to a purged OSD",
    (from) => ({ ...from, pgUpmapItems: new Map() }),
    purged(7),
    ["PG 1.5 would be mapped to osd.7, which no longer exists"],
  ],
  [
    "an added bucket whose parent has changed",
    (from) => ({
      ...from,
      crush: addBucket(from.crush, { name: "new", type: "host", parent: "rack0" }),
    }),
    (now) => ({ ...now, crush: reweightItem(now.crush, { item: "osd.0", weight: 0x8000 }) }),
    ["CRUSH bucket -5 has changed since"],
  ],
])("cannot undo %s", (_, change, laterChange, conflicts) => {
  const start = published(map, upmapped(map));
  const { after, undoEntries } = publishChange(start, change);
  const now = published(after, laterChange(after));
  expect(conflictsOf(now, undoEntries)).toEqual(conflicts);
});

test("cannot undo a pool creation", () => {
  const { pools, poolSettings } = buildOsdMap(TREE, { pools: [{ id: 2, pgNum: 4 }] });
  const { after, undoEntries } = publishChange(map, (from) => ({
    ...from,
    pools: new Map([...from.pools, ...pools]),
    poolSettings: new Map([...from.poolSettings, ...poolSettings]),
    poolIdMax: 2,
  }));
  expect(conflictsOf(after, undoEntries)).toEqual(["pool 2 has no settings"]);
});

test("undoes many map entries at once", () => {
  const entries = Array.from(
    { length: 8 },
    (_, seed) => [{ pool: POOL, seed }, [osdId(1)]] as const,
  );
  const { after, undoEntries } = publishChange(map, (from) => ({
    ...from,
    pgUpmap: updatePgTable(from.pgUpmap, entries),
  }));
  expect(undoEntries).toHaveLength(8);
  const result = undo(after, undoEntries);
  expect(result.type === "undone" && result.map.pgUpmap.size).toBe(0);
});
