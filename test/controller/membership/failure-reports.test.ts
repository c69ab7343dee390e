import { beforeEach, describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../cluster/base/ids.ts";
import {
  addReport,
  cancelReport,
  dropReportsOf,
  expireReports,
  type FailureMessage,
  type FailureReports,
  MAX_REPORTERS,
  MAX_SILENT_MS,
  REPORT_EXPIRY_MS,
} from "../../../controller/membership/failure-reports.ts";
import { type Graces, graceOf, lengthenGrace } from "../../../controller/membership/grace.ts";
import {
  decideDown,
  type Evidence,
  type PeerReport,
} from "../../../controller/membership/mark-down.ts";
import {
  MAX_PROBES_IN_FLIGHT,
  type ProbeResult,
  type Probes,
  probeStatusOf,
  recordProbeResult,
  startDueProbes,
} from "../../../controller/membership/probes.ts";
import {
  countBurstAbsences,
  createSessions,
  detectBursts,
  type Sessions,
  updateAbsence,
} from "../../../controller/membership/sessions.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const map = buildOsdMap(
  { racks: 1, hosts: 1, osds: MAX_REPORTERS + 4 },
  { osd: (osd) => ({ up: osd !== 1 }) },
);

const message = (given: Partial<FailureMessage> = {}): FailureMessage => ({
  reporter: osdId(2),
  osd: osdId(0),
  upFrom: epoch(1),
  kind: "silent",
  silentMs: 6_000,
  ...given,
});

const reportersOf = (osd: number): number[] => [...(reports.get(osdId(osd))?.keys() ?? [])];

let reports: FailureReports;
let probes: Probes;

beforeEach(() => {
  reports = new Map();
  probes = new Map();
});

describe("a failure report is rejected", () => {
  test.each<[string, Partial<FailureMessage>, string]>([
    ["if an OSD reports itself", { reporter: osdId(0) }, "INVALID"],
    ["if the reporter is down", { reporter: osdId(1) }, "MISMATCH"],
    ["if the reporter does not exist", { reporter: osdId(999) }, "MISMATCH"],
    ["if the target is down", { osd: osdId(1) }, "MISMATCH"],
    ["if the target does not exist", { osd: osdId(999) }, "MISMATCH"],
    ["if it is about another incarnation", { upFrom: epoch(2) }, "MISMATCH"],
  ])("%s", (_, given, code) => {
    expect(addReport(reports, map, message(given), 0)).toMatchObject({ code });
    expect(cancelReport(reports, map, message(given))).toMatchObject({ code });
    expect(reports.size).toBe(0);
  });
});

describe("a failure report", () => {
  test("is backdated by the reported silence, up to a limit", () => {
    addReport(reports, map, message(), 10_000);
    expect(reports.get(osdId(0))?.get(osdId(2))).toEqual({
      kind: "silent",
      lastContactAtMs: 4_000,
      firstReportedAtMs: 10_000,
      lastReportedAtMs: 10_000,
    });
    addReport(reports, map, message({ silentMs: Number.MAX_SAFE_INTEGER }), 10_000);
    expect(reports.get(osdId(0))?.get(osdId(2))?.lastContactAtMs).toBe(10_000 - MAX_SILENT_MS);
  });

  test("replaces an earlier one from the same reporter", () => {
    addReport(reports, map, message(), 0);
    addReport(reports, map, message({ kind: "refused" }), 0);
    expect(reports.get(osdId(0))?.get(osdId(2))?.kind).toBe("refused");
    expect(reportersOf(0)).toEqual([2]);
  });

  test("is removed when it is canceled", () => {
    addReport(reports, map, message(), 0);
    addReport(reports, map, message({ reporter: osdId(3) }), 0);
    cancelReport(reports, map, message());
    expect(reportersOf(0)).toEqual([3]);
    cancelReport(reports, map, message({ reporter: osdId(3) }));
    expect(reports.size).toBe(0);
    expect(cancelReport(reports, map, message())).toBe(undefined);
  });

  test("is ignored beyond the reporter limit, but existing ones can be renewed", () => {
    for (let reporter = 2; reporter < map.osds.size; reporter += 1) {
      expect(addReport(reports, map, message({ reporter: osdId(reporter) }), 0)).toBe(undefined);
    }
    expect(reportersOf(0)).toHaveLength(MAX_REPORTERS);
    addReport(reports, map, message({ kind: "refused" }), 0);
    expect(reports.get(osdId(0))?.get(osdId(2))?.kind).toBe("refused");
  });
});

