/**
 * Tests of invariants C4 and R6. osd.0 and osd.1 are on host0, osd.2 and osd.3 on host1, and so on.
 */
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import { withOsds } from "../../../../monitor/controller/edit/osd-edits.ts";
import {
  decideDownsAndOuts,
  recordOsdMessage,
  setRegistrations,
  startProbes,
} from "../../../../monitor/controller/membership/membership.ts";
import {
  adjustedTime,
  createMembership,
  hasOsdContact,
  observeMap,
} from "../../../../monitor/controller/membership/membership-state.ts";
import { DEFAULTS, MembershipHarness } from "./membership-harness.ts";

type Act = (run: MembershipHarness) => void;

const report =
  (reporter: number, given?: Parameters<MembershipHarness["report"]>[2]): Act =>
  (run) => {
    expect(run.report(reporter, 0, given)).toBe(undefined);
  };
const loseSession: Act = (run) => run.session(0, undefined);
const advance =
  (ms: number): Act =>
  (run) => {
    run.advanceClock(ms);
  };
const advanceWithReports =
  (ms: number, ...reporters: number[]): Act =>
  (run) => {
    run.advanceWithReports(ms, 0, ...reporters);
  };
const probe =
  (result: "ok" | "refused" | "timeout"): Act =>
  (run) => {
    run.probe = () => result;
  };
const flag =
  (...flags: Parameters<MembershipHarness["setFlags"]>): Act =>
  (run) => {
    run.setFlags(...flags);
  };

/** Columns: title, the expected state of osd.0, and the events that lead to it. */
const CASES: readonly (readonly [string, "up" | "down", readonly Act[]])[] = [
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
    [report(2), report(4), (run) => run.alive(2, 0), advance(60_000)],
  ],
  ["a lost session", "up", [loseSession]],
  ["a session lost for 59 s", "up", [loseSession, advance(59_500)]],
  ["a session lost for 60 s", "down", [loseSession, advance(60_500)]],
  [
    "a session restored within 60 s",
    "up",
    [loseSession, advance(50_000), (run) => run.session(0, 1000), advance(100_000)],
  ],
  [
    "a session held by another process for 60 s",
    "down",
    [(run) => run.session(0, 77), advance(60_500)],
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
  for (const [name, state, acts] of CASES) {
    test(`${name}: ${state}`, () => {
      const run = new MembershipHarness();
      for (const act of acts) act(run);
      run.decide();
      expect(run.down).toEqual(state === "down" ? [0] : []);
    });
  }
});

describe("a mark-down", () => {
  test("names the reporters and sets down_at", () => {
    const run = new MembershipHarness();
    run.report(2, 0);
    run.report(5, 0, { silentMs: 7_900 });
    expect(run.decide()).toEqual([
      "osd.0 marked down: no heartbeat for 6 s (reported by osd.2, osd.5)",
    ]);
    expect(run.info(0)).toMatchObject({ up: false, downAt: run.map.epoch, upFrom: 1, nonce: 1000 });
  });

  test("of many OSDs is one edit with a truncated description", () => {
    const run = new MembershipHarness();
    for (let osd = 0; osd < 9; osd += 1) {
      run.report(9, osd);
      run.report(10, osd);
    }
    const [what, ...others] = run.decide();
    expect(others).toEqual([]);
    expect(what).toMatch(/^osd\.0 marked down: .*; osd\.7 marked down: .*; and 1 more$/);
    expect(run.down).toHaveLength(9);
    expect(run.map.epoch).toBe(2);
  });

  test("skips an OSD that already changes state in the pending epoch (invariant C5)", () => {
    const run = new MembershipHarness();
    run.report(2, 0);
    run.report(4, 0);
    for (const change of [{ up: false }, { nonce: 5 }]) {
      const pending = withOsds(run.map, [[osdId(0), change]]);
      expect(decideDownsAndOuts(run.state, { base: run.map, pending }, run.nowMs)).toEqual([]);
    }
    expect(run.decide()).toHaveLength(1);
  });
});

