import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { layoutOf } from "../../../cluster/map/pool-layout.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { SETTLE_MS } from "../../../controller/core/ssd-placement.ts";
import { create, listMappings, SLOTS_PER_HOST } from "../commands/erasure-fixture.ts";
import { ControllerHarness } from "./controller-harness.ts";
import { Cluster, set } from "./redundancy-harness.ts";

const CODED = poolId(2);
const DATA = "gateway.data";
const DONE = { type: "commandDone" };

const osdsOf = (host: number) =>
  Array.from({ length: SLOTS_PER_HOST }, (_, slot) => osdId(host * SLOTS_PER_HOST + slot));
const drain = (host: number, given: Partial<CommandOf<"osdDrain">> = {}) =>
  ({ type: "osdDrain", osds: osdsOf(host), ...given }) as const;

function withCodedPool(profile: string, hosts: readonly number[], name = DATA): Cluster {
  const cluster = new Cluster(hosts);
  cluster.apply(create(profile, { name, application: "s3" }));
  cluster.check();
  return cluster;
}

/** Expects a refusal that names the pool, and returns the options or the command that it advises. */
function findRemedy(cluster: Cluster, command: CommandOf<"osdDrain">, pool: string) {
  const response = cluster.execute({ ...command, confirm: true });
  expect(response).toMatchObject({ code: "UNSAFE", message: expect.stringContaining(`"${pool}"`) });
  return response?.type === "rejected" ? response.message.match(/kelp .*|--[a-z-]+/g) : undefined;
}

test("undoes the controller's spreading after a confirmation, and leaves the pools automatic", () => {
  const cluster = withCodedPool("2+2", [2, 2, 2, 1, 1]);
  const readLayouts = () => [
    cluster.check({ afterMs: SETTLE_MS })[0],
    layoutOf(cluster.map, CODED)?.perDomain,
  ];
  expect(readLayouts()).toEqual([4, 1]);
  cluster.apply(drain(4));
  expect(cluster.execute(drain(3))).toMatchObject({ code: "UNCONFIRMED" });
  cluster.apply(drain(3, { confirm: true }));
  expect([readLayouts(), readLayouts()]).toEqual([
    [3, 2],
    [3, 2],
  ]);
  cluster.apply({ type: "osdIn", osds: [...osdsOf(3), ...osdsOf(4)] });
  cluster.check();
  expect(readLayouts()).toEqual([4, 1]);
});

test("refits the pools for OSDs that are already out", () => {
  const cluster = withCodedPool("2+2", [2, 2, 2, 1]);
  cluster.apply({ type: "osdOut", osds: osdsOf(3) });
  cluster.apply(drain(3, { confirm: true }));
  expect(layoutOf(cluster.map, CODED)?.perDomain).toBe(2);
});

describe("of two drains, of which only one fits", () => {
  function sendBoth(cluster: Cluster) {
    const calls = [cluster.sendCommand(drain(3)), cluster.sendCommand(drain(2))];
    cluster.publishAll();
    return calls.map((callId) => cluster.responseTo(callId));
  }

  test("the second is refused for lack of hosts, before the first is published", () => {
    expect(sendBoth(new Cluster([1, 1, 1, 1]))).toMatchObject([DONE, { code: "UNSAFE" }]);
  });

  /** Five disks are 58 % full, so four would be 72 %, and three 96 %. */
  function fillFiveHosts(): Cluster {
    const cluster = new Cluster([1, 1, 1, 1, 1]);
    const mappings = listMappings(cluster.map);
    const bytes = Math.round(9_600 / mappings.length);
    cluster.pgStat = { bytes };
    cluster.usedBytesOf = (osd) => bytes * mappings.filter((osds) => osds.includes(osd)).length;
    cluster.check();
    return cluster;
  }

  test("the second is refused for lack of space, before the first is published", () => {
    expect(sendBoth(fillFiveHosts())).toMatchObject([DONE, { code: "UNSAFE" }]);
  });

  test("the second is refused for lack of space, before the first has moved any data", () => {
    const cluster = fillFiveHosts();
    cluster.apply(drain(3));
    cluster.check();
    expect(cluster.execute(drain(2))).toMatchObject({ code: "UNSAFE" });
  });
});

test("waits until a new controller knows the size of the PGs", () => {
  const { map } = new Cluster([1, 1, 1, 1]);
  const successor = new ControllerHarness({ elected: { map } });
  expect(successor.execute(drain(3))).toMatchObject({ code: "LATER" });
});

test("does not count the holes of sparse objects as data to move", () => {
  const cluster = new Cluster([6, 6, 6, 6]);
  cluster.pgStat = { bytes: 30_000 };
  cluster.osdStat = { usedBytes: 1_000, storeBytes: 1_000 };
  cluster.check();
  cluster.apply(drain(3));
});

