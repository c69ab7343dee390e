import { describe, expect, test } from "vitest";
import { type Cluster, createCluster, hasSimpleRule } from "../../../bench/placement/cluster.ts";
import { compareSchemes, type SchemeRow } from "../../../bench/placement/compare.ts";
import {
  applyChanges,
  describeTopology,
  type ItemChange,
  listItems,
  MAX_CHANGES,
} from "../../../bench/placement/what-if.ts";
import { compileText } from "../../../crush/format/text.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { addRule, setDeviceClass } from "../../../crush/map/builder.ts";
import { generateCluster, generateMap } from "./topology-fixture.ts";

const CLUSTER = generateCluster();
const PG_COUNT = 128;

function itemNames(cluster: Cluster): string[] {
  return listItems(describeTopology(cluster)).map(({ name }) => name);
}

function withSteps(steps: string): Cluster {
  const text = printText(generateMap()).replace("step chooseleaf firstn 0 type host", steps);
  return createCluster(compileText(text), { ruleId: 0, replicas: 4 });
}

function compare(before: Cluster, ...changes: ItemChange[]): Map<string, SchemeRow> {
  const { after } = applyChanges(before, changes);
  const rows = new Map<string, SchemeRow>();
  let nowMs = 0;
  const tick = () => (nowMs += 1_000);
  // The page sends the scenario to a worker, which receives a copy.
  const whatIf = structuredClone({ before, after, pool: { id: 1, pgCount: PG_COUNT } });
  for (const update of compareSchemes(whatIf, tick)) {
    for (const row of update.rows) rows.set(row.name, { ...rows.get(row.name), ...row });
  }
  return rows;
}

function unsupportedNames(rows: Map<string, SchemeRow>): string[] {
  const unsupported = [...rows.values()].filter((row) => row.unsupported !== undefined);
  for (const { outcome, speed } of unsupported) expect(outcome ?? speed).toBeUndefined();
  return unsupported.map(({ name }) => name);
}

describe("applyChanges", () => {
  test("names each copy, so that later changes can refer to it", () => {
    const { after, problems } = applyChanges(CLUSTER, [
      { kind: "added", item: "host0" },
      { kind: "added", item: "host0" },
      { kind: "removed", item: "host4" },
      { kind: "reweighted", item: "osd.11", factor: 3 },
    ]);
    expect(problems.filter(Boolean)).toEqual([]);
    const old = itemNames(CLUSTER);
    expect(itemNames(after).filter((name) => !old.includes(name))).toEqual([
      "host5",
      "osd.10",
      "osd.11",
    ]);
    expect(describeTopology(after).weight).toBe(8 + 1 + 3);
  });

  test("skips impossible changes and applies the others", () => {
    const { after, problems } = applyChanges(CLUSTER, [
      { kind: "removed", item: "rack0" },
      { kind: "removed", item: "host0" },
      { kind: "marked out", item: "rack1" },
      { kind: "reweighted", item: "rack1", factor: 33 },
      { kind: "removed", item: "osd.7" },
    ]);
    expect(problems).toEqual([
      undefined,
      "host0 is not in the topology",
      "no OSD would be left to store data",
      "the total weight would grow more than 16 times",
      undefined,
    ]);
    expect(after.devices.map(({ id }) => id)).toEqual([4, 5, 6]);
  });

  test("limits the number of changes", () => {
    const changes = Array<ItemChange>(MAX_CHANGES + 1).fill({ kind: "added", item: "osd.0" });
    expect(applyChanges(CLUSTER, changes).after.devices).toHaveLength(8 + MAX_CHANGES);
  });

  test("shows and changes only the devices of the rule's class", () => {
    let { map } = CLUSTER;
    for (const device of ["osd.0", "osd.2"])
      map = setDeviceClass(map, { device, deviceClass: "ssd" });
    const rule = { name: "fast", root: "default", failureDomain: "host", deviceClass: "ssd" };
    const fast = createCluster(addRule(map, { ...rule, type: "replicated" }), {
      ruleId: 1,
      replicas: 2,
    });
    const { after } = applyChanges(fast, [{ kind: "removed", item: "host0" }]);
    expect(itemNames(after)).toEqual(["rack0", "host1", "osd.2", "rack1", "host2", "host3"]);
  });
});

describe("compareSchemes", () => {
  test("moves exactly the replicas of an OSD that is marked out, with rendezvous", () => {
    const { loads = [], movedCount } = compare(CLUSTER).get("rendezvous")?.outcome ?? {};
    expect(movedCount).toBe(0);
    const after = compare(CLUSTER, { kind: "marked out", item: "osd.3" }).get(
      "rendezvous",
    )?.outcome;
    expect(after?.movedCount).toBe(loads.find(({ osd }) => osd === 3)?.pgCount);
    expect(after?.loads.map(({ osd }) => osd).sort()).toEqual([0, 1, 2, 4, 5, 6, 7]);
  });

  test("balances again after a removal, without using the removed OSDs", () => {
    const rows = compare(generateCluster({ hosts: 3 }), { kind: "removed", item: "host1" });
    const { loads = [], stddev } = rows.get("Kelp")?.outcome ?? {};
    expect(stddev).toBeLessThan(1);
    expect(loads.reduce((sum, { pgCount }) => sum + pgCount, 0)).toBe(2 * PG_COUNT);
  });

  test("gives no numbers for schemes without weights if the weights differ", () => {
    const rows = compare(CLUSTER, { kind: "reweighted", item: "osd.0", factor: 2 });
    expect(unsupportedNames(rows)).toEqual(["jump", "CRUSH uniform"]);
  });

  test("gives no numbers for schemes without a hierarchy if the rule has several levels", () => {
    const rows = compare(withSteps("step choose firstn 2 type host step choose firstn 2 type osd"));
    expect(unsupportedNames(rows)).toEqual(["rendezvous", "ring", "jump"]);
    const { loads = [] } = rows.get("CRUSH")?.outcome ?? {};
    expect(loads.reduce((sum, { load }) => sum + load, 0)).toBeCloseTo(8);
  });
});

test.each([
  ["step choose firstn 0 type host step choose firstn 1 type osd", true],
  ["step chooseleaf firstn 2 type host", false],
  ["step choose firstn 0 type rack step chooseleaf firstn 1 type host", false],
])("hasSimpleRule: %s", (steps, expected) => {
  expect(hasSimpleRule(withSteps(steps))).toBe(expected);
});
