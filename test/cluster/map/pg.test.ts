import fc from "fast-check";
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

  test("round-trips", () => {
    const pgs = fc.record({
      pool: fc.nat().map(poolId),
      seed: fc.nat({ max: 0xffffffff }),
    });
    fc.assert(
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
  test("behaves like a map keyed by PG ID, and is never mutated", () => {
    fc.assert(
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

  test("omits pools without entries", () => {
    const pg: PgId = { pool: poolId(1), seed: 0 };
    const table = updatePgTable(pgTable([[pg, "a"]]), [[pg, undefined]]);
    expect(table.size).toBe(0);
  });

  test("shares unchanged pools", () => {
    const [kept, other] = [poolId(1), poolId(2)];
    const table = pgTable([[{ pool: kept, seed: 0 }, "a"]]);
    const changed = updatePgTable(table, [[{ pool: other, seed: 0 }, "b"]]);
    expect(changed.get(kept)).toBe(table.get(kept));
  });
});

const given = new Map([
  ["a", new Map([[1, "x"]])],
  ["b", new Map([[2, "y"]])],
]);

test("updating a nested map returns a copy", () => {
  const result = updateNestedMap(given, [
    ["a", 3, "z"],
    ["c", 4, "w"],
  ]);
  expect(result).toEqual(
    new Map([
      [
        "a",
        new Map([
          [1, "x"],
          [3, "z"],
        ]),
      ],
      ["b", new Map([[2, "y"]])],
      ["c", new Map([[4, "w"]])],
    ]),
  );
  expect(given.get("a")?.size).toBe(1);
});

test("empty inner maps are omitted", () => {
  const result = updateNestedMap(given, [
    ["a", 1, undefined],
    ["c", 1, undefined],
  ]);
  expect([...result.keys()]).toEqual(["b"]);
});

test("the last change to a key wins", () => {
  const result = updateNestedMap(given, [
    ["b", 2, undefined],
    ["b", 2, "again"],
  ]);
  expect(result.get("b")).toEqual(new Map([[2, "again"]]));
});

test("untouched inner maps are shared", () => {
  expect(updateNestedMap(given, [["a", 5, "v"]]).get("b")).toBe(given.get("b"));
});

test("dropSharedInnerMaps keeps only the inner maps that differ", () => {
  const changed = updateNestedMap(given, [["a", 5, "v"]]);
  const only = (map: typeof changed) => new Map([...map].filter(([outer]) => outer === "a"));
  expect(dropSharedInnerMaps(given, changed)).toEqual([only(given), only(changed)]);
  expect(dropSharedInnerMaps(given, given)).toEqual([new Map(), new Map()]);
  const shrunk = updateNestedMap(given, [["a", 1, undefined]]);
  expect(dropSharedInnerMaps(given, shrunk)).toEqual([only(given), new Map()]);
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

  test.each<readonly [string, OsdMap, boolean]>([
    [
      "continues when an unrelated OSD restarts",
      withOsd(MAP, outsider, { upFrom: epoch(9) }),
      true,
    ],
    [
      "continues when a member's up_thru changes",
      withOsd(MAP, primary, { upThru: epoch(9) }),
      true,
    ],
    [
      "ends when a member restarts (invariant C5)",
      withOsd(MAP, replica, { upFrom: epoch(9) }),
      false,
    ],
    ["ends when a member is down", withOsd(MAP, replica, { up: false }), false],
    [
      "ends when pg_temp changes the acting set",
      { ...MAP, pgTemp: updatePgTable(MAP.pgTemp, [[PG, [replica, outsider]]]) },
      false,
    ],
    [
      "ends when the primary changes",
      { ...MAP, primaryTemp: updatePgTable(MAP.primaryTemp, [[PG, replica]]) },
      false,
    ],
    [
      "ends when min_size changes",
      { ...MAP, poolSettings: new Map([[PG.pool, { ...settings, minSize: 1 }]]) },
      false,
    ],
  ])("%s", (_, after, isSame) => {
    expect(isSamePgMapping(pgMappingOf(MAP, PG), pgMappingOf(after, PG))).toBe(isSame);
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

test("no mapping changes if mayMovePgs is false", () => {
  const step = fc.record({ edit: fc.constantFrom(...EDIT_NAMES), seed: fc.nat() });
  let stillCount = 0;
  fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 6 }), (steps) => {
      let map = startMap();
      for (const each of steps) {
        const after = applyStep(map, each);
        const isStill = !mayMovePgs(map, after);
        if (isStill) stillCount += 1;
        for (const [pool, { pgNum }] of isStill ? map.pools : []) {
          for (let pgSeed = 0; pgSeed < pgNum; pgSeed++) {
            const pg = { pool, seed: pgSeed };
            expect(isSamePgMapping(pgMappingOf(map, pg), pgMappingOf(after, pg))).toBe(true);
          }
        }
        map = after;
      }
    }),
  );
  expect(stillCount).toBeGreaterThan(10);
});
