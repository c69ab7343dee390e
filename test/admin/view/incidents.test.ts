import { describe, expect, test } from "vitest";
import {
  type Facts,
  findOutages,
  MAX_MAINTENANCE_MS,
  MAX_OUTAGES,
  SETTLING_MS,
} from "../../../admin/incidents/outages.ts";
import {
  type Cause,
  findingsRecord,
  groupIncidents,
  NO_ACTION,
  quorumIncident,
} from "../../../admin/view/incidents.ts";
import { formatHealth } from "../../../cli/commands/status/health.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { sortChecks } from "../../../controller/health/health.ts";
import {
  HEALTH_CODES,
  type HealthCode,
  healthCheck,
} from "../../../controller/health/health-codes.ts";
import { osdMap, withDown, withOsd, withOut } from "../../controller/stats/stats-fixture.ts";

const ALL_CODES = Object.keys(HEALTH_CODES) as HealthCode[];
const DEGRADED = ["PG_DEGRADED", "PG_UNDERSIZED"] as const;

/** Host hN has the OSDs 2N and 2N + 1. */
function buildMap(hosts: number): OsdMap {
  const map = osdMap({ tree: { racks: 1, hosts, osds: 2 } });
  return {
    ...map,
    osds: new Map([...map.osds].map(([id, info]) => [id, { ...info, host: `h${id >> 1}` }])),
  };
}
const MAP = buildMap(3);
const agentsWithout = (silent = "") =>
  new Map(["h0", "h1", "h2"].map((host) => [host, host !== silent]));
const FAILED = { code: "DISK_FAILED", osd: osdId(0), host: "h0", path: "/mnt/a" };
const DOWN = withDown(MAP, 0);
const OUT = withOsd(withOut(DOWN, 0), 0, { weightBeforeOut: 1 });
const REBUILT = { ...OUT, rebuiltOsds: new Set([osdId(0)]) };
const HOST_CODES = ["MON_DOWN", "SERVER_DOWN", "ADDRESS_DEGRADED"] as const;
const DEAD_HOST = {
  map: withDown(MAP, 2, 3),
  agents: agentsWithout("h1"),
  faults: HOST_CODES.map((code) => ({ code, host: "h1" })),
};

function statusOf(codes: readonly HealthCode[], muted: readonly string[] = [], disks = 1) {
  const checks = codes.map((code) => ({
    ...healthCheck(code, {
      summary: code === "OSDMAP_FLAGS" ? "nobackfill flag set" : code,
      count: 1,
      details: Array(50).fill("detail"),
    }),
    isMuted: muted.includes(code),
  }));
  const data = { hosts: 0, disks };
  return {
    health: { status: "HEALTH_WARN", checks: sortChecks(checks) },
    tolerance: { data, service: data },
  } as const;
}

/** Every step passes through the stored record, as it would after a failover. */
class Timeline {
  wallMs = 0;
  muted: string[] = [];
  #causes: readonly Cause[] = [];

