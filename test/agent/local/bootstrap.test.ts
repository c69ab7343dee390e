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
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { FakeCoordinator } from "../../cli/kelp-command.ts";

const keyring = new Keyring(new Uint8Array(32).fill(7));
const coordinator = FakeCoordinator.forEachTest();
let client: ZooKeeperClient;
beforeEach(() => {
  client = openCoordinator({ coordinator: coordinator.address, keyring, ...REAL_MACHINE });
});
afterEach(() => client.close());

const INTERVAL = { who: "controller", name: "down-out-interval", text: "20s" };

test("creates settings and a user once, and does not change them on restart", async () => {
  const first = await bootstrapCluster(client, {
    id: "one",
    keyring,
    random: REAL_MACHINE,
    isLocal: true,
  });
  expect(await listCentralConfig(client)).toEqual([INTERVAL]);
  await removeCentral(client, INTERVAL);
  const again = await bootstrapCluster(client, {
    id: "two",
    keyring,
    random: REAL_MACHINE,
    isLocal: true,
  });
  expect([again.accessKey, again.secretKey.reveal()]).toEqual([
    first.accessKey,
    first.secretKey.reveal(),
  ]);
  expect((await readCluster(client))?.id).toBe("one");
  expect(await listCentralConfig(client)).toEqual([]);
});

test("applies additional settings to a new cluster", async () => {
  const settings = [{ who: "controller", name: "markdown-count-max", text: "9" }] as const;
  await bootstrapCluster(client, {
    id: "one",
    keyring,
    random: REAL_MACHINE,
    isLocal: true,
    settings,
  });
  expect(await listCentralConfig(client)).toEqual([INTERVAL, ...settings]);
});

test("stores the settings before the daemons can see the cluster", async () => {
  await bootstrapCluster(client, { id: "one", keyring, random: REAL_MACHINE, isLocal: true });
  const setting = await client.getData(`${configPath("controller")}/${INTERVAL.name}`);
  const cluster = await client.getData(PATHS.cluster);
  expect(setting.stat.czxid).toBeLessThan(cluster.stat.czxid);
});

test("completes an interrupted initialization without overwriting settings", async () => {
  await initCluster(client, { id: "one", wallMs: 1 });
  const tables = { controller: controllerConfig };
  const interval = { ...INTERVAL, text: "1m" };
  await setCentralConfig(client, tables, interval);
  await bootstrapCluster(client, { id: "one", keyring, random: REAL_MACHINE, isLocal: true });
  expect(await listCentralConfig(client)).toEqual([interval]);
});

test("a preset key replaces the default user's key, and stays once it is unset", async () => {
  const options = { id: "one", keyring, random: REAL_MACHINE };
  await bootstrapCluster(client, options);
  const key = { accessKey: "app", secretKey: new Secret("password"), createdMs: 1 };
  await bootstrapCluster(client, { ...options, key });
  expect((await bootstrapCluster(client, options)).user.keys).toMatchObject([{ accessKey: "app" }]);
});
