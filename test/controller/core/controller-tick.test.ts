import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Epoch, epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import { creatingAt, osdStat, pgStat, withPool } from "../stats/stats-fixture.ts";
import { ControllerHarness, MAP } from "./controller-harness.ts";

let harness: ControllerHarness;

beforeEach(() => {
  harness = new ControllerHarness();
});

/** Reports the given PGs from their primaries. */
function reportPgs(given: Partial<PgStat>, seeds = [0, 1, 2, 3]): void {
  for (const seed of seeds) {
    const pg = { pool: poolId(1), seed };
    const primaryOsd = placementOf(harness.map).pgToActing(pg).primary;
    const stat = pgStat(pg, { sequence: harness.nowMs, ...given });
    harness.sendStats(assertDefined(primaryOsd, "a primary"), { pgs: [stat] });
  }
}

const mapAt = (mapEpoch: number): OsdMap => ({ ...MAP, epoch: epoch(mapEpoch) });

describe("on a tick, the controller", () => {
  test("marks an OSD without a session down, and later out", () => {
    harness = new ControllerHarness({ settings: { downOutInterval: 10_000 } });
    harness.setSession(3, undefined);
    harness.runFor(59_000);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(true);
    harness.runFor(2_000);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
    expect(harness.map.reweights.get(osdId(3))?.weight).not.toBe(0);
    harness.runFor(11_000);
    expect(harness.map.reweights.get(osdId(3))?.weight).toBe(0);
  });

  test("does not count its own stall as an OSD's absence", () => {
    harness.setSession(3, undefined);
    harness.advance(1_000);
    harness.nowMs += 100_000;
    harness.step({ type: "tick", lateMs: 100_000 });
    expect(harness.publishAll()).toBe(0);
    harness.runFor(61_000);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
  });

  test("defers a mark-down while the pending epoch is full", () => {
    harness.sendCommand({ type: "flagSet", flags: ["noscrub"] });
    harness.endBatch();
    while (harness.responses.length === 0) {
      harness.sendCommand({ type: "flagSet", flags: ["noout"] });
      harness.sendCommand({ type: "flagUnset", flags: ["noout"] });
    }
    harness.setSession(3, undefined);
    harness.step({ type: "tick", lateMs: 0 });
    harness.step({ type: "probed", osd: osdId(3), result: "refused" });
    harness.commit();
    harness.publishAll();
    harness.runFor(100);
    expect(harness.map.osds.get(osdId(3))?.up).toBe(false);
  });

  test("probes OSDs that have no session at their heartbeat address", () => {
    harness.setSession(3, undefined);
    harness.runFor(5_000);
    expect(harness.effectsOf("probe")).toHaveLength(1);
    harness.step({ type: "probed", osd: osdId(3), result: "ok" });
    harness.runFor(5_000);
    expect(harness.effectsOf("probe")).toHaveLength(2);
    for (const probe of harness.effectsOf("probe")) {
      const { nonce } = assertDefined(harness.map.osds.get(osdId(3)), "osd.3");
      const target = { osd: 3, address: "127.0.0.1:6807", nonce };
      expect(probe).toEqual({ type: "probe", ...target, epoch: harness.map.epoch });
    }
  });

  test("sets and clears a pool's quota-full flag", () => {
    const map = withPool(MAP, 1, { pgNum: 4, quotaObjects: 10 });
    harness = new ControllerHarness({ elected: { map: { ...map, epoch: epoch(1) } } });
    reportPgs({ objects: 3 });
    harness.runFor(2_000);
    expect(harness.map.pools.get(poolId(1))?.isQuotaFull).toBe(true);
    expect(harness.events).toContainEqual(expect.stringMatching(/quota .*1 pool$/));
    reportPgs({ objects: 1, sequence: harness.nowMs });
    harness.runFor(2_000);
    expect(harness.map.pools.get(poolId(1))?.isQuotaFull).toBe(false);
  });
});

