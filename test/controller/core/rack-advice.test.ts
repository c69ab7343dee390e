import { expect, test } from "vitest";
import { create } from "../commands/erasure-fixture.ts";
import { RackCluster } from "./rack-cluster.ts";
import { CREATE } from "./redundancy-harness.ts";

test("after the advice, no PG of 1,000 OSDs stops when one of five racks fails", {
  timeout: 120_000,
}, () => {
  const cluster = new RackCluster({ racks: 5, hosts: 20, osds: 10 });
  cluster.apply({ ...CREATE, name: "data", pgNum: 8192 });
  cluster.apply({ ...CREATE, name: "fixed", pgNum: 256, size: 3 });
  cluster.apply(create("3+2", { pgNum: 256 }));
  expect(cluster.assess().isProven).toBe(false);
  expect(cluster.measureStoppedShare()).toBeGreaterThan(0.09);
  cluster.followAdvice();
  cluster.apply({ ...CREATE, name: "later" });
  expect(cluster.assess()).toMatchObject({ isProven: true, commands: [] });
  expect(cluster.measureStoppedShare()).toBe(0);
});
