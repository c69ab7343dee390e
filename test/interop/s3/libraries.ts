/** Tests of S3 client libraries. */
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
import { assertDefined } from "../../../cluster/base/assert.ts";
import { interopTool } from "../../support/interop.ts";
import type { S3Cluster } from "./s3-cluster.ts";

/** Debian's Python packages are installed for this interpreter, which may not be first in PATH. */
const PYTHON = "/usr/bin/python3";
const BOTO3 = {
  command: "/usr/lib/python3/dist-packages/boto3/__init__.py",
  debianPackage: "python3-boto3",
};

export function describeClientLibraries(cluster: () => S3Cluster): void {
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
  test("does multipart uploads, presigns, lists and deletes with signature versions 2 and 4", async () => {
    const scenario = await readFile(new URL("boto3-scenario.py", import.meta.url), "utf8");
    await cluster().run(PYTHON, ["-c", `${cluster().setup("boto3")}\n${scenario}`]);
  });
}

function aws(cluster: () => S3Cluster): void {
  test("uploads a stream with a trailing checksum", async () => {
    const s3 = awsSdk(cluster());
    const target = { Bucket: "sdk-stream", Key: "naïve + 100%" };
    await s3.send(new CreateBucketCommand(target));
    const { length } = await readFile(cluster().big);
    const Body = createReadStream(cluster().big);
    const put = await s3.send(new PutObjectCommand({ ...target, Body, ContentLength: length }));
    // The SDK verifies the download against the stored checksum.
    const got = await s3.send(new GetObjectCommand(target));
    expect(got.ChecksumCRC32).toBe(assertDefined(put.ChecksumCRC32, "a checksum by default"));
    await cluster().expectBig(await assertDefined(got.Body, "a body").transformToByteArray());
  });

  test("does a multipart upload, presigns a URL and lists", async () => {
    const s3 = awsSdk(cluster());
    const target = { Bucket: "sdk-upload", Key: "folder/big" };
    await s3.send(new CreateBucketCommand(target));
    const Body = createReadStream(cluster().big);
    const done = await new Upload({ client: s3, params: { ...target, Body } }).done();
    expect(done.ETag).toMatch(/-4"$/);
    const link = await fetch(await getSignedUrl(s3, new GetObjectCommand(target)));
    await cluster().expectBig(await link.arrayBuffer());
    const top = await s3.send(new ListObjectsV2Command({ Bucket: target.Bucket, Delimiter: "/" }));
    expect(top.CommonPrefixes).toEqual([{ Prefix: "folder/" }]);
  });
}

function minio(cluster: () => S3Cluster): void {
  test("does a multipart upload and a POST upload, lists and deletes", async () => {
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

/** Evaluates a documented snippet that defines `s3`, supplying its imports. */
function evaluate<Client>(block: string, imported: Readonly<Record<string, unknown>>): Client {
  const body = `${block.replace(/^import .*$/gm, "")}\nreturn s3;`;
  return new Function(...Object.keys(imported), body)(...Object.values(imported));
}
