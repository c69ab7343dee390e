import { afterEach, beforeEach, expect, test } from "vitest";
import { bootstrapCluster } from "../../../agent/local/bootstrap.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import {
  listCentralConfig,
  removeCentral,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import { initCluster, readCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { configPath, PATHS } from "../../../cluster/coordination/paths.ts";
import { DEFAULT_MACHINE } from "../../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../monitor/controller/daemon/controller-config.ts";
import { FakeCoordinator } from "../../cli/kelp-command.ts";

const keyring = new Keyring(new Uint8Array(32).fill(7));
const coordinator = FakeCoordinator.forEachTest();
let client: ZooKeeperClient;
beforeEach(() => {
  client = openCoordinator({ coordinator: coordinator.address, keyring, ...DEFAULT_MACHINE });
});
afterEach(() => client.close());

const INTERVAL = { who: "controller", name: "down-out-interval", text: "20s" };
const BANDWIDTH = { who: "osd", name: "recovery-bandwidth-min", text: "16MiB" };

test("creates settings and a user once, and does not change them on restart", async () => {
  const first = await bootstrapCluster(client, { id: "one", keyring, hostCount: 4 });
  expect(await listCentralConfig(client)).toEqual([INTERVAL, BANDWIDTH]);
  await removeCentral(client, INTERVAL);
  const again = await bootstrapCluster(client, { id: "two", keyring, hostCount: 4 });
  expect([again.accessKey, again.secretKey.reveal()]).toEqual([
    first.accessKey,
    first.secretKey.reveal(),
  ]);
  expect((await readCluster(client))?.id).toBe("one");
  expect(await listCentralConfig(client)).toEqual([BANDWIDTH]);
});

test("applies additional settings to a new cluster", async () => {
  const settings = [{ who: "controller", name: "markdown-count-max", text: "9" }] as const;
  await bootstrapCluster(client, { id: "one", keyring, hostCount: 4, settings });
  expect(await listCentralConfig(client)).toEqual([INTERVAL, ...settings, BANDWIDTH]);
});

test("stores the settings before the daemons can see the cluster", async () => {
  await bootstrapCluster(client, { id: "one", keyring, hostCount: 1 });
  const poolSize = await client.getData(`${configPath("controller")}/pool-default-size`);
  const cluster = await client.getData(PATHS.cluster);
  expect(poolSize.stat.czxid).toBeLessThan(cluster.stat.czxid);
});

test("completes an interrupted initialization without overwriting settings", async () => {
  await initCluster(client, { id: "one", wallMs: 1 });
  const tables = { controller: controllerConfig };
  const poolSize = { who: "controller", name: "pool-default-size", text: "1" };
  await setCentralConfig(client, tables, poolSize);
  await bootstrapCluster(client, { id: "one", keyring, hostCount: 2 });
  expect(await listCentralConfig(client)).toEqual([INTERVAL, poolSize, BANDWIDTH]);
});

test("reduces the pool size if there are fewer than three hosts", async () => {
  await bootstrapCluster(client, { id: "one", keyring, hostCount: 2 });
  const settings = (await listCentralConfig(client)).map(({ name, text }) => `${name}=${text}`);
  expect(settings).toContain("pool-default-size=2");
});

test("a preset key replaces the default user's key, and stays once it is unset", async () => {
  const options = { id: "one", keyring };
  await bootstrapCluster(client, options);
  const key = { accessKey: "app", secretKey: new Secret("password"), createdMs: 1 };
  await bootstrapCluster(client, { ...options, key });
  expect((await bootstrapCluster(client, options)).user.keys).toMatchObject([{ accessKey: "app" }]);
});
