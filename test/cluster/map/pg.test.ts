import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId, parsePgId } from "../../../cluster/map/pg-id.ts";
import {
  isSamePgMapping,
  mayMovePgs,
  membersOf,
  type PgMapping,
  pgMappingOf,
} from "../../../cluster/map/pg-interval.ts";
import { formatPgState, isInState, PG_STATES, pgState } from "../../../cluster/map/pg-state.ts";
import {
  dropSharedInnerMaps,
  pgEntries,
  pgEntry,
  pgTable,
  updateNestedMap,
  updatePgTable,
} from "../../../cluster/map/pg-table.ts";
import type { PoolSettings } from "../../../cluster/map/pool-info.ts";
import { NONE } from "../../../crush/map/types.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";
import { osdIds } from "./placement-fixture.ts";
import { applyStep, EDIT_NAMES, startMap } from "./random-edits.ts";

describe("PG ID formatting", () => {
  test.each([
    [{ pool: poolId(1), seed: 0x2f }, "1.2f"],
    [{ pool: poolId(0), seed: 0 }, "0.0"],
    [{ pool: poolId(12), seed: 0xffffffff }, "12.ffffffff"],
  ])("%j is %s", (pg, text) => {
    expect(formatPgId(pg)).toBe(text);
    expect(parsePgId(text)).toEqual(pg);
  });

  test.each(["", "1", "1.", ".1", "1.0x2", "1.02", "01.2", "-1.2", "1.2F", "1.100000000", "1.2 "])(
    "rejects %j",
    (text) => {
      expect(parsePgId(text)).toBeUndefined();
    },
  );

  test("rejects a pool ID beyond the safe integers", () => {
    expect(parsePgId("9007199254740992.0")).toBeUndefined();
  });

  test("round-trips", async () => {
    const pgs = fc.record({ pool: fc.nat().map(poolId), seed: fc.nat({ max: 0xffffffff }) });
    await fc.assert(
      fc.property(pgs, (pg) => {
        expect(parsePgId(formatPgId(pg))).toEqual(pg);
      }),
    );
  });
});

describe("PG states", () => {
  test.each([
    [pgState(), "unknown"],
    [pgState("active"), "active"],
    [pgState("clean", "active"), "active+clean"],
    [
      pgState("active", "undersized", "degraded", "remapped"),
      "active+degraded+undersized+remapped",
    ],
    [pgState("active", "active"), "active"],
    [pgState("deleting"), "deleting"],
  ])("%i is shown as %s", (state, text) => {
    expect(formatPgState(state)).toBe(text);
  });

  test("a state contains exactly the given names", () => {
    const state = pgState("active", "scrubbing", "deep");
    expect(PG_STATES.filter((name) => isInState(state, name))).toEqual([
      "active",
      "scrubbing",
      "deep",
    ]);
  });

  test("every state has its own positive bit", () => {
    const bits = PG_STATES.map((name) => pgState(name));
    expect(new Set(bits).size).toBe(PG_STATES.length);
    expect(pgState(...PG_STATES)).toBe(bits.reduce((sum, bit) => sum + bit, 0));
    expect(Math.min(...bits)).toBeGreaterThan(0);
  });

  // The bits are part of the wire format.
  test("state bits never change", () => {
    const names = ["creating", "active", "clean", "down", "deleting"] as const;
    expect(names.map((name) => pgState(name))).toEqual([1, 8, 32, 131_072, 134_217_728]);
  });
});

const pgs = fc.record({ pool: fc.nat({ max: 2 }).map(poolId), seed: fc.nat({ max: 3 }) });
const changes = fc.array(fc.tuple(pgs, fc.option(fc.nat(), { nil: undefined })));

describe("a PG table", () => {
  test("behaves like a map keyed by PG ID, and is never mutated", async () => {
    await fc.assert(
      fc.property(fc.array(changes, { maxLength: 4 }), (rounds) => {
        let table = pgTable<number>();
        const model = new Map<string, number>();
        for (const round of rounds) {
          const before = JSON.stringify([...pgEntries(table)]);
          const changed = updatePgTable(table, round);
          expect(JSON.stringify([...pgEntries(table)])).toBe(before);
          table = changed;
          for (const [pg, value] of round) {
            if (value === undefined) model.delete(formatPgId(pg));
            else model.set(formatPgId(pg), value);
          }
        }
        const entries = [...pgEntries(table)].map(([pg, value]) => [formatPgId(pg), value]);
        expect(entries.sort()).toEqual([...model].sort());
        for (const pool of [0, 1, 2]) {
          const pg: PgId = { pool: poolId(pool), seed: 1 };
          expect(pgEntry(table, pg)).toBe(model.get(formatPgId(pg)));
        }
      }),
    );
  });
});

const NESTED = new Map([
  ["a", new Map([[1, "x"]])],
  ["b", new Map([[2, "y"]])],
]);

