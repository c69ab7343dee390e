/** What programs do. */
import { createReadStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import {
  CreateBucketCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { Client as MinioClient } from "minio";
import { describe, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { interopTool } from "../../support/interop.ts";
import type { S3Cluster } from "./s3-cluster.ts";

/** The one that Debian's packages are for, whatever else is in PATH. */
const PYTHON = "/usr/bin/python3";
const BOTO3 = {
  command: "/usr/lib/python3/dist-packages/boto3/__init__.py",
  debianPackage: "python3-boto3",
};

export function libraries(cluster: () => S3Cluster): void {
  interopTool(BOTO3)("boto3", () => boto3(cluster));
  describe("AWS SDK for JavaScript", () => aws(cluster));
  describe("minio for JavaScript", () => minio(cluster));
}

export async function createBucket(cluster: S3Cluster, name: string): Promise<void> {
  await awsSdk(cluster).send(new CreateBucketCommand({ Bucket: name }));
}

function awsSdk(cluster: S3Cluster): S3Client {
  return evaluate(cluster.setup("AWS SDK for JavaScript"), { S3Client });
}

function minioSdk(cluster: S3Cluster): MinioClient {
  return evaluate(cluster.setup("minio for JavaScript"), { Client: MinioClient });
}

function boto3(cluster: () => S3Cluster): void {
  test("uploads in parts, signs links, lists and deletes, by signatures of both versions", async () => {
    const scenario = await readFile(new URL("boto3-scenario.py", import.meta.url), "utf8");
    await cluster().run(PYTHON, ["-c", `${cluster().setup("boto3")}\n${scenario}`]);
  });
}

function aws(cluster: () => S3Cluster): void {
  test("sends streams whose checksum follows them", async () => {
    const s3 = awsSdk(cluster());
    const at = { Bucket: "sdk-stream", Key: "naïve + 100%" };
    await s3.send(new CreateBucketCommand(at));
    const { length } = await readFile(cluster().big);
    const Body = createReadStream(cluster().big);
    const put = await s3.send(new PutObjectCommand({ ...at, Body, ContentLength: length }));
    // It verifies what it fetches by the checksum that it sent.
    const got = await s3.send(new GetObjectCommand(at));
    expect(got.ChecksumCRC32).toBe(present(put.ChecksumCRC32, "a checksum by default"));
    await cluster().expectBig(await present(got.Body, "a body").transformToByteArray());
  });

  test("uploads in parts, signs links and lists", async () => {
    const s3 = awsSdk(cluster());
    const at = { Bucket: "sdk-upload", Key: "folder/big" };
    await s3.send(new CreateBucketCommand(at));
    const Body = createReadStream(cluster().big);
    const done = await new Upload({ client: s3, params: { ...at, Body } }).done();
    expect(done.ETag).toMatch(/-4"$/);
    const link = await fetch(await getSignedUrl(s3, new GetObjectCommand(at)));
    await cluster().expectBig(await link.arrayBuffer());
    const top = await s3.send(new ListObjectsV2Command({ Bucket: at.Bucket, Delimiter: "/" }));
    expect(top.CommonPrefixes).toEqual([{ Prefix: "folder/" }]);
  });
}

function minio(cluster: () => S3Cluster): void {
  test("uploads in parts, lists, takes a form and removes", async () => {
    const s3 = minioSdk(cluster());
    const bucket = "minio";
    await s3.makeBucket(bucket);
    await s3.putObject(bucket, "folder/naïve + 100%", createReadStream(cluster().big));
    const back = join(await cluster().home(), "back");
    await s3.fGetObject(bucket, "folder/naïve + 100%", back);
    await cluster().expectBig(await readFile(back));

    const policy = s3.newPostPolicy();
    policy.setBucket(bucket);
    policy.setKey("form");
    policy.setExpires(new Date(Date.now() + 60_000));
    const { postURL, formData } = await s3.presignedPostPolicy(policy);
    const form = new FormData();
    for (const [name, value] of Object.entries(formData)) form.append(name, value);
    form.append("file", new Blob(["hello"]));
    expect((await fetch(postURL, { method: "POST", body: form })).ok).toBe(true);

    const names: string[] = [];
    for await (const { name } of s3.listObjectsV2(bucket, "", true)) names.push(name);
    expect(names).toEqual(["folder/naïve + 100%", "form"]);
    await s3.removeObjects(bucket, names);
    await s3.removeBucket(bucket);
  });

  test("sets, gets and removes bucket tags", async () => {
    const s3 = minioSdk(cluster());
    await s3.makeBucket("minio-tags");
    await s3.setBucketTagging("minio-tags", { team: "storage" });
    expect(await s3.getBucketTagging("minio-tags")).toEqual([{ Key: "team", Value: "storage" }]);
    await s3.removeBucketTagging("minio-tags");
    await expect(s3.getBucketTagging("minio-tags")).rejects.toMatchObject({ code: "NoSuchTagSet" });
  });
}

/** Runs a block that makes `s3`, given what it imports. */
function evaluate<Client>(block: string, imported: Readonly<Record<string, unknown>>): Client {
  const body = `${block.replace(/^import .*$/gm, "")}\nreturn s3;`;
  return new Function(...Object.keys(imported), body)(...Object.values(imported));
}
