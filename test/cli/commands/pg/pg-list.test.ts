import { describe, expect, test } from "vitest";
import {
  buildPgFilter,
  formatPgs,
  type PgFilterFlags,
  toPgJson,
} from "../../../../cli/commands/pg/pg.ts";
import {
  formatInconsistencies,
  formatPgQuery,
  type PgDescription,
} from "../../../../cli/commands/pg/pg-primary.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import type { PgRow } from "../../../../cluster/message/query.ts";
import { NONE } from "../../../../crush/map/types.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";

const ROW: PgRow = {
  pg: { pool: poolId(1), seed: 0x2f },
  state: pgState("active", "clean"),
  up: [1, 2, 3],
  upPrimary: 1,
  acting: [1, 2, 3],
  actingPrimary: 1,
  objects: 1234,
  bytes: 5 * 2 ** 30,
  degraded: 0,
  misplaced: 0,
  unfound: 0,
  scrubErrors: 0,
  reportEpoch: epoch(9),
  sequence: 1,
  lastClean: epoch(9),
  troubleMs: {},
};

test("formats PGs with their OSD sets and states", () => {
  const rows: PgRow[] = [
    ROW,
    {
      ...ROW,
      state: pgState("active", "undersized", "degraded"),
      up: [NONE, 2, 3],
      upPrimary: 2,
      actingPrimary: 3,
      degraded: 17,
      unfound: 2,
      troubleMs: { unclean: 125_000 },
    },
    { ...ROW, state: 0, up: [], acting: [], upPrimary: undefined, actingPrimary: undefined },
  ];
  expect(formatPgs(rows).join("")).toMatchInlineSnapshot(`
    "PG      OBJECTS     BYTES  DEGR  MISPL  UP         ACTING     STATE
    1.2f      1,234   5.0 GiB     0      0  [1,2,3]    [1,2,3]    active+clean
    1.2f      1,234   5.0 GiB    17      0  [-,2,3]    [1,2,3]p3  active+degraded+undersized (2 unfound)
    1.2f      1,234   5.0 GiB     0      0  []         []         unknown
    "
  `);
  expect(formatPgs(rows, { stuck: "unclean", omitHeader: true }).join("")).toMatchInlineSnapshot(`
    "1.2f      1,234   5.0 GiB     0      0  [1,2,3]    [1,2,3]          -  active+clean
    1.2f      1,234   5.0 GiB    17      0  [-,2,3]    [1,2,3]p3    2m 5s  active+degraded+undersized (2 unfound)
    1.2f      1,234   5.0 GiB     0      0  []         []               -  unknown
    "
  `);
});

test("colors states by severity", () => {
  const paint = (style: string, text: string): string => `<${style}:${text}>`;
  const states = [ROW.state, pgState("active", "degraded"), pgState("peering"), 0];
  const lines = formatPgs(
    states.map((state) => ({ ...ROW, state })),
    { paint, omitHeader: true },
  );
  expect(lines.map((line) => line.trim().split("  ").at(-1))).toEqual([
    "active+clean",
    "<warning:active+degraded>",
    "<bad:peering>",
    "<bad:unknown>",
  ]);
});

test("JSON output has PG IDs and states as strings", () => {
  expect(toPgJson(ROW)).toMatchObject({ pg: "1.2f", state: "active+clean", objects: 1234 });
});

const MAP = buildOsdMap(
  { racks: 1, hosts: 3, osds: 1 },
  { pools: [{ id: 7, pgNum: 1, name: "rbd" }] },
);
const never = (): never => {
  throw new Error("the map must not be read");
};

