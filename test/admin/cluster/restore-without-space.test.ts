/** Restores on clusters that lack space or have lost data (invariants H16 and H17). */
import { randomBytes, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test } from "vitest";
import { runOperation } from "../../../admin/core/operation.ts";
import { pausePlan } from "../../../admin/plan/operations.ts";
import { requirePool } from "../../../cli/commands/pool/pool-list.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { UNFINISHED_RESTORES_PATH } from "../../../cluster/coordination/paths.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { runNfsServer } from "../../../fs/daemon/nfs-process.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { ANY_PORT, FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const MIB = 1 << 20;
const DATA = randomBytes(MIB);
const POLL = { timeout: 90_000, interval: 20 };
const SERVER = { listen: ANY_PORT, http: undefined, host: "h0" };
const [region, Bucket] = ["us-east-1", "photos"];

const kelp = (line: string) => runInProcess(line.split(" "));

async function json(line: string) {
  const { out, err, exitCode } = await kelp(`${line} --json`);
  expect(exitCode, `${line}: ${err}`).toBe(0);
  return JSON.parse(out);
}

/** Returns the command that the refusal offers. */
async function expectRefusal(line: string): Promise<string> {
  const [preview, { exitCode, err }] = [await kelp(`${line} --dry-run`), await kelp(line)];
  expect([preview.exitCode, exitCode], line).not.toContain(0);
  for (const text of [preview.err, err]) expect(text).toContain("the restore needs");
  return /fits, run:\n {2}kelp (.*)/.exec(err)?.[1] ?? "";
}

async function markTime(): Promise<string> {
  await skipTime(11_000);
  const at = `--at ${new Date().toISOString()}`;
  await skipTime(1_000);
  return at;
}

/** The cluster is its own remote. */
async function start() {
  const cluster = await FaultyCluster.start(1);
  for (const pool of Object.values(GATEWAY_POOL_NAMES))
    await json(`pool create ${pool} 1 --size 1 --yes --application s3`);
  for (const pool of ["volumes", "filesystems"]) await json(`pool create ${pool} 1 --size 1 --yes`);
  const options = { domains: [], publicUrls: [], region, dayMs: 86_400_000 };
  const gateway = await cluster.startService("gateway", (context) =>
    runGateway({ ...context, ...SERVER, ...options }),
  );
  const nfs = await cluster.startService("nfs", (context) =>
    runNfsServer({ ...context, ...SERVER }),
  );
  await skipTime(10_000);
  const { accessKey, secretKey } = await json("user create alice");
  const endpoint = `http://${gateway.address}`;
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({ endpoint, region, forcePathStyle: true, credentials });
  onTestFinished(() => s3.destroy());
  return {
    cluster,
    s3,
    /** The disk stays half empty, and reports the same space whatever is written. */
    async setFree(mib: number, totalBytes = 2 * mib * MIB) {
      const usedBytes = Math.ceil(0.95 * totalBytes - mib * MIB);
      cluster.osd(0).store.space = async () => ({ totalBytes, usedBytes });
      await skipTime(15_000);
    },
    async backUp() {
      await json(
        `remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`,
      );
      await json("backup enable vault/backups --no-lock --yes");
      await json("backup run");
    },
    async fillShare() {
      await json("fs create share");
      await json("fs set share --history 1m");
      const client = await NfsClient.mount(nfs.address, "/share", { reconnectMs: 50 });
      onTestFinished(() => client.close());
      const folders = [await client.mkdir(client.root, "a"), await client.mkdir(client.root, "b")];
      const files = folders.flatMap((folder) => ["x", "y"].map((name) => [folder, name] as const));
      for (const file of files) await client.write(await client.create(...file), 0, DATA);
      await expect
        .poll(
          async () =>
            skipTime(5_000)
              .then(() => kelp("history fs:share/b/y"))
              .then(({ out }) => out),
          POLL,
        )
        .toContain("MiB");
      const isIntact = async (file: (typeof files)[number]) =>
        DATA.equals(await client.read(await client.lookup(...file), 0, MIB));
      return {
        client,
        removeAll: () => Promise.all(files.map((file) => client.remove(...file))),
        count: async () =>
          (await Promise.all(files.map((file) => isIntact(file).catch(() => false)))).filter(
            Boolean,
          ).length,
      };
    },
    async fillBucket() {
      await s3.createBucket({ Bucket });
      await json(`bucket set ${Bucket} --history 1d`);
      for (const Key of ["a/x", "a/y", "b/x", "b/y"])
        await s3.putObject({ Bucket, Key, Body: DATA, ServerSideEncryption: "AES256" });
    },
    async fillVolume(name: string) {
      const file = join(temporaryDirectory(), "image");
      writeFileSync(file, Buffer.concat([DATA, Buffer.alloc(8 * MIB), DATA]));
      await json(`volume import ${file} ${name}`);
    },
  };
}

