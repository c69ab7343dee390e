/** Loses a whole cluster, recovers on a second one, and fails back to a third. */
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { S3 } from "@aws-sdk/client-s3";
import { beforeAll, expect, test } from "vitest";
import type { ReplicationView } from "../../admin/view/replication-schemas.ts";
import { useCleanup } from "../harness/cleanup.ts";
import { type LocalCluster, useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { waitFor } from "../harness/cluster/wait.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const { KELP_LONG } = process.env;
const OSDS = KELP_LONG ? "3" : "1";
const DAEMONS = ["--monitors", "1", "--osds", OSDS, "--hosts", OSDS, "--no-nbd", "--no-nfs"];
const [home, away, rebuilt] = [
  useLocalCluster(...DAEMONS),
  useLocalCluster(...DAEMONS),
  useLocalCluster(...(KELP_LONG ? DAEMONS : ["--single"])),
];
const directory = useTemporaryDirectory(beforeAll);
const cleanUp = useCleanup();
const Bucket = "photos";
const RESTORE = "--from vault/backups --backup-key ~/key";

interface Keys {
  readonly accessKey: string;
  readonly secretKey: string;
}

/** `~` is a temporary directory. */
async function kelp(cluster: LocalCluster, line: string) {
  const args = line.split(" ").map((word) => word.replace("~", directory));
  return JSON.parse(await cluster.kelp(...args, "--json"));
}

function addRemote(cluster: LocalCluster, name: string, url: string, keys: Keys) {
  return kelp(
    cluster,
    `remote create ${name} ${url} --access-key=${keys.accessKey} --secret-key=${keys.secretKey}`,
  );
}

function connectS3({ info }: LocalCluster, keys: Keys): S3 {
  const credentials = { accessKeyId: keys.accessKey, secretAccessKey: keys.secretKey };
  const s3 = new S3({
    endpoint: info.s3.endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials,
  });
  cleanUp(() => s3.destroy());
  return s3;
}

/** Starts a TCP proxy that can be cut, or discard what clients send. */
async function startLink({ info }: LocalCluster) {
  const sockets = new Set<Socket>();
  const clients = new Set<Socket>();
  let [isUp, isStalled] = [true, false];
  const server = createServer((near) => {
    if (!isUp) return void near.destroy();
    const far = connect(Number(new URL(info.s3.endpoint).port), "127.0.0.1");
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(from);
      from.on("error", () => to.destroy()).pipe(to);
    }
    clients.add(near);
    if (isStalled) near.unpipe().resume();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const setUp = (value: boolean): void => {
    [isUp, isStalled] = [value, false];
    for (const socket of sockets) socket.destroy();
  };
  const stall = (): void => {
    isStalled = true;
    for (const socket of clients) socket.unpipe().resume();
  };
  cleanUp(() => {
    setUp(false);
    server.close();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, setUp, stall };
}

/** Overwrites, tags and deletes a few keys. `written` has the digests of the acknowledged versions. */
function startLoad(s3: S3, prefix = "load") {
  const written = new Map<string, string | undefined>();
  let isRunning = true;
  const write = async (step: number): Promise<void> => {
    const object = { Bucket, Key: `${prefix}/ä ${step % 7}` };
    if (step % 6 === 5)
      return void written.set(`${(await s3.deleteObject(object)).VersionId}`, undefined);
    const Body = randomBytes([0, 4_096, 40_000, 400_000][step % 4] ?? 0);
    const ServerSideEncryption = step % 5 === 0 ? "AES256" : undefined;
    const { VersionId } = await s3.putObject({
      ...object,
      Body,
      ServerSideEncryption,
      Metadata: { step: `${step}` },
    });
    written.set(`${VersionId}`, digestOf(Body));
    if (step % 3 === 0)
      await s3.putObjectTagging({
        ...object,
        VersionId,
        Tagging: { TagSet: [{ Key: "step", Value: `${step}` }] },
      });
  };
  const workers = [0, 1].map(async (first) => {
    // Requests fail while a gateway restarts, and once the bucket is read-only.
    for (let step = first; isRunning; step += 2)
      await Promise.allSettled([write(step), sleep(100)]);
  });
  const stop = async (): Promise<void> => {
    isRunning = false;
    await Promise.all(workers);
  };
  cleanUp(stop);
  const advance = (goal = written.size + 20) =>
    waitFor("writes succeed", () => written.size >= goal);
  return { written, advance, stop };
}

function digestOf(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

/** Returns everything that a client can see of each version, in the order of the listing. */
async function readVersions(s3: S3, Prefix = "", statuses?: Map<unknown, unknown>) {
  const all = [];
  for (let markers = {}; ;) {
    const page = await s3.listObjectVersions({ Bucket, Prefix, ...markers });
    for (const { Owner: _, ...marker } of page.DeleteMarkers ?? [])
      all.push({ ...marker, digest: undefined });
    for (const { Owner: _, ...listed } of page.Versions ?? []) {
      const object = { Bucket, Key: listed.Key, VersionId: listed.VersionId };
      const { $metadata, ReplicationStatus, Body, ...headers } = await s3.getObject(object);
      statuses?.set(listed.VersionId, ReplicationStatus);
      const digest = Body && digestOf(await Body.transformToByteArray());
      const tags = headers.TagCount && (await s3.getObjectTagging(object)).TagSet;
      all.push({ ...listed, digest, headers, tags });
    }
    if (!page.IsTruncated) return all;
    markers = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
  }
}

function expectWritten(
  versions: Awaited<ReturnType<typeof readVersions>>,
  { written }: ReturnType<typeof startLoad>,
) {
  expect(versions.map(({ VersionId, digest }) => [VersionId, digest])).toEqual(
    expect.arrayContaining([...written]),
  );
}

async function waitUntilCopied(cluster: LocalCluster): Promise<void> {
  let status: ReplicationView | undefined;
  const isCopied = async () => {
    status = await kelp(cluster, "bucket replicate photos");
    return status?.pendingVersions === 0 && !status.isCounting;
  };
  await waitFor("the bucket is copied", isCopied, {
    intervalMs: 1_000,
    details: () => JSON.stringify(status),
  });
}

async function putLockedMultipart(s3: S3): Promise<void> {
  const object = { Bucket, Key: "locked" };
  const { UploadId } = await s3.createMultipartUpload({
    ...object,
    ChecksumAlgorithm: "CRC32",
    ObjectLockMode: "COMPLIANCE",
    ObjectLockRetainUntilDate: new Date(Date.now() + 86_400_000),
    ObjectLockLegalHoldStatus: "ON",
  });
  const upload = async (size: number, index: number) => {
    const PartNumber = index + 1;
    return {
      PartNumber,
      ...(await s3.uploadPart({ ...object, UploadId, PartNumber, Body: randomBytes(size) })),
    };
  };
  const Parts = await Promise.all([5 << 20, 1_000].map(upload));
  await s3.completeMultipartUpload({ ...object, UploadId, MultipartUpload: { Parts } });
}

test("survives the loss of a cluster, and fails back", { timeout: 400_000 }, async () => {
  const [alice, sender, archiver] = await Promise.all([
    kelp(home, "user create alice"),
    kelp(away, "user create home"),
    kelp(away, "user create archiver"),
  ]);
  const [atHome, atAway, atRebuilt] = [
    connectS3(home, alice),
    connectS3(away, alice),
    connectS3(rebuilt, alice),
  ];
  const link = await startLink(away);
  for (const s3 of [atHome, connectS3(away, away.info.s3)])
    await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await putLockedMultipart(atHome);
  await Promise.all([
    kelp(away, "bucket grant photos --user home --replicate"),
    addRemote(home, "away", link.url, sender),
    addRemote(home, "vault", link.url, archiver),
  ]);
  const [asSender, used] = [connectS3(away, sender), { Bucket: "used" }];
  await asSender.createBucket(used);
  await asSender.putObject({ ...used, Key: "key", Body: "data" });
  await atHome.createBucket({ Bucket: "notes" });
  await expect(kelp(home, "bucket replicate notes away/used")).rejects.toThrow("not empty");
  expect((await asSender.getBucketVersioning(used)).Status).toBeUndefined();
  await kelp(home, "bucket replicate photos away/photos");
  const { ReplicationConfiguration } = await atHome.getBucketReplication({ Bucket });
  expect(ReplicationConfiguration?.Rules).toMatchObject([
    { Destination: { Bucket: "arn:aws:s3:::photos" } },
  ]);

  const disk = randomBytes(3 << 20);
  await writeFile(join(directory, "disk"), disk);
  await kelp(home, "volume import ~/disk disk");
  await kelp(home, "backup enable vault/backups --no-lock");
  await expect(kelp(home, "remote set vault --allow alice=back*")).rejects.toThrow("vault/backups");
  await writeFile(join(directory, "key"), await home.kelp("backup", "key"));

  // The link fails and both gateways crash, under load.
  const load = startLoad(atHome);
  await load.advance();
  link.setUp(false);
  await load.advance();
  for (const cluster of [home, away]) process.kill(await cluster.pidOf("gateway.1"), "SIGKILL");
  await load.advance();
  link.setUp(true);
  await load.advance();
  await load.stop();
  await waitUntilCopied(home);
  expect(await kelp(home, "bucket replicate photos --verify")).toMatchObject({
    missing: 0,
    different: 0,
    extra: 0,
  });
  await kelp(home, "backup run");
  const copied = await readVersions(atHome);
  expectWritten(copied, load);

  // The first cluster crashes under load, with requests in flight that never reach the target.
  const lastLoad = startLoad(atHome, "recent");
  const marker = { Bucket, Key: "recent/marker" };
  await lastLoad.advance();
  await atHome.putObject({ ...marker, Body: "sent" });
  const isSent = async () => (await atHome.headObject(marker)).ReplicationStatus === "COMPLETED";
  await waitFor("replication is in progress", isSent);
  link.stall();
  await lastLoad.advance();
  const statuses = new Map<unknown, unknown>();
  const recent = await readVersions(atHome, "recent/", statuses);
  const reported = recent.filter(({ VersionId }) => statuses.get(VersionId) === "COMPLETED");
  expect([...statuses.values()]).toEqual(expect.arrayContaining(["COMPLETED", "PENDING"]));
  process.kill(await home.pidOf("gateway.1"), "SIGKILL");
  await home.destroy();
  await lastLoad.stop();
  link.setUp(true);

  await Promise.all(
    [away, rebuilt].map((cluster) => addRemote(cluster, "vault", link.url, archiver)),
  );
  await kelp(away, "bucket failover photos");
  await kelp(away, `backup restore ${RESTORE}`);
  await away.kelp("volume", "export", "disk", join(directory, "restored"));
  expect(digestOf(await readFile(join(directory, "restored")))).toBe(digestOf(disk));
  await expect.poll(() => atAway.headBucket({ Bucket })).toBeDefined();
  const survivors = await readVersions(atAway);
  expect(survivors.filter(({ Key }) => !Key?.startsWith("recent/"))).toEqual(copied);
  // A version is current on the replica if its successors were lost.
  expect(survivors).toEqual(
    expect.arrayContaining(reported.map((each) => ({ ...each, IsLatest: expect.any(Boolean) }))),
  );
  expect(survivors.length).toBeLessThan(copied.length + recent.length);

  // A new cluster takes the bucket back, under load.
  await kelp(rebuilt, `backup restore --state ${RESTORE}`);
  await addRemote(away, "home", rebuilt.info.s3.endpoint, alice);
  const lateLoad = startLoad(atAway);
  await lateLoad.advance();
  await kelp(away, "bucket failback photos home/photos");
  await lateLoad.stop();
  const returned = await readVersions(atRebuilt);
  expectWritten(returned, lateLoad);
  expect(returned).toEqual(await readVersions(atAway));
  const object = { Bucket, Key: "disputed" };
  await expect(atAway.deleteObject(object)).rejects.toMatchObject({ name: "AccessDenied" });
  await kelp(rebuilt, "bucket replicate photos away/photos");
  await waitUntilCopied(rebuilt);

  // In a second failover the old source survives, and both sides accept a write.
  await kelp(away, "bucket failover photos");
  const newer = await atAway.putObject({ ...object, Body: "new site" });
  const older = await atRebuilt.putObject({ ...object, Body: "old site" });
  // Only the operator can decide to leave an SSE-C version behind.
  const secret = {
    Bucket,
    Key: "secret",
    SSECustomerAlgorithm: "AES256",
    SSECustomerKey: "!".repeat(32),
  };
  await atAway.putObject({ ...secret, Body: "kept" });
  await expect(kelp(away, "bucket failback photos home/photos")).rejects.toThrow("--yes");
  await atAway.putObject({ Bucket, Key: "writable", Body: "yes" });
  await kelp(away, "bucket failback photos home/photos --yes");
  expect(await (await atAway.getObject(secret)).Body?.transformToString()).toBe("kept");
  const newest = await atRebuilt.putObject({ ...object, Body: "after the failback" });
  await waitUntilCopied(rebuilt);
  for (const s3 of [atAway, atRebuilt]) {
    const { Versions } = await s3.listObjectVersions({ Bucket, Prefix: object.Key });
    expect(Versions).toMatchObject([newest, newer, older].map(({ VersionId }) => ({ VersionId })));
  }
});