describe("in a small cluster", () => {
  const oneHost = { tree: { racks: 1, hosts: 1, osds: 3 } };

  test("two reporters on the only host suffice", () => {
    const run = new MembershipHarness(oneHost);
    run.report(1, 0);
    expect(run.decide()).toEqual([]);
    run.report(2, 0);
    expect(run.decide()).toHaveLength(1);
  });

  test("two reporters on one host suffice if no other host has an up peer", () => {
    const run = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 2 } });
    run.markDown(1);
    run.report(2, 0);
    run.report(3, 0);
    run.decide();
    expect(run.down).toEqual([0, 1]);
  });

  test("the only peer's report suffices only together with a lost session", () => {
    const run = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 1 } });
    run.advanceWithReports(600_000, 0, 1);
    expect(run.down).toEqual([]);
    run.loseSessions(0);
    expect(run.down).toEqual([0]);
  });
});

describe("a report does not count", () => {
  const secondReport: Act = (run) => {
    run.report(4, 0);
    run.decide();
  };

  test("after its reporter has restarted", () => {
    const run = new MembershipHarness();
    run.report(2, 0);
    run.markDown(2);
    run.boot(2);
    secondReport(run);
    expect(run.info(0).up).toBe(true);
  });

  test("after its target has restarted", () => {
    const run = new MembershipHarness();
    run.report(2, 0);
    run.boot(0);
    run.boot(0);
    secondReport(run);
    expect(run.info(0)).toMatchObject({ up: true, nonce: 2000 });
  });

  test("if it is about an earlier incarnation", () => {
    const run = new MembershipHarness();
    expect(run.report(2, 0, { upFrom: epoch(0) })).toMatchObject({ code: "MISMATCH" });
    secondReport(run);
    expect(run.down).toEqual([]);
  });

  test("if its reporter is down", () => {
    const run = new MembershipHarness();
    run.markDown(2);
    expect(run.report(2, 0)).toMatchObject({ code: "MISMATCH" });
  });
});

describe("the grace period", () => {
  const wronglyDown = (run: MembershipHarness): void => {
    run.report(2, 0, { silentMs: 30_000 });
    run.report(4, 0, { silentMs: 30_000 });
    run.decide();
    expect(run.down).toEqual([0]);
    expect(run.boot(0, { nonce: run.info(0).nonce, wasWronglyDown: true }).type).toBe("edit");
    expect(run.down).toEqual([]);
  };
  const silent = (run: MembershipHarness, silentMs: number): boolean => {
    run.report(2, 0, { silentMs });
    run.report(4, 0, { silentMs });
    run.decide();
    const isDown = run.down.length > 0;
    run.alive(2, 0);
    run.alive(4, 0);
    return isDown;
  };

  test("doubles after a wrong mark-down, up to 20 s", () => {
    const run = new MembershipHarness();
    wronglyDown(run);
    expect(silent(run, 9_900)).toBe(false);
    wronglyDown(run);
    wronglyDown(run);
    expect(silent(run, 19_900)).toBe(false);
    expect(silent(run, 20_000)).toBe(true);
  });

  test("is back to normal after an hour", () => {
    const run = new MembershipHarness();
    wronglyDown(run);
    run.nowMs += 3_600_000;
    expect(silent(run, 5_000)).toBe(true);
  });

  test("does not grow after a manual mark-down", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    run.boot(0, { nonce: 1000, wasWronglyDown: true });
    expect(run.down).toEqual([]);
    expect(silent(run, 5_000)).toBe(true);
  });
});

