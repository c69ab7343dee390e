/** Invariant C27. */
import { expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { report } from "../stats/stats-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 6, osds: 1 }, { pools: [{ pgNum: 64 }] });
const OSD = osdId(0);
const HEALTHY = [8, 8, 8, 8, 8, 8];
const ONE_SLOW = [200, 8, 8, 8, 8, 8];
const ONE_SILENT = [undefined, 8, 8, 8, 8, 8];

class Harness extends ControllerHarness {
  constructor(map = MAP) {
    super({ elected: { map }, settings: { balancer: "off", autoscaler: "off" } });
    this.setClass("hdd", 0, 1, 2, 3, 4, 5);
  }

  /** Sends each OSD's service time every ten seconds, and returns the OSDs that are then marked. */
  sample(seconds: number, timesMs: readonly (number | undefined)[]): number[] {
    for (let elapsed = 0; elapsed < seconds; elapsed += 10) {
      for (const osd of this.map.osds.keys()) {
        const timeMs = timesMs[osd];
        this.sendStats(osd, { pgs: [], diskServiceUs: timeMs && timeMs * 1_000 });
      }
      this.advance(10_000);
      this.publishAll();
    }
    return [...this.map.slowOsds].sort();
  }

  setClass(deviceClass: string, ...ids: number[]): void {
    const osds = ids.map(osdId);
    this.force({ type: "crushRemoveDeviceClass", osds });
    this.force({ type: "crushSetDeviceClass", osds, deviceClass });
  }

  get primaries(): number[] {
    return [...placementOf(this.map).mapPool(poolId(1), "acting").primaries];
  }
}

function startMarked(): Harness {
  const harness = new Harness();
  expect(harness.sample(40, ONE_SLOW)).toEqual([]);
  expect(harness.sample(10, ONE_SLOW)).toEqual([0]);
  return harness;
}

test("a slow OSD loses its primaries until it has been clearly faster for two minutes", () => {
  const harness = startMarked();
  expect(harness.primaries).not.toContain(0);
  expect(harness.effectsOf("publish").at(-1)?.undoEntries).toEqual([]);
  expect(harness.sample(150, [70, 8, 8, 8, 8, 8])).toEqual([0]);
  expect(harness.sample(120, HEALTHY)).toEqual([0]);
  expect(harness.sample(10, HEALTHY)).toEqual([]);
  expect(harness.primaries).toEqual(new Harness().primaries);
});

test("a primary affinity that is set meanwhile applies after the recovery", () => {
  const [harness, control] = [startMarked(), new Harness()];
  for (const each of [harness, control])
    each.force({ type: "osdPrimaryAffinity", osd: OSD, affinity: 0.5 });
  expect(harness.primaries).not.toContain(0);
  harness.sample(130, HEALTHY);
  expect(harness.primaries).toContain(0);
  expect(harness.primaries).toEqual(control.primaries);
});

test.each([
  ["all disks are slow", [400, 200, 300, 200, 200, 200]],
  ["half of the disks are slow", [200, 200, 200, 8, 8, 8]],
  ["the slowest disk is fast enough", [40, 1, 1, 1, 1, 1]],
  ["only one peer reports", [200, 8]],
  ["a peer falsely reports a fast disk", [200, 200, 0]],
])("no OSD is marked if %s", (_, timesMs) => {
  expect(new Harness().sample(70, timesMs)).toEqual([]);
});

test("a fast sample or a gap restarts the observation", () => {
  const harness = new Harness();
  harness.sample(40, ONE_SLOW);
  harness.sample(10, HEALTHY);
  expect(harness.sample(40, ONE_SLOW)).toEqual([]);
  expect(harness.sample(70, ONE_SILENT)).toEqual([]);
  expect(harness.sample(40, ONE_SLOW)).toEqual([]);
});

test("a mark survives a failover, and missing samples do not clear it", () => {
  const harness = startMarked();
  const { map } = harness;
  harness.step({ type: "deposed" });
  harness.elect({ map });
  harness.sample(10, HEALTHY);
  expect(harness.sample(150, ONE_SILENT)).toEqual([0]);
  expect(harness.sample(150, [200])).toEqual([0]);
  expect(harness.sample(130, [8])).toEqual([]);
});

test("at most a third of a class is marked, slowest first", () => {
  const harness = startMarked();
  expect(harness.sample(70, [8, 200, 300, 8, 8, 8])).toEqual([0, 2]);
});

test("a marked OSD that is out does not count against the limit", () => {
  const harness = new Harness();
  harness.setClass("usb", 5);
  expect(harness.sample(50, ONE_SLOW)).toEqual([0]);
  harness.force({ type: "osdOut", osds: [OSD] });
  expect(harness.sample(70, [undefined, 200, 8, 8, 8])).toEqual([0, 1]);
});

test("an OSD that is out neither raises the limit nor gets a mark", () => {
  const harness = new Harness();
  harness.force({ type: "osdOut", osds: [OSD] });
  expect(harness.sample(70, ONE_SLOW)).toEqual([]);
  expect(harness.sample(70, [8, 200, 300, 8, 8, 8])).toEqual([2]);
});

test("disks are compared within their class", () => {
  const harness = new Harness();
  harness.setClass("archive", 0, 1, 2);
  expect(harness.sample(70, [200, 200, 200, 200, 8, 8])).toEqual([3]);
  harness.setClass("usb", 3);
  expect(harness.sample(10, [200, 200, 200, 200, 8, 8])).toEqual([]);
});

test("an OSD cannot report a peer's disk", () => {
  const harness = new Harness();
  for (let round = 0; round < 7; round++) {
    harness.send("osd.1", { type: "stats", ...report(harness.map, 0, { diskServiceUs: 1e6 }) });
    expect(harness.sample(10, ONE_SILENT)).toEqual([]);
  }
});

test.each(["osdDestroy", "osdPurge"] as const)("%s clears the mark", (type) => {
  const harness = startMarked();
  harness.force({ type: "osdDown", osds: [OSD] });
  expect(harness.map.slowOsds.size).toBe(1);
  harness.force({ type, osd: OSD, confirm: true });
  expect(harness.map.slowOsds.size).toBe(0);
});
