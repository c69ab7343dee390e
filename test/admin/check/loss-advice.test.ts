/** Loses data in a cluster that is its own remote, and follows the advice (invariants L30 and P26). */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test, vi } from "vitest";
import { listUnfinishedRestores } from "../../../admin/history/unfinished-restores.ts";
import { VolumeHistory } from "../../../admin/history/volumes.ts";
import { Repository } from "../../../admin/repository/repository.ts";
import { S3Store } from "../../../admin/repository/s3-store.ts";
import { Series } from "../../../admin/repository/series.ts";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { addLoss, readLosses } from "../../../cluster/coordination/loss-list.ts";
import { LOSSES_PATH } from "../../../cluster/coordination/paths.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { BucketIndex } from "../../../gateway/store/bucket-index.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { ANY_PORT, FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

vi.setConfig({ testTimeout: 280_000 });

const [Bucket, region, OLD] = ["photos", "us-east-1", "old".repeat(30_000)];
const attempt = (line: string) => runInProcess(line.split(" "));
const exitCodeOf = async (line: string) => (await attempt(line)).exitCode;

async function start() {
  // Node ignores the skipped time in Date headers.
  vi.spyOn(S3Store.prototype, "readClock").mockImplementation(async () => Date.now());
  const cluster = await FaultyCluster.start(1);
  const { kelp, run } = cluster;
  const json = async (line: string) => JSON.parse(await run(`${line} --json`));
  for (const pool of Object.values(GATEWAY_POOL_NAMES))
    await run(`pool create ${pool} 1 --size 1 --yes --application s3`);
  await run("config set global default-history 7d");
  const [alice, vault] = [await json("user create alice"), await json("user create vault")];
  const server = { listen: ANY_PORT, http: undefined, host: "h0", domains: [], publicUrls: [] };
  const { address } = await cluster.startService("gateway", (context) =>
    runGateway({ ...context, ...server, region, dayMs: DAY_MS }),
  );
  const endpoint = `http://${address}`;
  const connect = ({ accessKey: accessKeyId, secretKey: secretAccessKey }: typeof alice) => {
    const credentials = { accessKeyId, secretAccessKey };
    const client = new S3({ endpoint, region, forcePathStyle: true, credentials });
    onTestFinished(() => client.destroy());
    return client;
  };
  const s3 = connect(alice);
  await skipTime(5_000);
  await run(
    `remote create vault ${endpoint} --access-key=${vault.accessKey} --secret-key=${vault.secretKey}`,
  );
  await s3.createBucket({ Bucket });
  for (const Key of ["a", "b"]) await s3.putObject({ Bucket, Key, Body: OLD, ACL: "public-read" });
  const find = async (pool: string, prefix: string): Promise<string> =>
    (await json(`object ls ${pool}`)).find(({ name }: { name: string }) => name.startsWith(prefix))
      .name;
  const shard = await find("gateway.index", "index.");
  const read = async (Key: string) =>
    (await s3.getObject({ Bucket, Key })).Body?.transformToString();
  return {
    ...{ cluster, kelp, run, json, s3, find },
    remote: connect(vault),
    async lose(pool = "gateway.index", object = shard) {
      await skipTime(2_000);
      await cluster.operate(pool, object, [{ type: "remove" }]);
      // A backup between the loss and the repair must not count as the last earlier one.
      await attempt("backup run");
      expect(await exitCodeOf("check --repair --yes")).toBe(1);
    },
    async expectRefilled() {
      expect([await read("a"), await read("b")]).toEqual([OLD, "new"]);
      expect((await s3.getObjectAcl({ Bucket, Key: "a" })).Grants).toHaveLength(1);
      expect(await exitCodeOf("check")).toBe(0);
    },
  };
}

test("lost keys are refilled from a locked backup that is past its retention", async () => {
  const { kelp, run, json, s3, remote, lose, expectRefilled } = await start();
  await run("backup enable vault/backups --every 1m --keep 1m --yes");
  await run("backup run");
  const [{ id }] = (await json("backup ls s3://photos")).backups;
  const restore = `restore s3://photos --at ${new Date().toISOString()}`;
  await lose();
  await s3.putObject({ Bucket, Key: "b", Body: "new" });
  for (let round = 0; round < 3; round++) {
    await skipTime(61_000);
    await run("backup run");
  }
  expect((await json("backup ls s3://photos")).backups).toMatchObject([{ id }, {}, {}]);
  const { Contents = [] } = await remote.listObjectsV2({ Bucket: "backups" });
  const pinned = Contents.filter(({ Key }) => Key?.endsWith(`/manifest/${id}`));
  expect(pinned).toHaveLength(1);
  const { Retention } = await remote.getObjectRetention({ Bucket: "backups", Key: pinned[0]?.Key });
  expect(Retention?.RetainUntilDate?.getTime()).toBeGreaterThan(Date.now());
  for (const line of ["backup restore", "backup restore s3://photos"])
    expect(await exitCodeOf(line), line).toBe(1);
  expect(await exitCodeOf(`backup restore s3://photos --id ${id} --dry-run`)).toBe(0);
  expect(await json(`${restore} --dry-run`)).toMatchObject({ restored: 2, failed: 0 });

  await s3.putBucketAcl({ Bucket, ACL: "public-read" });
  const err = expect.stringContaining("s3://photos: ACL");
  expect(await attempt("check --refill")).toMatchObject({ exitCode: 3, err });
  await followAdvice(kelp, "DATA_LOST", { confirm: true });
  await expectRefilled();
});

test("lost keys are refilled from the replica, also after an interruption", async () => {
  const { kelp, run, s3, lose, expectRefilled } = await start();
  await run("bucket replicate photos vault/copy");
  const waitForCopy = (Key: string) =>
    waitFor(`${Key} is replicated`, async () => {
      await skipTime(2_000);
      return (await s3.headObject({ Bucket, Key })).ReplicationStatus === "COMPLETED";
    });
  for (const key of ["a", "b"]) await waitForCopy(key);
  const restore = `restore s3://photos/a --at ${new Date().toISOString()} --delete --yes`;
  await lose();
  await s3.putObject({ Bucket, Key: "b", Body: "new" });
  const { callAt } = BucketIndex.prototype;
  const spy = vi.spyOn(BucketIndex.prototype, "callAt");
  spy.mockImplementation(async function (this: BucketIndex, ...args) {
    if (Object.is(args[0], indexClass.restartHistory)) throw new Error("interrupted");
    return await callAt.apply(this, args);
  });
  expect(await exitCodeOf("check --refill --yes")).toBe(1);
  spy.mockRestore();
  await expect(s3.headObject({ Bucket, Key: "a" })).rejects.toMatchObject({ name: "NotFound" });
  await followAdvice(kelp, "DATA_LOST", { confirm: true });
  expect(await exitCodeOf(restore)).not.toBe(0);
  await expectRefilled();
  await waitForCopy("a");
});

test("a loss without a usable copy is reported, even if muted, until it is accepted", async () => {
  const { kelp, run, s3, lose } = await start();
  await run("backup enable vault/backups --no-lock --yes");
  await lose();
  await s3.putObject({ Bucket, Key: "b", Body: "new" });
  await run("backup run");
  const { explanation } = await waitForCheck(kelp, "DATA_LOST");
  await run("health mute DATA_LOST");
  expect(await run("health --json")).not.toContain("No data is lost");
  expect(await run("check")).not.toContain("No damage found");
  expect(await exitCodeOf("check --refill --yes")).toBe(1);
  const [, accept = ""] = /"kelp ([^"]+)"/.exec(explanation) ?? [];
  const unconfirmed = await attempt(accept);
  expect(unconfirmed.exitCode).toBe(3);
  expect(await exitCodeOf(`${accept} s3://other --yes`)).not.toBe(0);
  await run(`${accept} --yes`);
  await waitFor(
    "the incident ends",
    async () => !(await run("health --json")).includes("DATA_LOST"),
  );
  expect((await s3.listObjectsV2({ Bucket })).Contents).toMatchObject([{ Key: "b" }]);
  expect(await run("log")).toContain("giving up s3://photos");
});

