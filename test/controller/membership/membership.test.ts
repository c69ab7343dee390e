/**
 * Tests of invariants C4 and R6. osd.0 and osd.1 are on host0, osd.2 and osd.3 on host1, and so on.
 */

import { beforeEach, describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import type { MapFlag } from "../../../cluster/map/osd-map.ts";
import { withOsds } from "../../../controller/edit/osd-edits.ts";
import {
  decideDownsAndOuts,
  recordOsdMessage,
  setRegistrations,
  startProbes,
} from "../../../controller/membership/membership.ts";
import {
  createMembership,
  hasOsdContact,
  observeMap,
} from "../../../controller/membership/membership-state.ts";
import type { ProbeResult } from "../../../controller/membership/probes.ts";
import { DEFAULTS, MembershipHarness } from "./membership-harness.ts";

type Step = () => void;

let harness: MembershipHarness;

beforeEach(() => {
  harness = new MembershipHarness();
});

const report = (reporter: number, details?: Parameters<MembershipHarness["report"]>[2]) => () =>
  expect(harness.report(reporter, 0, details)).toBe(undefined);
const loseSession = () => harness.session(0, undefined);
const advance = (ms: number) => () => harness.advanceClock(ms);
const advanceWithReports =
  (ms: number, ...reporters: number[]) =>
  () =>
    harness.advanceWithReports(ms, 0, ...reporters);
const probe = (result: ProbeResult) => () => {
  harness.probe = () => result;
};
const flag =
  (...flags: MapFlag[]) =>
  () =>
    harness.setFlags(...flags);

/** Columns: title, the expected state of osd.0, and the events that lead to it. */
const CASES: readonly (readonly [string, "up" | "down", readonly Step[]])[] = [
  ["no evidence", "up", []],
  ["one report", "up", [report(2)]],
  ["one report of a refused connection", "up", [report(2, { kind: "refused" })]],
  ["one report, repeated for ten minutes", "up", [advanceWithReports(600_000, 2)]],
  ["reports from two hosts", "down", [report(2), report(4)]],
  ["reports from two hosts, including its own", "down", [report(1), report(2)]],
  ["two reports from one host, for ten minutes", "up", [advanceWithReports(600_000, 2, 3)]],
  ["two reports, the first expired", "up", [report(2), advance(15_500), report(4)]],
  ["two reports from the same peer", "up", [report(2), report(2)]],
  ["two reports, one within the grace period", "up", [report(2), report(4, { silentMs: 4_000 })]],
  [
    "two reports, after the grace period has passed",
    "down",
    [report(2), report(4, { silentMs: 4_000 }), advance(1_000)],
  ],
  [
    "two reports of refused connections",
    "down",
    [report(2, { kind: "refused", silentMs: 0 }), report(4, { kind: "refused", silentMs: 0 })],
  ],
  [
    "two reports, one canceled",
    "up",
    [report(2), report(4), () => harness.alive(2, 0), advance(60_000)],
  ],
  ["a lost session", "up", [loseSession]],
  ["a session lost for 59 s", "up", [loseSession, advance(59_500)]],
  ["a session lost for 60 s", "down", [loseSession, advance(60_500)]],
  [
    "a session restored within 60 s",
    "up",
    [loseSession, advance(50_000), () => harness.session(0, 1000), advance(100_000)],
  ],
  [
    "a session held by another process for 60 s",
    "down",
    [() => harness.session(0, 77), advance(60_500)],
  ],
  ["a lost session and one report", "down", [loseSession, report(2)]],
  ["a lost session and one report from its own host", "down", [loseSession, report(1)]],
  [
    "a lost session and a refused connection",
    "down",
    [loseSession, report(2, { kind: "refused", silentMs: 0 })],
  ],
  [
    "a lost session and a report within the grace period",
    "up",
    [loseSession, report(2, { silentMs: 4_999 })],
  ],
  ["a lost session and a refused probe", "down", [probe("refused"), loseSession]],
  ["a lost session and a successful probe", "up", [probe("ok"), loseSession, advance(59_500)]],
  [
    "a lost session and probe timeouts for 4 s",
    "up",
    [probe("timeout"), loseSession, advance(4_500)],
  ],
  [
    "a lost session and probe timeouts for 5 s",
    "down",
    [probe("timeout"), loseSession, advance(5_500)],
  ],
  ["one report and a refused probe", "up", [probe("refused"), advanceWithReports(60_000, 2)]],
  [
    "all evidence, under nodown",
    "up",
    [flag("nodown"), probe("refused"), loseSession, advanceWithReports(90_000, 2, 4)],
  ],
  [
    "all evidence, after nodown is unset",
    "down",
    [flag("nodown"), loseSession, advanceWithReports(90_000, 2, 4), flag()],
  ],
];

describe("evidence against osd.0 (invariant C4)", () => {
  for (const [name, state, steps] of CASES) {
    test(`${name}: ${state}`, () => {
      for (const step of steps) step();
      harness.decide();
      expect(harness.down).toEqual(state === "down" ? [0] : []);
    });
  }
});

describe("a mark-down", () => {
  test("names the reporters and sets down_at", () => {
    harness.report(2, 0);
    harness.report(5, 0, { silentMs: 7_900 });
    expect(harness.decide()).toEqual([
      "osd.0 marked down: no heartbeat for 6 s (reported by osd.2, osd.5)",
    ]);
    expect(harness.info(0)).toMatchObject({
      up: false,
      downAt: harness.map.epoch,
      upFrom: 1,
      nonce: 1000,
    });
  });

  test("of many OSDs is one edit with a truncated description", () => {
    for (let osd = 0; osd < 9; osd += 1) {
      harness.report(9, osd);
      harness.report(10, osd);
    }
    const [description, ...others] = harness.decide();
    expect(others).toEqual([]);
    expect(description).toMatch(/^osd\.0 marked down: .*; osd\.7 marked down: .*; and 1 more$/);
    expect(harness.down).toHaveLength(9);
    expect(harness.map.epoch).toBe(2);
  });

  test("skips an OSD that already changes state in the pending epoch (invariant C5)", () => {
    harness.report(2, 0);
    harness.report(4, 0);
    for (const change of [{ up: false }, { nonce: 5 }]) {
      const pending = withOsds(harness.map, [[osdId(0), change]]);
      expect(
        decideDownsAndOuts(harness.state, { base: harness.map, pending }, harness.nowMs),
      ).toEqual([]);
    }
    expect(harness.decide()).toHaveLength(1);
  });
});

describe("in a small cluster", () => {
  const oneHost = { tree: { racks: 1, hosts: 1, osds: 3 } };

  test("two reporters on the only host suffice", () => {
    harness = new MembershipHarness(oneHost);
    harness.report(1, 0);
    expect(harness.decide()).toEqual([]);
    harness.report(2, 0);
    expect(harness.decide()).toHaveLength(1);
  });

  test("two reporters on one host suffice if no other host has an up peer", () => {
    harness = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 2 } });
    harness.markDown(1);
    harness.report(2, 0);
    harness.report(3, 0);
    harness.decide();
    expect(harness.down).toEqual([0, 1]);
  });

  test("the only peer's report suffices only together with a lost session", () => {
    harness = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 1 } });
    harness.advanceWithReports(600_000, 0, 1);
    expect(harness.down).toEqual([]);
    harness.loseSessions(0);
    expect(harness.down).toEqual([0]);
  });
});