  step(codes: readonly HealthCode[], given: Partial<Facts> = {}) {
    const defaults = {
      map: MAP,
      faults: [],
      markOuts: [],
      agents: agentsWithout(),
      isLocal: false,
    };
    const causes = findOutages({ ...defaults, codes, wallMs: this.wallMs, ...given }, this.#causes);
    const findings = decode(
      findingsRecord,
      encode(findingsRecord, { term: "", causes, disklessCount: 0, usage: [] }),
    );
    this.#causes = findings.causes;
    const incidents = groupIncidents(statusOf(codes, this.muted), findings);
    expect(new Set(incidents.flatMap((each) => each.codes))).toEqual(new Set(codes));
    return incidents;
  }

  ids(codes: readonly HealthCode[], given: Partial<Facts> = {}): string[] {
    return this.step(codes, given)
      .map(({ id }) => id)
      .sort();
  }
}

test("every code has an incident whose headline needs no knowledge of Ceph", () => {
  const incidents = ALL_CODES.flatMap((code) => new Timeline().step([code]));
  expect(incidents).toHaveLength(ALL_CODES.length);
  for (const { headline } of [...incidents, quorumIncident([])])
    expect(headline).not.toMatch(
      /\b(?:pg|placement|crush|backfill|nearfull|scrub|peer|pool|epoch|mon|quorum|degraded|undersized|misplaced|unfound|flap|map)/i,
    );
});

test("an unknown code is an incident of its own", () => {
  const { health } = statusOf(["OSD_DOWN"]);
  const checks = health.checks.flatMap((check) => [check, { ...check, code: "NEW" }]);
  expect(groupIncidents({ health: { ...health, checks } })).toMatchObject([
    { id: "osds" },
    { id: "new", codes: ["NEW"] },
  ]);
});

test.each<[HealthCode[], string[]]>([
  [["DISK_FAILED", "OSD_DOWN", "PG_AVAILABILITY", ...DEGRADED], ["disk_failed"]],
  [
    ["OSD_DOWN", "OSD_HOST_DOWN", "BACKUP_STALE", ...DEGRADED],
    ["backup", "osds"],
  ],
  [["CAPACITY_FORECAST", "OSD_NEARFULL"], ["capacity"]],
  [["OSD_NEARFULL", "OSD_BACKFILLFULL", "PG_BACKFILL_FULL", "OBJECT_MISPLACED"], ["capacity"]],
  [["OSD_NEARFULL", "OSD_FULL", "POOL_FULL", "SNAPSHOT_STALE"], ["capacity"]],
  [
    ["OSD_NEARFULL", "POOL_FULL"],
    ["capacity", "quota"],
  ],
])("without findings, %j give %j", (codes, ids) => {
  expect(
    groupIncidents(statusOf(codes))
      .map(({ id }) => id)
      .sort(),
  ).toEqual(ids);
});

describe("a failed disk", () => {
  const faults = [FAILED];

  test("is one incident until its replacement has caught up", () => {
    const timeline = new Timeline();
    const phases: [HealthCode[], Partial<Facts>][] = [
      [["DISK_FAILING"], { faults: [{ ...FAILED, code: "DISK_FAILING" }] }],
      [["OSD_DOWN", ...DEGRADED], { map: DOWN }],
      [["DISK_FAILED", "OSD_DOWN", "RECOVERY_BLOCKED", ...DEGRADED], { map: DOWN, faults }],
      [["DISK_FAILED", "PG_NOT_DEEP_SCRUBBED", ...DEGRADED], { map: OUT, faults }],
      [["DISK_FAILED", "OBJECT_MISPLACED"], { map: REBUILT, faults }],
      [[], { map: REBUILT }],
      [["OBJECT_MISPLACED"], {}],
      [["OBJECT_MISPLACED"], {}],
    ];
    for (const phase of phases) {
      expect(timeline.ids(...phase)).toEqual(["osd:0"]);
      timeline.wallMs += 3_600_000;
    }
    expect(timeline.ids([])).toEqual([]);
    expect(timeline.step(["OBJECT_MISPLACED"])).toMatchObject([
      { id: "recovery", isExpected: true },
    ]);
  });

  test("explains nothing new once its data is rebuilt", () => {
    const timeline = new Timeline();
    timeline.step([], { map: REBUILT });
    expect(timeline.ids(DEGRADED, { map: REBUILT })).toEqual(["osd:0", "recovery"]);
  });

  test("is one incident for all OSDs that share it", () => {
    const shared = { map: withDown(MAP, 0, 1), faults: [FAILED, { ...FAILED, osd: osdId(1) }] };
    expect(new Timeline().ids(["DISK_FAILED", "OSD_DOWN"], shared)).toEqual(["osd:0"]);
  });

  test.each<[Partial<Facts>, string]>([
    [{ faults }, "kelp disk replace h0:/mnt/a"],
    [{ faults: [{ ...FAILED, path: "/a --force" }] }, "kelp disk replace osd.0"],
    [{ agents: new Map(), isLocal: true }, "kelp osd start 0"],
    [{ agents: new Map() }, "kelp disk replace osd.0"],
  ])("has a command that suits the deployment: %j", (given, command) => {
    expect(new Timeline().step(["OSD_DOWN"], { map: DOWN, ...given })).toMatchObject([{ command }]);
  });

  test("is muted with its own check, until data is unavailable", () => {
    const timeline = new Timeline();
    const isMuted = (code: HealthCode) =>
      timeline.step(["DISK_FAILED", code], { map: DOWN, faults })[0]?.isMuted;
    timeline.muted = ["PG_DEGRADED"];
    expect(isMuted("PG_DEGRADED")).toBe(false);
    timeline.muted = ["DISK_FAILED"];
    expect([isMuted("PG_DEGRADED"), isMuted("PG_AVAILABILITY")]).toEqual([true, false]);
  });

  test.each<[HealthCode, HealthCode]>([
    ["DISK_FAILED", "RECOVERY_BLOCKED"],
    ["DISK_FAILED", "OBJECT_UNFOUND"],
    ["DISK_FAILING", "OSD_DOWN"],
    ["OSD_SLOW_DISK", "PG_DEGRADED"],
  ])("a muted %s does not silence %s", (code, problem) => {
    const timeline = new Timeline();
    const facts = { map: DOWN, faults: [{ ...FAILED, code }] };
    timeline.muted = [code];
    expect(timeline.step([code, problem], facts)).toMatchObject([{ isMuted: false }]);
    timeline.muted = [code, problem];
    expect(timeline.step([code, problem], facts)).toMatchObject([{ isMuted: true }]);
  });

  test("needs action after its replacement if objects are unfound", () => {
    const timeline = new Timeline();
    timeline.step(["DISK_FAILED"], { map: DOWN, faults });
    expect(timeline.step(DEGRADED)[0]?.nextStep).toBe(NO_ACTION);
    expect(timeline.step(["OBJECT_UNFOUND"])[0]?.nextStep).not.toBe(NO_ACTION);
  });

  test("fits on 80x24, also at the end of --detail", () => {
    const codes = ["DISK_FAILED", "OSD_DOWN", "RECOVERY_BLOCKED", ...DEGRADED] as const;
    const incidents = new Timeline().step(codes, {
      map: DOWN,
      faults: [{ ...FAILED, detail: "drive ".repeat(200) }],
    });
    const health = { ...statusOf(codes).health, incidents };
    const lines = formatHealth(health, { detail: false });
    expect(lines.length).toBeLessThan(24);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
    expect(formatHealth(health, { detail: true }).slice(-23).join()).toContain("Disk /mnt/a");
  });
});

describe("a dead host", () => {
  const codes = [...HOST_CODES, "OSD_DOWN", "OSD_HOST_DOWN", ...DEGRADED] as const;

  test("is one incident until it has caught up", () => {
    const timeline = new Timeline();
    expect(timeline.ids(codes, DEAD_HOST)).toEqual(["host:h1"]);
    expect(timeline.ids(codes, { ...DEAD_HOST, agents: agentsWithout() })).toEqual(["host:h1"]);
    timeline.wallMs += 3_600_000;
    expect(timeline.ids(DEGRADED)).toEqual(["host:h1"]);
    expect(timeline.ids([])).toEqual([]);
  });

  test("leads to kelp host replace only if it has joined", () => {
    const stepFor = (given: Partial<Facts>) =>
      new Timeline().step(["OSD_DOWN"], given)[0]?.nextStep;
    expect(stepFor(DEAD_HOST)).toContain("kelp host replace h1");
    expect(stepFor({ ...DEAD_HOST, agents: new Map() })).toContain("kelp host rm h1");
  });

  test.each([[[2, 3]], [[2]]])(
    "is one incident after a shutdown that began with OSDs %j",
    (osds) => {
      const timeline = new Timeline();
      const map = withDown(MAP, ...osds);
      timeline.step(["OSD_DOWN"], { map });
      timeline.wallMs += 3_600_000;
      timeline.step(codes, { ...DEAD_HOST, map });
      expect(timeline.ids(codes, DEAD_HOST)).toEqual(["host:h1"]);
    },
  );

  test("does not cover for an OSD that failed well before it", () => {
    const timeline = new Timeline();
    for (const wallMs of [0, SETTLING_MS]) {
      timeline.wallMs = wallMs;
      timeline.step(["OSD_DOWN"], { map: withDown(MAP, 3) });
    }
    timeline.step(codes, DEAD_HOST);
    expect(timeline.ids(codes, DEAD_HOST)).toEqual(["host:h1", "osd:3"]);
  });

  test("is not confused with a joining host", () => {
    const timeline = new Timeline();
    const silent = {
      agents: new Map([["h3", false]]),
      faults: [{ code: "SERVER_DOWN", host: "h3" }],
    };
    expect(timeline.ids([], silent)).toEqual([]);
    expect(timeline.ids(["OBJECT_MISPLACED"])).toEqual(["recovery"]);
    expect(timeline.ids(["SERVER_DOWN"], silent)).toEqual(["host:h3"]);
  });

  test("is not confused with a slow first join", () => {
    const timeline = new Timeline();
    const joining = {
      map: withOsd(withOut(withDown(MAP, 0), 0), 0, { isNew: true, host: "" }),
      agents: new Map([["new", false]]),
      faults: [{ code: "SERVER_DOWN", host: "new" }],
    };
    expect(timeline.ids(["SERVER_DOWN"], joining)).toEqual(["servers"]);
    expect(timeline.ids(["OBJECT_MISPLACED"])).toEqual(["recovery"]);
  });

  test("does not cover for an OSD that fails to start with it", () => {
    const timeline = new Timeline();
    timeline.step(codes, DEAD_HOST);
    expect(timeline.ids(["OSD_DOWN"], { map: withDown(MAP, 3) })).toEqual(["host:h1"]);
    timeline.wallMs += SETTLING_MS;
    expect(timeline.ids(["OSD_DOWN"], { map: withDown(MAP, 3) })).toEqual(["osd:3"]);
  });

  test("does not explain faults elsewhere", () => {
    const faults = [...DEAD_HOST.faults, FAILED, { code: "SERVER_DOWN", host: "h2" }];
    expect(
      new Timeline().ids([...codes, "DISK_FAILED", "BACKUP_STALE"], { ...DEAD_HOST, faults }),
    ).toEqual(["backup", "host:h1", "osd:0", "servers"]);
  });

  test("explains only the jobs that began to fail while data was unavailable", () => {
    const timeline = new Timeline();
    timeline.step([...codes, "PG_AVAILABILITY", "JOB_FAILED"], DEAD_HOST);
    expect(
      timeline.step([...codes, "PG_AVAILABILITY", "JOB_FAILED", "GC_FAILED"], DEAD_HOST),
    ).toMatchObject([{ id: "host:h1" }, { id: "jobs", codes: ["JOB_FAILED"] }]);
  });

  test("shares one incident with others if there are hundreds", () => {
    const map = buildMap(500);
    const osds = new Map([...map.osds].map(([id, info]) => [id, { ...info, up: false }]));
    expect(new Timeline().ids(["OSD_DOWN"], { map: { ...map, osds } })).toHaveLength(
      MAX_OUTAGES + 1,
    );
  });
});

test.each<[string, Partial<Facts>]>([
  ["host:h0", { map: { ...DOWN, maintenance: new Set(["h0"]) } }],
  ["restart", { map: DOWN, restart: { daemon: "osd.0", host: "h0" } }],
])("planned work is expected only while data is available: %s", (id, given) => {
  const timeline = new Timeline();
  const facts = { ...given, faults: [{ code: "MON_DOWN", host: "h0" }] };
  expect(timeline.step(["MON_DOWN", ...DEGRADED], facts)).toMatchObject([{ id, isExpected: true }]);
  expect(timeline.step(["PG_AVAILABILITY"], facts)).toMatchObject([{ id, isExpected: false }]);
  expect(timeline.step(DEGRADED)).toMatchObject([{ id, isExpected: true }]);
  expect(timeline.step(DEGRADED, { ...facts, map: withDown(given.map ?? MAP, 4) })).toMatchObject([
    { id: "osd:4", isExpected: false },
    { id },
  ]);
});

test("a forgotten maintenance stops being expected", () => {
  const timeline = new Timeline();
  const facts = { map: { ...DOWN, maintenance: new Set(["h0"]) } };
  for (const wallMs of [0, MAX_MAINTENANCE_MS - 1, MAX_MAINTENANCE_MS, MAX_MAINTENANCE_MS + 1]) {
    timeline.wallMs = wallMs;
    expect(timeline.step(["HOST_IN_MAINTENANCE", ...DEGRADED], facts)).toMatchObject([
      { id: "host:h0", isExpected: wallMs < MAX_MAINTENANCE_MS },
    ]);
  }
});

test("the remedy for a blocked rebuild is shown only if no outage has a next step", () => {
  const details = ["no space; add an OSD"];
  const blocked = healthCheck("RECOVERY_BLOCKED", { summary: "", count: 1, details });
  const group = (...codes: HealthCode[]) => {
    const { health } = statusOf([...codes, ...DEGRADED]);
    const checks = sortChecks([...health.checks, blocked]);
    return groupIncidents({ health: { ...health, checks } });
  };
  const activity = expect.stringContaining("no space");
  expect(group()).toMatchObject([{ activity, nextStep: expect.stringContaining("add an OSD") }]);
  expect(group("DISK_FAILED")).toMatchObject([{ activity }]);
  expect(JSON.stringify(group("DISK_FAILED"))).not.toContain("add an OSD");
});

describe("an incident that would need no action", () => {
  const restart = { map: DOWN, restart: { daemon: "osd.0", host: "h0" } };
  const maintenance = { map: { ...DOWN, maintenance: new Set(["h0"]) } };
  const BLOCKERS = ["PG_RECOVERY_FULL", "PG_BACKFILL_FULL", "OSDMAP_FLAGS"] as const;
  const OBSTACLES = [...BLOCKERS, "RECOVERY_BLOCKED"] as const;

  test.each<[string, Partial<Facts>, Partial<Facts>, HealthCode, readonly HealthCode[]]>([
    ["a returned OSD", { map: DOWN }, {}, "PG_DEGRADED", OBSTACLES],
    ["a returned host", DEAD_HOST, {}, "PG_DEGRADED", OBSTACLES],
    ["a finished maintenance", maintenance, {}, "PG_DEGRADED", OBSTACLES],
    ["rebalancing", {}, {}, "OBJECT_MISPLACED", OBSTACLES],
    ["a restart", restart, restart, "PG_DEGRADED", BLOCKERS],
  ])("asks for some while its repair is blocked: %s", (_, before, now, work, obstacles) => {
    const stepsBeside = (...others: HealthCode[]) => {
      const timeline = new Timeline();
      timeline.step([], before);
      return timeline.step([work, ...others], now).map(({ nextStep }) => nextStep);
    };
    expect(stepsBeside()).toEqual([NO_ACTION]);
    expect(stepsBeside("BACKUP_STALE")).toContain(NO_ACTION);
    for (const obstacle of obstacles)
      expect(stepsBeside(obstacle), obstacle).not.toContain(NO_ACTION);
  });

  test("refers to the incident of the full disk", () => {
    const timeline = new Timeline();
    timeline.step([], { map: DOWN });
    const [capacity, outage] = timeline.step(["PG_RECOVERY_FULL", "RECOVERY_BLOCKED", ...DEGRADED]);
    expect([capacity?.id, outage?.id]).toEqual(["capacity", "osd:0"]);
    expect(outage?.nextStep).toContain(capacity?.headline);
  });

  test("stays expected if only its own planned outage prevents a rebuild", () => {
    const timeline = new Timeline();
    const codes = ["RECOVERY_BLOCKED", ...DEGRADED] as const;
    expect(timeline.step(codes, restart)).toMatchObject([
      { nextStep: NO_ACTION, isExpected: true },
    ]);
    expect(timeline.step(codes)).toMatchObject([{ id: "restart", isExpected: false }]);
  });
});

test("a rebuild that lacks space says how much can be written, if that is known", () => {
  const usable = { bytes: 7 * 2 ** 30, size: 3 };
  const mentions = (codes: HealthCode[], given = {}) =>
    groupIncidents({ ...statusOf(["DISK_FAILED", ...DEGRADED, ...codes]), usable, ...given })
      .filter(({ activity }) => activity?.includes("7.0 GiB"))
      .map(({ id }) => id);
  expect(mentions(["PG_BACKFILL_FULL"])).toEqual(["disk_failed", "capacity"]);
  expect(mentions([])).toEqual([]);
  expect(mentions(["PG_BACKFILL_FULL"], { tolerance: undefined })).toEqual([]);
  expect(mentions(["PG_BACKFILL_FULL", "OSD_FULL"])).toEqual([]);
});

test("names several full disks, and says where to find the rest", () => {
  const shown = (...details: string[]) => {
    const checks = [healthCheck("OSD_FULL", { summary: "", count: details.length, details })];
    return groupIncidents({ health: { status: "HEALTH_ERR", checks } })[0]?.details;
  };
  expect(shown("a", "b", "c")).toEqual(["a", "b", "c"]);
  expect(shown("a", "b", "c", "d")).toEqual(["a", "b", "c", expect.stringContaining("--detail")]);
});

test("data is called safe only if that is proven", () => {
  const isSafe = (...input: Parameters<typeof groupIncidents>) =>
    groupIncidents(...input)[0]?.safety.startsWith("No data is lost");
  expect(isSafe(statusOf(DEGRADED, [], 0))).toBe(true);
  expect(isSafe({ ...statusOf(DEGRADED), tolerance: undefined })).toBe(false);
  for (const code of [
    "PG_AVAILABILITY",
    "OBJECT_UNFOUND",
    "PG_DAMAGED",
    "PG_LOST",
    "DATA_DAMAGED",
  ] as const)
    expect(isSafe(statusOf([code], [code])), code).toBe(false);
  const lastCopy = statusOf(["DISK_FAILED"], [], 0);
  expect(isSafe(lastCopy)).toBe(false);
  expect(isSafe(lastCopy, { term: "", causes: [], usage: [], disklessCount: 1 })).toBe(false);
});