test("a repair needs no remote, and a refill without it leaves the loss open", async () => {
  const { run, lose } = await start();
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  const list = vi.spyOn(S3Store.prototype, "list").mockRejectedValue(new Error("remote is down"));
  await lose();
  expect(await exitCodeOf("check --refill --yes")).toBe(1);
  list.mockRestore();
  expect(await exitCodeOf("check --refill --yes")).toBe(0);
});

test("the printed restore ends the loss of a volume's map", async () => {
  const { cluster, run, find, lose } = await start();
  const [path, image] = [join(temporaryDirectory(), "image"), Buffer.alloc(1 << 20, 7)];
  await writeFile(path, image);
  await run("pool create volumes 1 --size 1 --yes");
  await run(`volume import ${path} disk`);
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  await cluster.operate("volumes", await find("volumes", "data."), [{ type: "remove" }]);
  await lose("volumes", await find("volumes", "map."));
  await run("backup run");
  await skipTime(2_000);
  expect(
    await exitCodeOf(`restore volume:disk --at ${new Date().toISOString()} --from-backup`),
  ).toBe(3);
  await run(/kelp (restore .*)/.exec(await run("check --refill"))?.[1] ?? "");
  await run(`volume export disk ${path}.out`);
  expect(image.equals(await readFile(`${path}.out`))).toBe(true);
  expect(await exitCodeOf("check")).toBe(0);
});

