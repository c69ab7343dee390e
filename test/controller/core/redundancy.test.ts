import { describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { describeTolerance } from "../../../cluster/map/tolerance.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import { SETTLE_MS } from "../../../controller/core/ssd-placement.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { buildHosts, create, listMappings, POOL } from "../commands/erasure-fixture.ts";
import { osds, runCommand } from "../commands/fixture.ts";
import { Cluster, CREATE, set } from "./redundancy-harness.ts";

test.each([
  [[1], [1, 1, 1], [0, 0, 0, 0], ["POOL_NO_REDUNDANCY"]],
  [[2], [2, 1, 2], [0, 1, 0, 1], ["POOL_SINGLE_COPY_WRITES"]],
  [[4], [3, 2, 3], [0, 1, 0, 2], []],
  [[1, 1], [2, 1, 1], [1, 1, 1, 1], ["POOL_SINGLE_COPY_WRITES"]],
  [[4, 1], [3, 1, 2], [1, 2, 1, 2], ["POOL_SINGLE_COPY_WRITES"]],
  [[4, 2], [4, 2, 2], [1, 2, 1, 3], []],
  [[4, 1, 1], [3, 2, 1], [1, 1, 2, 2], []],
])("lays out a new pool on hosts with %j disks", (hosts, layout, tolerance, warnings) => {
  const cluster = new Cluster(hosts);
  expect([cluster.check(), cluster.tolerance, cluster.poolWarnings]).toEqual([
    layout,
    tolerance,
    warnings,
  ]);
});

test.each([
  ["2+1", [3], [3, 2, 3]],
  ["3+3", [6], [4, 2, 4]],
  ["4+2", [2, 2, 2], [3, 2, 1]],
  ["3+3", [2, 2, 2], [5, 2, 2]],
  ["2+2", [1, 1, 1, 1, 1], [4, 2, 1]],
])("the bucket index survives what %s does on %j", (profile, hosts, layout) => {
  const cluster = new Cluster(hosts);
  cluster.apply(create(profile, { application: "s3" }));
  expect([cluster.check(), cluster.poolWarnings]).toEqual([layout, []]);
});

describe("a new pool counts OSDs that have yet to start", () => {
  test("if they are registered", () => {
    const base = buildHosts([1]);
    const map = ["a", "b"].reduce(
      (last, uuid) => runCommand(last, { type: "osdNew", uuid }).map,
      base,
    );
    expect(new Cluster(published(base, map)).check()).toEqual([1, 2, 1]);
  });

  test("but not one that is overdue", () => {
    const cluster = new Cluster([1]);
    cluster.apply({ type: "osdNew", uuid: "dead" });
    for (let round = 0; round < 8; round++) cluster.check();
    cluster.apply({ ...CREATE, name: "without" });
    cluster.apply({ type: "osdNew", uuid: "starting" });
    cluster.check();
    cluster.apply({ ...CREATE, name: "with" });
    expect(Array.from(cluster.map.poolSettings.values(), ({ size }) => size)).toEqual([1, 1, 2]);
  });

  test("until the operator gives up on them", () => {
    const base = buildHosts([2]);
    const { map } = runCommand(base, { type: "osdNew", uuid: "dead" });
    const cluster = new Cluster(published(base, map));
    cluster.apply(set({ rule: "auto", confirm: true }));
    expect(cluster.map.poolSettings.get(POOL)?.size).toBe(2);
  });

  test("if they are expected", () => {
    const cluster = new Cluster([0, 0, 0], { expectedOsds: 3 });
    for (const host of [0, 1, 2]) {
      cluster.addHost(host, 1);
      expect(cluster.check()).toEqual([host + 1, 2, 1]);
      expect(cluster.map.poolSettings.get(POOL)?.size).toBe(3);
    }
    cluster.addHost(0, 2);
    expect(cluster.check()).toEqual([3, 2, 1]);
  });
});

test("refuses to mark out the last running OSDs of a PG", () => {
  const cluster = new Cluster([1, 1, 1]);
  cluster.apply({ type: "osdDown", osds: osds(12) });
  expect(cluster.execute({ type: "osdOut", osds: osds(0, 6) })).toMatchObject({ code: "UNSAFE" });
  cluster.apply({ type: "osdOut", osds: osds(0, 12) });
});

describe("growth", () => {
  test("keeps min_size 2 until the operator accepts single-copy writes", () => {
    const cluster = new Cluster([4, 0]);
    cluster.addHost(1, 1);
    cluster.check();
    expect([cluster.check(), cluster.poolWarnings]).toEqual([[3, 2, 2], ["POOL_UNEVEN_HOSTS"]]);
    expect(cluster.execute(set({ rule: "auto" }))).toMatchObject({ code: "UNCONFIRMED" });
    cluster.apply(set({ rule: "auto", confirm: true }));
    expect([cluster.check(), cluster.poolWarnings]).toEqual([
      [3, 1, 2],
      ["POOL_SINGLE_COPY_WRITES"],
    ]);
  });

  test("places every replica after two of three hosts have grown", () => {
    const cluster = new Cluster([1, 1, 1]);
    for (const host of [0, 1]) cluster.addHost(host, 6, 4);
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("places every replica after a much larger host has failed", () => {
    const cluster = new Cluster([1, 1, 1, 1]);
    cluster.addHost(0, 1, 20);
    cluster.force({ type: "osdOut", osds: osds(0) });
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("places every replica with most of the weight out, even under norebalance", () => {
    const cluster = new Cluster({
      ...buildHosts([6, 6, 6, 6, 6, 6]),
      flags: new Set(["norebalance"]),
    });
    const failed = [...cluster.map.osds.keys()].filter((osd) => osd % 12 !== 0);
    cluster.force({ type: "osdOut", osds: failed });
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("places every replica if CRUSH gives up on only a few PGs of a large pool", () => {
    const map = buildHosts([6, 6, 6]);
    const settings = { poolDefaultSize: undefined, poolDeleteAllowed: false, pgsPerOsdMax: 250 };
    const created = runCommand(map, { ...CREATE, pgNum: 1_024 }, { settings });
    const cluster = new Cluster(published(map, created.map));
    cluster.force({ type: "osdOut", osds: osds(0, 1, 2, 3) });
    expect(listMappings(cluster.map).findIndex(({ length }) => length < 3)).toBeGreaterThan(256);
    cluster.pgStat = { state: pgState("active", "undersized") };
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("evens out the four replicas of an index when the smaller host gains a disk", () => {
    const cluster = new Cluster([5, 1], { gatewayDataErasure: { k: 3, m: 3 } });
    expect(cluster.check()).toEqual([4, 1, 3]);
    cluster.addHost(1, 2);
    cluster.check();
    expect(cluster.check()).toEqual([4, 2, 2]);
  });

  test("places every replica although the new hosts are tiny", () => {
    const cluster = new Cluster([4, 0, 0]);
    cluster.addHost(1, 2, 0.01);
    expect(cluster.check()).toEqual([4, 2, 2]);
    cluster.addHost(2, 1, 0.01);
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("raises min_size only once the new replicas exist", () => {
    const cluster = new Cluster([1, 0, 0]);
    for (const host of [1, 2]) cluster.addHost(host, 1);
    expect(cluster.check()).toEqual([3, 1, 1]);
    expect(cluster.check({ isReported: false })).toEqual([3, 1, 1]);
    cluster.pgStat = { state: pgState("active", "backfilling") };
    expect(cluster.check()).toEqual([3, 1, 1]);
    cluster.pgStat = {};
    expect(cluster.check()).toEqual([3, 2, 1]);
  });

  test("waits for the other OSDs of a joining host, but not forever", () => {
    const cluster = new Cluster([4, 0]);
    cluster.apply({ type: "osdNew", uuid: "starting" });
    cluster.addHost(1, 1);
    expect(cluster.check()).toEqual([3, 2, 3]);
    expect(cluster.check({ afterMs: SETTLE_MS })).toEqual([3, 2, 2]);
  });

  test("does not promise the same free space to two pools", () => {
    const cluster = new Cluster([4, 0]);
    cluster.apply({ ...CREATE, name: "other" });
    cluster.pgStat = { bytes: 150 };
    cluster.addHost(1, 1);
    for (let round = 0; round < 2; round++) cluster.check();
    expect([...cluster.term.blockedPools.keys()]).toEqual([2]);
    expect(cluster.poolWarnings).toContain("POOL_GROWTH_BLOCKED");
  });

  test("adds as many replicas as fit", () => {
    const cluster = new Cluster([1]);
    cluster.pgStat = { bytes: 300 };
    cluster.addHost(0, 3);
    expect(cluster.check()).toEqual([2, 1, 2]);
  });

  test("moves the index to the SSDs of one host, and off them for a second host", () => {
    const cluster = new Cluster([6, 0]);
    cluster.apply({ type: "crushRemoveDeviceClass", osds: [...cluster.map.osds.keys()] });
    cluster.apply({ type: "crushSetDeviceClass", osds: osds(0, 1, 2), deviceClass: "ssd" });
    cluster.apply({ type: "crushSetDeviceClass", osds: osds(3, 4, 5), deviceClass: "hdd" });
    cluster.check({ afterMs: SETTLE_MS });
    expect(new Set(listMappings(cluster.map).flat())).toEqual(new Set([0, 1, 2]));
    cluster.addHost(1, 2);
    expect(cluster.check()).toEqual([4, 2, 2]);
  });
});

test("shrinks only on request, and grows back", () => {
  const cluster = new Cluster([2, 2, 1]);
  cluster.apply({ type: "osdOut", osds: osds(12) });
  expect(cluster.check({ afterMs: SETTLE_MS })).toEqual([2, 2, 1]);
  expect(cluster.execute(set({ rule: "auto" }))).toMatchObject({ code: "UNCONFIRMED" });
  cluster.apply({ type: "osdOut", osds: osds(12), reduceRedundancy: true });
  expect(cluster.check()).toEqual([4, 2, 2]);
  cluster.apply({ type: "osdIn", osds: osds(12) });
  expect(cluster.check()).toEqual([3, 2, 1]);
});

describe("overrides", () => {
  test.each([{ size: 3 }, { minSize: 2 }, { rule: "replicated_1_per_osd" }])(
    "keeps %j until auto",
    (choice) => {
      const cluster = new Cluster([4, 0]);
      cluster.apply(set(choice));
      cluster.addHost(1, 2);
      expect(cluster.check()).toEqual([3, 2, 3]);
      cluster.apply(set({ rule: "auto" }));
      expect(cluster.check()).toEqual([4, 2, 2]);
    },
  );

  test("keeps the pool-default-size with which a pool was created", () => {
    const { map } = new Cluster([4], { poolDefaultSize: 1 });
    const cluster = new Cluster(map);
    expect(cluster.check()).toEqual([1, 1, 1]);
  });

  test("follows the hardware with the failure domain of pool-default-rule", () => {
    const base = buildHosts([2, 0]);
    const rule = {
      name: "flat",
      ruleType: "replicated",
      root: "default",
      failureDomain: "osd",
    } as const;
    const { map } = runCommand(base, { type: "crushCreateRule", ...rule });
    const cluster = new Cluster(published(base, map), { poolDefaultRule: "flat" });
    expect(cluster.check()).toEqual([2, 1, 2]);
    cluster.addHost(1, 6);
    cluster.check();
    expect(cluster.check()).toEqual([3, 2, 3]);
  });

  test.each([
    ["too few hosts", [4], 0],
    ["data with one replica", [1, 1, 1], 1],
  ])("refuses a size whose min_size would block I/O: %s", (_, hosts, objects) => {
    const cluster = new Cluster(hosts, { poolDefaultSize: 1 });
    cluster.pgStat = { objects };
    cluster.check();
    expect(cluster.execute(set({ size: 3 }))).toMatchObject({ code: "UNSAFE" });
    cluster.apply(set({ size: 2 }));
  });
});

describe("the tolerance in the status", () => {
  test.each<[string, Partial<PgStat>, number[] | undefined]>([
    ["is still on one host", { acting: osds(0, 1, 2) }, [0, 1, 0, 2]],
    ["has a recovering replica", { transfers: [{ from: osdId(6), to: osdId(12) }] }, [0, 0, 1, 1]],
    ["has an unfound object", { unfound: 1 }, [0, 0, 0, 0]],
    ["is down", { state: pgState("down") }, undefined],
  ])("reflects a PG that %s", (_, stat, expected) => {
    const cluster = new Cluster([4, 1, 1]);
    cluster.pgStat = stat;
    cluster.check();
    expect(cluster.tolerance).toEqual(expected);
  });

  test.each([
    [1, 2, /any 1 host or 2 disks$/],
    [1, 1, /^survives .* 1 host or 2 disks .*I\/O/],
    [0, 2, /^data .*I\/O/],
  ])("is qualified unless I/O continues: %i hosts, %i disks", (hosts, disks, expected) => {
    const tolerance = { service: { hosts, disks }, data: { hosts: 2, disks: 2 } };
    expect(describeTolerance(tolerance)).toMatch(expected);
  });

  test("includes a host only if the monitors would keep their quorum", () => {
    const cluster = new Cluster([2, 2]);
    const hosts = ["+", "++", "++-", "+++"].map((states) => {
      const monitors = Array.from(states, (state) => ({
        name: "",
        isInQuorum: state === "+",
        isLeader: false,
      }));
      cluster.step({ type: "monitorsPolled", monitors });
      return cluster.tolerance?.[0];
    });
    expect(hosts).toEqual([0, 0, 0, 1]);
  });

  test("counts directories on one file system as one disk", () => {
    const cluster = new Cluster([4]);
    cluster.osdStat = { diskId: "shared" };
    cluster.check();
    expect(cluster.tolerance).toEqual([0, 0, 0, 0]);
  });
});