test("a report expires unless it is repeated", () => {
  addReport(reports, map, message(), 0);
  addReport(reports, map, message({ reporter: osdId(3) }), 10_000);
  expireReports(reports, REPORT_EXPIRY_MS);
  expect(reportersOf(0)).toEqual([2, 3]);
  expireReports(reports, REPORT_EXPIRY_MS + 1);
  expect(reportersOf(0)).toEqual([3]);
  expireReports(reports, 10_000 + REPORT_EXPIRY_MS + 1);
  expect(reports.size).toBe(0);
});

test("when an OSD's incarnation ends, the reports about it and from it are dropped", () => {
  addReport(reports, map, message(), 0);
  addReport(reports, map, message({ reporter: osdId(3) }), 0);
  addReport(reports, map, message({ osd: osdId(2), reporter: osdId(3) }), 0);
  dropReportsOf(reports, osdId(2));
  expect(reportersOf(0)).toEqual([3]);
  expect(reportersOf(2)).toEqual([]);
  expect(reports.size).toBe(1);
});

const NOW = 1_000_000;
const OPTIONS = { absenceInterval: 60_000 };

const NO_EVIDENCE: Evidence = {
  absence: undefined,
  isCoordinatorSuspect: false,
  reports: [],
  probe: undefined,
  graceMs: 5_000,
  hasOsdContact: true,
  isOneHostLeft: () => false,
};

const absent = (forMs: number) => ({ startedAtMs: NOW - forMs, isInBurst: false });
const peerReport = (
  osd: number,
  host: string,
  given: Partial<PeerReport> & { forMs?: number } = {},
) => ({
  osd: osdId(osd),
  host,
  kind: given.kind ?? ("silent" as const),
  lastContactAtMs: NOW - (given.forMs ?? 6_000),
  lastReportedAtMs: NOW,
});
const timeoutFor = (forMs: number) => ({ type: "timeout" as const, forMs });

const CASES: readonly (readonly [Partial<Evidence>, string | undefined])[] = [
  [{}, undefined],
  [{ reports: [peerReport(1, "a")] }, undefined],
  [{ reports: [peerReport(1, "a"), peerReport(2, "a")] }, undefined],
  [
    { reports: [peerReport(1, "a"), peerReport(2, "a")], isOneHostLeft: () => true },
    "no heartbeat for 6 s (reported by osd.1, osd.2)",
  ],
  [{ reports: [peerReport(1, "a")], isOneHostLeft: () => true }, undefined],
  [
    { reports: [peerReport(1, "a"), peerReport(2, "b", { forMs: 5_000 })] },
    "no heartbeat for 5 s (reported by osd.1, osd.2)",
  ],
  [{ reports: [peerReport(1, "a"), peerReport(2, "b", { forMs: 4_999 })] }, undefined],
  [{ reports: [peerReport(1, "a"), peerReport(2, "b")], graceMs: 6_001 }, undefined],
  [
    { reports: [peerReport(1, "a"), peerReport(2, "b", { kind: "refused", forMs: 0 })] },
    "connection refused (reported by osd.2), no heartbeat for 6 s (reported by osd.1)",
  ],
  [
    { reports: ["a", "b", "c", "d", "e", "f"].map((host, index) => peerReport(index, host)) },
    "no heartbeat for 6 s (reported by osd.0, osd.1 +4)",
  ],
  [{ absence: absent(59_999) }, undefined],
  [{ absence: absent(60_000) }, "no session for 60 s"],
  [{ absence: absent(9_999_999), isCoordinatorSuspect: true }, undefined],
  [
    { absence: absent(0), reports: [peerReport(1, "a")] },
    "no heartbeat for 6 s (reported by osd.1), no session",
  ],
  [
    { absence: absent(0), isCoordinatorSuspect: true, reports: [peerReport(1, "a")] },
    "no heartbeat for 6 s (reported by osd.1), no session",
  ],
  [
    { absence: absent(0), probe: { type: "refused" } },
    "connection refused (controller probe), no session",
  ],
  [{ absence: absent(0), probe: timeoutFor(4_999) }, undefined],
  [
    { absence: absent(0), probe: timeoutFor(5_000), hasOsdContact: false },
    "no response for 5 s (controller probe), no session",
  ],
  [
    { absence: absent(0), isCoordinatorSuspect: true, probe: timeoutFor(5_000) },
    "no response for 5 s (controller probe), no session",
  ],
  [
    {
      absence: absent(0),
      isCoordinatorSuspect: true,
      probe: timeoutFor(5_000),
      hasOsdContact: false,
    },
    undefined,
  ],
  [
    {
      absence: absent(0),
      isCoordinatorSuspect: true,
      probe: { type: "refused" },
      hasOsdContact: false,
    },
    "connection refused (controller probe), no session",
  ],
  [{ probe: { type: "refused" } }, undefined],
  [{ probe: { type: "refused" }, reports: [peerReport(1, "a")] }, undefined],
];

