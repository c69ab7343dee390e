import { describe, expect, test } from "vitest";
import {
  buildPgMapping,
  findObject,
  formatOsdSet,
  formatPgMapping,
} from "../../../../cli/commands/pg/pg-mapping.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { osdId } from "../../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { parsePgId } from "../../../../cluster/map/pg-id.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { withDown, withOut, withReweight } from "../../../controller/stats/stats-fixture.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 5, osds: 1 }, { pools: [{ pgNum: 64, name: "rbd" }] });
const PG = assertDefined(parsePgId("1.2f"), "PG 1.2f");
const RAW = placementOf(MAP).pgToRaw(PG).osds as readonly number[];
const [A = -1, B = -1, C = -1] = RAW;
const OTHER = [0, 1, 2, 3, 4].find((osd) => !RAW.includes(osd)) ?? -1;
const lines = (map: OsdMap): string => formatPgMapping(buildPgMapping(map, PG)).join("");

describe("pg map", () => {
  test("all four stages are equal for a healthy PG", () => {
    const { raw, upmap, up, acting } = buildPgMapping(MAP, PG);
    expect(raw).toEqual({ osds: RAW, primary: A, remarks: [] });
    expect([upmap, up, acting]).toEqual([raw, raw, raw]);
    expect(lines(MAP)).toBe(
      [
        "epoch   1",
        "pg      1.2f of pool rbd",
        `rule    ${buildPgMapping(MAP, PG).rule}`,
        ...["crush ", "upmap ", "up    ", "acting"].map(
          (stage) => `${stage}  [${A},${B},${C}], primary osd.${A}`,
        ),
        "",
      ].join("\n"),
    );
  });

  test("reports effective and ineffective upmaps", () => {
    const pairs = [{ from: osdId(B), to: osdId(OTHER) }];
    const upmapped = { ...MAP, pgUpmapItems: pgTable([[PG, pairs]]) };
    expect(buildPgMapping(upmapped, PG).upmap).toEqual({
      osds: [A, OTHER, C],
      primary: A,
      remarks: [`pg_upmap_items osd.${B} -> osd.${OTHER}`],
    });
    const out = buildPgMapping(withOut(upmapped, OTHER), PG).upmap;
    expect(out.osds).toEqual(RAW);
    expect(out.remarks[1]).toBe(`osd.${OTHER} is out: its upmap has no effect`);
    const fullyUpmapped = { ...MAP, pgUpmap: pgTable([[PG, [C, OTHER, A].map(osdId)]]) };
    expect(lines(fullyUpmapped)).toContain(`\n          pg_upmap [${C},${OTHER},${A}]\n`);
  });

  test("reports down OSDs and primary affinity", () => {
    expect(buildPgMapping(withDown(MAP, B), PG).up).toEqual({
      osds: [A, C],
      primary: A,
      remarks: [`osd.${B} is down`],
    });
    const { up } = buildPgMapping(withReweight(MAP, A, { primaryAffinity: 0 }), PG);
    expect(up.remarks).toEqual([`osd.${A} is not primary because of its primary affinity`]);
    expect(up.primary).not.toBe(A);
  });

  test("reports pg_temp and primary_temp", () => {
    const temporary = {
      ...MAP,
      pgTemp: pgTable([[PG, [osdId(OTHER), osdId(A)]]]),
      primaryTemp: pgTable([[PG, osdId(A)]]),
    };
    const { acting } = buildPgMapping(temporary, PG);
    expect(acting).toMatchObject({ osds: [OTHER, A], primary: A });
    expect(acting.remarks).toEqual([`pg_temp [${OTHER},${A}]`, `primary_temp osd.${A}`]);
    expect(lines(temporary)).toContain(
      "the acting set serves I/O until the up set is backfilled\n",
    );
  });

  test("shows empty positions and a missing rule", () => {
    expect(formatOsdSet([3, null, 1])).toBe("[3,-,1]");
    const withoutRule = buildOsdMap(
      { racks: 1, hosts: 3, osds: 1 },
      { pools: [{ pgNum: 64, rule: 9 }] },
    );
    expect(buildPgMapping(withoutRule, PG)).toMatchObject({
      rule: null,
      raw: { osds: [], primary: null },
    });
    expect(lines(withoutRule)).toContain("rule    no matching rule\n");
  });

  test("maps an object by its name, locator key and namespace", () => {
    const find = (name: string, locator: object = {}): number =>
      findObject(MAP, { pool: "rbd", name, ...locator }).pg.seed;
    expect(find("other", { key: "photo.jpg" })).toBe(find("photo.jpg"));
    expect(find("a", { namespace: "n" })).not.toBe(find("a"));
    const found = findObject(MAP, { pool: "rbd", name: "photo.jpg" });
    expect(found.hash % 64).toBe(found.pg.seed);
    expect(formatPgMapping(buildPgMapping(MAP, found.pg, found)).slice(1, 4)).toEqual([
      "object  photo.jpg\n",
      `hash    0x${found.hash.toString(16).padStart(8, "0")}\n`,
      `pg      1.${found.pg.seed.toString(16)} of pool rbd\n`,
    ]);
    expect(() => findObject(MAP, { pool: "rdb", name: "x" })).toThrow(/no such pool "rdb"/);
  });

  test.each([
    ["9.0", "no such PG 9.0: pool 9 does not exist; pools: 1 (rbd)"],
    ["1.40", "no such PG 1.40: the pool's last PG is 1.3f"],
  ])("explains why PG %s does not exist", (name, message) => {
    expect(() => buildPgMapping(MAP, assertDefined(parsePgId(name), name))).toThrow(message);
  });
});
