/** The S3 data in each recorded data directory. Changing it invalidates the existing archives. */
import assert from "node:assert/strict";
import { S3 } from "@aws-sdk/client-s3";
import type { ConnectionInfo } from "../../../agent/local/local-cluster.ts";
import { type Daemon, spawnKelp } from "../../harness/cluster/daemon.ts";
import { runKelp } from "../../harness/run-kelp.ts";

export const USER = {
  name: "fixture",
  accessKey: "TESTONLYACCESSKEY",
  secretKey: "test-only-secret-key",
};

const Bucket = "fixture";
const KIB = 1 << 10;
const MIN_PART_BYTES = 5 << 20;

/** Compresses well, but neighbouring blocks differ. */
export function createContent(size: number, seed: number): Buffer {
  const content = Buffer.alloc(size);
  for (let start = 0; start < size; start += 16 * KIB)
    content.fill((seed + start / (16 * KIB)) % 251, start, Math.min(size, start + 16 * KIB));
  return content;
}

const OBJECTS = { inline: createContent(100, 1), striped: createContent(4_500 * KIB, 2) };
const VERSIONS = [createContent(200, 3), createContent(100 * KIB, 4)];
const PARTS = [createContent(MIN_PART_BYTES, 5), createContent(70 * KIB, 6)];
const METADATA = { colour: "green" };

export interface SampleCluster {
  readonly up: Daemon;
  readonly s3: S3;
  readonly info: ConnectionInfo;
  /** Returns the output, and throws if the command fails. */
  kelp(...args: string[]): string;
}

export function connectS3(endpoint: string): S3 {
  return new S3({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId: USER.accessKey, secretAccessKey: USER.secretKey },
  });
}

/** Runs `kelp up`, and resolves when it is ready. */
export async function startCluster(directory: string): Promise<SampleCluster> {
  const up = spawnKelp(["up", "--json", "--port", "0", "--dir", directory]);
  await up.until("the cluster is ready", () => up.stdout.endsWith("\n"), { timeoutMs: 120_000 });
  const info: ConnectionInfo = JSON.parse(up.stdout);
  const s3 = connectS3(info.s3.endpoint);
  const kelp = (...args: string[]): string => {
    const { status, out, err } = runKelp([...args, "--dir", directory]);
    assert.equal(status, 0, `kelp ${args.join(" ")} failed:\n${out}${err}`);
    return out;
  };
  return { up, s3, info, kelp };
}

export async function writeSampleData(s3: S3): Promise<void> {
  await s3.createBucket({ Bucket });
  for (const [Key, Body] of Object.entries(OBJECTS))
    await s3.putObject({ Bucket, Key, Body, Metadata: METADATA, Tagging: "kind=sample" });
  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
  for (const Body of VERSIONS) await s3.putObject({ Bucket, Key: "versioned", Body });
  await s3.deleteObject({ Bucket, Key: "versioned" });
  const { UploadId } = await s3.createMultipartUpload({ Bucket, Key: "multipart" });
  const upload = { Bucket, Key: "multipart", UploadId };
  const Parts = [];
  for (const [index, Body] of PARTS.entries()) {
    const { ETag } = await s3.uploadPart({ ...upload, PartNumber: index + 1, Body });
    Parts.push({ PartNumber: index + 1, ETag });
  }
  await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
}

export async function verifySampleData(s3: S3): Promise<void> {
  const verify = async (Key: string, expected: Buffer, VersionId?: string) => {
    const { Body, Metadata } = await s3.getObject({ Bucket, Key, VersionId });
    const content = (await Body?.transformToByteArray()) ?? new Uint8Array();
    assert.ok(expected.equals(content), `${Key} has the wrong content`);
    return Metadata;
  };
  const { Contents = [] } = await s3.listObjectsV2({ Bucket });
  assert.deepEqual(
    Contents.map(({ Key }) => Key),
    ["inline", "multipart", "striped"],
  );
  for (const [Key, content] of Object.entries(OBJECTS)) {
    assert.deepEqual(await verify(Key, content), METADATA);
    const { TagSet } = await s3.getObjectTagging({ Bucket, Key });
    assert.deepEqual(TagSet, [{ Key: "kind", Value: "sample" }]);
  }
  await verify("multipart", Buffer.concat(PARTS));
  const { Versions = [], DeleteMarkers = [] } = await s3.listObjectVersions({
    Bucket,
    Prefix: "versioned",
  });
  assert.deepEqual([Versions.length, DeleteMarkers.length], [VERSIONS.length, 1]);
  for (const [index, content] of VERSIONS.toReversed().entries())
    await verify("versioned", content, Versions[index]?.VersionId);
}