describe("PG filter", () => {
  test.each<[PgFilterFlags, object]>([
    [{}, { states: 0, unknown: false }],
    [{ state: ["active+clean", "degraded"] }, { states: pgState("active", "clean", "degraded") }],
    [{ state: ["unknown"] }, { states: 0, unknown: true }],
    [{ stuck: "stale", for: 5 }, { stuck: { state: "stale", minDurationMs: 5 } }],
  ])("%j", async (flags, filter) => {
    expect(await buildPgFilter(flags, never)).toMatchObject(filter);
  });

  test("resolves a pool name in the map", async () => {
    expect(await buildPgFilter({ pool: "rbd" }, async () => MAP)).toMatchObject({ pool: 7 });
    await expect(buildPgFilter({ pool: "rbdd" }, async () => MAP)).rejects.toThrow(
      /did you mean rbd\?/,
    );
  });

  test("requires the OSD to exist", async () => {
    expect(await buildPgFilter({ osd: osdId(2) }, async () => MAP)).toMatchObject({ osd: 2 });
    await expect(buildPgFilter({ osd: osdId(9) }, async () => MAP)).rejects.toThrow(
      "osd.9 does not exist",
    );
  });

  test.each<[PgFilterFlags, RegExp]>([
    [{ state: ["degrade"] }, /no such state "degrade" \(did you mean degraded\?\)/],
    [{ for: 5 }, /--for requires --stuck/],
  ])("rejects %j", async (flags, message) => {
    await expect(buildPgFilter(flags, never)).rejects.toThrow(message);
  });
});

describe("pg query", () => {
  const CLEAN: PgDescription = {
    pg: "1.2f",
    state: "active+clean",
    up: [2, 0, 1],
    acting: [2, 0, 1],
    intervalSince: 31,
    lastClean: 31,
    objects: 1234,
    bytes: 5 << 20,
    log: { from: "31'100", to: "33'1100" },
    waitsFor: [],
    missing: 0,
    members: [
      { osd: 0, isFilled: true, missing: 0 },
      { osd: 1, isFilled: true, missing: 0 },
    ],
    unfound: [],
    inconsistent: [],
  };

  test("formats a clean PG", () => {
    expect(formatPgQuery(CLEAN).join("")).toBe(`pg              1.2f
state           active+clean
primary         osd.2
replicas        osd.0, osd.1
up set          osd.2, osd.0, osd.1
objects         1,234, 5.0 MiB
log             31'100 to 33'1100
interval since  epoch 31
last clean      epoch 31
`);
  });

  test("shows blocking OSDs, missing objects and unfound objects", () => {
    const lines = formatPgQuery({
      ...CLEAN,
      state: "down",
      acting: [],
      lastClean: 0,
      waitsFor: ["osd.4"],
      missing: 3,
      members: [
        { osd: 0, isFilled: false, missing: 0 },
        { osd: 1, isFilled: true, missing: 7 },
      ],
      unfound: Array.from({ length: 12 }, (_, index) => `o${index}`),
      inconsistent: [{ object: "x", copies: [{ osd: 1, state: "damaged" }] }],
    }).join("");
    expect(lines).toMatch(/^primary +none$/m);
    expect(lines).toMatch(/^blocked by +osd.4$/m);
    expect(lines).toMatch(/^osd.0 +backfilling$/m);
    expect(lines).toMatch(/^osd.1 missing +7 objects$/m);
    expect(lines.match(/^unfound/gm)).toHaveLength(10);
    expect(lines).toContain("and 2 more; use --json to list all");
    expect(lines).toMatch(/^x +osd.1 +damaged$/m);
  });

  test("suggests giving up unfound objects only if no down OSD may have them", () => {
    const format = (changes: Partial<PgDescription>) =>
      formatPgQuery({ ...CLEAN, unfound: ["x"], ...changes }).join("");
    expect(format({})).toContain("kelp pg give-up-unfound 1.2f");
    expect(format({ state: "peered" })).not.toContain("give-up-unfound");
    expect(format({ mightHaveUnfound: ["osd.7"] })).toContain("osd.7");
    expect(format({ mightHaveUnfound: ["osd.7"] })).not.toContain("give-up-unfound");
  });

  test("lists each replica of an inconsistent object", () => {
    const object = {
      object: "photo.jpg",
      copies: [
        { osd: 0, state: "there", version: "31'5", size: 4096, digest: "ab12cd34ef", data: "1" },
        { osd: 1, state: "damaged" },
        { osd: 2, state: "absent" },
      ],
    } as const;
    expect(
      formatInconsistencies([object]).join(""),
    ).toBe(`OBJECT     OSD    VERSION     SIZE  OMAP      DATA
photo.jpg  osd.0  31'5     4.0 KiB  ab12cd34  1
           osd.1  damaged
           osd.2  absent
`);
  });
});
