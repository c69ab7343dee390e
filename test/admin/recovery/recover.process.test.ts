/** Recovery from extract files, snapshot retention and map repair, with in-process clusters. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { openExtract } from "../../../admin/recovery/osd-extract.ts";
import { continueMap } from "../../../admin/recovery/recover-map.ts";
import { PART_BYTES, SnapshotPool } from "../../../admin/recovery/snapshot-pool.ts";
import { startCluster } from "../../../agent/testing/index.ts";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { withClusterClient } from "../../../client/service-connection.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { incPath, NFS_GROUPS_PATH, PATHS } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { BackupDownload } from "../../../monitor/backup/backup-service.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const files = useTemporaryDirectory(beforeEach);
const cleanUp = useCleanup();
const dir = join(files, "cluster");
const keyFile = join(dir, "key");
const monitorStore = join(dir, "mon.1", "kelp");
const out = join(files, "recovered");
const POOL = poolId(1);

async function kelp(...args: string[]): Promise<string> {
  const { out, err, exitCode } = await runInProcess(args);
  if (exitCode !== 0) throw new Error(err);
  return out;
}

async function start() {
  const cluster = await startCluster({ directory: dir });
  cleanUp(() => cluster.stop());
  await cluster.waitForClean();
  return cluster;
}

/** Returns the snapshots that the pool then holds. */
function storeSnapshot(keptCount: number) {
  return withCluster({ dir }, (session) =>
    withClusterClient(session, async (client) => {
      const details = { createdMs: Date.now(), mapEpoch: (await client.ready()).epoch };
      const pool = new SnapshotPool(client, POOL);
      await pool.add(new BackupDownload(session), details, keptCount, session.machine);
      return await pool.list();
    }),
  );
}

const recover = (...args: string[]) =>
  kelp("cluster", "recover", "--key-file", keyFile, "--out", out, ...args);
const restore = () => kelp("monitor", "restore", out, "--config", join(dir, "mon.1", "zoo.cfg"));

test("recovers from extracts, with a lagging OSD, and then rejects the old monitor", async () => {
  const first = await start();
  await withCluster({ dir }, async ({ client }) => {
    for (let index = 0; index < 9; index++) await client.create(`/${index}`, randomBytes(1e6));
  });
  await storeSnapshot(2);
  await storeSnapshot(2);
  await kelp("user", "create", "alice", "--dir", dir);
  const kept = await storeSnapshot(2);
  expect(kept.map(({ slot, partCount }) => [slot, partCount])).toEqual([
    [2, 2],
    [1, 2],
  ]);
  expect(kept[0]?.size).toBeGreaterThan(PART_BYTES);
  await first.killOsd(2);
  await kelp("pool", "create", "late", "4", "--dir", dir);
  await kelp("object", "put", "late", "a", keyFile, "--dir", dir);
  await kelp("user", "create", "bob", "--dir", dir);
  await expect(kelp("osd", "extract", "--dir", join(dir, "osd.0"), "--out", out)).rejects.toThrow(
    "STORE_LOCKED",
  );
  await first.stop();
  await rename(monitorStore, join(files, "old-monitor"));

  const extracts = [0, 1, 2].map((osd) => join(files, `extract-${osd}`));
  for (const [osd, extract] of extracts.entries()) {
    const args = ["osd", "extract", "--dir", join(dir, `osd.${osd}`), "--out", extract, "--json"];
    expect(JSON.parse(await kelp(...args))).toMatchObject({ osd, snapshotParts: 4 });
  }
  await expect(recover(...extracts.slice(1))).rejects.toThrow("Missing OSDs: osd.0.");
  await expect(recover(...extracts, join(dir, "osd.0"))).rejects.toThrow("given twice");
  await expect(recover(...extracts, "--chroot", "/other")).rejects.toThrow("check --chroot");
  expect(existsSync(out)).toBe(false);
  const forced = JSON.parse(await recover(...extracts.slice(1), "--force", "--json"));
  expect(forced).toMatchObject({ osds: [1, 2], missing: [0] });
  // Damage the first extract's copy of every part.
  const damaged = await readFile(extracts[0] ?? "");
  for (let at = 100; at < 2 * PART_BYTES; at += 100_000) damaged.fill(0, at, at + 8);
  await writeFile(extracts[0] ?? "", damaged);
  await expect(recover(...extracts, "--key-out", out)).rejects.toThrow("already exists");
  const report = JSON.parse(await recover(...extracts, "--key-out", keyFile, "--json"));
  expect(report).toMatchObject({ missing: [], stranded: [], skipped: [], userCount: 2 });
  expect(report.snapshot.zxid).toBe(kept[0]?.zxid);
  await restore();

  const second = await start();
  expect(second.accessKey).toBe(first.accessKey);
  expect(await kelp("object", "get", "late", "a", "-", "--dir", dir)).toBe(
    await readFile(keyFile, "utf8"),
  );
  expect(await kelp("user", "ls", "--dir", dir)).toMatch(/^(?!.*bob).*alice/s);
  await kelp("user", "create", "bob", "--dir", dir);
  expect(await kelp("map", "history", "--dir", dir)).toContain("booted");
  await second.stop();

  await rm(monitorStore, { recursive: true });
  await rename(join(files, "old-monitor"), monitorStore);
  const monitor = spawnKelp(["monitor", "--config", join(dir, "mon.1", "zoo.cfg")]);
  cleanUp(() => monitor.kill());
  const location = ["--coordinator", second.zookeeper, "--key-file", keyFile];
  const osd = spawnKelp(["osd", "run", "--dir", join(dir, "osd.0"), ...location]);
  cleanUp(() => osd.kill());
  expect((await osd.waitForExit()).stderr).toMatch(/kelp cluster recover.*MAP_ROLLED_BACK/s);
});

