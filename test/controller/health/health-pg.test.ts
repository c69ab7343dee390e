import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import type { PgStateName } from "../../../cluster/map/pg-state.ts";
import type { HealthCode } from "../../../controller/health/health-codes.ts";
import { STUCK_MS } from "../../../controller/health/health-pg.ts";
import type { PgNumRecommendation } from "../../../controller/stats/pg-num-recommendation.ts";
import { type GivenStat, osdMap, pg, withOsd, withOut, withPool } from "../stats/stats-fixture.ts";
import { checkOf, codesOf, type GivenHealth, MAP } from "./health-fixture.ts";

/** Overrides for individual PGs. Undefined leaves a PG unreported. */
function pgs(
  given: Readonly<Record<string, GivenStat | undefined>>,
): Required<GivenHealth>["pgStat"] {
  return (of) => (formatPgId(of) in given ? given[formatPgId(of)] : {});
}

function inStates(states: Readonly<Record<string, readonly PgStateName[]>>): GivenHealth {
  const stats = Object.entries(states).map(([text, label]) => [text, { states: label }] as const);
  return { pgStat: pgs(Object.fromEntries(stats)) };
}

function summary(given: GivenHealth, code: HealthCode): string | undefined {
  return checkOf(given, code)?.summary;
}

const acting = (text: string): string =>
  `[${placementOf(MAP).pgToActing(pg(text)).osds.join(",")}]`;

describe("availability", () => {
  test.each<[string, GivenHealth, number, string | undefined]>([
    ["briefly peering", inStates({ "1.0": ["peering"] }), STUCK_MS - 1, undefined],
    [
      "peering for too long",
      inStates({ "1.0": ["peering"] }),
      STUCK_MS,
      "1 pg inactive, 1 pg peering",
    ],
    ["briefly unknown", { pgStat: pgs({ "1.0": undefined }) }, STUCK_MS - 1, undefined],
    [
      "unknown for too long",
      { pgStat: pgs({ "1.0": undefined, "1.1": undefined }) },
      STUCK_MS,
      "2 pgs inactive, 2 pgs unknown",
    ],
    ["down", inStates({ "1.0": ["down"], "1.2": ["down"] }), 0, "2 pgs down"],
    ["below min_size", inStates({ "1.0": ["peered", "undersized"] }), 0, "1 pg below min_size"],
    ["incomplete", inStates({ "1.3": ["incomplete"] }), 0, "1 pg incomplete"],
    ["briefly stale", inStates({ "1.0": ["active", "stale"] }), STUCK_MS - 1, undefined],
    ["stale for too long", inStates({ "1.0": ["active", "stale"] }), STUCK_MS, "1 pg stale"],
    ["active but not clean", inStates({ "1.0": ["active"] }), STUCK_MS, undefined],
  ])("of a PG that is %s", (_, given, nowMs, text) => {
    const expected = text === undefined ? undefined : `Data unavailable: ${text}`;
    expect(summary({ ...given, nowMs }, "PG_AVAILABILITY")).toBe(expected);
  });

  test("names the way out for a PG whose last copy has lost writes", () => {
    const check = checkOf(inStates({ "1.2": ["down", "incomplete"] }), "PG_AVAILABILITY");
    expect(check?.details).toEqual([expect.stringContaining("kelp pg give-up-unfound 1.2")]);
  });

  test("counts each PG once, with its duration and acting set", () => {
    const given = inStates({ "1.0": ["peering"], "1.1": ["active", "stale"], "1.2": ["down"] });
    const check = checkOf({ ...given, nowMs: 300_000 }, "PG_AVAILABILITY");
    expect(check?.count).toBe(3);
    expect(check?.details).toEqual([
      `pg 1.0 is stuck inactive for 5m, current state peering, last acting ${acting("1.0")}`,
      `pg 1.1 is stuck stale for 5m, current state active+stale, last acting ${acting("1.1")}`,
      `pg 1.2 is down, acting ${acting("1.2")}`,
    ]);
  });

  test.each([
    [119_000, "119s"],
    [120_000, "2m"],
    [7_199_000, "119m"],
    [7_200_000, "2h"],
  ])("formats %i ms as %s", (nowMs, label) => {
    const check = checkOf({ ...inStates({ "1.0": ["peering"] }), nowMs }, "PG_AVAILABILITY");
    expect(check?.details[0]).toContain(`for ${label},`);
  });
});

