import { expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { waitForCluster } from "../../../cluster/coordination/wait-for-cluster.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { ADDRESSES } from "../zookeeper/client/client-fixture.ts";
import { ACL, MapWorld } from "./map-world.ts";

async function waiting() {
  const world = new MapWorld();
  await world.start(...ADDRESSES);
  const client = world.tree();
  const warnings: string[] = [];
  const log = { ...SILENT_LOG, warn: (text: string) => void warnings.push(text) };
  const shutdown = new Shutdown(SILENT_LOG);
  const found = waitForCluster(client, { log, shutdown, clock: world.clock });
  return { world, client, warnings, shutdown, found };
}

test("a daemon waits until there is a cluster, and says so once in a while", async () => {
  const { world, client, warnings, found } = await waiting();
  await world.untilTrue(() => warnings.length === 2);
  await world.until(initCluster(client, { id: "one", wallMs: 5, acl: ACL }));
  expect(await world.until(found)).toMatchObject({ id: "one" });
  expect(warnings[0]).toContain("kelp cluster init");
});

test("it waits no longer when the process ends", async () => {
  const { world, warnings, shutdown, found } = await waiting();
  const ended = expect(world.until(found)).rejects.toMatchObject({ code: "INTERRUPTED" });
  await shutdown.close();
  await ended;
  expect(warnings.length).toBeLessThan(2);
});
