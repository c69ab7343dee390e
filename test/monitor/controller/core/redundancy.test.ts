import { describe, expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../../cluster/map/pg-interval.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import { GATEWAY_POOL_NAMES } from "../../../../cluster/map/pool-info.ts";
import type { Command, CommandOf } from "../../../../cluster/message/command.ts";
import type { OsdStat, PgStat } from "../../../../cluster/message/osd-report.ts";
import type { ControllerSettings } from "../../../../monitor/controller/core/controller-state.ts";
import { SETTLE_MS } from "../../../../monitor/controller/core/ssd-placement.ts";
import { published } from "../../../cluster/map/osd-map-fixture.ts";
import {
  buildHosts,
  create,
  listMappings,
  measureSpread,
  POOL,
  SLOTS_PER_HOST,
} from "../commands/erasure-fixture.ts";
import { osds, runCommand } from "../commands/fixture.ts";
import { fullReports, osdStat, report } from "../stats/stats-fixture.ts";
import { ControllerHarness, OPERATOR } from "./controller-harness.ts";

const name = GATEWAY_POOL_NAMES.index;
const CREATE = { type: "poolCreate", name, application: "s3", confirm: true } as const;
const set = (given: Partial<CommandOf<"poolSet">>): Command => ({
  type: "poolSet",
  name,
  confirm: false,
  ...given,
});

/** Each disk has 10,000 bytes, and each pool 32 PGs. */
class Cluster extends ControllerHarness {
  pgStat: Partial<PgStat> = {};
  osdStat: Partial<OsdStat> = {};

  constructor(hosts: readonly number[] | OsdMap, settings: Partial<ControllerSettings> = {}) {
    super({
      settings: { balancer: "off", autoscaler: "off", poolDefaultSize: undefined, ...settings },
      elected: { map: "crush" in hosts ? hosts : buildHosts(hosts) },
    });
    if (this.map.pools.size === 0) this.apply(CREATE);
    this.check();
  }

  apply(command: Command): void {
    const callId = this.sendCommand(command);
    this.publishAll();
    expect(this.responseTo(callId)).toMatchObject({ type: "commandDone" });
  }

  addHost(host: number, osdCount: number, weight = 1): void {
    for (let slot = 0; slot < osdCount; slot++)
      this.apply({ type: "crushReweight", item: `osd.${host * SLOTS_PER_HOST + slot}`, weight });
  }

  /** Runs one check. Returns the replicas placed, min_size, and the most replicas on one host. */
  check({ isReported = true, afterMs = 10_000 } = {}): number[] {
    this.nowMs += afterMs;
    const reports = fullReports(this.map, (pg) => {
      const acting = membersOf(placementOf(this.map).pgToActing(pg));
      return { acting, objects: 1, bytes: 1, sequence: this.nowMs, ...this.pgStat };
    });
    const stat = osdStat({ totalBytes: 10_000, usedBytes: 500, ...this.osdStat });
    for (const osd of isReported ? this.map.osds.keys() : []) {
      const pgs = reports.find((each) => each.osd === osd)?.pgs ?? [];
      this.send(`osd.${osd}`, { type: "stats", ...report(this.map, osd, { pgs, stat }) });
    }
    this.runFor(1);
    const [placed, perHost] = measureSpread(this.map);
    return [placed, this.map.poolSettings.get(POOL)?.minSize ?? 0, perHost];
  }

  /** The hosts and disks for the service, and then for the data. */
  get tolerance(): number[] | undefined {
    const response = this.responseTo(this.send(OPERATOR, { type: "queryStatus" }));
    const { service, data } = (response?.type === "status" && response.status.tolerance) || {};
    return service && data && [service.hosts, service.disks, data.hosts, data.disks];
  }

  get poolWarnings(): string[] {
    return this.term.health.checks
      .map(({ code }) => code)
      .filter((code) => code.startsWith("POOL_"));
  }
}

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
  ["3+3", [6], [4, 2, 4]],
  ["4+2", [2, 2, 2], [3, 2, 1]],
  ["3+3", [2, 2, 2], [5, 2, 2]],
  ["2+2", [1, 1, 1, 1, 1], [4, 2, 1]],
])("the bucket index survives what %s does on %j", (profile, hosts, layout) => {
  const cluster = new Cluster(hosts);
  cluster.apply(create(profile, { application: "s3" }));
  expect([cluster.check(), cluster.poolWarnings]).toEqual([layout, []]);
});

describe("growth", () => {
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
    expect(cluster.check({ afterMs: SETTLE_MS })).toEqual([3, 1, 2]);
  });

  test("does not promise the same free space to two pools", () => {
    const cluster = new Cluster([4, 0]);
    cluster.apply({ ...CREATE, name: "other" });
    cluster.pgStat = { bytes: 150 };
    cluster.addHost(1, 1);
    for (let round = 0; round < 2; round++) cluster.check();
    expect([...cluster.map.poolSettings.values()].map(({ minSize }) => minSize)).toEqual([1, 2]);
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

  test.each([
    [[4], 1, 3],
    [[2, 2], 2, 4],
    [[2, 2, 2], 2, 2],
  ])("on %j, an earlier build's pool of size %i gets %i replicas", (hosts, size, expected) => {
    const base = buildHosts(hosts);
    const { map } = runCommand(base, { ...CREATE, size });
    const cluster = new Cluster(published(base, { ...map, automaticPools: new Map() }));
    expect(cluster.check()[0]).toBe(expected);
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
