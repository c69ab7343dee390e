import { expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import type { Tree } from "../../cluster/map/placement-fixture.ts";
import { create } from "../commands/erasure-fixture.ts";
import { RackCluster } from "./rack-cluster.ts";
import { set } from "./redundancy-harness.ts";

const TREE = { racks: 3, hosts: 3, osds: 1 };

function createSpreadCluster(): RackCluster {
  const cluster = new RackCluster(TREE);
  cluster.followAdvice();
  return cluster;
}

test("says nothing about a single rack", () => {
  expect(new RackCluster({ ...TREE, racks: 1 }).assess().lines).toEqual([]);
});

test("counts only complete copies", () => {
  const cluster = createSpreadCluster();
  expect(cluster.assess().isProven).toBe(true);
  cluster.pgStat = { unverified: [osdId(0)] };
  expect(cluster.assess()).toMatchObject({ isProven: false, commands: [] });
});

test("asks for the rack of a host that has none", () => {
  const cluster = new RackCluster(TREE);
  cluster.apply({ type: "crushMove", item: "host4", parent: "default" });
  expect(cluster.assess().commands).toEqual(["kelp crush add-host host4 --rack NAME"]);
  cluster.apply({ type: "crushAddBucket", name: "other", bucketType: "root", parent: undefined });
  cluster.apply({ type: "crushMove", item: "host4", parent: "other" });
  expect(cluster.assess().commands).toEqual([
    "kelp crush add-bucket NAME rack other  # if it is new",
    "kelp crush move host4 NAME",
  ]);
});

test("treats zones like racks, and admits that it cannot locate the monitors", () => {
  const map = buildOsdMap(TREE, {
    edit: ({ crush, ...rest }) => ({
      ...rest,
      crush: { ...crush, typeNames: new Map(crush.typeNames).set(2, "zone") },
    }),
  });
  const cluster = new RackCluster(TREE, map);
  cluster.followAdvice();
  expect(cluster.measureStoppedShare()).toBe(0);
  expect(cluster.assess([]).lines.join()).toContain("unknown");
});

test("the advice also works for a pool of fixed size with upmaps", () => {
  const cluster = new RackCluster(TREE);
  cluster.apply(set({ size: 3 }));
  for (let seed = 0; seed < 32; seed++) {
    const pg = { pool: poolId(1), seed };
    const osds = membersOf(placementOf(cluster.map).pgToActing(pg));
    const [from = osdId(0), to = osdId(0)] = [
      osds[0],
      [...cluster.map.osds.keys()].find((osd) => !osds.includes(osd)),
    ];
    cluster.apply({ type: "upmapItemsSet", pg, items: [{ from, to }] });
  }
  cluster.followAdvice();
  expect(cluster.assess().isProven).toBe(true);
});

const weightOf = (osd: number) => (osd < 3 ? 0.65 : 1);

test.each<[string, Partial<Tree>, Command?]>([
  ["two racks", { racks: 2 }],
  ["a small rack", { weightOf }],
  ["a small rack and a fixed size", { weightOf }, set({ size: 3 })],
  ["more replicas than racks", {}, set({ size: 4 })],
  ["a pool that needs every replica", {}, set({ minSize: 3 })],
  ["4+2 on five racks", { racks: 5 }, create("4+2")],
])("advises no commands with %s", (_, tree, command) => {
  const cluster = new RackCluster({ ...TREE, ...tree });
  cluster.diskScaleOf = tree.weightOf;
  if (command) cluster.apply(command);
  expect(cluster.assess()).toMatchObject({ isProven: false, commands: [], lines: { length: 2 } });
});

test.each([
  ["two racks, with a spare host in the third", [0, 1, 3, 6], undefined, ["kelp monitor rm 1"]],
  ["two racks", [0, 1, 3, 4], undefined, ["kelp host add --rack rack2 --roles monitor,osd"]],
  ["two racks, of which one is down", [0, 1, 3, 6], 3, []],
  ["three racks, of which one is down", [0, 3, 6], 3, []],
])("no rack may fail with monitors in %s", (_, hosts, downHost, commands) => {
  expect(createSpreadCluster().assess(hosts, downHost)).toMatchObject({
    isProven: false,
    commands,
  });
});
