import { expect, test } from "vitest";
import { SERVER_GRACE_MS, ServerChecks } from "../../../admin/incidents/server-checks.ts";
import { encodePartition } from "../../../admin/recovery/catalog-backup.ts";
import { BLOCK_SERVICE } from "../../../block/volume/environment.ts";
import type { Service } from "../../../client/service.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import { CredentialStore } from "../../../cluster/coordination/credential-store.ts";
import { updateEndpoint } from "../../../cluster/coordination/endpoint.ts";
import { addressReport } from "../../../cluster/coordination/floating-address.ts";
import { createHost, readHostTotals } from "../../../cluster/coordination/host-store.ts";
import { ADDRESS_PATH, HOSTS_PATH, type ServiceRole } from "../../../cluster/coordination/paths.ts";
import {
  type RegisteredDaemon,
  registerDaemon,
} from "../../../cluster/coordination/registration.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { FS_SERVICE } from "../../../fs/catalog/environment.ts";
import { DEFAULT_ROOT, DEFAULT_SETTINGS, fileSystemRecord } from "../../../fs/catalog/record.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const POOL = poolId(1);

/** The cluster has the pool of one service. */
async function setUp({ poolName: name, application }: Service) {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const base = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ id: POOL, pgNum: 1 }] });
  const poolSettings = new Map(
    [...base.poolSettings].map(([id, each]) => [id, { ...each, name, application }]),
  );
  const map = { ...base, poolSettings, maintenance: new Set<string>() };
  const checks = new ServerChecks({
    client,
    log: fixture.log,
    map: () => map,
  });
  const pass = (durationMs: number) =>
    fixture.until(new Promise<void>((resolve) => fixture.clock.after(durationMs, resolve)));
  /** Returns the codes that are raised once the current state has lasted that long. */
  const listAlerts = async (durationMs = SERVER_GRACE_MS) => {
    await pass(500);
    checks.update(undefined, new JobAlerts());
    await pass(durationMs);
    const alerts = new JobAlerts();
    checks.update(undefined, alerts);
    return alerts.all.map(({ code }) => code);
  };
  const register = (kind: ServiceRole, ip: string, group?: RegisteredDaemon["group"]) => {
    const daemon = {
      address: "0.0.0.0:1",
      publicUrl: `${kind}://${ip}:1`,
      nonce: 1,
      host: "pod",
      version: "",
      uuid: ip,
      group,
    };
    return registerDaemon({
      client,
      kind,
      name: ip,
      daemon,
      onFailure: (error) => expect.unreachable(String(error)),
    });
  };
  return { fixture, client, map, checks, listAlerts, register };
}

test("reports a host's missing server after a grace period, except during maintenance", async () => {
  const { fixture, client, map, checks, listAlerts, register } = await setUp(FS_SERVICE);
  await fixture.until(ensurePath(client, HOSTS_PATH));
  const host = {
    address: "fd00::1",
    roles: ["nbd"],
    secretHash: "",
    stores: [],
    isLeaving: false,
  } as const;
  await fixture.until(createHost(client, "a", host, await fixture.until(readHostTotals(client))));
  register("nbd", "[fd00::2]");
  expect(await listAlerts(1_000)).toEqual([]);
  expect(await listAlerts()).toEqual(["SERVER_DOWN"]);
  const monitors = [{ name: "[fd00::1]:2181", isInQuorum: false, isLeader: false }];
  expect([...checks.listFaults(monitors)]).toEqual([
    { code: "SERVER_DOWN", host: "a" },
    { code: "MON_DOWN", host: "a" },
  ]);
  map.maintenance.add("a");
  expect(await listAlerts()).toEqual([]);
  map.maintenance.clear();
  register("nbd", "[fd00::1]");
  expect(await listAlerts()).toEqual([]);
});