describe("a report does not count", () => {
  const secondReport: Step = () => {
    harness.report(4, 0);
    harness.decide();
  };

  test("after its reporter has restarted", () => {
    harness.report(2, 0);
    harness.markDown(2);
    harness.boot(2);
    secondReport();
    expect(harness.info(0).up).toBe(true);
  });

  test("after its target has restarted", () => {
    harness.report(2, 0);
    harness.boot(0);
    harness.boot(0);
    secondReport();
    expect(harness.info(0)).toMatchObject({ up: true, nonce: 2000 });
  });

  test("if it is about an earlier incarnation", () => {
    expect(harness.report(2, 0, { upFrom: epoch(0) })).toMatchObject({ code: "MISMATCH" });
    secondReport();
    expect(harness.down).toEqual([]);
  });
});

describe("the grace period", () => {
  const markDownWrongly = (): void => {
    harness.report(2, 0, { silentMs: 30_000 });
    harness.report(4, 0, { silentMs: 30_000 });
    harness.decide();
    expect(harness.down).toEqual([0]);
    expect(harness.boot(0, { nonce: harness.info(0).nonce, wasWronglyDown: true }).type).toBe(
      "edit",
    );
    expect(harness.down).toEqual([]);
  };
  const isMarkedDownAfter = (silentMs: number): boolean => {
    harness.report(2, 0, { silentMs });
    harness.report(4, 0, { silentMs });
    harness.decide();
    const isDown = harness.down.length > 0;
    harness.alive(2, 0);
    harness.alive(4, 0);
    return isDown;
  };

  test("doubles after a wrong mark-down, up to 20 s", () => {
    markDownWrongly();
    expect(isMarkedDownAfter(9_900)).toBe(false);
    markDownWrongly();
    markDownWrongly();
    expect(isMarkedDownAfter(19_900)).toBe(false);
    expect(isMarkedDownAfter(20_000)).toBe(true);
  });

  test("is back to normal after an hour", () => {
    markDownWrongly();
    harness.nowMs += 3_600_000;
    expect(isMarkedDownAfter(5_000)).toBe(true);
  });

  test("does not grow after a manual mark-down", () => {
    harness.markDown(0);
    harness.boot(0, { nonce: 1000, wasWronglyDown: true });
    expect(harness.down).toEqual([]);
    expect(isMarkedDownAfter(5_000)).toBe(true);
  });
});