test("updating a nested map returns a copy", () => {
  const result = updateNestedMap(NESTED, [
    ["a", 3, "z"],
    ["c", 4, "w"],
  ]);
  expect([...result].map(([key, inner]) => [key, Object.fromEntries(inner)])).toEqual([
    ["a", { 1: "x", 3: "z" }],
    ["b", { 2: "y" }],
    ["c", { 4: "w" }],
  ]);
  expect(NESTED.get("a")?.size).toBe(1);
});

test("empty inner maps are omitted", () => {
  const result = updateNestedMap(NESTED, [
    ["a", 1, undefined],
    ["c", 1, undefined],
  ]);
  expect([...result.keys()]).toEqual(["b"]);
});

test("the last change to a key wins", () => {
  const result = updateNestedMap(NESTED, [
    ["b", 2, undefined],
    ["b", 2, "again"],
  ]);
  expect(result.get("b")).toEqual(new Map([[2, "again"]]));
});

test("untouched inner maps are shared", () => {
  expect(updateNestedMap(NESTED, [["a", 5, "v"]]).get("b")).toBe(NESTED.get("b"));
});

test("dropSharedInnerMaps keeps only the inner maps that differ", () => {
  const changed = updateNestedMap(NESTED, [["a", 5, "v"]]);
  const only = (map: typeof changed) => new Map([...map].filter(([outer]) => outer === "a"));
  expect(dropSharedInnerMaps(NESTED, changed)).toEqual([only(NESTED), only(changed)]);
  expect(dropSharedInnerMaps(NESTED, NESTED)).toEqual([new Map(), new Map()]);
  const shrunk = updateNestedMap(NESTED, [["a", 1, undefined]]);
  expect(dropSharedInnerMaps(NESTED, shrunk)).toEqual([only(NESTED), new Map()]);
});

const PG: PgId = { pool: poolId(1), seed: 3 };
const MAP = buildOsdMap({ racks: 1, hosts: 5, osds: 1 }, { pools: [{ pgNum: 8 }] });
const MEMBERS = membersOf((pgMappingOf(MAP, PG) as PgMapping).up);

function withOsd(map: OsdMap, osd: OsdId, given: Partial<OsdInfo>): OsdMap {
  const info = { ...(map.osds.get(osd) as OsdInfo), ...given };
  return { ...map, osds: new Map(map.osds).set(osd, info) };
}

describe("an interval", () => {
  const [primary = osdId(0), replica = osdId(0)] = MEMBERS;
  const outsider = [...MAP.osds.keys()].find((osd) => !MEMBERS.includes(osd)) ?? osdId(0);
  const settings = MAP.poolSettings.get(PG.pool) as PoolSettings;

  const continues = (after: OsdMap) =>
    isSamePgMapping(pgMappingOf(MAP, PG), pgMappingOf(after, PG));

  test("continues when an unrelated OSD restarts or a member's up_thru changes", () => {
    expect(continues(withOsd(MAP, outsider, { upFrom: epoch(9) }))).toBe(true);
    expect(continues(withOsd(MAP, primary, { upThru: epoch(9) }))).toBe(true);
  });

  test.each<[string, Partial<OsdMap>]>([
    ["a member restarts (invariant C5)", withOsd(MAP, replica, { upFrom: epoch(9) })],
    ["a member is down", withOsd(MAP, replica, { up: false })],
    ["pg_temp changes the acting set", { pgTemp: pgTable([[PG, [replica, outsider]]]) }],
    ["the primary changes", { primaryTemp: pgTable([[PG, replica]]) }],
    ["min_size changes", { poolSettings: new Map([[PG.pool, { ...settings, minSize: 1 }]]) }],
  ])("ends when %s", (_, change) => {
    expect(continues({ ...MAP, ...change })).toBe(false);
  });
});

test("a nonexistent PG has no mapping", () => {
  expect(pgMappingOf(MAP, { ...PG, seed: 8 })).toBeUndefined();
  expect(pgMappingOf(MAP, { ...PG, pool: poolId(2) })).toBeUndefined();
  expect(isSamePgMapping(undefined, undefined)).toBe(true);
  expect(isSamePgMapping(pgMappingOf(MAP, PG), undefined)).toBe(false);
});

test("membersOf skips holes", () => {
  expect(membersOf({ osds: [osdId(4), NONE as never, osdId(2)], primary: osdId(4) })).toEqual(
    osdIds([4, 2]),
  );
});

test("no mapping changes if mayMovePgs is false", async () => {
  const step = fc.record({ edit: fc.constantFrom(...EDIT_NAMES), seed: fc.nat() });
  let unmovedCount = 0;
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 6 }), (steps) => {
      let map = startMap();
      for (const each of steps) {
        const after = applyStep(map, each);
        const isUnmoved = !mayMovePgs(map, after);
        if (isUnmoved) unmovedCount += 1;
        for (const [pool, { pgNum }] of isUnmoved ? map.pools : []) {
          for (let pgSeed = 0; pgSeed < pgNum; pgSeed++) {
            const pg = { pool, seed: pgSeed };
            expect(isSamePgMapping(pgMappingOf(map, pg), pgMappingOf(after, pg))).toBe(true);
          }
        }
        map = after;
      }
    }),
  );
  expect(unmovedCount).toBeGreaterThan(10);
});
