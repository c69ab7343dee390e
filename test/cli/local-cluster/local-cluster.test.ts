import { afterEach, beforeEach, expect, test } from "vitest";
import { newLayout } from "../../../cli/local-cluster/layout.ts";
import { LocalCluster } from "../../../cli/local-cluster/local-cluster.ts";
import { KelpCluster } from "../kelp-cluster.ts";

let kelp: KelpCluster;
beforeEach(async () => {
  kelp = await KelpCluster.start();
});
afterEach(async () => {
  await kelp.stop();
});

test("it is ready when all daemons serve and all PGs are clean, and its user has a key", async () => {
  await kelp.bootOsds(3);
  await kelp.out("pool", "create", "data", "8");
  const layout = newLayout("x", { monitors: 1, osds: 3 });
  const port = Number(kelp.kelp.address.split(":")[1]);
  const started: string[] = [];
  const cluster = new LocalCluster({
    directory: "/d",
    layout: { ...layout, ports: { ...layout.ports, "mon.1": port } },
    key: kelp.key,
    supervisor: { run: ({ name }) => started.push(name), serving: async () => "serves" },
    agent: { register: (tree) => expect(tree.status).toBe("connected") },
    tell: (text) => expect.unreachable(text),
  });
  let isReady = false;
  const starting = cluster.start().finally(() => {
    isReady = true;
  });
  expect(started).toEqual(["mon.1", "osd.0", "osd.1", "osd.2", "gateway.1"]);
  await expect.poll(() => kelp.json("user", "ls")).toEqual(["default"]);
  expect(isReady).toBe(false);
  await kelp.report();
  const { s3, zookeeper } = await starting;
  expect([s3.endpoint, zookeeper]).toEqual(["http://127.0.0.1:9000", kelp.kelp.address]);
  const { keys } = await kelp.json("user", "info", "default", "--secrets");
  expect(keys).toMatchObject([{ accessKey: s3.accessKey, secretKey: s3.secretKey }]);
  await cluster.close();
});
