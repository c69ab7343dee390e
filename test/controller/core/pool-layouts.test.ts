import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { parseProfile } from "../../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { SETTLE_MS } from "../../../controller/core/ssd-placement.ts";
import { computeOsdLoads } from "../../../controller/stats/osd-df.ts";
import {
  buildErasureMap,
  buildHosts,
  create,
  listMappings,
  measureSpread,
  SLOTS_PER_HOST,
  set,
} from "../commands/erasure-fixture.ts";
import { osds } from "../commands/fixture.ts";
import { fullReports, osdStat, report } from "../stats/stats-fixture.ts";
import { ControllerHarness, OPERATOR } from "./controller-harness.ts";

/** Each disk has 10,000 bytes, of which 9,000 are free below the full ratio. */
class Cluster extends ControllerHarness {
  pgStat = { objects: 1, bytes: 4, degraded: 0 };

  constructor(map: OsdMap) {
    super({ settings: { balancer: "off", autoscaler: "off" }, elected: { map } });
    this.after(0);
  }

  apply(command: Command): void {
    const callId = this.sendCommand(command);
    this.publishAll();
    expect(this.responseTo(callId)).toMatchObject({ type: "commandDone" });
  }

  addHost(host: number, osdCount: number): void {
    for (let slot = 0; slot < osdCount; slot++)
      this.apply({ type: "crushReweight", item: `osd.${host * SLOTS_PER_HOST + slot}`, weight: 1 });
  }

  preview(command: Command) {
    const callId = this.send(OPERATOR, { type: "preview", commands: [command] });
    while (this.term.previews.length > 0) this.endBatch();
    const response = this.responseTo(callId);
    return response?.type === "impact" ? response.impact : undefined;
  }

  /** Runs a check at the start and at the end of a period. */
  after(periodMs: number) {
    for (const skippedMs of [10_000, periodMs]) {
      this.nowMs += skippedMs;
      const reports = fullReports(this.map, () => ({ ...this.pgStat, sequence: this.nowMs }));
      const stat = osdStat({ totalBytes: 10_000, usedBytes: 500 });
      for (const osd of this.map.osds.keys()) {
        const pgs = reports.find((each) => each.osd === osd)?.pgs ?? [];
        this.send(`osd.${osd}`, { type: "stats", ...report(this.map, osd, { pgs, stat }) });
      }
      this.runFor(1_000);
      this.publishAll();
    }
    return measureSpread(this.map);
  }
}

test("spreads an empty pool at once, and one with data when hosts have stopped joining", () => {
  const cluster = new Cluster(buildErasureMap("4+2", [6, 0, 0]));
  cluster.pgStat.objects = 0;
  cluster.addHost(1, 3);
  expect(cluster.after(0)).toEqual([6, 3]);
  cluster.pgStat.objects = 1;
  cluster.addHost(2, 2);
  expect(cluster.after(0)).toEqual([6, 3]);
  expect(cluster.after(SETTLE_MS)).toEqual([6, 2]);
});

test.each([{ bytes: 1_200 }, { degraded: 1 }])(
  "does not spread a pool whose PGs report %j",
  (stat) => {
    const cluster = new Cluster(buildErasureMap("4+2", [6, 6, 0]));
    Object.assign(cluster.pgStat, stat);
    cluster.addHost(2, 2);
    expect(cluster.after(SETTLE_MS)).toEqual([6, 3]);
  },
);

test("does not give up much capacity once the pool survives the loss of a host", () => {
  const cluster = new Cluster(buildErasureMap("2+2", [4, 4, 4, 0]));
  cluster.addHost(3, 1);
  expect(cluster.after(SETTLE_MS)).toEqual([4, 2]);
  cluster.addHost(3, 4);
  expect(cluster.after(SETTLE_MS)).toEqual([4, 1]);
});

test("keeps an operator's limit", () => {
  const cluster = new Cluster(buildErasureMap("4+2", [3, 3, 3]));
  cluster.apply(set({ fragmentsPerDomain: 3 }));
  expect(cluster.after(SETTLE_MS)).toEqual([6, 3]);
});

test("raises the limit when a host is removed, but not when it is out", () => {
  const cluster = new Cluster(buildErasureMap("2+2", [1, 2, 2, 2]));
  cluster.apply({ type: "osdOut", osds: osds(0) });
  expect(cluster.after(SETTLE_MS)).toEqual([3, 1]);
  cluster.apply({ type: "crushReweight", item: "osd.0", weight: 0 });
  expect(cluster.after(SETTLE_MS)).toEqual([4, 2]);
});

test.each([
  ["4+2", [4, 4, 4], 8, 1, 0, true, "3+3"],
  ["4+2", [2, 4, 4], 4, 1, 0, false, "3+3"],
  ["3+3", [4, 4, 4], 6, 1, 1, true, ""],
  ["2+1", [1, 1, 1], 2, 1, 0, false, ""],
  ["4+2", [6], 4, 0, 0, false, ""],
  ["2+2", [1, 1, 1, 1, 1], 2.5, 2, 1, true, ""],
])(
  "previews %s on hosts with %j OSDs",
  (profile, hosts, disks, readHosts, writeHosts, hasSpareOsd, other) => {
    expect(new Cluster(buildHosts(hosts)).preview(create(profile))?.erasure).toMatchObject({
      usableBytes: expect.closeTo(disks * 9_000),
      readHosts,
      writeHosts,
      hasSpareOsd,
      alternative: parseProfile(other),
    });
  },
);

test("counts a k-th of a PG's bytes on each OSD", () => {
  const cluster = new Cluster(buildErasureMap("4+2", [2, 2, 2, 2]));
  const { length } = listMappings(cluster.map)
    .flat()
    .filter((osd) => osd === 0);
  expect(computeOsdLoads(cluster.term.pgs, cluster.map)(osdId(0)).dataBytes).toBe(length);
  expect(cluster.preview({ type: "osdOut", osds: osds(0) })?.bytes).toBe(length);
  expect(cluster.responseTo(cluster.send(OPERATOR, { type: "queryPoolDf" }))).toMatchObject({
    rows: [{ storedBytes: 128, usedBytes: 192 }],
  });
});