test("expects exactly one holder of each floating address, and a standby on every candidate", async () => {
  const { fixture, client, map, listAlerts, register } = await setUp(FS_SERVICE);
  const address = "10.0.0.100/24";
  for (const [name, ip] of Object.entries({ a: "10.0.0.1", b: "10.0.0.2" })) {
    for (const path of [HOSTS_PATH, `${ADDRESS_PATH}/${name}`])
      await fixture.until(ensurePath(client, path));
    const roles = ["monitor", "gateway"] as const;
    const host = { address: ip, roles, secretHash: "", stores: [], isLeaving: false };
    await fixture.until(
      createHost(client, name, host, await fixture.until(readHostTotals(client))),
    );
    register("gateway", ip);
  }
  const clusterCertificate = { chain: "", sealedKey: utf8("") };
  const endpoint = { name: "s3.test", address, port: 1, proxies: [], clusterCertificate };
  await fixture.until(updateEndpoint(client, () => endpoint));
  const report = async (
    host: string,
    isHolder: boolean,
    problem?: string,
    heldExtras?: string[],
  ) => {
    const data = encode(addressReport, { address, isHolder, problem, heldExtras });
    await fixture.until(client.setData(`${ADDRESS_PATH}/${host}`, data));
    return await listAlerts();
  };
  expect(await report("a", false)).toEqual(["ADDRESS_DEGRADED", "ADDRESS_UNAVAILABLE"]);
  expect(await report("b", true)).toEqual([]);
  expect(await report("a", true)).toEqual(["ADDRESS_DEGRADED"]);
  expect(await report("a", false, "a problem")).toEqual(["ADDRESS_DEGRADED"]);
  map.maintenance.add("a");
  expect(await listAlerts()).toEqual([]);

  const extraAddresses = ["10.0.0.101/24"];
  await fixture.until(updateEndpoint(client, () => ({ ...endpoint, extraAddresses })));
  expect(await listAlerts()).toEqual(["ADDRESS_UNAVAILABLE"]);
  expect(await report("a", false, undefined, extraAddresses)).toEqual([]);
  expect(await report("b", true, undefined, extraAddresses)).toEqual(["ADDRESS_DEGRADED"]);
});

test("without agents, reports a file system whose group has no active server", async () => {
  const { checks, listAlerts, register } = await setUp(FS_SERVICE);
  const value = encode(fileSystemRecord, {
    name: "home",
    id: "1",
    revision: 1,
    createdMs: 0,
    metadataPool: POOL,
    dataPool: POOL,
    secret: utf8("secret"),
    root: DEFAULT_ROOT,
    settings: DEFAULT_SETTINGS,
    fenceEpoch: epoch(1),
    isRemoving: false,
  });
  const backup = { path: "", header: utf8("complete"), version: 1, checksum: 0n, isDamaged: false };
  checks.update(
    { ...backup, partitions: new Map([["0", encodePartition([{ key: utf8("home"), value }])]]) },
    new JobAlerts(),
  );
  checks.update({ ...backup, partitions: new Map(), isDamaged: true }, new JobAlerts());
  register("nfs", "10.0.0.1", { name: "other", isActive: true, failedIds: [] });
  register("nfs", "10.0.0.2", { name: "default", isActive: false, failedIds: [] });
  expect(await listAlerts()).toEqual(["FS_OFFLINE"]);
  register("nfs", "10.0.0.3", { name: "default", isActive: true, failedIds: [] });
  expect(await listAlerts()).toEqual([]);
});

test("without agents, expects a block server once it has a credential", async () => {
  const { fixture, client, listAlerts, register } = await setUp(BLOCK_SERVICE);
  expect(await listAlerts()).toEqual([]);
  const store = new CredentialStore({ client, keyring: KEYRING });
  const prepared = await store.prepare("nbd", {
    role: "nbd",
    pools: [],
    hosts: [],
    lifetimeMs: 1e9,
  });
  await fixture.until(store.commit(prepared));
  expect(await listAlerts()).toEqual(["SERVER_DOWN"]);
  register("nbd", "10.0.0.1");
  expect(await listAlerts()).toEqual([]);
});
