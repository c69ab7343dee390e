/** Follows docs/how-to/move-from-minio.md with a real MinIO, and compares with the AWS SDK. */
import { execFile } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { type PutObjectCommandInput, S3 } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { beforeAll, expect, test, vi } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import {
  ReplicatedBucket,
  retentionUntil,
  taggingOf,
  WITH_LOCK,
} from "../../gateway/replication/replicated-bucket.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const { KELP_LONG, PATH } = process.env;
const MINIO = condaToolPath("minio");
const SECRET = "a-secret-key";
const POLL = { timeout: 60_000, interval: 500 };
const Bucket = "records";

let cluster: LocalCluster;
let home: string;
let minioUrl: string;
let minio: S3;
let kelp: S3;

interopTool({ command: MINIO, condaPackage: "minio-server" })("MinIO", () => {
  cluster = useLocalCluster("--monitors", "1", "--osds", "1");
  home = useTemporaryDirectory(beforeAll);
  beforeAll(startMinio);

  test("a versioned, tagged and locked bucket moves to Kelp", async () => {
    await fillMinio();
    for (const step of [1, 2, 3]) await followStep(step);
    await expectImported();
    expect(await describeVersions(kelp, Bucket)).toHaveLength(13);
    await expect(kelp.getBucketLifecycleConfiguration({ Bucket })).rejects.toMatchObject({
      name: "NoSuchLifecycleConfiguration",
    });
    const { VersionId } = await minio.headObject({ Bucket, Key: "locked" });
    await expect(kelp.deleteObject({ Bucket, Key: "locked", VersionId })).rejects.toMatchObject({
      name: "AccessDenied",
    });
    expect((await fetch(`${cluster.info.s3.endpoint}/plain/kept`)).status).toBe(200);
  });

  test("the final import copies the changes", async () => {
    await shell(`mc tag set minio/records/history changed=yes
      mc legalhold clear minio/records/held
      mc retention set compliance 30d minio/records/locked
      mc rm minio/plain/deleted minio/records/sse-s3`);
    await put("history");
    await put("replaced", { Bucket: "plain" });
    await followStep(4);
    await expectImported();
    const { Rules } = await kelp.getBucketLifecycleConfiguration({ Bucket });
    expect(Rules).toMatchObject([{ NoncurrentVersionExpiration: { NoncurrentDays: 90 } }]);
    const unchanged = { copied: 0, bytes: 0, stale: 0, omitted: 0 };
    expect(
      JSON.parse(await cluster.kelp("bucket", "import", "minio", "--json")).buckets,
    ).toMatchObject([unchanged, unchanged]);
  });

  test("the search finds hidden objects, which then move with their versions", async () => {
    const photos = { Bucket: "photos" };
    await shell("mc mb --with-versioning minio/photos");
    for (const key of ["a/b", "a/b", "a/c/d", "a", "a", "a-b", "e/f"]) await put(key, photos);
    const { stdout } = await shell("kelp bucket import minio/photos --owner app --json");
    expect(JSON.parse(stdout).buckets).toMatchObject([{ copied: 4, mayHideKeys: true }]);
    const [search, repair = "false"] = readScripts(5);
    const findHidden = async () => (await shell(`cd data; ${search}`)).stdout.match(/\S+$/gm);
    expect(await findHidden()).toEqual(["photos/a/b/", "photos/a/c/d/"]);
    await shell(repair);
    expect(await findHidden()).toBeNull();
    expect((await minio.listObjectVersions(photos)).Versions).toHaveLength(5);
    expect((await kelp.listObjectVersions(photos)).Versions).toHaveLength(7);
  });

  test("replication brings the bucket back", async () => {
    await followStep(7);
    const read = async (name: string) =>
      (await describeVersions(minio, name)).map(({ content }) => content);
    await expect.poll(() => read("records-copy"), POLL).toEqual(await read(Bucket));
  });

  test("replication and import report the copies that MinIO hides", async () => {
    const run = (line: string) => cluster.kelp(...line.split(" "));
    const object = { Bucket: "paths", Key: "reports" };
    await kelp.createBucket(object);
    await run("bucket replicate paths minio/paths");
    await kelp.putObject({ ...object, Body: "file" });
    await kelp.deleteObject(object);
    await expect
      .poll(async () => (await minio.listObjectVersions(object)).DeleteMarkers, POLL)
      .toHaveLength(1);
    for (const Key of ["reports/1.pdf", "reports/2026/2.pdf", "other"])
      await kelp.putObject({ ...object, Key, Body: Key });
    const readStatus = async () => JSON.parse(await run("bucket replicate paths --json"));
    await expect.poll(readStatus, POLL).toMatchObject({ pendingVersions: 2, failedVersions: 2 });
    await expect(run("bucket replicate paths --verify")).rejects.toThrow("incomplete");
    const restore = () => run("bucket import minio/paths --as restored --owner app");
    await expect(restore()).rejects.toThrow("paths/reports/*");
    await shell("mc rm --versions --force minio/paths/reports");
    await restore();
    expect((await kelp.listObjectsV2({ Bucket: "restored" })).KeyCount).toBe(3);
    await run("bucket replicate paths --stop");
  });

  test("no grant shares a replica with another user, and a refusal creates no bucket", async () => {
    const run = (line: string) => cluster.kelp(...line.split(" "));
    await run("user create eve");
    for (const grant of ["eve=records-*", "group:lab=records-copy"])
      await expect(run(`remote set minio --allow ${grant}`)).rejects.toThrow("minio/records-copy");
    await run("remote set minio --allow eve=eve-*");
    const { Buckets } = await minio.listBuckets();
    await expect(run("bucket replicate plain minio/eve-copy")).rejects.toThrow("user eve");
    await expect(run("bucket failback plain minio/returned")).rejects.toThrow("Kelp cluster");
    expect((await minio.listBuckets()).Buckets).toEqual(Buckets);
  });

  test("replication updates, verifies and repairs its copies", async () => {
    const source = new ReplicatedBucket(realClock);
    const { s3 } = source;
    const drain = async () => {
      const state = async () => (await source.isDrained()) || (await source.readReport());
      await expect.poll(state, { ...POLL, timeout: 20_000 }).toBe(true);
    };
    source.remote = {
      ...source.remote,
      url: minioUrl,
      accessKey: "minioadmin",
      secretKey: new Secret(SECRET),
    };
    await minio.createBucket({ Bucket: "bucket", ObjectLockEnabledForBucket: true });
    await s3.put("/bucket", "", WITH_LOCK);
    for (const key of ["a", "a", "b/c", "gone", "%C3%A4%20%2B"])
      await s3.put(`/bucket/${key}`, randomBytes(300_000));
    await s3.put("/bucket/folder/");
    await s3.put("/bucket/secret", "data", { "x-amz-server-side-encryption": "AES256" });
    for (const key of ["gone", "gone", "never"]) await s3.delete(`/bucket/${key}`);
    await source.upload("parts", [randomBytes(5 << 20), randomBytes(1)]);
    await source.configure();
    const replicator = source.startReplicator();
    await drain();
    await s3.put("/bucket/a?tagging", taggingOf("new"));
    await s3.put("/bucket/a?retention", retentionUntil(2100));
    await s3.put("/bucket/a?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
    await drain();
    expect(await source.verify()).toMatchObject({
      checked: 11,
      missing: 0,
      different: 0,
      extra: 0,
    });

    const object = { Bucket: "bucket", Key: "a" };
    const { Versions = [] } = await minio.listObjectVersions({ Bucket: "bucket" });
    await minio.deleteObject({ ...object, VersionId: Versions[1]?.VersionId });
    expect(await source.verify()).toMatchObject({ missing: 1, different: 0 });
    await drain();
    expect(await source.verify()).toMatchObject({ missing: 0, different: 0 });
    expect(await minio.headObject(object)).toMatchObject({
      ETag: (await s3.head("/bucket/a")).etag,
      ObjectLockLegalHoldStatus: "ON",
      ObjectLockRetainUntilDate: new Date("2100-01-01"),
    });
    if (!KELP_LONG) return;

    replicator.stop();
    await minio.deleteObject({
      Bucket: "bucket",
      Key: "gone",
      VersionId: Versions.find(({ Key }) => Key === "gone")?.VersionId,
    });
    source.startReplicator(60_000);
    await expect.poll(async () => (await source.readReport())?.scrub?.lostAtMs, POLL).toBeDefined();
    await drain();
    expect(await source.verify()).toMatchObject({ missing: 0, different: 0 });
    const deleted = minio.headObject({ Bucket: "bucket", Key: "gone" });
    await expect(deleted).rejects.toMatchObject({ name: "NotFound" });
  });

  test("a wrong key or a missing bucket fails and changes nothing", async () => {
    await expect(cluster.kelp("remote", "set", "minio", "--secret-key", "wrong")).rejects.toThrow(
      "SignatureDoesNotMatch",
    );
    await expect(cluster.kelp("bucket", "import", "minio/missing")).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining("NoSuchBucket"),
    });
    expect(await cluster.kelp("bucket", "ls")).not.toContain("missing");
    expect(await cluster.kelp("remote", "ls", "--json")).not.toContain(SECRET);
  });
});

