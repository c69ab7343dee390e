/** NFS server processes with a credential of the role nfs, on a cluster in this process. */
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { processIo } from "../../../client/service-connection.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { readRegistrations } from "../../../cluster/coordination/registration.ts";
import { MAX_FILE_SYSTEMS } from "../../../cluster/map/pool-info.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { fileSystemRecord } from "../../../fs/catalog/record.ts";
import { FileSystemConnection } from "../../../fs/connect/connect.ts";
import { SecureCluster } from "../../cluster/auth/secure-cluster.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { NfsClient } from "../nfs/nfs-client.ts";

let cluster: SecureCluster;
let connection: FileSystemConnection;

beforeAll(async () => {
  cluster = await SecureCluster.start();
  await cluster.startOsd("key");
  await cluster.createPool("filesystems", 1);
  await cluster.issue("nfs", "nfs");
  const { client: zookeeper, keyring } = cluster.owner;
  const common = { log: SILENT_LOG, fail: (error: unknown) => cluster.failures.push(error) };
  const io = processIo({ machine: REAL_MACHINE, ...common, keyring });
  connection = new FileSystemConnection({ ...common, zookeeper, io, label: "test" });
  await connection.client.waitForEpoch(cluster.map.epoch);
});

afterAll(async () => {
  await connection.close();
  await cluster.close();
});

async function startServer(address: string) {
  const access = ["--coordinator", cluster.coordinator, "--key-file", cluster.pathOf("nfs")];
  const daemon = spawnKelp(["nfs", "run", "--listen", address, "--http", "127.0.0.1:0", ...access]);
  onTestFinished(() => daemon.kill());
  const url = (await daemon.waitForLine(/metrics at/)).split(" ").at(-1);
  return { daemon, get: (path: string) => fetch(`${url}/${path}`) };
}

async function mount(address: string, options: { reconnectMs?: number } = { reconnectMs: 50 }) {
  const client = await NfsClient.mount(address, "/home", options);
  onTestFinished(() => client.close());
  return client;
}

test("a mount survives kill -9, and a paused server does not answer when it resumes", async () => {
  const { fileSystems } = connection;
  const [shared = "", other = ""] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const first = await startServer(shared);
  await fileSystems.create("home");
  const client = await mount(shared);
  const file = await client.create(client.root, "file");
  await client.write(file, 0, Uint8Array.of(1));
  const second = await startServer(shared);
  expect((await second.get("readyz")).status).toBe(503);

  await first.daemon.kill();
  const [data, third] = await Promise.all([client.read(file, 0, 9), startServer(other)]);
  expect([...data]).toEqual([1]);
  expect((await second.get("readyz")).status).toBe(200);
  expect((await (await second.get("metrics")).text()).split("\n")).toEqual(
    expect.arrayContaining([
      'kelp_nfs_active{group="default"} 1',
      'kelp_nfs_requests_total{procedure="read"} 1',
      'kelp_nfs_file_system_used_bytes{file_system="home"} 1',
    ]),
  );

  const stale = await mount(shared, {});
  await stale.getAttributes(file);
  process.kill(second.daemon.pid, "SIGSTOP");
  const fresh = await mount(other);
  await fresh.write(file, 1, Uint8Array.of(2));
  const reading = stale.getAttributes(file);
  process.kill(second.daemon.pid, "SIGCONT");
  await expect(reading).rejects.toThrow("was closed");
  await waitFor("the registrations show the new roles", async () => {
    const servers = [...(await readRegistrations(cluster.owner.client, "nfs")).values()];
    return (
      servers.length === 2 &&
      servers.every(({ address, group }) => group?.isActive === (address === other))
    );
  });

  await third.daemon.kill("SIGTERM");
  expect(third.daemon.exitCode).toBe(0);
  expect([...(await client.read(file, 0, 9))]).toEqual([1, 2]);
  expect(cluster.map.blocklist.size).toBe(2);

  const record = await fileSystems.startRemoval("home");
  await fileSystems.finishRemoval(record);
  await expectRejection(client.getAttributes(file), "STALE");
  expect((await connection.client.list(record.dataPool)).objects).toMatchObject([
    { name: "catalog" },
  ]);
});

test("concurrent creates do not exceed the limit", async () => {
  const { fileSystems } = connection;
  const record = await fileSystems.create("first");
  const entries = Array.from({ length: MAX_FILE_SYSTEMS - 3 }, (_, index) => ({
    key: utf8(`fs${index}`),
    value: encode(fileSystemRecord, { ...record, name: `fs${index}`, id: `${index}` }),
  }));
  // Like the catalog of an earlier build, this one has no count.
  await fileSystems.catalog.operate([
    { type: "setOmapValues", entries },
    { type: "removeAttributes", names: ["count"] },
  ]);
  await Promise.allSettled(
    [..."abcdef"].map((name) => new FileSystems(connection.environment).create(name)),
  );
  expect(await fileSystems.list()).toHaveLength(MAX_FILE_SYSTEMS);
  await expectRejection(fileSystems.create("g"), "INVALID", "remove one first");
  await fileSystems.finishRemoval(await fileSystems.startRemoval("first"));
  await fileSystems.create("g");
});

test("reports the free space of a pool, and that it is full", async () => {
  const { environment } = connection;
  const pool = await connection.ensurePools("test");
  expect(await environment.readFreeBytes(pool)).toBeGreaterThan(0);
  expect(environment.isPoolFull(pool)).toBe(false);
  await connection.client.operate({ pool, object: "filler" }, [
    { type: "create", isExclusive: false },
  ]);
  const command = { type: "poolSet", name: "filesystems", quotaObjects: 1, confirm: true } as const;
  await cluster.request({ type: "command", requestId: "quota", author: "test", command });
  await waitFor("the pool is full", () => environment.isPoolFull(pool));
});