/** The only backup of the volume follows a loss. To a restore, it is `ageMs` old, and the snapshot older. */
async function startWithBackup(ageMs: number) {
  const { cluster, run, json } = await start();
  await run("pool create volumes 1 --size 1 --yes");
  await run("volume create disk --size 1M");
  await addLoss(cluster.client, { target: "volume:disk", message: "lost", recordedMs: 0 });
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  const nowMs = Date.now() + ageMs;
  const point = { id: "disk", atMs: 1, nowMs, periodMs: 7 * DAY_MS, isCurrent: false };
  const counts = { restored: 1, unchanged: 0, deleted: 0, failed: 0, bytes: 0 };
  const report = { ...counts, usedMs: point.atMs, items: [], notes: [] };
  vi.spyOn(VolumeHistory.prototype, "findPoint").mockResolvedValue({
    ...point,
    removedAtMs: undefined,
  });
  vi.spyOn(VolumeHistory.prototype, "restore").mockResolvedValue(report);
  onTestFinished(() => void vi.restoreAllMocks());
  return { json, restore: `restore volume:disk --at ${new Date(nowMs).toISOString()}` };
}

test("a stale backup from after a loss gets both warnings before the user is asked", async () => {
  const { json, restore } = await startWithBackup(DAY_MS);
  const { warnings } = await json(`${restore} --dry-run`);
  expect(warnings).toHaveLength(2);
  const { exitCode, err } = await attempt(restore);
  expect(exitCode).toBe(3);
  for (const warning of warnings) expect(err).toContain(warning);
});

test("a restore asks before it overwrites a volume from a suspect backup", async () => {
  const { run, json } = await start();
  await run("pool create volumes 1 --size 1 --yes");
  await run("volume create disk --size 1M");
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  await skipTime(2_000);
  const restore = `restore volume:disk --at ${new Date().toISOString()} --from-backup`;
  expect((await json(`${restore} --dry-run`)).warnings).toEqual([]);

  const { readNewest } = Series.prototype;
  vi.spyOn(Series.prototype, "readNewest").mockImplementation(async function (this: Series) {
    const found = await readNewest.call(this);
    found.newest?.notes?.forEach((note) => void Object.assign(note, { doubt: "suspect" }));
    return found;
  });
  const download = vi.spyOn(Series.prototype, "readChunks");
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await exitCodeOf(restore)).toBe(3);
  expect(download).not.toHaveBeenCalled();
  await run(`${restore} --yes`);
  expect(download).toHaveBeenCalled();
});

function removeBackupAfterLookup(): void {
  const { readNewest } = Series.prototype;
  const spy = vi.spyOn(Series.prototype, "readNewest");
  spy.mockImplementationOnce(readNewest).mockResolvedValue({ damaged: [] });
}

test("a restore warns if the newer backup disappears after the lookup", async () => {
  const { json, restore } = await startWithBackup(60_000);
  removeBackupAfterLookup();
  const { warnings } = await json(`${restore} --dry-run`);
  expect(warnings).toEqual([expect.stringContaining("kelp backup ls")]);
});

test("consent to a stale backup does not restore an older snapshot if that backup disappears", async () => {
  const { restore } = await startWithBackup(DAY_MS);
  removeBackupAfterLookup();
  expect(await exitCodeOf(`${restore} --yes`)).toBe(1);
  expect(VolumeHistory.prototype.restore).not.toHaveBeenCalled();
});

test("a rebuilt catalog is reported until it is accepted", async () => {
  const { kelp, s3, lose } = await start();
  await lose("gateway.index", "buckets");
  await followAdvice(kelp, "DATA_LOST", {
    shows: "catalog of buckets",
    fix: "kelp check --accept-loss",
    confirm: true,
  });
  expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(2);
});

test("the backups bring back a loss that the monitors have forgotten, but not one that has ended", async () => {
  const { cluster, run, s3, lose, expectRefilled } = await start();
  await run("backup enable vault/backups --every 1m --keep 1m --no-lock --yes");
  await run("backup run");
  await lose();
  await s3.putObject({ Bucket, Key: "b", Body: "new" });
  await run("backup run");
  await cluster.client.delete(LOSSES_PATH);
  for (let round = 0; round < 2; round++) {
    await skipTime(61_000);
    await run("backup run");
  }
  await run("check --refill --yes");
  await run("backup run");
  await expectRefilled();
});