describe("redundancy", () => {
  test("reports degraded replicas and PGs", () => {
    const states = ["active", "undersized", "degraded"] as const;
    const given: GivenHealth = {
      pgStat: pgs({
        "1.0": { states, objects: 4, degraded: 4 },
        "1.1": { states, objects: 3, degraded: 3 },
        "1.2": { objects: 0 },
      }),
    };
    expect(summary(given, "PG_DEGRADED")).toBe(
      "Degraded data redundancy: 7/21 objects degraded (33.333%), 2 pgs degraded",
    );
    expect(summary(given, "PG_UNDERSIZED")).toBe("Degraded data redundancy: 2 pgs undersized");
    expect(checkOf(given, "PG_UNDERSIZED")?.details).toEqual([
      `pg 1.0 is active+degraded+undersized, acting ${acting("1.0")}`,
      `pg 1.1 is active+degraded+undersized, acting ${acting("1.1")}`,
    ]);
  });

  test("reports only PGs if no objects are degraded", () => {
    const given = inStates({ "1.0": ["active", "degraded"] });
    expect(summary(given, "PG_DEGRADED")).toBe("Degraded data redundancy: 1 pg degraded");
    expect(codesOf(given)).toEqual(["PG_DEGRADED"]);
  });

  test("uses the number of degraded objects as the check's count", () => {
    const withDegraded = (degraded: number) => ({
      pgStat: pgs({ "1.0": { states: ["degraded"], degraded } }),
    });
    expect(checkOf(withDegraded(9), "PG_DEGRADED")?.count).toBe(9);
  });
});

test.each([
  ["inconsistent", "1 pg inconsistent"],
  ["failed_repair", "1 pg failed_repair"],
  ["recovery_unfound", "1 pg recovery_unfound"],
  ["backfill_unfound", "1 pg backfill_unfound"],
] as const)("a PG that is %s raises PG_DAMAGED", (state, text) => {
  const given = inStates({ "1.0": ["active", state] });
  expect(checkOf(given, "PG_DAMAGED")).toMatchObject({
    severity: "HEALTH_ERR",
    summary: `Possible data damage: ${text}`,
    command: `kelp pg ls --state ${state}`,
    count: 1,
  });
});

test("a PG with two kinds of damage counts once", () => {
  const given = inStates({ "1.0": ["inconsistent", "failed_repair"], "1.1": ["inconsistent"] });
  expect(checkOf(given, "PG_DAMAGED")).toMatchObject({
    summary: "Possible data damage: 2 pgs inconsistent, 1 pg failed_repair",
    count: 2,
  });
});

test.each([
  ["recovery", "PG_RECOVERY_FULL"],
  ["backfill", "PG_BACKFILL_FULL"],
] as const)("reports %s that is blocked by a full OSD", (text, code) => {
  expect(summary(inStates({ "1.0": [`${text}_toofull`] }), code)).toBe(
    `Low space hindering ${text} (add storage if this doesn't resolve itself): 1 pg ${text}_toofull`,
  );
});

describe("objects", () => {
  test("that are misplaced are counted against all replicas", () => {
    const given = { pgStat: pgs({ "1.0": { objects: 12, misplaced: 12 } }) };
    expect(summary(given, "OBJECT_MISPLACED")).toBe("12/36 objects misplaced (33.333%)");
  });

  test("that are unfound are counted with their PGs", () => {
    const states = ["active", "recovery_unfound"] as const;
    const given = { pgStat: pgs({ "1.2": { states, objects: 21, unfound: 1 } }) };
    const check = checkOf(given, "OBJECT_UNFOUND");
    expect(check?.summary).toBe("1/21 objects unfound (4.762%)");
    expect(check?.details).toEqual([
      `pg 1.2 is active+recovery_unfound, acting ${acting("1.2")}, 1 unfound`,
    ]);
  });

  test("with scrub errors raise HEALTH_ERR", () => {
    const check = checkOf({ pgStat: pgs({ "1.0": { scrubErrors: 2 } }) }, "OSD_SCRUB_ERRORS");
    expect(check).toMatchObject({ severity: "HEALTH_ERR", summary: "2 scrub errors" });
  });
});

test("long PG lists are truncated with a count of the rest", () => {
  const map = osdMap({ pools: { 1: { pgNum: 80 } } });
  const given = { map, pgStat: () => ({ states: ["active", "degraded"] as const }) };
  const { details } = assertDefined(checkOf(given, "PG_DEGRADED"), "the check");
  expect([details.length, details.at(-1)]).toEqual([51, "and 30 more"]);
});

const withObjects =
  (objects: number): Required<GivenHealth>["pgStat"] =>
  () => ({ objects });