describe("the mark-down decision", () => {
  for (const [index, [evidence, expected]] of CASES.entries()) {
    test(`${index}: ${expected ?? "not down"}`, () => {
      expect(decideDown({ ...NO_EVIDENCE, ...evidence }, OPTIONS, NOW)).toBe(expected);
    });
  }
});

describe("grace periods", () => {
  const OPTIONS = { heartbeatGrace: 5_000, heartbeatGraceMax: 20_000 };
  const OSD = osdId(3);
  const HOUR = 3_600_000;

  /** Columns: title, times of wrong mark-downs, current time, expected grace period. */
  const CASES: readonly (readonly [string, readonly number[], number, number])[] = [
    ["starts at the base value", [], 0, 5_000],
    ["doubles after a wrong mark-down", [0], 0, 10_000],
    ["quadruples after two", [0, 0], 0, 20_000],
    ["is capped at the maximum", [0, 0, 0, 0], 0, 20_000],
    ["decays by half after half an hour", [0], HOUR / 2, 7_500],
    ["is back at the base value after an hour", [0], HOUR, 5_000],
    ["never falls below the base value", [0], 9 * HOUR, 5_000],
    ["decays at a constant rate", [0, 0], HOUR, 15_000],
    ["doubles from its decayed value", [0, HOUR / 2], HOUR / 2, 15_000],
  ];

  for (const [name, wrongAtMs, nowMs, expected] of CASES) {
    test(`the grace period ${name}`, () => {
      const graces: Graces = new Map();
      for (const atMs of wrongAtMs) lengthenGrace(graces, OSD, OPTIONS, atMs);
      expect(graceOf(graces, OSD, OPTIONS, nowMs)).toBe(expected);
      expect(graceOf(graces, osdId(4), OPTIONS, nowMs)).toBe(5_000);
    });
  }

  test("the grace period follows changed settings", () => {
    const graces: Graces = new Map();
    lengthenGrace(graces, OSD, OPTIONS, 0);
    lengthenGrace(graces, OSD, OPTIONS, 0);
    expect(graceOf(graces, OSD, { ...OPTIONS, heartbeatGraceMax: 8_000 }, 0)).toBe(8_000);
    expect(
      graceOf(graces, OSD, { ...OPTIONS, heartbeatGrace: 9_000, heartbeatGraceMax: 8_000 }, 0),
    ).toBe(9_000);
  });
});

const OSD = osdId(0);
const ONE_SUSPECT = new Set([OSD]);

function suspects(count: number): Set<OsdId> {
  return new Set(Array.from({ length: count }, (_, osd) => osdId(osd)));
}

describe("the probe status after these results, one second apart", () => {
  const cases: readonly (readonly [readonly ProbeResult[], object | undefined])[] = [
    [[], undefined],
    [["ok"], undefined],
    [["refused"], { type: "refused" }],
    [["timeout"], timeoutFor(1_000)],
    [["timeout", "timeout", "timeout"], timeoutFor(3_000)],
    [["timeout", "ok"], undefined],
    [["timeout", "ok", "timeout"], timeoutFor(1_000)],
    [["refused", "ok"], undefined],
    [["refused", "timeout"], timeoutFor(1_000)],
    [["timeout", "refused"], { type: "refused" }],
  ];
  for (const [results, expected] of cases) {
    test(`${results.join(", ") || "none"}: ${JSON.stringify(expected)}`, () => {
      let nowMs = 0;
      for (const result of results) {
        expect(startDueProbes(probes, ONE_SUSPECT, nowMs)).toEqual([OSD]);
        expect(recordProbeResult(probes, OSD, result)).toBe(true);
        nowMs += 1_000;
      }
      expect(probeStatusOf(probes, OSD, nowMs)).toEqual(expected);
    });
  }
});

test("an in-flight probe is not repeated until it is considered lost", () => {
  startDueProbes(probes, ONE_SUSPECT, 0);
  expect(startDueProbes(probes, ONE_SUSPECT, 14_999)).toEqual([]);
  expect(startDueProbes(probes, ONE_SUSPECT, 15_000)).toEqual([OSD]);
});

test("an unexpected probe result is ignored", () => {
  expect(recordProbeResult(probes, OSD, "refused")).toBe(false);
  startDueProbes(probes, ONE_SUSPECT, 0);
  recordProbeResult(probes, OSD, "ok");
  expect(recordProbeResult(probes, OSD, "refused")).toBe(false);
  expect(probeStatusOf(probes, OSD, 0)).toBe(undefined);
});

