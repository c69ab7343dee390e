import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { PgStateName } from "../../../cluster/map/pg-state.ts";
import { countOsds } from "../../../controller/commands/pool-hazards.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { buildErasureMap } from "../commands/erasure-fixture.ts";
import { withDown, withOut } from "../stats/stats-fixture.ts";
import { checkOf, type GivenHealth, healthInput } from "./health-fixture.ts";

const buildMap = (hosts: number) =>
  buildOsdMap({ racks: 1, hosts, osds: 1 }, { pools: [{ pgNum: 8 }] });
const MAP = buildMap(4);
const inState = (...states: PgStateName[]) => ({ pgStat: () => ({ states }) });
const BRAKE = { ...healthInput().membership, blockedMarkOuts: [{ osd: osdId(1), reason: "x" }] };
const TWO_HOSTS = withDown(MAP, 0, 1);
const SPARSE = withOut(buildMap(100), ...Array(97).keys());
const UNPLACED: GivenHealth = {
  map: SPARSE,
  pgStat: (pg) => (countOsds(SPARSE, pg) < 3 ? { states: ["active", "undersized"] } : {}),
};

const findCheck = (given: GivenHealth) =>
  checkOf({ map: MAP, ...inState("active", "undersized"), ...given }, "RECOVERY_BLOCKED");

test.each<[string, GivenHealth, RegExp]>([
  ["too few hosts", { map: TWO_HOSTS }, /3 hosts.* 2;/],
  ["too few hosts rather than the brake", { map: TWO_HOSTS, membership: BRAKE }, /3 hosts/],
  [
    "too few places for fragments",
    { map: withDown(buildErasureMap("4+2", [3, 2, 2]), 6) },
    /6 OSDs.*2 per host.* 5;/,
  ],
  ["a rule that gives up", UNPLACED, /CRUSH/],
  ["the brake", { membership: BRAKE }, /kelp osd out 1 /],
  [
    "a flag",
    { map: { ...MAP, flags: new Set(["nobackfill"]) } },
    /kelp cluster flag unset nobackfill/,
  ],
  ["full OSDs", inState("active", "degraded", "backfill_toofull"), /kelp df --osds/],
  ["unfound objects", inState("active", "recovery_unfound"), /kelp health --detail/],
])("RECOVERY_BLOCKED names %s", (_, given, pattern) => {
  const check = findCheck(given);
  expect(`${check?.summary} ${check?.command}`).toMatch(pattern);
});

test.each<[string, GivenHealth]>([
  ["a mark-out will restore the copies", { map: withDown(MAP, 0) }],
  [
    "the missing host is in maintenance",
    { map: { ...TWO_HOSTS, maintenance: new Set(["host0"]) } },
  ],
  ["the controller may yet change the rule", { ...UNPLACED, electedAtMs: 0 }],
  ["no copy is missing", { ...inState("active", "backfill_toofull"), membership: BRAKE }],
])("RECOVERY_BLOCKED is not raised if %s", (_, given) => {
  expect(findCheck(given)).toBeUndefined();
});