describe("a full pool", () => {
  test("is reported when its quota is reached", () => {
    const check = checkOf({ map: withPool(MAP, 1, { name: "a", isQuotaFull: true }) }, "POOL_FULL");
    expect([check?.summary, check?.details]).toEqual([
      "1 pool full",
      ["pool 'a' is full (running out of quota)"],
    ]);
  });

  test("is reported only if one of its own OSDs is full", () => {
    const classOf = (osd: number): string => (osd % 2 === 0 ? "hdd" : "ssd");
    const tree = { racks: 1, hosts: 4, osds: 2, classOf };
    const steps = ["take default class ssd", "chooseleaf firstn 0 type host", "emit"];
    const map = osdMap({ tree, steps, pools: { 1: { name: "fast", pgNum: 2 } } });
    const full = (osd: number): readonly string[] | undefined =>
      checkOf({ map: withOsd(map, osd, { fullness: "full" }) }, "POOL_FULL")?.details;
    expect(full(1)).toEqual(["pool 'fast' is full (no space)"]);
    expect(full(2)).toBeUndefined();
  });

  // Four PGs of 20 objects.
  test.each([
    [101, undefined],
    [100, "pool 'pool1' has used 80% of its quota"],
    [81, "pool 'pool1' has used 98% of its quota"],
  ])("raises POOL_NEARFULL at 80%% of its quota (quota of %i objects)", (quotaObjects, detail) => {
    const map = withPool(MAP, 1, { pgNum: 4, quotaObjects });
    expect(checkOf({ map, pgStat: withObjects(20) }, "POOL_NEARFULL")?.details[0]).toBe(detail);
  });

  test("is not also reported as nearfull", () => {
    const map = withPool(MAP, 1, { pgNum: 4, quotaObjects: 80, isQuotaFull: true });
    expect(codesOf({ map, pgStat: withObjects(20) })).toEqual(["POOL_FULL"]);
  });
});

test.each([
  [1, true],
  [2, false],
])("a pool of size %i has no redundancy: %s", (size, isRaised) => {
  const check = checkOf({ map: withPool(MAP, 1, { size, minSize: 1 }) }, "POOL_NO_REDUNDANCY");
  expect(check?.summary).toBe(isRaised ? "1 pool with no replicas configured" : undefined);
});

test.each([
  ["", 1, true],
  ["", 0, false],
  ["s3", 1, false],
])(
  "application %j with %i objects raises POOL_APP_NOT_ENABLED: %s",
  (application, objects, isRaised) => {
    const map = withPool(MAP, 1, { application });
    const check = checkOf({ map, pgStat: withObjects(objects) }, "POOL_APP_NOT_ENABLED");
    expect(check?.details).toEqual(
      isRaised ? ["application not enabled on pool 'pool1'"] : undefined,
    );
  },
);

describe("PGs per OSD", () => {
  const map = osdMap({ pools: { 1: { pgNum: 500, size: 2 } } });

  test.each([
    [map, undefined],
    [withPool(map, 1, { pgNum: 502, size: 2 }), "too many PGs per OSD (251 > max 250)"],
    [withOut(map, 3), "too many PGs per OSD (333 > max 250)"],
    [withOut(map, 0, 1, 2, 3), undefined],
  ])("are averaged over the in OSDs: %#", (given, summary) => {
    expect(checkOf({ map: given, pgStat: () => undefined }, "TOO_MANY_PGS")?.summary).toBe(summary);
  });
});

describe("pg_num recommendation", () => {
  const RECOMMENDATION = {
    pgNum: 64,
    target: 64,
    exceedsThreshold: true,
    isAutoscaled: false,
    isRootOverTarget: true,
  };
  test.each<[string, Partial<PgNumRecommendation>, HealthCode | undefined]>([
    ["more", { target: 256 }, "POOL_TOO_FEW_PGS"],
    ["slightly more", { target: 128, exceedsThreshold: false }, undefined],
    ["fewer", { target: 16 }, "POOL_TOO_MANY_PGS"],
    ["fewer (on lightly loaded OSDs)", { target: 16, isRootOverTarget: false }, undefined],
    ["slightly fewer", { target: 32, exceedsThreshold: false }, undefined],
  ])("raises the right check if the pool should have %s PGs", (_, given, code) => {
    const pgNumRecommendations = new Map([[poolId(1), { ...RECOMMENDATION, ...given }]]);
    expect(codesOf({ pgNumRecommendations })).toEqual(code === undefined ? [] : [code]);
    if (code === undefined) return;
    expect(checkOf({ pgNumRecommendations }, code)?.details).toEqual([
      `pool 'pool1' has 64 placement groups, should have ${given.target}`,
    ]);
  });
});
