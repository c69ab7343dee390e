import { beforeEach, describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { PgStateName } from "../../../cluster/map/pg-state.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { TREE } from "../membership/membership-harness.ts";
import { pg, pgStat, primary } from "../stats/stats-fixture.ts";
import { ControllerHarness, SETTINGS } from "./controller-harness.ts";

const DOWN = "health check failed: 1 osd down (OSD_DOWN)";

let harness: ControllerHarness;

beforeEach(() => {
  harness = new ControllerHarness();
});

function osdDownEvents(): string[] {
  return harness.events.filter((text) => text.includes("OSD_DOWN"));
}

test("a mark-down in flight counts once toward flapping, however often health is computed", () => {
  harness.sendCommand({ type: "osdDown", osds: [osdId(3)] });
  harness.endBatch();
  harness.advance(10_000);
  harness.commit();
  harness.runFor(2_000);
  expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
  expect(harness.term.health.checks.map(({ code }) => code)).not.toContain("OSD_FLAPPING");
});

describe("the cluster log", () => {
  test("records once when a check is raised and once when it clears", () => {
    harness.reportAllStats();
    harness.runFor(5_000);
    expect(osdDownEvents()).toEqual([]);
    harness.sendOsdDown(3);
    harness.runFor(10_000);
    expect(osdDownEvents()).toEqual([DOWN]);
    harness.boot(3);
    harness.runFor(10_000);
    expect(osdDownEvents()).toEqual([DOWN, "health check cleared: OSD_DOWN (was: 1 osd down)"]);
  });

  test("does not repeat a check when its count grows", () => {
    harness.sendOsdDown(3);
    harness.runFor(2_000);
    harness.sendOsdDown(4);
    harness.runFor(2_000);
    expect(osdDownEvents()).toEqual([DOWN]);
  });

  test("records a check with its level and wall-clock time", () => {
    harness.state.wallOffsetMs = 7_000_000;
    harness.sendOsdDown(3);
    harness.runFor(2_000);
    const event = harness.effectsOf("event").find(({ text }) => text === DOWN);
    expect(event?.level).toBe("warn");
    expect(event?.wallMs).toBeGreaterThan(8_000_000);
  });

  test("records when the cluster is healthy again", () => {
    harness.reportAllStats();
    harness.runFor(2_000);
    for (const { code } of harness.term.health.checks) {
      harness.send("client.1", { type: "mute", code, durationMs: undefined, isSticky: true });
    }
    harness.runFor(2_000);
    const before = harness.events.filter((text) => text === "cluster is now healthy").length;
    harness.sendCommand({ type: "flagSet", flags: ["noout"] });
    harness.runFor(2_000);
    harness.sendCommand({ type: "flagUnset", flags: ["noout"] });
    harness.runFor(2_000);
    const after = harness.events.filter((text) => text === "cluster is now healthy").length;
    expect(after - before).toBe(1);
  });
});

test("TOO_MANY_PGS follows pgs-per-osd-max", () => {
  // 1,200 PGs with three replicas on twelve OSDs are 300 PGs per OSD.
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 1_200 }] });
  harness = new ControllerHarness({ elected: { map } });
  const summaryWithMax = (pgsPerOsdMax: number) => {
    harness.step({ type: "settingsChanged", settings: { ...SETTINGS, pgsPerOsdMax } });
    harness.advance(1_000);
    return harness.term.health.checks.find(({ code }) => code === "TOO_MANY_PGS")?.summary;
  };
  expect(summaryWithMax(300)).toBeUndefined();
  expect(summaryWithMax(299)).toBe("too many PGs per OSD (300 > max 299)");
  expect(summaryWithMax(100)).toBe("too many PGs per OSD (300 > max 100)");
});

test("health is computed at election and then every second", () => {
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 4, size: 1, minSize: 1 }] });
  harness = new ControllerHarness({ elected: { map } });
  expect(harness.term.health.checks.length).toBeGreaterThan(0);
  expect(harness.events).toEqual([
    expect.stringMatching(/^mon\.1 elected; health is HEALTH_\w+ \(\w+/),
  ]);
  harness.advance(50);
  const first = harness.term.health;
  expect(first.checks.length).toBeGreaterThan(0);
  harness.advance(900);
  expect(harness.term.health).toBe(first);
  harness.advance(150);
  expect(harness.term.health).not.toBe(first);
});

