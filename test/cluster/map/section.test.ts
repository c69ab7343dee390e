import { describe, expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { BASELINE } from "../../../cluster/map/features.ts";
import { applyIncremental, computeDigest, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { SECTIONS } from "../../../cluster/map/osd-map-sections.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import {
  byPgTable,
  type EntryTable,
  type KeyChanges,
  mapTable,
  nestedTable,
  section,
  setTable,
  singleTable,
  slotTable,
} from "../../../cluster/map/section.ts";
import { encode, record, str, u32, u53 } from "../../../cluster/wire/codec.ts";
import { NONE } from "../../../crush/map/types.ts";
import { startMap } from "./random-edits.ts";

const blocklist = section({
  id: 77,
  name: "blocked",
  isUndoable: false,
  table: mapTable<string, number>(),
  key: str,
  value: u53,
  read: (map) => map.blocklist,
  write: (map, collection) => ({ ...map, blocklist: collection }),
});

const lastId = section({
  id: 78,
  name: "last id",
  isUndoable: false,
  table: singleTable<number>(),
  key: { encode: () => {}, decode: () => undefined },
  value: u53,
  read: (map) => map.poolIdMax,
  write: (map, poolIdMax) => ({ ...map, poolIdMax }),
  format: () => "formatted",
});

const key = (text: string): Uint8Array => encode(str, text);
const value = (number: number): Uint8Array => encode(u53, number);
const withBlocklist = (...entries: [string, number][]): OsdMap => ({
  ...EMPTY_MAP,
  blocklist: new Map(entries),
});

test("each map entry is encoded as an entry with the section's ID", () => {
  expect([...blocklist.entries(withBlocklist(["a", 1], ["b", 2]))]).toEqual([
    { section: 77, key: key("a"), value: value(1) },
    { section: 77, key: key("b"), value: value(2) },
  ]);
});

test("changes are exactly the added, removed and modified entries", () => {
  const before = withBlocklist(["same", 1], ["other", 2], ["gone", 3]);
  const after = withBlocklist(["same", 1], ["other", 5], ["new", 4]);
  expect([...blocklist.changes(before, after)]).toEqual([
    { section: 77, key: key("other"), before: value(2), after: value(5) },
    { section: 77, key: key("new"), before: undefined, after: value(4) },
    { section: 77, key: key("gone"), before: value(3), after: undefined },
  ]);
  expect([...blocklist.changes(before, { ...before, epoch: epoch(9) })]).toEqual([]);
});

test("applying entries returns a copy", () => {
  const before = withBlocklist(["a", 1], ["b", 2]);
  const after = blocklist.apply(before, [
    { key: key("a"), value: undefined },
    { key: key("c"), value: value(3) },
  ]);
  expect(after).toEqual(withBlocklist(["b", 2], ["c", 3]));
  expect(before).toEqual(withBlocklist(["a", 1], ["b", 2]));
});

test("an entry is found by its key", () => {
  expect(blocklist.valueOf(withBlocklist(["a", 1]), key("a"))).toEqual(value(1));
  expect(blocklist.valueOf(withBlocklist(["a", 1]), key("b"))).toBeUndefined();
});

test.each([
  ["a key", { key: Uint8Array.of(1), value: value(1) }],
  ["the key of a deletion", { key: Uint8Array.of(1) }],
  ["a value", { key: key("a"), value: Uint8Array.of(1) }],
  ["bytes after the value", { key: key("a"), value: Uint8Array.of(...value(1), 0) }],
])("rejects invalid bytes in %s", (_, entry) => {
  expect(() => blocklist.apply(EMPTY_MAP, [entry])).toThrow(
    expect.objectContaining({ name: "CodecError" }),
  );
});

test("a required value can be replaced but not deleted", () => {
  const none = new Uint8Array();
  expect(lastId.apply(EMPTY_MAP, [{ key: none, value: value(6) }]).poolIdMax).toBe(6);
  expect(() => lastId.apply(EMPTY_MAP, [{ key: none }])).toThrow("last id cannot be deleted");
});

test("keys use the section's formatter, or String by default", () => {
  expect(blocklist.describe(key("10.0.0.1:0"))).toBe("10.0.0.1:0");
  expect(lastId.describe(new Uint8Array())).toBe("formatted");
});

interface Case<C, K, V> {
  readonly table: EntryTable<C, K, V>;
  readonly collection: C;
  readonly changes: KeyChanges<K, V>;
  readonly changed: C;
}

const pg = (seed: number) => ({ pool: poolId(1), seed });

const CASES = {
  "a map": {
    table: mapTable<number, string>(),
    collection: new Map([
      [1, "a"],
      [2, "b"],
    ]),
    changes: [
      [1, undefined],
      [2, "c"],
      [3, "d"],
    ],
    changed: new Map([
      [2, "c"],
      [3, "d"],
    ]),
  } satisfies Case<ReadonlyMap<number, string>, number, string>,
  "a set": {
    table: setTable<string>(),
    collection: new Set(["a", "b"]),
    changes: [
      ["a", undefined],
      ["c", true],
    ],
    changed: new Set(["b", "c"]),
  } satisfies Case<ReadonlySet<string>, string, true>,
  "a table by PG": {
    table: byPgTable<string>(),
    collection: pgTable([
      [pg(0), "a"],
      [pg(1), "b"],
    ]),
    changes: [
      [pg(0), undefined],
      [pg(2), "c"],
    ],
    changed: pgTable([
      [pg(1), "b"],
      [pg(2), "c"],
    ]),
  },
  slots: {
    table: slotTable<string>(),
    collection: ["a", undefined, "b"],
    changes: [
      [0, undefined],
      [4, "c"],
    ],
    changed: [undefined, undefined, "b", undefined, "c"],
  },
  "nested maps": {
    table: nestedTable<string>(),
    collection: new Map([[1, new Map([[-1, "a"]])]]),
    changes: [
      [{ outer: 1, inner: -1 }, undefined],
      [{ outer: 2, inner: -3 }, "b"],
    ],
    changed: new Map([[2, new Map([[-3, "b"]])]]),
  },
  "a single value": {
    table: singleTable<string>(),
    collection: "a",
    changes: [[undefined, "b"]],
    changed: "b",
  },
};

describe.each(Object.entries(CASES))("%s", (_, given) => {
  const { table, collection, changes, changed } = given as unknown as Case<
    unknown,
    unknown,
    unknown
  >;

  test("with() returns a changed copy", () => {
    const before = [...table.entries(collection)];
    expect(table.with(collection, changes)).toEqual(changed);
    expect([...table.entries(collection)]).toEqual(before);
  });

  test("get() finds existing keys and not deleted ones", () => {
    for (const [key, value] of table.entries(changed)) expect(table.get(changed, key)).toBe(value);
    for (const [key, value] of changes) expect(table.get(changed, key)).toBe(value);
  });

  test("can be rebuilt from its entries", () => {
    const empty = table.with(
      collection,
      table.isRequired ? [] : [...table.entries(collection)].map(([key]) => [key, undefined]),
    );
    const all = [...table.entries(changed)];
    expect([...table.entries(table.with(empty, all))]).toEqual(all);
  });
});

test("only a single value cannot be deleted", () => {
  const required = Object.entries(CASES).filter(([, { table }]) => table.isRequired);
  expect(required.map(([name]) => name)).toEqual(["a single value"]);
  expect(() => singleTable<string>().with("a", [[undefined, undefined]])).toThrow(
    "cannot be deleted",
  );
});

describe("the sections of the OSD map", () => {
  // Section IDs are part of the disk format.
  test("section IDs and their undoable flags never change", () => {
    expect(SECTIONS.filter(({ isUndoable }) => isUndoable).map(({ id }) => id)).toEqual([
      2, 4, 6, 7, 8, 9, 28, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41,
    ]);
    expect(SECTIONS.filter(({ isUndoable }) => !isUndoable).map(({ id }) => id)).toEqual([
      14, 15, 1, 27, 3, 20, 23, 24, 25, 29, 30, 5, 10, 11, 12, 21, 22, 13,
    ]);
  });

  test("every field of the map and of its CRUSH map is in a section", () => {
    const pg = { pool: poolId(1), seed: 3 };
    const map: OsdMap = {
      ...startMap(),
      features: new Set(BASELINE.slice(0, 5)),
      flags: new Set(["pause"]),
      maintenance: new Set(["h0"]),
      pgUpmap: pgTable([[pg, [osdId(1)]]]),
      pgUpmapItems: pgTable([[pg, [{ from: osdId(1), to: osdId(2) }]]]),
      pgTemp: pgTable([[pg, [osdId(1), NONE]]]),
      primaryTemp: pgTable([[pg, osdId(1)]]),
      creating: pgTable([[pg, epoch(1)]]),
      erasureProfiles: new Map([[pg.pool, { k: 2, m: 1 }]]),
      pinnedPools: new Set([pg.pool]),
      automaticPools: new Map([[pg.pool, true]]),
      checkedLostPgs: pgTable([[pg, { epoch: epoch(1), pgNum: 8 }]]),
      lostPgs: pgTable([[pg, { epoch: epoch(1), pgNum: 4 }]]),
      poolScaling: new Map([[pg.pool, { pgNumTarget: 64, autoscale: false }]]),
      blocklist: new Map([["10.0.0.1:0", 5]]),
    };
    // The digest covers the encoding of every entry, which older builds must be able to read.
    expect(computeDigest(map)).toBe(15_797_187_671_394_151_113n);
    Object.assign(map, { pinnedUpmaps: pgTable([[pg, true]]) });
    Object.assign(map, { slowOsds: new Set([osdId(1)]) });
    Object.assign(map, { rebuiltOsds: new Set([osdId(1)]) });
    const removablePools = new Map([[pg.pool, "closed"]]);
    Object.assign(map, {
      plan: { epoch: 1, state: "paused", objectPool: pg.pool, removablePools },
    });
    for (const name of Object.keys(map) as (keyof OsdMap)[]) {
      if (name === "epoch" || name === "digest" || name === "crush") continue;
      const other = { ...map, [name]: EMPTY_MAP[name] };
      if (name === "ratios") Object.assign(other, { ratios: { ...map.ratios, full: 0.99 } });
      expect([name, changedSections(map, other).length]).toEqual([name, 1]);
    }
    for (const name of Object.keys(map.crush) as (keyof OsdMap["crush"])[]) {
      const chooseArgs = new Map([[1, new Map([[-1, { weightSets: [], ids: [] }]])]]);
      const others = { tunables: { ...map.crush.tunables, chooseTotalTries: 1 }, chooseArgs };
      const crush = { ...map.crush, [name]: { ...EMPTY_MAP.crush, ...others }[name] };
      expect([name, changedSections(map, { ...map, crush }).length > 0]).toEqual([name, true]);
    }
  });

  function changedSections(before: OsdMap, after: OsdMap): string[] {
    const changed = SECTIONS.filter((section) => [...section.changes(before, after)].length > 0);
    return changed.map(({ name }) => name);
  }

  const slotKey = record({ slot: u32 });
  const longEntry = encode(record({ count: u32 }), { count: 65 });

  test.each<[string, number, Uint8Array, Uint8Array | undefined]>([
    ["an oversized OSD ID", 2, encode(u32, 2 ** 20), new Uint8Array(8)],
    ["an oversized bucket slot", 32, encode(slotKey, { slot: 2 ** 32 - 1 }), undefined],
    ["an oversized rule ID", 33, encode(u32, 256), undefined],
    ["an unknown flag", 6, Uint8Array.of(200), new Uint8Array()],
    ["an oversized OSD list", 8, new Uint8Array(12), longEntry],
    ["deleting the last pool ID", 5, new Uint8Array(), undefined],
    ["deleting the full ratios", 7, new Uint8Array(), undefined],
    ["deleting the tunables", 41, new Uint8Array(), undefined],
    ["a key in a keyless section", 5, encode(u32, 1), encode(u53, 1)],
  ])("rejects %s", (_, section, key, value) => {
    expect(() => applyIncremental(EMPTY_MAP, [{ section, key, value }])).toThrow(
      expect.objectContaining({ name: "CodecError" }),
    );
  });

  test.each<[string, (map: OsdMap) => OsdMap, string]>([
    ["an OSD", (map) => ({ ...map, osds: new Map([...map.osds].slice(1)) }), "osd 0"],
    [
      "an OSD's weight",
      (map) => ({ ...map, reweights: new Map([...map.reweights].slice(1)) }),
      "weight of osd 0",
    ],
    ["a flag", (map) => ({ ...map, flags: new Set(["noout"]) }), "flag noout"],
    ["the last pool id", (map) => ({ ...map, poolIdMax: 9 }), "last pool id "],
    [
      "an upmap",
      (map) => ({ ...map, pgUpmap: pgTable([[{ pool: poolId(1), seed: 10 }, [osdId(1)]]]) }),
      "upmap of PG 1.a",
    ],
    [
      "a bucket",
      (map) => ({
        ...map,
        crush: { ...map.crush, buckets: [undefined, ...map.crush.buckets.slice(1)] },
      }),
      "CRUSH bucket -1",
    ],
    [
      "a weight set",
      (map) => {
        const args = new Map([[-3, { weightSets: [], ids: [] }]]);
        return { ...map, crush: { ...map.crush, chooseArgs: new Map([[1, args]]) } };
      },
      "CRUSH weight set 1 of bucket -3",
    ],
  ])("describes the entry of %s", (_, change, expected) => {
    const map = startMap();
    const described = SECTIONS.flatMap((section) =>
      [...section.changes(map, change(map))].map(
        ({ key }) => `${section.name} ${section.describe(key)}`,
      ),
    );
    expect(described).toEqual([expected]);
  });
});
