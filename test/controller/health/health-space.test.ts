import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgStateName } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { pg, withDown, withOsd, withOut } from "../stats/stats-fixture.ts";
import { checkOf, codesOf, type GivenHealth, MAP } from "./health-fixture.ts";

const FULL = withOsd(MAP, 0, { fullness: "full" });
const DRAINED = withOut(FULL, 0);
const DRAINING = { ...DRAINED, pgTemp: pgTable([[pg("1.0"), [0, 2, 4].map(osdId)]]) };

test.each<[string, OsdMap, boolean]>([
  ["in service", FULL, true],
  ["being drained", DRAINING, true],
  ["drained", DRAINED, false],
  ["down", withDown(FULL, 0), false],
])("a full OSD is reported only if it can block a write: %s", (_, map, isReported) => {
  expect(codesOf({ map }).includes("OSD_FULL")).toBe(isReported);
});

test("a full OSD that is down does not make its pools full", () => {
  expect(codesOf({ map: FULL })).toContain("POOL_FULL");
  expect(codesOf({ map: withDown(FULL, 0) })).not.toContain("POOL_FULL");
});

test("a nearfull OSD is still reported while it restarts", () => {
  const map = withDown(withOsd(MAP, 0, { fullness: "nearfull" }), 0);
  expect(codesOf({ map })).toContain("OSD_NEARFULL");
});

test("a blocked rebuild names only the OSDs that lack space", () => {
  const copying = (states: PgStateName[], ...targets: number[]) => ({
    states: ["active", ...states] as const,
    transfers: targets.map((to) => ({ from: osdId(0), to: osdId(to) })),
  });
  const pgs = [
    copying(["degraded", "recovery_toofull"], 1, 2),
    copying(["degraded", "backfill_toofull"], 3),
    copying(["remapped", "backfill_toofull"], 4),
    copying(["degraded", "backfilling"], 5),
  ];
  const given: GivenHealth = {
    pgStat: ({ seed }) => pgs[seed],
    osdReports: { 1: { usedBytes: 400 }, 2: { usedBytes: 960 }, 3: { usedBytes: 840 } },
  };
  const listOsds = (code: Parameters<typeof checkOf>[1]) =>
    checkOf(given, code)
      ?.details.join()
      .match(/osd\.\d/g);
  expect(listOsds("RECOVERY_BLOCKED")).toEqual(["osd.2", "osd.3"]);
  expect(listOsds("PG_RECOVERY_FULL")).toEqual(["osd.2"]);
  expect(listOsds("PG_BACKFILL_FULL")).toEqual(["osd.3", "osd.4"]);
});