test("probe state is dropped when the OSD is no longer suspect", () => {
  startDueProbes(probes, ONE_SUSPECT, 0);
  recordProbeResult(probes, OSD, "refused");
  startDueProbes(probes, new Set(), 100);
  expect(probeStatusOf(probes, OSD, 100)).toBe(undefined);
});

test("in-flight probes are limited, and OSDs that have not been probed yet go first", () => {
  const all = suspects(MAX_PROBES_IN_FLIGHT + 2);
  const first = startDueProbes(probes, all, 0);
  expect(first).toHaveLength(MAX_PROBES_IN_FLIGHT);
  expect(startDueProbes(probes, all, 1_000)).toEqual([]);
  for (const osd of first) recordProbeResult(probes, osd, "timeout");
  const second = startDueProbes(probes, all, 1_000);
  expect(second.slice(0, 2)).toEqual([MAX_PROBES_IN_FLIGHT, MAX_PROBES_IN_FLIGHT + 1]);
  expect(second).toHaveLength(MAX_PROBES_IN_FLIGHT);
});

function loadedSessions(registered: readonly (readonly [OsdId, number])[] = []): Sessions {
  return { ...createSessions(), isLoaded: true, registered: new Map(registered) };
}

describe("an OSD", () => {
  test.each<[string, number | undefined, number | undefined, boolean]>([
    ["is present while its current process is registered", 7, 7, false],
    ["is absent if no process is registered", undefined, 7, true],
    ["is absent if another process is registered", 8, 7, true],
    ["is not absent while it is down", undefined, undefined, false],
  ])("%s", (_, registered, upNonce, isAbsent) => {
    const sessions = loadedSessions(registered === undefined ? [] : [[OSD, registered]]);
    updateAbsence(sessions, OSD, upNonce, 100);
    expect(sessions.absences.has(OSD)).toBe(isAbsent);
    expect([...sessions.losses.keys()]).toEqual(isAbsent ? [OSD] : []);
  });

  test("is absent from when its registration is first missing until it registers again", () => {
    const sessions = loadedSessions();
    updateAbsence(sessions, OSD, 7, 100);
    updateAbsence(sessions, OSD, 7, 900);
    expect(sessions.absences.get(OSD)).toEqual({ startedAtMs: 100, isInBurst: false });
    sessions.registered.set(OSD, 7);
    updateAbsence(sessions, OSD, 7, 1_000);
    expect(sessions.absences.size).toBe(0);
  });

  test("is not absent before the registrations are listed", () => {
    const sessions = createSessions();
    updateAbsence(sessions, OSD, 7, 100);
    expect(sessions.absences.size).toBe(0);
  });
});

describe("a burst of lost sessions", () => {
  /** The size of the burst after `lost` of `upCount` OSDs lose their sessions `stepMs` apart. */
  const burstOf = (lost: number, upCount: number, stepMs = 0, isUp = true): number => {
    const sessions = loadedSessions();
    for (let osd = 0; osd < lost; osd += 1) {
      const nowMs = 1_000 + osd * stepMs;
      updateAbsence(sessions, osdId(osd), 7, nowMs);
      detectBursts(sessions, { upCount, isUp: () => isUp }, nowMs);
    }
    return countBurstAbsences(sessions);
  };
  const cases: readonly (readonly [number, number, number])[] = [
    [2, 2, 0],
    [3, 3, 3],
    [3, 11, 3],
    [3, 12, 0],
    [4, 12, 4],
    [4, 16, 0],
    [5, 16, 5],
  ];
  for (const [lost, upCount, expected] of cases) {
    test(`of ${lost} out of ${upCount} OSDs includes ${expected} OSDs`, () =>
      expect(burstOf(lost, upCount)).toBe(expected));
  }

  test("requires the losses to fall within the detection window", () => {
    expect(burstOf(4, 12, 3_333)).toBe(4);
    expect(burstOf(4, 12, 3_334)).toBe(0);
  });

  test("is measured against the OSDs that were up before it", () => {
    expect(burstOf(4, 11, 0, false)).toBe(4);
    expect(burstOf(4, 12, 0, false)).toBe(0);
  });

  test("still covers its OSDs after the detection window, while they have no session", () => {
    const sessions = loadedSessions();
    const options = { upCount: 4, isUp: () => true };
    for (const osd of [0, 1, 2]) updateAbsence(sessions, osdId(osd), 7, 0);
    detectBursts(sessions, options, 0);
    detectBursts(sessions, options, 1_000_000);
    expect(countBurstAbsences(sessions)).toBe(3);
    expect(sessions.losses.size).toBe(0);
  });
});
