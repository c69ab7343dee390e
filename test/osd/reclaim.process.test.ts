/** Disk space reclamation in clusters of real processes. */
import { execFile } from "node:child_process";
import { symlink } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { addGateway } from "../../bench/load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../../bench/s3-load/connection.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { ENABLE_VERSIONING } from "../gateway/s3/handlers/gateway-fixture.ts";
import { TestCluster } from "../harness/cluster/test-cluster.ts";
import { directoryBytes } from "../harness/directory-bytes.ts";
import { KELP_SCRIPT } from "../harness/kelp-script.ts";
import { canMountTmpfs, SmallDisk } from "../monitor/process/small-disk.ts";

const { KELP_LONG } = process.env;
const MIB = 1 << 20;
const DISK_BYTES = 256 * MIB;
const BODY = Buffer.alloc(2 * MIB, "kelp");
const SLOW = { timeout: 1_200_000 };
const POLL = { timeout: KELP_LONG === "1" ? 900_000 : 120_000, interval: 500 };

test("an idle OSD shrinks after its PGs migrate and after its pool is deleted", SLOW, async () => {
  const cluster = await TestCluster.start({ osds: 2 });
  onTestFinished(() => cluster.close());
  await cluster.set("controller", "pool-delete-allowed", "true");
  const pool = await cluster.createPool({ name: "data", size: 1, minSize: 1, pgNum: 8 });
  const client = await cluster.client();
  const write = [{ type: "writeFull", length: BODY.length } as const];
  for (let index = 0; index < 16; index++) {
    await client.operate({ pool, object: `${index}` }, write, { data: BODY });
  }
  const bytesOn = (osd: number) => directoryBytes(join(cluster.directory, `osd.${osd}`));

  expect(bytesOn(0)).toBeGreaterThan(2 * MIB);
  await cluster.runCommand({ type: "osdOut", osds: [osdId(0)] });
  await expect.poll(() => bytesOn(0), POLL).toBeLessThan(MIB);

  expect(bytesOn(1)).toBeGreaterThan(32 * MIB);
  await cluster.runCommand({
    type: "poolDelete",
    name: "data",
    nameAgain: "data",
    confirm: true,
  });
  await expect.poll(() => bytesOn(1), POLL).toBeLessThan(MIB);
});

async function startOnSmallDisks(defaultHistory = "off") {
  const disks = [0, 1].map(() => SmallDisk.mount(DISK_BYTES));
  onTestFinished(() => {
    for (const disk of disks) disk.unmount();
  });
  const cluster = await TestCluster.start({ osds: 0 });
  onTestFinished(() => cluster.close());
  for (const [id, { directory }] of disks.entries()) {
    await symlink(directory, join(cluster.directory, `osd.${id}`));
    await cluster.addOsd();
  }
  await cluster.kelp("config", "set", "global", "default-history", defaultHistory);
  const gateway = await addGateway(cluster, 4);
  const { kelp, endpoint } = gateway;
  return { cluster, kelp, endpoint, s3: await S3Connection.open(endpoint) };
}

