import type { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Cluster, startCluster } from "../../../agent/testing/index.ts";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { eraseAccount } from "../../../agent/testing/reset.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { measureGarbage } from "../../../gateway/store/collector.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { connectSdk } from "./sdk-client.ts";

const Bucket = "photos";
const OBJECT = { Bucket, Key: "key", Body: "data" };
let cluster: Cluster;
let s3: S3;

beforeAll(async () => {
  cluster = await startCluster({ buckets: [Bucket, "site:download"] });
  s3 = connectSdk(cluster);
}, 120_000);
afterAll(() => cluster.stop());

async function expectInitialState(): Promise<void> {
  expect((await s3.listBuckets()).Buckets?.map(({ Name }) => Name)).toEqual([Bucket, "site"]);
  const { Versions, DeleteMarkers } = await s3.listObjectVersions({ Bucket });
  const { Uploads } = await s3.listMultipartUploads({ Bucket });
  const { Status } = await s3.getBucketVersioning({ Bucket });
  expect({ Versions, DeleteMarkers, Uploads, Status }).toEqual({});
  for (const [name, status] of Object.entries({ [Bucket]: 403, site: 200 })) {
    await s3.putObject({ ...OBJECT, Bucket: name, IfNoneMatch: "*" });
    expect((await fetch(`${cluster.endpoint}/${name}/key`)).status).toBe(status);
  }
}

test("removes versions, locks, uploads, policies and buckets, and restores deleted buckets", async () => {
  await s3.deleteBucket({ Bucket: "site" });
  await s3.createBucket({ Bucket: "locked", ObjectLockEnabledForBucket: true });
  await s3.putObject({
    ...OBJECT,
    Bucket: "locked",
    ObjectLockMode: "COMPLIANCE",
    ObjectLockRetainUntilDate: new Date(Date.now() + 3_600_000),
    ObjectLockLegalHoldStatus: "ON",
  });
  await s3.putObject(OBJECT);
  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
  for (let count = 0; count < 20; count++) await s3.putObject(OBJECT);
  // These delete markers fill more than one page of the listing.
  const Objects = Array.from({ length: 1_000 }, (_, at) => ({ Key: `${at}` }));
  await s3.deleteObjects({ Bucket, Delete: { Objects } });
  const { UploadId } = await s3.createMultipartUpload(OBJECT);
  await s3.uploadPart({ ...OBJECT, UploadId, PartNumber: 1 });
  const Resource = [`arn:aws:s3:::${Bucket}`, `arn:aws:s3:::${Bucket}/*`];
  const Statement = [{ Effect: "Deny", Principal: "*", Action: "s3:*", Resource }];
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Statement }) });
  await cluster.reset();
  await expectInitialState();
});

test("removes faults, and fails the requests that they delay", async () => {
  const fault = cluster.injectFault({ type: "delay", delayMs: 3_600_000, rate: 1 });
  const delayed = s3.putObject(OBJECT).catch(({ name }) => name);
  await expect.poll(() => fault.count).toBe(1);
  await cluster.reset();
  expect(await delayed).toBe("OperationAborted");
  await expectInitialState();
});

test("succeeds while writes are in flight", async () => {
  await s3.createBucket({ Bucket: "busy" });
  const puts = Array.from({ length: 40 }, (_, at) =>
    s3.putObject({ Bucket: "busy", Key: `${at}`, Body: Buffer.alloc(at << 15) }),
  );
  await Promise.any(puts);
  await cluster.reset();
  await Promise.allSettled(puts);
  await expectInitialState();
});

test("succeeds while buckets are created and deleted", async () => {
  let isDone = false;
  const churn = async (name: string) => {
    while (!isDone) {
      await s3.createBucket({ Bucket: name }).catch(() => {});
      await s3.deleteBucket({ Bucket: name }).catch(() => {});
    }
  };
  const clients = Promise.all(["first", "second", "third"].map(churn));
  try {
    for (let count = 0; count < 4; count++) await cluster.reset();
  } finally {
    isDone = true;
    await clients;
  }
  await cluster.reset();
  await expectInitialState();
});

test("removes the metadata of the Swift account", async () => {
  const keys = { "x-auth-user": cluster.accessKey, "x-auth-key": cluster.secretKey };
  const session = (await fetch(cluster.swiftAuthUrl, { headers: keys })).headers;
  const url = session.get("x-storage-url") ?? "";
  const headers = { "x-auth-token": session.get("x-auth-token") ?? "" };
  const readColor = async () => (await fetch(url, { headers })).headers.get("x-account-meta-color");
  await fetch(url, { method: "POST", headers: { "x-account-meta-color": "red", ...headers } });
  expect(await readColor()).toBe("red");
  await cluster.reset();
  expect(await readColor()).toBeNull();
});

test("restarts killed OSDs", async () => {
  for (const osd of [0, 1]) await cluster.killOsd(osd);
  await cluster.reset();
  await expectInitialState();
});

test("resets a new directory, but refuses one that already held a cluster", async () => {
  const options = { directory: temporaryDirectory(), osds: 1, buckets: [Bucket] };
  const first = await startCluster(options);
  onTestFinished(first.stop);
  await first.reset();
  await connectSdk(first).putObject(OBJECT);
  await first.stop();
  const second = await startCluster(options);
  onTestFinished(second.stop);
  await expect(second.reset()).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  expect((await connectSdk(second).listObjectsV2({ Bucket })).KeyCount).toBe(1);
});

test("frees the data without waiting for the grace period", async () => {
  const daemons = new LocalDaemons(await createMemoryStorage({ osds: 1 }));
  onTestFinished(() => daemons.stop());
  const started = await daemons.start("us-east-1");
  const { address, user, collector } = started;
  const keys = { accessKey: user.accessKey, secretKey: user.secretKey.reveal() };
  const client = connectSdk({ endpoint: `http://${address}`, region: "us-east-1", ...keys });
  await client.createBucket({ Bucket });
  for (const fill of [1, 2])
    await client.putObject({ ...OBJECT, Body: Buffer.alloc(1 << 20, fill) });
  expect(await measureGarbage(collector)).toBeGreaterThan(0);
  await eraseAccount(started, user.user.id);
  expect(await measureGarbage(collector)).toBe(0);
});