async function startMinio() {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const env = {
    HOME: home,
    MINIO_ROOT_USER: "minioadmin",
    MINIO_ROOT_PASSWORD: SECRET,
    MINIO_KMS_SECRET_KEY: `vault:${randomBytes(32).toString("base64")}`,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
  };
  const server = new Daemon([MINIO, "server", "--address", address, join(home, "data")], { env });
  const connect = (endpoint: string, accessKeyId: string) =>
    new S3({
      endpoint,
      region: "us-east-1",
      forcePathStyle: true,
      requestChecksumCalculation: "WHEN_REQUIRED",
      credentials: { accessKeyId, secretAccessKey: SECRET },
    });
  minioUrl = `http://${address}`;
  minio = connect(minioUrl, "minioadmin");
  kelp = connect(cluster.info.s3.endpoint, "app-key");
  await vi.waitFor(() => minio.listBuckets({}), POLL);
  return () => server.kill("SIGKILL");
}

function shell(script: string) {
  const env = {
    PATH: `${condaToolPath("")}:${PATH}`,
    HOME: home,
    KELP_DIR: cluster.directory,
    MC_HOST_minio: minioUrl.replace("//", `//minioadmin:${SECRET}@`),
  };
  const alias = `kelp() { "${process.execPath}" "${KELP_SCRIPT}" "$@"; }`;
  return promisify(execFile)("sh", ["-euc", `${alias}\n${script}`], { cwd: home, env });
}