test("copied files return in parts, and their snapshot is neither advertised nor expired", async () => {
  const { cluster, setFree, fillShare } = await start();
  const { removeAll } = await fillShare();
  const restore = `restore fs:share ${await markTime()} --to fs:copy`;
  await removeAll();
  await skipTime(11_000);
  await setFree(3, 100 * MIB);
  const part = await expectRefusal(restore);
  expect(await json("fs ls")).toHaveLength(1);
  const health = () => cluster.run("health --json");
  await expect.poll(health, POLL).toContain("Unfinished restores");
  expect(await health()).not.toContain("history purge");
  expect((await kelp("history purge fs:share")).err).toContain("unfinished");
  expect(await json(part)).toMatchObject({ bytes: 2 * MIB });
  await skipTime(4 * 60_000);
  expect(await json(restore)).toMatchObject({ bytes: 2 * MIB });
  expect((await json("fs info copy")).usage).toMatchObject({ bytes: 4 * MIB });
  expect((await kelp("history purge fs:share")).err).not.toContain("unfinished");
});

test("a snapshot does not expire while the list of unfinished restores is damaged", async () => {
  const { cluster, fillShare } = await start();
  const { removeAll } = await fillShare();
  const restore = `restore fs:share ${await markTime()} --dry-run`;
  await cluster.client.create(UNFINISHED_RESTORES_PATH, Buffer.from("damaged"));
  await removeAll();
  await skipTime(4 * 60_000);
  expect(await json(restore)).toMatchObject({ bytes: 4 * MIB });
});

test("a purge is announced only if it erases history", async () => {
  const { cluster, fillShare } = await start();
  await fillShare();
  const listDeletions = async () =>
    (await readAnnouncements(cluster.client)).entries.filter(({ topic }) => topic === "deletion");
  await json("history purge fs:share --before yesterday");
  expect(await listDeletions()).toHaveLength(0);
  await json("history purge fs:share --yes");
  expect(await listDeletions()).toHaveLength(1);
});

test("a restore replaces only the changed data of a file, and must fit in the quotas", async () => {
  const { setFree, fillShare } = await start();
  const { client, removeAll, count } = await fillShare();
  await json("fs set share --history 10m");
  const image = await client.create(client.root, "image");
  for (const index of [0, 1, 2]) await client.write(image, index * MIB, DATA);
  const restore = `restore fs:share ${await markTime()}`;
  await client.write(image, 0, Buffer.from("changed"));
  await setFree(2);
  expect(await json(restore)).toMatchObject({ bytes: MIB });
  await json("fs snapshot share@named");
  expect((await kelp("fs clone share@named copy")).err).toContain("the restore needs");
  await removeAll();
  await json("fs set share --quota 6M");
  await setFree(100);
  await expectRefusal(restore);
  expect(await count()).toBe(0);
});

test("a copy of a file system in a closed pool needs space in the pool that it gets", async () => {
  const { cluster, fillShare } = await start();
  for (let count = 0; count < 3; count++) await cluster.addOsd();
  await json("plan --apply --layout 2+2 --yes");
  await fillShare();
  const at = await markTime();
  await json("fs snapshot share@named");
  await json("pool set filesystems quota_bytes 3MiB");
  // The pause leaves the file system in its former pool.
  await withContext({}, async (context) => {
    const { pool } = requirePool(await context.map(), "files.2-2");
    await context.execute({ type: "planApply", erasure: undefined, sources: [], confirm: true });
    await context.execute({ type: "planClosePool", pool });
    await runOperation(context, pausePlan, {});
  });
  for (const line of ["fs clone share@named copy", `restore fs:share ${at} --to fs:copy`])
    expect((await kelp(line)).err, line).toContain("quota of pool filesystems");
  expect(await json("fs ls")).toHaveLength(1);
});

test("a full cluster restores by reference, and refuses copies", async () => {
  const { s3, setFree, fillBucket, fillVolume, fillShare } = await start();
  await fillBucket();
  await fillVolume("disk");
  await json("volume set disk --history 1d");
  const { client } = await fillShare();
  const at = await markTime();
  await client.create(client.root, "newer");
  await s3.deleteObject({ Bucket, Key: "a/x" });
  await setFree(0, 100 * MIB);
  expect(await json(`restore s3://photos ${at}`)).toMatchObject({ restored: 1 });
  expect(await json(`restore volume:disk ${at} --to volume:old`)).toMatchObject({ restored: 1 });
  expect(await json(`restore fs:share ${at} --delete`)).toMatchObject({ deleted: 1 });
  const copy = `restore s3://photos ${at} --to s3://copy/old`;
  expect(await expectRefusal(copy)).toBe("");
  expect((await s3.listBuckets()).Buckets).toHaveLength(1);
  await setFree(3);
  expect(await json(await expectRefusal(copy))).toMatchObject({ restored: 2 });
  await json("user set alice --max-objects 7");
  await skipTime(15_000);
  await expectRefusal(copy);
  await json("user set alice --max-objects 8");
  expect(await json(copy)).toMatchObject({ restored: 2, unchanged: 2 });
});