describe("COORDINATOR_TROUBLE", () => {
  /** More than a quarter of the twelve OSDs. */
  const FOUR = [0, 3, 6, 9];

  test("is not raised when three of twelve sessions are lost", () => {
    const run = new MembershipHarness();
    run.loseSessions(0, 3, 6);
    expect(run.health.isCoordinatorSuspect).toBe(false);
    run.advanceClock(61_000);
    expect(run.down).toEqual([0, 3, 6]);
  });

  test("is raised when four are lost within 10 s, and absence then marks no OSD down", () => {
    const run = new MembershipHarness();
    run.probe = () => "ok";
    run.loseSessions(0, 3);
    run.advanceClock(9_000);
    run.loseSessions(6, 9);
    expect(run.health).toMatchObject({ isCoordinatorSuspect: true, absent: 4 });
    run.advanceClock(3_600_000);
    expect(run.down).toEqual([]);
  });

  test("is not raised when four are lost over more than 10 s", () => {
    const run = new MembershipHarness();
    run.probe = () => "ok";
    run.loseSessions(0, 3);
    run.advanceClock(11_000);
    run.loseSessions(6, 9);
    expect(run.health.isCoordinatorSuspect).toBe(false);
  });

  test("clears when the sessions are back", () => {
    const run = new MembershipHarness();
    run.loseSessions(...FOUR);
    for (const osd of FOUR) run.session(osd, run.info(osd).nonce);
    run.decide();
    expect(run.health.isCoordinatorSuspect).toBe(false);
    run.advanceClock(20_000);
    run.loseSessions(0);
    run.advanceClock(60_500);
    expect(run.down).toEqual([0]);
  });

  test("keeps protecting the rest of the burst when some OSDs return or go down", () => {
    const run = new MembershipHarness();
    run.probe = () => "ok";
    run.loseSessions(...FOUR);
    run.session(0, 1000);
    run.report(5, 3);
    run.advanceClock(3_600_000);
    expect(run.down).toEqual([3]);
    expect(run.health).toMatchObject({ isCoordinatorSuspect: true, absent: 2 });
  });

  test("also protects OSDs that lose their sessions later", () => {
    const run = new MembershipHarness();
    run.probe = () => "ok";
    run.loseSessions(...FOUR);
    run.advanceClock(60_000);
    run.loseSessions(1);
    run.advanceClock(600_000);
    expect(run.down).toEqual([]);
    for (const osd of FOUR) run.session(osd, run.info(osd).nonce);
    run.decide();
    expect(run.down).toEqual([1]);
  });

  test("does not stop a lost session plus a failure report", () => {
    const run = new MembershipHarness();
    run.loseSessions(...FOUR);
    run.report(1, 0);
    run.decide();
    expect(run.down).toEqual([0]);
  });

  test("does not stop a lost session plus a refused probe", () => {
    const run = new MembershipHarness();
    run.probe = () => "refused";
    run.loseSessions(...FOUR);
    run.decide();
    expect(run.down).toEqual(FOUR);
  });

  test("does not stop probe timeouts while other OSDs respond", () => {
    const run = new MembershipHarness();
    run.probe = (osd) => (FOUR.includes(osd) ? "timeout" : "ok");
    run.loseSessions(...FOUR);
    run.advanceClock(6_000);
    expect(run.down).toEqual(FOUR);
  });

  test("ignores probe timeouts while no OSD responds", () => {
    const run = new MembershipHarness();
    run.probe = () => "timeout";
    run.loseSessions(...run.map.osds.keys());
    run.advanceClock(3_600_000);
    expect(run.down).toEqual([]);
    recordOsdMessage(run.state, run.nowMs);
    run.decide();
    expect(run.down).toHaveLength(12);
  });

  test("is never raised in a cluster of two", () => {
    const run = new MembershipHarness({ tree: { racks: 1, hosts: 2, osds: 1 } });
    run.loseSessions(0, 1);
    run.advanceClock(60_500);
    expect(run.down).toEqual([0, 1]);
  });
});

test("healthy OSDs stay up when a coordinator pause expires all sessions (invariant C4)", () => {
  const run = new MembershipHarness();
  run.probe = () => "ok";
  run.loseSessions(...run.map.osds.keys());
  run.advanceClock(120_000);
  expect(run.down).toEqual([]);
  expect(run.map.epoch).toBe(1);
  expect(run.health).toMatchObject({ isCoordinatorSuspect: true, absent: 12 });
});

describe("a controller stall (invariant R6)", () => {
  test("does not count toward the heartbeat grace period", () => {
    const run = new MembershipHarness();
    run.report(2, 0, { silentMs: 1_000 });
    run.report(4, 0, { silentMs: 1_000 });
    run.stall(6_000);
    expect(run.decide()).toEqual([]);
    run.nowMs += 3_999;
    expect(run.decide()).toEqual([]);
    run.nowMs += 1;
    expect(run.decide()).toHaveLength(1);
  });

  test("does not count as absence or as a probe timeout", () => {
    const run = new MembershipHarness();
    run.probe = () => "timeout";
    run.loseSessions(0);
    run.stall(90_000);
    expect(run.decide()).toEqual([]);
  });

  test("does not count toward the down-out interval", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    run.stall(700_000);
    expect(run.decide()).toEqual([]);
  });
});

describe("after an election", () => {
  test("no session counts as lost until the registrations are listed", () => {
    const run = new MembershipHarness();
    const state = createMembership(DEFAULTS);
    const fresh = Object.assign(run, { state });
    fresh.advanceWithReports(90_000, 0, 2);
    expect(fresh.down).toEqual([]);
    setRegistrations(state, new Map());
    fresh.decide();
    expect(fresh.down).toEqual([0]);
  });
});