test.runIf(canMountTmpfs())("a full cluster is writable again after S3 deletes", SLOW, async () => {
  const { cluster, kelp, s3 } = await startOnSmallDisks();
  const send = async (method: string, target: string, body?: Uint8Array) =>
    expectStatus(await s3.send(method, target, body), method === "DELETE" ? 204 : 200).text ?? "";
  for (const bucket of ["/plain", "/versioned"]) await send("PUT", bucket);
  await send("PUT", "/versioned?versioning=", Buffer.from(ENABLE_VERSIONING));
  await send("PUT", "/versioned/key", BODY);
  const [, upload] = /<UploadId>([^<]+)/.exec(await send("POST", "/plain/parts?uploads=")) ?? [];
  await send("PUT", `/plain/parts?partNumber=1&uploadId=${upload}`, BODY);

  // The body is small enough that the gateway keeps the connection open when it rejects the PUT.
  const object = BODY.subarray(0, MIB);
  const paths: string[] = [];
  const putNext = () => s3.send("PUT", `/plain/${paths.length}`, object);
  while ((await putNext()).status === 200) paths.push(`/plain/${paths.length}`);
  // Disk usage dips when LevelDB replaces a log with a table. Lower the full ratios so that the
  // OSDs stay full.
  await cluster.runCommand({ type: "ratiosSet", nearfull: 0.8, backfillfull: 0.85, full: 0.88 });
  await cluster.until("all OSDs are full", ({ osds }) =>
    [...osds.values()].every(({ fullness }) => fullness === "full"),
  );

  await send("DELETE", `/plain/parts?uploadId=${upload}`);
  await send("DELETE", "/versioned/key");
  const versions = await send("GET", "/versioned?versions=");
  for (const [, id] of versions.matchAll(/<VersionId>([^<]+)/g)) {
    await send("DELETE", `/versioned/key?versionId=${id}`);
  }
  await send("DELETE", "/versioned");
  const batch = Buffer.from("<Delete><Object><Key>0</Key></Object></Delete>");
  expect(await send("POST", "/plain?delete=", batch)).toContain("<Deleted>");
  // Scattered deletes leave live data in every table, so compaction needs the reserved free space.
  for (const path of paths.filter((_, index) => index % 3 === 0)) await send("DELETE", path);
  expect((await putNext()).text).toContain("The storage cluster is full");

  // The long variant waits out the grace period instead.
  if (KELP_LONG !== "1") await kelp("gateway", "gc", "--now");
  await expect.poll(async () => (await putNext()).status, POLL).toBe(200);
  for (const path of paths.filter((_, index) => index % 3 !== 0)) {
    expect(await s3.send("GET", path)).toMatchObject({ status: 200, length: object.length });
  }
  expect([...cluster.osds.values()].map(({ isRunning }) => isRunning)).toEqual([true, true]);
  s3.close();
});

test.runIf(canMountTmpfs())("a full cluster restores and purges history", SLOW, async () => {
  const { cluster, kelp, endpoint, s3 } = await startOnSmallDisks("7d");
  onTestFinished(() => s3.close());
  await kelp("volume", "create", "web", "--size", "4MiB");
  const object = BODY.subarray(0, MIB);
  for (const bucket of ["/kept", "/gone"]) expectStatus(await s3.send("PUT", bucket), 200);
  expectStatus(await s3.send("PUT", "/kept/key", object), 200);
  const overwrite = async () => (await s3.send("PUT", "/gone/key", object)).status;
  await expect.poll(overwrite, { ...POLL, interval: 1 }).not.toBe(200);
  const before = new Date().toISOString();
  await cluster.runCommand({ type: "ratiosSet", nearfull: 0.8, backfillfull: 0.85, full: 0.88 });
  await cluster.until("all OSDs are full", ({ osds }) =>
    [...osds.values()].every(({ fullness }) => fullness === "full"),
  );

  for (const path of ["/kept/key", "/gone/key", "/gone"])
    expectStatus(await s3.send("DELETE", path), 204);
  const { port, accessKey, secretKey } = endpoint;
  const server = `--endpoint=http://127.0.0.1:${port} --access-key=${accessKey} --secret-key=${secretKey}`;
  const lifecycle = `bucket lifecycle kept --days 30 --yes ${server}`.split(" ");
  await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...lifecycle]);
  await kelp("gateway", "gc", "--now");
  await kelp("restore", "s3://kept", "--at", before, "--yes");
  expect(await s3.send("GET", "/kept/key")).toMatchObject({ status: 200, length: MIB });
  const write = async () => (await s3.send("PUT", "/kept/new", object)).status;
  expect(await write()).not.toBe(200);
  const readStatus = () => kelp("status", "--json").catch(({ stdout }) => stdout);
  await expect
    .poll(readStatus, POLL)
    .toMatch(/kelp history purge.*MiB in s3:..gone.*snapshots are skipped/s);
  const readHistoryBytes = async () => JSON.parse(await kelp("df", "--json")).historyBytes;
  await expect.poll(readHistoryBytes, POLL).toBeGreaterThan(DISK_BYTES / 2);

  const readDiskBytes = () => directoryBytes(join(cluster.directory, "osd.0/"));
  expect(readDiskBytes()).toBeGreaterThan(DISK_BYTES / 2);
  await kelp("history", "purge", "s3://gone", "--yes");
  await kelp("gateway", "gc", "--now");
  await expect.poll(readDiskBytes, POLL).toBeLessThan(DISK_BYTES / 4);
  await expect.poll(write, POLL).toBe(200);
});
