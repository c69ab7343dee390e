import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { OsdStat } from "../../../cluster/message/osd-report.ts";
import { RETURN_DELAY_MS, SETTLE_MS } from "../../../controller/core/ssd-placement.ts";
import { recordOverrides } from "../../../controller/edit/pool-overrides.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { fullReports, osdStat, report } from "../stats/stats-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";

const pool = poolId(1);
const name = GATEWAY_POOL_NAMES.index;
const MAP = buildOsdMap(
  { racks: 1, hosts: 3, osds: 2 },
  { pools: [{ name, pgNum: 8 }, { pgNum: 8 }] },
);

/** Three hosts with two OSDs each. */
class MixedCluster extends ControllerHarness {
  bytesPerPg = 1;
  stat: Partial<OsdStat> = {};

  constructor(ssds = [0, 2, 4]) {
    super({ settings: { balancer: "off", autoscaler: "off" }, elected: { map: MAP } });
    for (const osd of MAP.osds.keys()) this.setClass(osd, ssds.includes(osd) ? "ssd" : "hdd");
  }

  get isOnSsds(): boolean {
    return this.map.poolSettings.get(pool)?.rule !== 0;
  }

  setClass(osd: number, deviceClass: string): void {
    this.apply({ type: "crushRemoveDeviceClass", osds: [osdId(osd)] });
    this.apply({ type: "crushSetDeviceClass", osds: [osdId(osd)], deviceClass });
  }

  apply(command: Command): void {
    const callId = this.sendCommand(command);
    this.publishAll();
    expect(this.responseTo(callId)).toMatchObject({ type: "commandDone" });
  }

  /** Runs a check at the start and at the end of a period, and returns `isOnSsds`. */
  after(periodMs: number): boolean {
    for (const skippedMs of [10_000, periodMs]) {
      this.nowMs += skippedMs;
      const reports = fullReports(this.map, () => ({
        bytes: this.bytesPerPg,
        sequence: this.nowMs,
      }));
      const stat = osdStat({ totalBytes: 1_000, usedBytes: 100, ...this.stat });
      for (const osd of this.map.osds.keys()) {
        const pgs = reports.find((each) => each.osd === osd)?.pgs ?? [];
        this.send(`osd.${osd}`, { type: "stats", ...report(this.map, osd, { pgs, stat }) });
      }
      this.runFor(1_000);
      this.publishAll();
    }
    return this.isOnSsds;
  }
}

test("moves only the index pool, once every host has had an SSD for a while", () => {
  const cluster = new MixedCluster([0, 1, 2]);
  expect(cluster.after(SETTLE_MS)).toBe(false);
  cluster.setClass(1, "hdd");
  cluster.setClass(4, "ssd");
  expect([cluster.after(0), cluster.after(SETTLE_MS)]).toEqual([false, true]);
  expect(placementOf(cluster.map).pgToRaw({ pool, seed: 0 }).osds.toSorted()).toEqual([0, 2, 4]);
  expect(cluster.map.poolSettings.get(poolId(2))?.rule).toBe(0);
});

test("leaves a cluster without hard disks alone", () => {
  expect(new MixedCluster([0, 1, 2, 3, 4, 5]).after(SETTLE_MS)).toBe(false);
});

test("needs ample room to move a pool, but keeps it there until an SSD is nearly full", () => {
  const cluster = new MixedCluster();
  cluster.bytesPerPg = 25;
  expect(cluster.after(SETTLE_MS)).toBe(false);
  cluster.bytesPerPg = 15;
  expect(cluster.after(SETTLE_MS)).toBe(true);
  cluster.stat = { usedBytes: 800 };
  expect(cluster.after(SETTLE_MS)).toBe(true);
  cluster.stat = { usedBytes: 860 };
  expect(cluster.after(0)).toBe(false);
});

test("restores redundancy when an SSD is out, and returns only a day later", () => {
  const cluster = new MixedCluster();
  expect(cluster.after(SETTLE_MS)).toBe(true);
  cluster.apply({ type: "osdOut", osds: [osdId(4)] });
  expect(cluster.after(0)).toBe(false);
  cluster.apply({ type: "osdIn", osds: [osdId(4)] });
  expect([cluster.after(SETTLE_MS), cluster.after(RETURN_DELAY_MS)]).toEqual([false, true]);
});

test("leaves SSDs that are all out without waiting for the next periodic check", () => {
  const cluster = new MixedCluster();
  expect(cluster.after(SETTLE_MS)).toBe(true);
  cluster.force({ type: "osdOut", osds: [0, 2, 4].map(osdId) });
  cluster.runFor(2_000);
  cluster.publishAll();
  expect(cluster.isOnSsds).toBe(false);
});

test("stays when a whole host is out, because hard disks would add no replica", () => {
  const cluster = new MixedCluster();
  cluster.after(SETTLE_MS);
  cluster.apply({ type: "osdOut", osds: [osdId(4), osdId(5)] });
  expect(cluster.after(SETTLE_MS)).toBe(true);
});

test("follows the original rule when that gets a wider failure domain", () => {
  const cluster = new MixedCluster([0, 1, 2]);
  const [byHost, byOsd] = ["chooseleaf firstn 0 type host", "choose firstn 0 type osd"];
  const replaceStep = (from: string, to: string) =>
    cluster.apply({
      type: "crushSetMap",
      map: utf8(printText(cluster.map.crush).replace(from, to)),
    });
  replaceStep(byHost, byOsd);
  expect([cluster.after(SETTLE_MS), cluster.after(0)]).toEqual([true, true]);
  replaceStep(byOsd, byHost);
  expect([cluster.after(0), cluster.after(RETURN_DELAY_MS)]).toEqual([false, false]);
});

test("keeps a rule that the operator has set or restored, even the default one", () => {
  const cluster = new MixedCluster();
  cluster.apply({ type: "poolSet", name, rule: MAP.crush.ruleNames.get(0), confirm: false });
  expect(cluster.after(SETTLE_MS)).toBe(false);
  cluster.apply({ type: "poolSet", name, rule: "auto", confirm: false });
  expect(cluster.after(SETTLE_MS)).toBe(true);
  const undone = recordOverrides(cluster.map, MAP, { type: "undo", epoch: cluster.map.epoch });
  expect([...undone.pinnedPools]).toEqual([pool]);
});

test("an OSD is full if its metadata device is", () => {
  const cluster = new MixedCluster();
  cluster.stat = { metadata: { totalBytes: 100, usedBytes: 99 } };
  expect(cluster.after(SETTLE_MS)).toBe(false);
  expect(cluster.map.osds.get(osdId(0))?.fullness).toBe("full");
});