test("recovers from a backup file or without a snapshot, each time above the last zxid", async () => {
  const backup = join(files, "backup");
  const first = await start();
  await kelp("monitor", "backup", "--out", backup, "--dir", dir);
  await kelp("object", "put", "gateway.data", "a", keyFile, "--dir", dir);
  const local = (...args: string[]) => kelp("cluster", "recover", "--dir", dir, ...args);
  await expect(local()).rejects.toThrow("is running");
  await first.stop();
  await expect(local()).rejects.toThrow(/1 of 1 .*--force/s);
  let zxid = 0;
  for (const args of [["--snapshot", backup], ["--snapshot", backup], ["--without-snapshot"]]) {
    await rm(monitorStore, { recursive: true });
    await expectRejection(start(), "REJECTED", `kelp cluster recover --dir ${dir}`);
    await expect(local()).rejects.toThrow("no usable snapshot");
    const report = JSON.parse(await local(...args, "--json"));
    expect(report.zxid).toBeGreaterThan(zxid);
    zxid = report.zxid;
    const cluster = await start();
    expect(cluster.accessKey === first.accessKey).toBe(args.includes(backup));
    expect(
      await withCluster({ dir }, ({ client }) => client.exists(NFS_GROUPS_PATH)),
    ).toBeDefined();
    expect(await kelp("object", "get", "gateway.data", "a", "-", "--dir", dir)).toHaveLength(65);
    await cluster.stop();
  }
  const underChroot = [0, 1, 2].map((osd) => join(dir, `osd.${osd}`)).concat("--chroot", "/a/b");
  await recover(...underChroot, "--without-snapshot");
  expect(await recover(...underChroot, "--snapshot", out)).toContain("3 read, 0 missing");
});

test("recovers the cluster key and the CA with a rotated admin credential alone", async () => {
  const [admin, keyCopy] = [join(files, "admin.pem"), join(files, "key-copy")];
  const first = await start();
  await kelp("object", "put", "gateway.data", "a", keyFile, "--dir", dir);
  await kelp("auth", "create", "alice", "--role", "admin", "--out", admin, "--dir", dir);
  await storeSnapshot(1);
  await kelp("auth", "rotate", "alice", "--out", admin, "--dir", dir);
  await first.stop();
  const key = await readFile(keyFile, "utf8");
  await rm(monitorStore, { recursive: true });
  await rm(keyFile);

  const osds = [0, 1, 2].map((osd) => join(dir, `osd.${osd}`));
  await kelp(
    "cluster",
    "recover",
    ...osds,
    "--key-file",
    admin,
    "--out",
    out,
    "--key-out",
    keyCopy,
  );
  expect(await readFile(keyCopy, "utf8")).toBe(key);
  await kelp("cluster", "recover", "--dir", dir, "--key-file", admin);
  expect((await start()).accessKey).toBe(first.accessKey);
  const args = ["gateway.data", "a", "-", "--dir", dir, "--key-file", admin];
  expect(await kelp("object", "get", ...args)).toBe(key);
});

