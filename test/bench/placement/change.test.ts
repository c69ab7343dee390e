import { describe, expect, test } from "vitest";
import { type Change, generateChanges } from "../../../bench/placement/change.ts";
import { type Cluster, createCluster, FULL_WEIGHT } from "../../../bench/placement/cluster.ts";
import { addRule, setDeviceClass } from "../../../crush/map/builder.ts";
import { bucketOf } from "../../../crush/map/types.ts";
import { findProblem } from "../../../crush/map/validate.ts";
import { generateCluster } from "./topology-fixture.ts";

const TOPOLOGY = { hosts: 3, osds: 4, weights: "uneven", seed: 3 } as const;

function change(changes: readonly Change[], name: string): Change {
  const found = changes.find((each) => each.name === name);
  if (found === undefined) throw new Error(`no change named ${name}`);
  return found;
}

/** Returns "id:weight" for each device with nonzero weight. */
function weightedDevices({ devices }: Cluster): string[] {
  return devices.filter(({ weight }) => weight > 0).map(({ id, weight }) => `${id}:${weight}`);
}

describe("changes", () => {
  const before = generateCluster(TOPOLOGY);
  const changes = generateChanges(before, 1);

  test("cover every level of the hierarchy, from devices up", () => {
    expect(changes.map(({ name }) => name)).toEqual(
      ["osd", "host", "rack"].flatMap((level) =>
        ["added", "removed", "failed", "marked out", "reweighted"].map(
          (kind) => `${level} ${kind}`,
        ),
      ),
    );
  });

  test("skip levels with a single item", () => {
    const oneRack = generateCluster({ ...TOPOLOGY, racks: 1, hosts: 2 });
    const levels = generateChanges(oneRack, 1).map(({ name }) => name);
    expect(levels.some((name) => name.startsWith("rack"))).toBe(false);
    expect(levels.some((name) => name.startsWith("host"))).toBe(true);
  });

  test("use a different item for each trial", () => {
    const itemsOf = (wanted: string) =>
      generateChanges(before, 1, 5).flatMap(({ name, itemName }) =>
        name === wanted ? itemName : [],
      );
    expect(new Set(itemsOf("host added")).size).toBe(5);
    expect(itemsOf("rack added").sort()).toEqual(["rack0", "rack1"]);
  });

  test("leave a failed OSD in the CRUSH map with reweight 0", () => {
    const { map, deviceWeights } = change(changes, "osd failed").apply(before);
    expect(map).toBe(before.map);
    expect(deviceWeights.filter((weight) => weight === 0)).toHaveLength(1);
  });

  test("depend on the seed", () => {
    const removed = (seed: number): string =>
      weightedDevices(change(generateChanges(before, seed), "osd removed").apply(before)).join();
    expect(removed(4)).toBe(removed(4));
    expect(new Set([1, 2, 3, 4, 5].map(removed)).size).toBeGreaterThan(1);
  });

  test.each([
    ["osd", 1],
    ["host", 4],
    ["rack", 12],
  ])("to one %s affect %d devices", (level, count) => {
    const apply = (kind: string): Cluster => change(changes, `${level} ${kind}`).apply(before);
    const old = weightedDevices(before);
    const remaining = weightedDevices(apply("removed"));
    const removedDevices = old.filter((device) => !remaining.includes(device));
    expect(removedDevices).toHaveLength(count);
    expect(weightedDevices(apply("marked out"))).toEqual(remaining);

    const more = weightedDevices(apply("added"));
    expect(more.slice(0, old.length)).toEqual(old);
    expect(more.slice(old.length).map(weightOf)).toEqual(removedDevices.map(weightOf));

    const halved = weightedDevices(apply("reweighted"));
    expect(halved.filter((device) => old.includes(device))).toEqual(remaining);
    for (const device of removedDevices) {
      expect(halved).toContain(`${device.split(":")[0]}:${weightOf(device) / 2}`);
    }
  });

  test("leave a valid map with consistent bucket weights", () => {
    for (const each of changes) {
      const { map, devices, deviceWeights } = each.apply(before);
      expect(findProblem(map), each.name).toBeUndefined();
      if (each.kind === "marked out" || each.kind === "failed") continue;
      const totalWeight = devices.reduce((sum, { weight }) => sum + weight, 0);
      expect(bucketOf(map, idOfRoot(map.itemNames))?.weight, each.name).toBe(totalWeight);
      expect(deviceWeights.length).toBe(map.maxDevices);
      expect(deviceWeights.every((weight) => weight === FULL_WEIGHT)).toBe(true);
    }
  });

  test("affect only devices of the rule's class", () => {
    let { map } = before;
    for (let id = 0; id < 24; id++) {
      const deviceClass = id % 2 === 0 ? "ssd" : "hdd";
      map = setDeviceClass(map, { device: `osd.${id}`, deviceClass });
    }
    const names = { name: "fast", root: "default", failureDomain: "host" } as const;
    map = addRule(map, { ...names, deviceClass: "ssd", type: "replicated" });
    const fast = createCluster(map, { ruleId: 1, replicas: 2 });
    const count = (name: string): number =>
      weightedDevices(change(generateChanges(fast, 1), name).apply(fast)).length;
    expect(weightedDevices(fast)).toHaveLength(12);
    expect(count("osd removed")).toBe(11);
    expect(count("host added")).toBe(14);
    expect(count("rack marked out")).toBe(6);
  });
});

function weightOf(device: string): number {
  return Number(device.split(":")[1]);
}

function idOfRoot(names: ReadonlyMap<number, string>): number {
  return [...names].find(([, name]) => name === "default")?.[0] ?? 0;
}