describe("COORDINATOR_TROUBLE", () => {
  /** More than a quarter of the twelve OSDs. */
  const BURST = [0, 3, 6, 9];

  test("is not raised when three of twelve sessions are lost", () => {
    harness.loseSessions(0, 3, 6);
    expect(harness.health.isCoordinatorSuspect).toBe(false);
    harness.advanceClock(61_000);
    expect(harness.down).toEqual([0, 3, 6]);
  });

  test("is raised when four are lost within 10 s, and lost sessions alone then mark no OSD down", () => {
    harness.probe = () => "ok";
    harness.loseSessions(0, 3);
    harness.advanceClock(9_000);
    harness.loseSessions(6, 9);
    expect(harness.health).toMatchObject({ isCoordinatorSuspect: true, absentCount: 4 });
    harness.advanceClock(3_600_000);
    expect(harness.down).toEqual([]);
  });

  test("is not raised when four are lost over more than 10 s", () => {
    harness.probe = () => "ok";
    harness.loseSessions(0, 3);
    harness.advanceClock(11_000);
    harness.loseSessions(6, 9);
    expect(harness.health.isCoordinatorSuspect).toBe(false);
  });

  test("clears when the sessions are back", () => {
    harness.loseSessions(...BURST);
    for (const osd of BURST) harness.session(osd, harness.info(osd).nonce);
    harness.decide();
    expect(harness.health.isCoordinatorSuspect).toBe(false);
    harness.advanceClock(20_000);
    harness.loseSessions(0);
    harness.advanceClock(60_500);
    expect(harness.down).toEqual([0]);
  });

  test("keeps the other OSDs of the burst up when some return or go down", () => {
    harness.probe = () => "ok";
    harness.loseSessions(...BURST);
    harness.session(0, 1000);
    harness.report(5, 3);
    harness.advanceClock(3_600_000);
    expect(harness.down).toEqual([3]);
    expect(harness.health).toMatchObject({ isCoordinatorSuspect: true, absentCount: 2 });
  });

  test("also keeps OSDs up that lose their sessions later", () => {
    harness.probe = () => "ok";
    harness.loseSessions(...BURST);
    harness.advanceClock(60_000);
    harness.loseSessions(1);
    harness.advanceClock(600_000);
    expect(harness.down).toEqual([]);
    for (const osd of BURST) harness.session(osd, harness.info(osd).nonce);
    harness.decide();
    expect(harness.down).toEqual([1]);
  });

  test("does not prevent a mark-down for a lost session plus a failure report", () => {
    harness.loseSessions(...BURST);
    harness.report(1, 0);
    harness.decide();
    expect(harness.down).toEqual([0]);
  });

  test("does not prevent a mark-down for a lost session plus a refused probe", () => {
    harness.probe = () => "refused";
    harness.loseSessions(...BURST);
    harness.decide();
    expect(harness.down).toEqual(BURST);
  });

  test("does not prevent a mark-down for probe timeouts while other OSDs respond", () => {
    harness.probe = (osd) => (BURST.includes(osd) ? "timeout" : "ok");
    harness.loseSessions(...BURST);
    harness.advanceClock(6_000);
    expect(harness.down).toEqual(BURST);
  });

  test("ignores probe timeouts while no OSD responds", () => {
    harness.probe = () => "timeout";
    harness.loseSessions(...harness.map.osds.keys());
    harness.advanceClock(3_600_000);
    expect(harness.down).toEqual([]);
    recordOsdMessage(harness.state, harness.nowMs);
    harness.decide();
    expect(harness.down).toHaveLength(12);
  });

  test("is never raised in a cluster of two", () => {
    harness = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 1 } });
    harness.loseSessions(0, 1);
    harness.advanceClock(60_500);
    expect(harness.down).toEqual([0, 1]);
  });
});

test("healthy OSDs stay up when a coordinator pause expires all sessions (invariant C4)", () => {
  harness.probe = () => "ok";
  harness.loseSessions(...harness.map.osds.keys());
  harness.advanceClock(120_000);
  expect(harness.down).toEqual([]);
  expect(harness.map.epoch).toBe(1);
  expect(harness.health).toMatchObject({ isCoordinatorSuspect: true, absentCount: 12 });
});