test("OSDs keep their data if an outdated recovery is restored and its map advances", async () => {
  const first = await start();
  await kelp("object", "put", "gateway.data", "a", keyFile, "--dir", dir);
  await first.stop();
  const osds = [0, 1, 2].map((osd) => join(dir, `osd.${osd}`));
  await recover(...osds, "--without-snapshot");
  await restore();
  const second = await start();
  const newest = await withCluster({ dir }, ({ client }) => readLatestMap(client));
  await second.stop();

  await restore();
  const monitor = spawnKelp(["monitor", "--config", join(dir, "mon.1", "zoo.cfg")]);
  cleanUp(() => monitor.kill());
  await monitor.waitForLine(/listening on/);
  await withCluster({ coordinator: second.zookeeper, keyFile }, async ({ client }) => {
    const { acl } = await client.getAcl(PATHS.map);
    expect(await continueMap({ client, acl, machine: REAL_MACHINE })).toBeGreaterThan(
      newest.epoch + 50,
    );
  });
  const location = ["--coordinator", second.zookeeper, "--key-file", keyFile];
  for (const path of osds) {
    const osd = spawnKelp(["osd", "run", "--dir", path, ...location]);
    cleanUp(() => osd.kill());
    expect((await osd.waitForExit()).stderr).toContain("MAP_ROLLED_BACK");
  }
  await monitor.kill();

  await kelp("cluster", "recover", "--dir", dir, "--without-snapshot", "--force");
  await start();
  expect(await kelp("object", "get", "gateway.data", "a", "-", "--dir", dir)).toHaveLength(65);
});

test("repairs missing and corrupt incrementals from running and stopped OSDs", async () => {
  const first = await start();
  const repair = (...args: string[]) =>
    kelp("cluster", "recover", "--repair-map", "--dir", dir, ...args);
  const readMap = () => withCluster({ dir }, ({ client }) => readLatestMap(client));
  for (const action of ["set", "unset", "set"])
    await kelp("cluster", "flag", action, "noout", "--dir", dir);
  const { epoch: newest } = await readMap();
  const [missing, corrupt] = [epoch(newest - 2), epoch(newest - 1)];
  await withCluster({ dir }, async ({ client }) => {
    await client.delete(incPath(missing));
    await client.setData(incPath(corrupt), Buffer.from("garbage"));
  });
  await expect(readMap()).rejects.toMatchObject({ code: "MAP_CORRUPT" });
  expect(JSON.parse(await repair("--json")).repaired).toEqual([missing, corrupt]);
  expect(JSON.parse(await repair("--json"))).toEqual({ repaired: [], unavailable: [] });
  await first.stop();

  const second = await start();
  await second.killOsd(0);
  await withCluster({ dir }, ({ client }) => client.delete(incPath(missing)));
  const failed = await runInProcess(["cluster", "recover", "--repair-map", "--dir", dir, "--json"]);
  expect(failed).toMatchObject({ exitCode: 1, err: expect.stringContaining(`epoch ${missing}`) });
  expect(JSON.parse(failed.out).unavailable).toEqual([missing]);
  expect(await repair(join(dir, "osd.0"))).toContain(`epoch ${missing}`);
  expect((await readMap()).flags).toContain("noout");
});

test("rejects a file that is not a complete extract", async () => {
  const footer = Buffer.alloc(12, 0xff);
  const magic = Buffer.from("KELPOSDX");
  for (const parts of [
    [],
    [magic],
    [randomBytes(100)],
    [magic, footer],
    [magic, randomBytes(99)],
  ]) {
    await writeFile(out, Buffer.concat(parts));
    await expectRejection(openExtract(out), "CONFIG_INVALID", "kelp osd extract");
  }
});