describe("a refusal names the pool and one remedy", () => {
  test.each([
    ["is too wide", [1, 1, 1, 1, 2]],
    ["would not survive a host", [3, 3, 2]],
  ])("a plan, if the profile %s", (_, hosts) => {
    const cluster = withCodedPool("4+2", hosts);
    const name = cluster.map.osds.get(osdId(0))?.host;
    expect(findRemedy(cluster, drain(0), DATA)).toEqual([`kelp plan --remove ${name} --apply`]);
    cluster.force({ type: "osdOut", osds: osdsOf(0) });
    expect(findRemedy(cluster, drain(0), DATA)).toEqual([`kelp plan --remove ${name} --apply`]);
  });

  test("no plan for a pool that a plan would not convert", () => {
    const cluster = withCodedPool("4+2", [1, 1, 1, 1, 2], "own");
    expect(findRemedy(cluster, drain(0), "own")).toBeNull();
  });

  test("another plan, if the running one's target is too wide as well", () => {
    const cluster = withCodedPool("4+2", [2, 2, 2, 1]);
    cluster.apply({ type: "planApply", erasure: { k: 3, m: 3 }, sources: [], confirm: true });
    cluster.check();
    expect(findRemedy(cluster, drain(0), "objects.3-3")).toEqual([
      expect.stringContaining("--apply"),
    ]);
  });

  test("--reduce-redundancy, if an operator's empty pool would not survive a host", () => {
    const cluster = withCodedPool("4+2", [3, 3, 2], "own");
    cluster.pgStat = { objects: 0, bytes: 0 };
    cluster.check();
    expect(findRemedy(cluster, drain(2), "own")).toEqual(["--reduce-redundancy"]);
  });

  test("which ends once the plan has emptied the pool", () => {
    const cluster = withCodedPool("5+2", [2, 4, 2, 2]);
    cluster.pgStat = { objects: 0, bytes: 0 };
    cluster.check();
    expect(findRemedy(cluster, drain(0), DATA)).toEqual([expect.stringContaining("--apply")]);
    cluster.pgStat = {};
    cluster.check();
    cluster.apply({ type: "planApply", sources: [], confirm: true });
    cluster.check();
    expect(findRemedy(cluster, drain(0), DATA)).toEqual(["kelp watch"]);
    cluster.pgStat = { objects: 0, bytes: 0 };
    cluster.check();
    cluster.apply(drain(0, { confirm: true }));
    cluster.check();
    expect(cluster.poolWarnings).toEqual([]);
  });

  test("the release of a size or a limit that the operator has fixed", () => {
    const cluster = withCodedPool("2+2", [2, 2, 2, 1]);
    cluster.apply(set({ size: 4 }));
    cluster.apply(set({ name: DATA, fragmentsPerDomain: 1, confirm: true }));
    expect(findRemedy(cluster, drain(3), DATA)).toEqual([
      "kelp pool set gateway.data crush_rule auto",
    ]);
    cluster.apply(set({ name: DATA, rule: "auto", confirm: true }));
    const remedy = findRemedy(cluster, drain(3), "gateway.index");
    expect(remedy).toEqual(["kelp pool set gateway.index size auto"]);
    cluster.apply(set({ rule: "auto", confirm: true }));
    cluster.apply(drain(3, { confirm: true }));
  });

  test("--reduce-redundancy, for fewer than three hosts", () => {
    const cluster = new Cluster([2, 2, 1]);
    expect(findRemedy(cluster, drain(2), "gateway.index")).toEqual(["--reduce-redundancy"]);
    cluster.apply(drain(2, { reduceRedundancy: true }));
    expect(cluster.check()).toEqual([4, 2, 2]);
  });
});

test("health says that a pool is about to spread, unless something blocks that", () => {
  const cluster = withCodedPool("2+2", [4, 0, 0]);
  cluster.addHost(1, 1);
  cluster.check();
  expect(cluster.poolWarnings).toContain("POOL_TOO_FEW_HOSTS");
  cluster.addHost(2, 2);
  for (let round = 0; round < 2; round++) cluster.check();
  expect(cluster.poolWarnings).toEqual(["POOL_SPREAD_PENDING"]);
  cluster.apply({ type: "flagSet", flags: ["norebalance"] });
  cluster.check();
  expect(cluster.poolWarnings).toEqual(["POOL_TOO_FEW_HOSTS"]);
  cluster.apply({ type: "flagUnset", flags: ["norebalance"] });
  cluster.check({ afterMs: SETTLE_MS });
  cluster.check();
  expect(cluster.poolWarnings).toEqual([]);
});
