import { describe, expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import {
  type ClusterStatus,
  MAX_HEALTH_DETAILS,
  MAX_LISTED_PG_STATES,
} from "../../../cluster/message/query.ts";
import { buildStatus } from "../../../controller/core/operator-messages.ts";
import { healthChecks } from "../../../controller/health/health.ts";
import {
  HEALTH_CODES,
  type HealthCode,
  healthCheck,
} from "../../../controller/health/health-codes.ts";
import type { HealthInput } from "../../../controller/health/health-input.ts";
import { buildHealthReport, type Mute, withMute } from "../../../controller/health/mutes.ts";
import { noRates } from "../../../controller/stats/osd-stats.ts";
import type { PgNumRecommendation } from "../../../controller/stats/pg-num-recommendation.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { buildErasureMap } from "../commands/erasure-fixture.ts";
import { osds, runCommand } from "../commands/fixture.ts";
import { Cluster } from "../core/redundancy-harness.ts";
import { withDown, withOsd, withOut, withPool } from "../stats/stats-fixture.ts";
import { checkOf, codesOf, type GivenHealth, healthInput, MAP } from "./health-fixture.ts";

function buildUnevenMap() {
  const cluster = new Cluster([3, 0]);
  cluster.addHost(1, 1);
  cluster.check();
  return cluster.map;
}

function buildCrowdedMap() {
  const map = buildErasureMap("2+1", [2, 1, 0]);
  return published(map, runCommand(map, { type: "crushReweight", item: "osd.12", weight: 1 }).map);
}

function buildBlockedMap() {
  const map = new Cluster([1, 1, 1]).map;
  return { ...withOut(map, 0), pgTemp: new Map([[poolId(1), new Map([[0, osds(0, 6, 12)]])]]) };
}

const computeHealth = (input: HealthInput, mutes: readonly Mute[]) =>
  buildHealthReport(healthChecks(input), mutes);

const inState =
  (...states: readonly PgStateName[]): Required<GivenHealth>["pgStat"] =>
  () => ({ states });
const recommending = (
  given: Partial<PgNumRecommendation>,
): Required<GivenHealth>["pgNumRecommendations"] =>
  new Map([
    [
      poolId(1),
      {
        pgNum: 64,
        target: 64,
        exceedsThreshold: true,
        isAutoscaled: false,
        isRootOverTarget: true,
        ...given,
      },
    ],
  ]);
const MEMBERSHIP = {
  isCoordinatorSuspect: false,
  flapping: [],
  unreachable: [],
  blockedMarkOuts: [],
};
const monitors = [
  { name: "a", isInQuorum: true, isLeader: true },
  { name: "b", isInQuorum: false, isLeader: false },
];

/** For each code, an input that raises it. */
const INPUT_BY_CODE: Readonly<Record<HealthCode, GivenHealth>> = {
  MON_DOWN: { monitors },
  COORDINATOR_TROUBLE: { membership: { ...MEMBERSHIP, isCoordinatorSuspect: true } },
  OSD_DOWN: { map: withDown(MAP, 0) },
  HOST_IN_MAINTENANCE: { map: { ...MAP, maintenance: new Set(["h0"]) } },
  OSD_HOST_DOWN: { map: withDown(MAP, 0, 1) },
  OSD_RACK_DOWN: { map: withDown(MAP, 0, 1, 2, 3) },
  OSD_SUBTREE_DOWN: { map: withDown(MAP, 0, 1, 2, 3, 4, 5, 6, 7) },
  OSD_NEARFULL: { map: withOsd(MAP, 0, { fullness: "nearfull" }) },
  OSD_BACKFILLFULL: { map: withOsd(MAP, 0, { fullness: "backfillfull" }) },
  OSD_FULL: { map: withOsd(MAP, 0, { fullness: "full" }) },
  OSD_FLAPPING: { membership: { ...MEMBERSHIP, flapping: [osdId(1)] } },
  OSD_UNREACHABLE: {
    membership: { ...MEMBERSHIP, unreachable: [{ osd: osdId(1), reason: "cannot reach osd.2" }] },
  },
  OSD_OUT_BRAKE: {
    membership: { ...MEMBERSHIP, blockedMarkOuts: [{ osd: osdId(1), reason: "noout is set" }] },
  },
  OSD_NO_STATS: { silent: [3], nowMs: 60_000 },
  OSD_SLOW_DISK: { map: { ...MAP, slowOsds: new Set([osdId(1)]) } },
  OSD_TOO_MANY_REPAIRS: { osdReports: { 0: { repairs: 10 } } },
  OSD_SCRUB_ERRORS: { pgStat: () => ({ scrubErrors: 1 }) },
  OSDMAP_FLAGS: { map: { ...MAP, flags: new Set(["noout"]) } },
  CLOCK_SKEW: { osdReports: { 2: { wallMs: 61_000 } } },
  SLOW_OPS: { osdReports: { 2: { slowOps: 1 } } },
  TOO_FEW_OSDS: { poolSizeDefault: 9 },
  TOO_MANY_PGS: {
    map: withPool(MAP, 1, { pgNum: 2048, pgpNum: 2048, size: 1 }),
    pgStat: () => undefined,
  },
  POOL_TOO_FEW_PGS: { pgNumRecommendations: recommending({ target: 256 }) },
  POOL_TOO_MANY_PGS: { pgNumRecommendations: recommending({ target: 16 }) },
  POOL_FULL: { map: withPool(MAP, 1, { isQuotaFull: true }) },
  POOL_NEARFULL: { map: withPool(MAP, 1, { quotaObjects: 10 }), pgStat: () => ({ objects: 1 }) },
  POOL_NO_REDUNDANCY: { map: withPool(MAP, 1, { size: 1 }) },
  POOL_SINGLE_COPY_WRITES: {
    map: { ...withPool(MAP, 1, { minSize: 1 }), automaticPools: new Map([[poolId(1), true]]) },
  },
  POOL_UNEVEN_HOSTS: { map: buildUnevenMap() },
  POOL_GROWTH_BLOCKED: { blockedPools: new Map([[poolId(1), osdId(0)]]) },
  POOL_APP_NOT_ENABLED: {
    map: withPool(MAP, 1, { application: "" }),
    pgStat: () => ({ objects: 1 }),
  },
  PG_AVAILABILITY: { pgStat: inState("down") },
  RECOVERY_BLOCKED: { pgStat: inState("down") },
  PG_DEGRADED: { pgStat: inState("active", "degraded") },
  POOL_TOO_FEW_HOSTS: { map: buildErasureMap("4+2", [3, 3]) },
  POOL_SPREAD_PENDING: { map: buildCrowdedMap() },
  OSD_DRAIN_BLOCKED: { map: buildBlockedMap(), pgStat: inState("active", "clean", "remapped") },
  PG_READ_ONLY: { pgStat: inState("active", "read_only") },
  PG_UNDERSIZED: { pgStat: inState("active", "undersized") },
  PG_DAMAGED: { pgStat: inState("active", "inconsistent") },
  PG_UNVERIFIED: { pgStat: inState("active", "unverified") },
  PG_NOT_DEEP_SCRUBBED: { pgStat: inState("active", "clean", "scrub_overdue") },
  PG_RECOVERY_FULL: { pgStat: inState("active", "recovery_toofull") },
  PG_BACKFILL_FULL: { pgStat: inState("active", "backfill_toofull") },
  OBJECT_UNFOUND: { pgStat: () => ({ objects: 2, unfound: 1 }) },
  OBJECT_MISPLACED: { pgStat: () => ({ objects: 2, misplaced: 1 }) },
  USAGE_UPDATE_FAILED: {
    jobAlerts: [{ code: "USAGE_UPDATE_FAILED", count: 1, details: ["timeout"] }],
  },
  CATALOG_UPDATE_FAILED: {
    jobAlerts: [{ code: "CATALOG_UPDATE_FAILED", count: 1, details: ["timeout"] }],
  },
  JOB_FAILED: { jobAlerts: [{ code: "JOB_FAILED", count: 1, details: ["timeout"] }] },
  CAPACITY_FORECAST: { jobAlerts: [{ code: "CAPACITY_FORECAST", count: 1, details: ["9 days"] }] },
  GC_FAILED: { jobAlerts: [{ code: "GC_FAILED", count: 1, details: ["timeout"] }] },
  GATEWAY_CLOCK_SKEW: { jobAlerts: [{ code: "GATEWAY_CLOCK_SKEW", count: 1, details: ["h1"] }] },
  REPLICATION_DELAYED: {
    jobAlerts: [{ code: "REPLICATION_DELAYED", count: 1, details: ["bucket a"] }],
  },
  NOTIFICATIONS_DELAYED: {
    jobAlerts: [{ code: "NOTIFICATIONS_DELAYED", count: 1, details: ["webhook a"] }],
  },
  TRANSITION_FAILED: { jobAlerts: [{ code: "TRANSITION_FAILED", count: 1, details: ["full"] }] },
  LIFECYCLE_FAILED: { jobAlerts: [{ code: "LIFECYCLE_FAILED", count: 1, details: ["timeout"] }] },
  SNAPSHOT_STALE: { jobAlerts: [{ code: "SNAPSHOT_STALE", count: 1, details: ["timeout"] }] },
  CERTIFICATE_EXPIRING: { jobAlerts: [{ code: "CERTIFICATE_EXPIRING", count: 1, details: ["a"] }] },
  DAEMON_OLD_VERSION: {
    mixedVersions: new Map([
      ["0.1.0", ["osd.0"]],
      ["0.2.0", ["osd.1"]],
    ]),
  },
  DISK_FAILED: { jobAlerts: [{ code: "DISK_FAILED", count: 1, details: ["osd.1 on h1: /mnt/a"] }] },
  DISK_UNMOUNTED: {
    jobAlerts: [{ code: "DISK_UNMOUNTED", count: 1, details: ["osd.1 on h1: /mnt/a"] }],
  },
  DISK_FAILING: {
    jobAlerts: [{ code: "DISK_FAILING", count: 1, details: ["osd.1 on h1: /mnt/a"] }],
  },
  SERVER_DOWN: { jobAlerts: [{ code: "SERVER_DOWN", count: 1, details: ["a"] }] },
  ADDRESS_UNAVAILABLE: { jobAlerts: [{ code: "ADDRESS_UNAVAILABLE", count: 1, details: ["a"] }] },
  ADDRESS_DEGRADED: { jobAlerts: [{ code: "ADDRESS_DEGRADED", count: 1, details: ["a"] }] },
  FS_OFFLINE: { jobAlerts: [{ code: "FS_OFFLINE", count: 1, details: ["a"] }] },
  ALERT_FAILED: { jobAlerts: [{ code: "ALERT_FAILED", count: 1, details: ["a"] }] },
  BACKUP_STALE: { jobAlerts: [{ code: "BACKUP_STALE", count: 1, details: ["a"] }] },
  BACKUP_KEY_UNSAVED: { jobAlerts: [{ code: "BACKUP_KEY_UNSAVED", count: 1, details: ["a"] }] },
  MOVE_UNCONFIRMED: { jobAlerts: [{ code: "MOVE_UNCONFIRMED", count: 1, details: ["a"] }] },
  HISTORY_OVER_BUDGET: { jobAlerts: [{ code: "HISTORY_OVER_BUDGET", count: 1, details: ["a"] }] },
  ENDPOINT_PORT: { jobAlerts: [{ code: "ENDPOINT_PORT", count: 1, details: ["a"] }] },
  ENDPOINT_CERTIFICATE: {
    jobAlerts: [{ code: "ENDPOINT_CERTIFICATE", count: 1, details: ["a"] }],
  },
  KEY_ROTATION_UNFINISHED: {
    jobAlerts: [{ code: "KEY_ROTATION_UNFINISHED", count: 1, details: ["a"] }],
  },
  TOO_FEW_HOSTS: { jobAlerts: [{ code: "TOO_FEW_HOSTS", count: 1, details: ["a"] }] },
  CATALOG_BACKUP_STALE: { jobAlerts: [{ code: "CATALOG_BACKUP_STALE", count: 1, details: ["a"] }] },
  DATA_LOST: { losses: ["volume:v: part of the object map was lost"] },
  DATA_DAMAGED: { damage: ["volume v: map page 0 is missing"] },
  PG_LOST: { map: withLostPgs(MAP, [{ pool: poolId(1), seed: 0 }]) },
  FS_FAILED: {
    servers: [
      { host: "h", address: "a:1", group: { name: "g", isActive: true, failedIds: ["1"] } },
    ],
  },
  EPOCH_HISTORY_LONG: { epochsKept: 10_001 },
};

test("a healthy cluster raises no checks", () => {
  const input = healthInput();
  expect(computeHealth(input, [])).toEqual({ status: "HEALTH_OK", checks: [] });
});

describe.each(Object.entries(INPUT_BY_CODE) as [HealthCode, GivenHealth][])("%s", (code, given) => {
  test("is raised, with its severity, an explanation and a command", () => {
    const check = checkOf(given, code);
    const { severity, explanation } = HEALTH_CODES[code];
    expect(check).toMatchObject({ code, severity, explanation, isMuted: false });
    expect(check?.count).toBeGreaterThan(0);
    expect(check?.summary).not.toBe("");
    expect(check?.command).toMatch(/^kelp /);
  });

  test("can be muted", () => {
    const { status, checks } = computeHealth(healthInput(given), []);
    expect(status).not.toBe("HEALTH_OK");
    const mutes = checks.flatMap(
      (check) =>
        withMute([], { code: check.code, untilWallMs: undefined, isSticky: false }, checks) ?? [],
    );
    expect(computeHealth(healthInput(given), mutes).status).toBe("HEALTH_OK");
  });
});

test("checks are ordered by severity, then by table order", () => {
  const map = withOsd(withDown({ ...MAP, flags: new Set(["noout"]) }, 1), 0, { fullness: "full" });
  expect(codesOf({ map, monitors })).toEqual([
    "OSD_FULL",
    "MON_DOWN",
    "OSD_DOWN",
    "OSDMAP_FLAGS",
    "POOL_FULL",
  ]);
});

describe("monitors", () => {
  test("that are down are listed along with the quorum", () => {
    const check = checkOf(
      { monitors: [...monitors, { name: "c", isInQuorum: true, isLeader: false }] },
      "MON_DOWN",
    );
    expect(check?.summary).toBe("1/3 mons down, quorum a,c");
    expect(check?.details).toEqual(["mon.b is down (out of quorum)"]);
  });

  test("raise nothing if all are in quorum or the coordinator is external", () => {
    expect(checkOf({ monitors: monitors.slice(0, 1) }, "MON_DOWN")).toBeUndefined();
    expect(checkOf({ monitors: [] }, "MON_DOWN")).toBeUndefined();
  });
});

describe("EPOCH_HISTORY_LONG", () => {
  test("is raised above 10,000 epochs", () => {
    expect(codesOf({ epochsKept: 10_000 })).toEqual([]);
    expect(codesOf({ epochsKept: 10_001 })).toEqual(["EPOCH_HISTORY_LONG"]);
  });

  test.each([
    [epoch(77), "a PG still needs epoch 77"],
    [undefined, "4 PGs not reported since the controller was elected"],
  ])("gives the reason when the oldest needed epoch is %s", (minRequiredEpoch, reason) => {
    const pgStatOf = minRequiredEpoch === undefined ? () => undefined : () => ({});
    const given = { epochsKept: 20_000, minRequiredEpoch, pgStat: pgStatOf };
    expect(checkOf(given, "EPOCH_HISTORY_LONG")?.details).toEqual([reason]);
  });
});

test("the same input gives the same checks", () => {
  const input = healthInput({ map: withDown(MAP, 0, 1) });
  expect(computeHealth(input, [])).toEqual(computeHealth(input, []));
});

const lines = (count: number): string[] => Array.from({ length: count }, (_, at) => `osd.${at}`);

test.each([
  [MAX_HEALTH_DETAILS, MAX_HEALTH_DETAILS, undefined],
  [MAX_HEALTH_DETAILS + 1, MAX_HEALTH_DETAILS + 1, "and 1 more"],
  [MAX_HEALTH_DETAILS + 30, MAX_HEALTH_DETAILS + 1, "and 30 more"],
])("%i details are shown as %i lines", (count, shown, last) => {
  const { details } = healthCheck("OSD_DOWN", { summary: "", count, details: lines(count) });
  expect(details.length).toBe(shown);
  expect(details.at(-1)).toBe(last ?? `osd.${count - 1}`);
});

test("omitted details are counted", () => {
  const finding = { summary: "", count: 9, details: lines(3), detailCount: 9 };
  expect(healthCheck("PG_DEGRADED", finding).details.at(-1)).toBe("and 6 more");
});

test.each(["h1;reboot", "$(reboot)", "h1\nreboot", "h1\n"])(
  "%j is not put in a command",
  (host) => {
    const finding = { summary: "", count: 1, details: [], command: `kelp host rm ${host}` };
    expect(healthCheck("OSD_DOWN", finding).command).toBe(HEALTH_CODES.OSD_DOWN.command);
  },
);

test("every explanation is a complete sentence", () => {
  for (const { explanation } of Object.values(HEALTH_CODES))
    expect(explanation).toMatch(/^[A-Z].*\.$/);
});

describe("the cluster status", () => {
  function status(input: HealthInput): ClusterStatus {
    const health = computeHealth(input, []);
    const controller = { name: "mon.a", electedAtMs: -5_000 };
    return buildStatus({ ...input, clusterId: "c1", controller, health, progress: [] });
  }

  test("summarizes OSDs, PGs, usage and health", () => {
    const monitors = [{ name: "a", isInQuorum: true, isLeader: true }];
    const pgStat = ({ seed }: { seed: number }) => ({
      states: seed === 0 ? (["active", "degraded"] as const) : (["active", "clean"] as const),
      objects: 10,
      bytes: 100,
      degraded: seed === 0 ? 4 : 0,
      misplaced: 1,
    });
    const osdReports = { 0: { usedBytes: 7 }, 1: { usedBytes: 5 } };
    const map = withOut(withDown(MAP, 7), 6);

    expect(status(healthInput({ map, monitors, pgStat, osdReports }))).toEqual({
      clusterId: "c1",
      epoch: 10,
      health: expect.objectContaining({ status: "HEALTH_WARN" }),
      monitors,
      controller: { name: "mon.a", electedAgoMs: 5_000 },
      osds: { count: 8, up: 7, in: 7, upChangedAgoMs: undefined, inChangedAgoMs: undefined },
      poolCount: 1,
      erasurePools: [],
      pgCount: 4,
      pgStates: [
        { state: pgState("active", "clean"), count: 3 },
        { state: pgState("active", "degraded"), count: 1 },
      ],
      objects: 40,
      copies: 120,
      degraded: 4,
      misplaced: 4,
      unfound: 0,
      tolerance: { service: { hosts: 0, disks: 0 }, data: { hosts: 0, disks: 0 } },
      storedBytes: 400,
      usedBytes: 12,
      usable: { bytes: expect.closeTo(((950 - 7) * 7) / 3), size: 3 },
      totalBytes: 7_000,
      rates: noRates(),
      progress: [],
    });
  });

  test("gives times relative to now", () => {
    const input = healthInput({ nowMs: 900 });
    Object.assign(input.osdStats, { upChangedAtMs: 400, inChangedAtMs: 899.5 });
    const { osds } = status(input);
    expect([osds.upChangedAgoMs, osds.inChangedAgoMs]).toEqual([500, 0]);
  });

  test("drops the rarest PG states if there are too many", () => {
    const input = healthInput();
    const states = new Map(
      Array.from({ length: MAX_LISTED_PG_STATES + 9 }, (_, state) => [state, 1 + state]),
    );
    const { pgStates } = status({ ...input, pgs: { ...input.pgs, states } });
    expect(pgStates.length).toBe(MAX_LISTED_PG_STATES);
    expect(pgStates[0]?.count).toBe(MAX_LISTED_PG_STATES + 9);
  });
});