describe("probes", () => {
  test("go to absent or reported OSDs, one at a time per OSD", () => {
    const run = new MembershipHarness();
    run.session(0, undefined);
    run.report(2, 5);
    expect(startProbes(run.state, run.map, run.nowMs)).toEqual([osdId(0), osdId(5)]);
    run.nowMs += 1_000;
    expect(startProbes(run.state, run.map, run.nowMs)).toEqual([]);
  });

  test("also go to three healthy OSDs while the coordinator is suspect", () => {
    const run = new MembershipHarness();
    const queried: number[] = [];
    run.probe = (osd) => {
      queried.push(osd);
      return "ok";
    };
    run.loseSessions(0, 3, 6, 9);
    expect(queried).toEqual([0, 3, 6, 9, 1, 2, 4].toSorted((left, right) => left - right));
  });
});

describe("membership health", () => {
  test("lists flapping OSDs and blocked mark-outs", () => {
    const run = new MembershipHarness();
    for (let time = 0; time < 6; time += 1) {
      run.boot(0, { nonce: 100 + time });
      run.boot(0, { nonce: 100 + time });
    }
    run.markDown(0);
    expect(run.health.flapping).toEqual([0]);
    run.setFlags("noout");
    run.advanceClock(601_000);
    expect(run.health.blockedMarkOuts).toEqual([{ osd: 0, reason: "noout is set" }]);
  });
});

const OSD = osdId(0);

test("the adjusted clock does not advance during a stall", () => {
  const run = new MembershipHarness();
  const before = adjustedTime(run.state, run.nowMs);
  run.stall(7_000);
  expect(adjustedTime(run.state, run.nowMs)).toBe(before);
});

test("a message from any OSD counts as contact for ten seconds", () => {
  const run = new MembershipHarness();
  expect(hasOsdContact(run.state, run.nowMs)).toBe(false);
  run.report(2, 0);
  expect(hasOsdContact(run.state, run.nowMs + 10_000)).toBe(true);
  expect(hasOsdContact(run.state, run.nowMs + 10_001)).toBe(false);
});

describe("observing a map", () => {
  test("counts the up OSDs", () => {
    const run = new MembershipHarness();
    run.markDown(0, 1);
    expect(run.state.upCount).toBe(10);
  });

  test("drops the state of ended incarnations", () => {
    const run = new MembershipHarness();
    run.probe = () => "refused";
    run.setFlags("nodown");
    run.report(2, 0);
    run.loseSessions(0);
    const { reports, probes, sessions } = run.state;
    expect([reports.has(OSD), probes.has(OSD), sessions.absences.has(OSD)]).toEqual([
      true,
      true,
      true,
    ]);
    run.markDown(0);
    expect([reports.has(OSD), probes.has(OSD), sessions.absences.has(OSD)]).toEqual([
      false,
      false,
      false,
    ]);
  });

  test("drops all state of a purged OSD", () => {
    const run = new MembershipHarness();
    run.report(2, 0);
    run.report(0, 3);
    run.loseSessions(0);
    run.markDown(0);
    const [osds, reweights] = [new Map(run.map.osds), new Map(run.map.reweights)];
    osds.delete(OSD);
    reweights.delete(OSD);
    run.publish({ ...run.map, osds, reweights });
    run.decide();
    for (const own of Object.values(run.state)) {
      if (own instanceof Map && own !== run.state.observedOsds) expect(own.has(OSD)).toBe(false);
    }
    expect(run.state.reports.size).toBe(0);
  });

  test("drops a purged OSD even if another one was added", () => {
    const run = new MembershipHarness();
    run.markDown(0);
    const osds = new Map(run.map.osds);
    osds.set(osdId(50), { ...run.info(0), uuid: "other" });
    osds.delete(OSD);
    observeMap(run.state, { ...run.map, osds }, run.nowMs);
    expect(run.state.incarnations.has(OSD)).toBe(false);
    expect(run.state.flaps.has(OSD)).toBe(false);
  });

  test("twice changes nothing", () => {
    const run = new MembershipHarness();
    run.loseSessions(0);
    const before = structuredClone({ ...run.state, observedOsds: undefined });
    observeMap(run.state, run.map, run.nowMs + 500);
    expect({ ...run.state, observedOsds: undefined }).toEqual(before);
  });
});