describe("a controller stall (invariant R6)", () => {
  test("does not count toward the heartbeat grace period", () => {
    harness.report(2, 0, { silentMs: 1_000 });
    harness.report(4, 0, { silentMs: 1_000 });
    harness.stall(6_000);
    expect(harness.decide()).toEqual([]);
    harness.nowMs += 3_999;
    expect(harness.decide()).toEqual([]);
    harness.nowMs += 1;
    expect(harness.decide()).toHaveLength(1);
  });

  test("does not count as absence or as a probe timeout", () => {
    harness.probe = () => "timeout";
    harness.loseSessions(0);
    harness.stall(90_000);
    expect(harness.decide()).toEqual([]);
  });

  test("does not count toward the down-out interval", () => {
    harness.markDown(0);
    harness.stall(700_000);
    expect(harness.decide()).toEqual([]);
  });
});

describe("after an election", () => {
  test("no session counts as lost until the registrations are listed", () => {
    const state = createMembership(DEFAULTS);
    Object.assign(harness, { state });
    harness.advanceWithReports(90_000, 0, 2);
    expect(harness.down).toEqual([]);
    setRegistrations(state, new Map());
    harness.decide();
    expect(harness.down).toEqual([0]);
  });
});

describe("probes", () => {
  test("go to absent or reported OSDs, one at a time per OSD", () => {
    harness.session(0, undefined);
    harness.report(2, 5);
    expect(startProbes(harness.state, harness.map, harness.nowMs)).toEqual([osdId(0), osdId(5)]);
    harness.nowMs += 1_000;
    expect(startProbes(harness.state, harness.map, harness.nowMs)).toEqual([]);
  });

  test("also go to three healthy OSDs while the coordinator is suspect", () => {
    const queried: number[] = [];
    harness.probe = (osd) => {
      queried.push(osd);
      return "ok";
    };
    harness.loseSessions(0, 3, 6, 9);
    expect(queried).toEqual([0, 3, 6, 9, 1, 2, 4].toSorted((left, right) => left - right));
  });
});

describe("membership health", () => {
  test("lists flapping OSDs and blocked mark-outs", () => {
    for (let time = 0; time < 6; time += 1) {
      harness.boot(0, { nonce: 100 + time });
      harness.boot(0, { nonce: 100 + time });
    }
    harness.markDown(0);
    expect(harness.health.flapping).toEqual([0]);
    harness.setFlags("noout");
    harness.advanceClock(601_000);
    expect(harness.health.blockedMarkOuts).toEqual([{ osd: 0, reason: "noout is set" }]);
  });
});

const OSD = osdId(0);

test("a message from any OSD counts as contact for ten seconds", () => {
  expect(hasOsdContact(harness.state, harness.nowMs)).toBe(false);
  harness.report(2, 0);
  expect(hasOsdContact(harness.state, harness.nowMs + 10_000)).toBe(true);
  expect(hasOsdContact(harness.state, harness.nowMs + 10_001)).toBe(false);
});

describe("observing a map", () => {
  test("counts the up OSDs", () => {
    harness.markDown(0, 1);
    expect(harness.state.upCount).toBe(10);
  });

  test("drops the state of ended incarnations", () => {
    harness.probe = () => "refused";
    harness.setFlags("nodown");
    harness.report(2, 0);
    harness.loseSessions(0);
    const { reports, probes, sessions } = harness.state;
    const hasState = () => [reports, probes, sessions.absences].map((table) => table.has(OSD));
    expect(hasState()).toEqual([true, true, true]);
    harness.markDown(0);
    expect(hasState()).toEqual([false, false, false]);
  });

  test("drops all state of a purged OSD", () => {
    harness.report(2, 0);
    harness.report(0, 3);
    harness.loseSessions(0);
    harness.markDown(0);
    const [osds, reweights] = [new Map(harness.map.osds), new Map(harness.map.reweights)];
    osds.delete(OSD);
    reweights.delete(OSD);
    harness.publish({ ...harness.map, osds, reweights });
    harness.decide();
    for (const table of Object.values(harness.state)) {
      if (table instanceof Map && table !== harness.state.observedOsds)
        expect(table.has(OSD)).toBe(false);
    }
    expect(harness.state.reports.size).toBe(0);
  });

  test("drops a purged OSD even if another one was added", () => {
    harness.markDown(0);
    const osds = new Map(harness.map.osds);
    osds.set(osdId(50), { ...harness.info(0), uuid: "other" });
    osds.delete(OSD);
    observeMap(harness.state, { ...harness.map, osds }, harness.nowMs);
    expect(harness.state.incarnations.has(OSD)).toBe(false);
    expect(harness.state.flaps.has(OSD)).toBe(false);
  });

  test("is idempotent", () => {
    harness.loseSessions(0);
    const before = structuredClone({ ...harness.state, observedOsds: undefined });
    observeMap(harness.state, harness.map, harness.nowMs + 500);
    expect({ ...harness.state, observedOsds: undefined }).toEqual(before);
  });
});