describe("the balancer", () => {
  const SHORT_INTERVAL = { balancerInterval: 1_000 };

  test("never runs twice concurrently", () => {
    harness = new ControllerHarness({ settings: SHORT_INTERVAL });
    harness.reportAllStats();
    harness.runFor(20_000);
    expect(harness.effectsOf("balance")).toHaveLength(1);
  });

  test.each([
    ["it is disabled", { balancer: "off" as const }, MAP, {}],
    ["norebalance is set", {}, { ...MAP, flags: new Set(["norebalance" as const]) }, {}],
    ["objects are degraded", {}, MAP, { degraded: 1, objects: 10 }],
    ["too many objects are misplaced", {}, MAP, { misplaced: 4, objects: 10 }],
    ["there is no pool", {}, { ...MAP, pools: new Map(), poolSettings: new Map() }, undefined],
  ])("does not run while %s", (_, settings, map, stat) => {
    harness = new ControllerHarness({
      settings: { ...SHORT_INTERVAL, ...settings },
      elected: { map },
    });
    if (stat !== undefined) reportPgs(stat);
    harness.runFor(20_000);
    expect(harness.effectsOf("balance")).toEqual([]);
  });

  test("runs while few objects are misplaced", () => {
    harness = new ControllerHarness({ settings: SHORT_INTERVAL });
    reportPgs({ misplaced: 1, objects: 10 });
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toHaveLength(1);
  });

  test("follows a changed max-misplaced-ratio", () => {
    harness = new ControllerHarness({ settings: { ...SHORT_INTERVAL, maxMisplacedRatio: 0.01 } });
    reportPgs({ misplaced: 1, objects: 10 });
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toEqual([]);
    harness.step({
      type: "settingsChanged",
      settings: { ...harness.state.settings, maxMisplacedRatio: 0.5 },
    });
    harness.runFor(3_000);
    expect(harness.effectsOf("balance")).toMatchObject([{ maxMisplacedRatio: 0.5 }]);
  });
});

describe("old epochs", () => {
  const KEEP_100 = { epochsKept: 100 };

  function trims(): Epoch[] {
    return harness.effectsOf("trim").map(({ below }) => below);
  }

  test("are trimmed to the oldest needed epoch once all PGs have reported", () => {
    harness = new ControllerHarness({ settings: KEEP_100, elected: { map: mapAt(2_000) } });
    reportPgs({ lastClean: epoch(1_500) }, [0, 1, 2]);
    harness.runFor(30_000);
    expect(trims()).toEqual([]);
    reportPgs({ lastClean: epoch(700) }, [3]);
    harness.runFor(15_000);
    expect(trims()).toEqual([700]);
  });

  test("are kept up to epochs-kept even if no PG needs them", () => {
    harness = new ControllerHarness({ settings: KEEP_100, elected: { map: mapAt(2_000) } });
    reportPgs({ lastClean: epoch(2_000) });
    harness.runFor(15_000);
    expect(trims()).toEqual([1_900]);
  });

  test("are kept for a PG that is still creating", () => {
    const map = { ...mapAt(2_000), creating: creatingAt({ "1.2": 300 }) };
    harness = new ControllerHarness({ settings: KEEP_100, elected: { map } });
    reportPgs({ lastClean: epoch(2_000) }, [0, 1, 3]);
    harness.runFor(15_000);
    expect(trims()).toEqual([300]);
  });

  test("are trimmed one batch at a time, and not in small batches", () => {
    harness = new ControllerHarness({ settings: KEEP_100, elected: { map: mapAt(2_000) } });
    reportPgs({ lastClean: epoch(2_000) });
    harness.runFor(60_000);
    expect(trims()).toEqual([1_900]);
    harness.step({ type: "trimmed", oldestEpoch: epoch(1_500) });
    harness.runFor(60_000);
    expect(trims()).toEqual([1_900, 1_900]);
    harness.step({ type: "trimmed", oldestEpoch: epoch(1_900) });
    harness.runFor(60_000);
    expect(trims()).toHaveLength(2);
  });

  test("are all kept while the cluster has few epochs", () => {
    harness = new ControllerHarness({ elected: { map: mapAt(300) } });
    reportPgs({ lastClean: epoch(300) });
    harness.runFor(60_000);
    expect(trims()).toEqual([]);
  });
});

test("each statistics report updates the OSD's disk usage", () => {
  harness.sendStats(3, { stat: osdStat({ totalBytes: 1_000, usedBytes: 500 }) });
  expect(harness.term.osds.entries.get(osdId(3))?.stat.usedBytes).toBe(500);
});