test("a new controller warns until every PG has been active", () => {
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 1 }] });
  harness = new ControllerHarness({ elected: { map } });
  const severity = () =>
    harness.term.health.checks.find(({ code }) => code === "PG_AVAILABILITY")?.severity;
  const severityWhile = (state: PgStateName) => {
    const pgs = [pgStat(pg("1.0"), { sequence: harness.nowMs, states: [state] })];
    harness.sendStats(primary(map, pg("1.0")), { pgs });
    harness.runFor(2_000);
    return severity();
  };
  expect(severity()).toBe("HEALTH_WARN");
  expect(severityWhile("peering")).toBe("HEALTH_WARN");
  expect(severityWhile("active")).toBeUndefined();
  expect(severityWhile("peering")).toBeUndefined();
});

test("degraded checks stay raised while a PG is peering", () => {
  harness.reportAllStats();
  harness.runFor(1_000);
  const pgId = pg("1.0");
  const codesWhile = (...states: readonly PgStateName[]): string[] => {
    harness.sendStats(primary(harness.map, pgId), {
      pgs: [pgStat(pgId, { sequence: harness.nowMs, states })],
    });
    harness.runFor(2_000);
    return harness.term.health.checks
      .map(({ code }) => code)
      .filter((code) => code.startsWith("PG_"));
  };
  expect(codesWhile("active", "undersized", "degraded")).toEqual(["PG_DEGRADED", "PG_UNDERSIZED"]);
  expect(codesWhile("peering")).toEqual(["PG_DEGRADED", "PG_UNDERSIZED"]);
  expect(codesWhile("active", "clean")).toEqual([]);
  expect(codesWhile("peering")).toEqual([]);
});

test("a non-sticky mute ends when its check clears, and the change is stored", () => {
  harness.sendOsdDown(3);
  harness.runFor(2_000);
  harness.send("client.1", {
    type: "mute",
    code: "OSD_DOWN",
    durationMs: undefined,
    isSticky: false,
  });
  harness.runFor(2_000);
  expect(harness.term.mutes).toMatchObject([{ code: "OSD_DOWN", count: 1 }]);
  harness.boot(3);
  harness.runFor(2_000);
  expect(harness.map.osds.get(osdId(3))?.up).toBe(true);
  expect(harness.effectsOf("storeMutes").map(({ mutes }) => mutes.length)).toEqual([1, 0]);
});

describe("until the first monitor poll, a new controller", () => {
  const monitors = ["a", "b", "c"].map((name) => ({
    name,
    isInQuorum: name !== "a",
    isLeader: name === "b",
  }));
  const mute = {
    code: "MON_DOWN",
    untilWallMs: undefined,
    isSticky: false,
    count: 1,
    severity: "HEALTH_WARN",
  } as const;

  beforeEach(() => {
    harness.step({ type: "deposed" });
    harness.effects.length = 0;
    harness.step({ type: "monitorPollStarted" });
    harness.elect({ mutes: [mute] });
  });

  test("holds health queries and expires no mute", () => {
    const callId = harness.send("client.1", { type: "queryHealth" });
    harness.advance(1_500);
    expect([harness.responseTo(callId), harness.events]).toEqual([undefined, []]);
    harness.step({ type: "monitorsPolled", monitors });
    expect(harness.responseTo(callId)).toEqual({ type: "health", health: harness.term.health });
    expect(harness.events).toEqual([expect.stringMatching(/elected; .*MON_DOWN/)]);
    expect(harness.term.mutes).toEqual([mute]);
  });

  test("still executes commands", () => {
    const callId = harness.sendOsdDown(3);
    harness.publishAll();
    expect(harness.responseTo(callId)?.type).toBe("commandDone");
  });

  test("responds notController to held queries when it is deposed", () => {
    const callId = harness.send("client.1", { type: "queryStatus" });
    harness.step({ type: "deposed" });
    expect(harness.responseTo(callId)?.type).toBe("notController");
  });
});