test("deleted files return to a full cluster, which still refuses its clients", async () => {
  const { setFree, fillShare } = await start();
  const { client, removeAll, count } = await fillShare();
  await json("fs set share --history 10m");
  const restore = `restore fs:share ${await markTime()}`;
  await removeAll();
  await setFree(-3, 100 * MIB);
  const create = () => client.create(client.root, randomUUID()).catch(String);
  await expect.poll(create, POLL).toContain("NOSPC");
  for (const line of [`${restore} --dry-run`, restore, `${restore} --to fs:share/old`])
    expect(await json(line)).toMatchObject({ bytes: 4 * MIB, failed: 0 });
  expect(await count()).toBe(4);
  expect(await create()).toContain("NOSPC");
});

test("restores from backups count staging copies, and the pools that share a disk", async () => {
  const { s3, setFree, backUp, fillShare, fillVolume, fillBucket } = await start();
  const { removeAll, count } = await fillShare();
  await fillVolume("disk");
  await fillBucket();
  await backUp();
  const restore = `restore fs:share --from-backup ${await markTime()}`;
  await removeAll();
  await setFree(5);
  await json(await expectRefusal(restore));
  expect(await count()).toBe(2);
  await setFree(7);
  await json(restore);
  expect(await count()).toBe(4);

  for (const { Key } of (await s3.listObjectsV2({ Bucket })).Contents ?? [])
    await s3.deleteObject({ Bucket, Key });
  await s3.deleteBucket({ Bucket });
  await json("fs rm share --yes");
  await json("volume rm disk --yes");
  await setFree(1.5);
  for (const name of ["volume:disk", "fs:share", "s3://photos"])
    await expectRefusal(`backup restore ${name}`);
  await setFree(7);
  const part = await expectRefusal("backup restore");
  expect(await json("volume ls")).toEqual([]);
  expect((await s3.listBuckets()).Buckets).toHaveLength(1);
  await json(part);
  await json("backup restore");
  expect(await json("volume ls")).toHaveLength(1);
  expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(4);
});

test("a sparse volume needs space only for its data", async () => {
  const { setFree, backUp } = await start();
  const [file, image] = [join(temporaryDirectory(), "image"), Buffer.alloc(8 * MIB)];
  for (let offset = 0; offset < image.length; offset += MIB) DATA.copy(image, offset, 0, 4096);
  writeFileSync(file, image);
  await json(`volume import ${file} disk`);
  await backUp();
  await json("volume rm disk --yes");
  await setFree(2);
  await json("backup restore volume:disk");
});

test("lost data fails a restore from history, and returns from the backup", async () => {
  const { cluster, s3, backUp, fillShare, fillVolume, fillBucket } = await start();
  const { count } = await fillShare();
  await fillVolume("disk");
  await json("volume set disk --history 1d");
  await fillBucket();
  const victims: [string, string][] = [];
  for (const pool of ["volumes", "filesystems", GATEWAY_POOL_NAMES.data]) {
    const objects: { name: string; size: number }[] = await json(`object ls ${pool}`);
    victims.push([pool, objects.find(({ size }) => size >= MIB)?.name ?? JSON.stringify(objects)]);
  }
  await backUp();
  const at = await markTime();
  for (const victim of victims) await cluster.operate(...victim, [{ type: "remove" }]);
  await cluster.run("check");
  const restore = async (line: string) => {
    const { out, err } = await kelp(`restore ${line} ${at} --yes --json`);
    return out ? JSON.parse(out) : { line, err };
  };
  expect((await kelp("backup restore s3://photos")).exitCode).toBe(1);
  for (const target of ["volume:disk", "fs:share", "s3://photos"]) {
    expect(await restore(`${target} --dry-run`)).toMatchObject({ failed: 1, restored: 0 });
    expect(await restore(target)).toMatchObject({ failed: 1, restored: 0 });
    if (target !== "volume:disk")
      expect((await kelp(`history purge ${target}`)).err).toContain("unfinished");
    expect(await restore(`${target} --from-backup`)).toMatchObject({ failed: 0, restored: 1 });
  }
  expect(await count()).toBe(4);
  for (const Key of ["a/x", "a/y", "b/x", "b/y"]) {
    const { Body } = await s3.getObject({ Bucket, Key });
    expect(DATA.equals((await Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
  }
});