function readScripts(step: number): string[] {
  const section = readFileSync("docs/how-to/move-from-minio.md", "utf8").split(`\n## ${step}. `)[1];
  return section?.match(/(?<=^```sh\n)[^`]*/gm) ?? [];
}

function followStep(step: number) {
  const [script = "false"] = readScripts(step);
  return shell(script.replace("http://minio.example.com:9000", minioUrl));
}

function put(Key: string, more: Partial<PutObjectCommandInput> = {}) {
  return minio.putObject({
    Bucket,
    Key,
    Body: randomBytes(30_000),
    ChecksumAlgorithm: "CRC32",
    ...more,
  });
}

async function fillMinio(): Promise<void> {
  await vi.waitFor(() => minio.listBuckets(), POLL);
  await minio.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await minio.createBucket({ Bucket: "plain" });
  for (const key of ["kept", "replaced", "deleted"]) await put(key, { Bucket: "plain" });
  await put("history", { Tagging: "n=1&team=a%20b", Metadata: { author: "ann" } });
  await minio.deleteObject({ Bucket, Key: "history" });
  await put("history", { Tagging: "n=2", ContentType: "text/plain", CacheControl: "no-cache" });
  await put("gone");
  await minio.deleteObject({ Bucket, Key: "gone" });
  await put("folder/", { Body: "", ContentLength: 0 });
  await put("folder/naïve + 100%.txt");
  await put("held", { ObjectLockLegalHoldStatus: "ON" });
  await put("locked", {
    ObjectLockMode: "COMPLIANCE",
    ObjectLockRetainUntilDate: new Date(Date.now() + 86_400_000),
  });
  await put("sse-s3", { ServerSideEncryption: "AES256" });
  await put("sse-kms", { ServerSideEncryption: "aws:kms", SSEKMSKeyId: "vault" });
  for (const more of [
    { ChecksumAlgorithm: "SHA256" },
    { ServerSideEncryption: "AES256" },
  ] as const) {
    const params = { Bucket, Key: "parts", Body: randomBytes(13 << 20), ...more };
    await new Upload({ client: minio, partSize: 6 << 20, params }).done();
  }
  await shell(`echo ${SECRET} | tee minio-secret > app-secret
    mc retention set --default governance 1d minio/records
    mc tag set minio/records team=archive
    mc ilm rule add --noncurrent-expire-days 90 minio/records
    mc anonymous set download minio/plain`);
}

