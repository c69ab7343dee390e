import { afterEach, beforeEach, expect, test } from "vitest";
import { prepareCluster } from "../../../cli/local-cluster/prepare-cluster.ts";
import {
  listCentral,
  removeCentral,
  setCentral,
} from "../../../cluster/coordination/central-config.ts";
import { initCluster, readCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openTree, treeIdentity } from "../../../cluster/coordination/identity.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../monitor/controller/daemon/controller-config.ts";
import { KelpCommand } from "../kelp-command.ts";

const key = new Uint8Array(32).fill(7);
let kelp: KelpCommand;
let client: ZooKeeperClient;
beforeEach(async () => {
  kelp = await KelpCommand.start();
  client = openTree({ coordinator: kelp.address, key, clock: realClock, network: tcpNetwork });
});
afterEach(async () => {
  await client.close();
  await kelp.stop();
});

const INTERVAL = { who: "controller", name: "down-out-interval", text: "20s" };
const BANDWIDTH = { who: "osd", name: "recovery-bandwidth-min", text: "16MiB" };

test("a new cluster gets its settings and a user; the next start leaves all as it is", async () => {
  const first = await prepareCluster(client, { id: "one", key, hostCount: 4 });
  expect(await listCentral(client)).toEqual([INTERVAL, BANDWIDTH]);
  await removeCentral(client, INTERVAL);
  const again = await prepareCluster(client, { id: "two", key, hostCount: 4 });
  expect([again.accessKey, again.secretKey.reveal()]).toEqual([
    first.accessKey,
    first.secretKey.reveal(),
  ]);
  expect((await readCluster(client))?.id).toBe("one");
  expect(await listCentral(client)).toEqual([BANDWIDTH]);
});

test("whoever has settings of its own for a new cluster gets them, too", async () => {
  const settings = [{ who: "controller", name: "markdown-count-max", text: "9" }] as const;
  await prepareCluster(client, { id: "one", key, hostCount: 4, settings });
  expect(await listCentral(client)).toEqual([INTERVAL, ...settings, BANDWIDTH]);
});

test("a start that was cut short between the cluster and its settings is made up for", async () => {
  const { acl } = treeIdentity(key);
  await initCluster(client, { id: "one", wallMs: 1, acl });
  const tables = { controller: controllerConfig };
  const chosen = { who: "controller", name: "pool-default-size", text: "1" };
  await setCentral(client, tables, chosen);
  await prepareCluster(client, { id: "one", key, hostCount: 2 });
  expect(await listCentral(client)).toEqual([INTERVAL, chosen, BANDWIDTH]);
});

test("where hosts are fewer than copies, pools have fewer copies", async () => {
  await prepareCluster(client, { id: "one", key, hostCount: 2 });
  const settings = (await listCentral(client)).map(({ name, text }) => `${name}=${text}`);
  expect(settings).toContain("pool-default-size=2");
});