test("a refill covers two losses of a range, and a backup that began before it stays marked", async () => {
  const { run, s3, find, lose, expectRefilled } = await start();
  const prefix = (await find("gateway.index", "index.")).replace(/\d+$/, "");
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  await lose();
  await s3.putObject({ Bucket, Key: "b", Body: "new" });
  await run("backup run");
  await lose("gateway.index", await find("gateway.index", prefix));
  vi.spyOn(Repository.prototype, "write").mockImplementationOnce(async function (
    this: Repository,
    ...parameters
  ) {
    await skipTime(2_000);
    await attempt("check --refill --yes");
    return await this.write(...parameters);
  });
  await run("backup run");
  await expectRefilled();
  expect(await exitCodeOf("backup restore s3://photos --dry-run")).toBe(1);
  await run("backup run");
  expect(await exitCodeOf("backup restore s3://photos --dry-run")).toBe(0);
});

test("a named copy refills only one bucket, and wins over an older backup", async () => {
  const { cluster, run, json, s3, remote, lose, expectRefilled } = await start();
  await s3.createBucket({ Bucket: "other" });
  await s3.putObject({ Bucket: "other", Key: "own", Body: OLD });
  const objects: { name: string }[] = await json("object ls gateway.index");
  const [first, second] = objects.filter(({ name }) => name.startsWith("index."));
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  await skipTime(2_000);
  await remote.createBucket({ Bucket: "copy" });
  await remote.putObject({ Bucket: "copy", Key: "b", Body: "new" });
  await cluster.operate("gateway.index", first?.name ?? "", [{ type: "remove" }]);
  await lose("gateway.index", second?.name);
  expect.soft(await exitCodeOf("check --refill --from vault/copy --yes")).toBe(2);
  await attempt("check --refill s3://photos --from vault/copy --yes");
  await run("check --refill --yes");
  expect.soft((await s3.listObjectsV2({ Bucket: "other" })).KeyCount).toBe(1);
  await expectRefilled();
});

test("a named copy ends only the losses in whose range it has an earlier version", async () => {
  const { cluster, s3, remote } = await start();
  await remote.createBucket({ Bucket: "copy" });
  const put = async (Key: string) => {
    await skipTime(2_000);
    await remote.putObject({ Bucket: "copy", Key, Body: OLD });
    await skipTime(2_000);
  };
  const record = (from: string, until: string) => {
    const loss = { target: "s3://photos", message: "lost", recordedMs: Date.now() };
    return addLoss(cluster.client, { ...loss, range: { from, until } });
  };
  await put("c");
  await record("e", "f");
  await put("e");
  await record("c", "d");
  await record("d", "e");
  expect(await exitCodeOf("check --refill s3://photos --from vault/copy --yes")).toBe(1);
  expect((await readLosses(cluster.client)).map(({ range }) => range?.from)).toEqual(["e", "d"]);
  await s3.headObject({ Bucket, Key: "c" });
});

test("a volume whose download fails keeps its history, and the resumed restore can be undone", async () => {
  const { cluster, run, json } = await start();
  const path = join(temporaryDirectory(), "image");
  await writeFile(path, Buffer.alloc(1 << 20, 7));
  await run("pool create volumes 1 --size 1 --yes");
  await run(`volume import ${path} disk`);
  await run("backup enable vault/backups --no-lock --yes");
  await run("backup run");
  await skipTime(2_000);
  const restore = `restore volume:disk --at ${new Date().toISOString()}`;
  for (const isRemoteBack of [true, false]) {
    await skipTime(2_000);
    const startMs = Date.now();
    vi.spyOn(Series.prototype, "readChunk").mockRejectedValueOnce(new Error("remote is down"));
    expect(await exitCodeOf(`${restore} --from-backup`)).not.toBe(0);
    expect(await listUnfinishedRestores(cluster.client)).toMatchObject([
      { subject: "volume:disk" },
    ]);
    if (!isRemoteBack) vi.spyOn(S3Store.prototype, "send").mockRejectedValue(new Error("down"));
    const resume = isRemoteBack
      ? `${restore} --from-backup`
      : `restore volume:disk --at ${new Date(startMs).toISOString()}`;
    expect((await json(resume)).undoMs).toBeGreaterThanOrEqual(startMs);
    expect(await listUnfinishedRestores(cluster.client)).toEqual([]);
  }
});