async function expectImported(): Promise<void> {
  const read = async (s3: S3) => ({
    records: await describeVersions(s3, Bucket),
    plain: await describeVersions(s3, "plain"),
    lock: (await s3.getObjectLockConfiguration({ Bucket })).ObjectLockConfiguration,
    tags: (await s3.getBucketTagging({ Bucket })).TagSet,
  });
  expect(await read(kelp)).toEqual(await read(minio));
}

/** Replication to MinIO preserves only `content`. */
async function describeVersions(s3: S3, name: string) {
  const { Versions = [], DeleteMarkers = [] } = await s3.listObjectVersions({ Bucket: name });
  const versions = Versions.map(async ({ Key, IsLatest, VersionId, LastModified, ETag }) => {
    const version = { Bucket: name, Key, VersionId };
    const object = await s3.getObject(version);
    const { ChecksumCRC32, ChecksumSHA256 } = await s3.headObject({
      ChecksumMode: "ENABLED",
      ...version,
    });
    const { TagSet = [] } = await s3.getObjectTagging(version);
    const retainedUntilMs = object.ObjectLockRetainUntilDate?.getTime() ?? 0;
    const content = {
      Key,
      IsLatest,
      sha256: hash("sha256", (await object.Body?.transformToByteArray()) ?? ""),
      firstPart: (await s3.headObject({ PartNumber: 1, ...version })).ContentLength,
      headers: [object.ContentType, object.CacheControl, object.Metadata],
      tags: TagSet.map((tag) => `${tag.Key}=${tag.Value}`).sort(),
      // Replication to a server other than Kelp rounds the date up to a whole second.
      retention: [object.ObjectLockMode, Math.ceil(retainedUntilMs / 1_000)],
      isHeld: object.ObjectLockLegalHoldStatus === "ON",
      isEncrypted: object.ServerSideEncryption !== undefined,
    };
    return {
      content,
      retainedUntilMs,
      VersionId,
      LastModified,
      ETag,
      ChecksumCRC32,
      ChecksumSHA256,
      encryption: object.ServerSideEncryption,
    };
  });
  const markers = DeleteMarkers.map(({ Key, IsLatest, VersionId, LastModified }) => ({
    content: { Key, IsLatest },
    VersionId,
    LastModified,
  }));
  return [...(await Promise.all(versions)), ...markers];
}
