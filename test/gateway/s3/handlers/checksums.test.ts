/** The checksums SHA512, MD5 and XXHASH64, in each kind of request. */
import { hash } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { S3Error } from "../../../../client/s3/protocol/s3-error.ts";
import { HttpFixture } from "../../http/http-fixture.ts";
import { Sites } from "../../replication/two-sites.ts";
import { startBucket } from "./gateway-fixture.ts";
import { startOnePartUpload } from "./s3-caller.ts";

const Body = "abc";
const ENABLED = { "x-amz-checksum-mode": "ENABLED" };
const REFUSED = "501 NotImplemented";

/** Makes the target refuse versions with this checksum, like a release before 0.3.0. */
function refuseAlgorithm({ far: { gateway } }: Sites, algorithm: string): void {
  const mutate = gateway.buckets.mutate.bind(gateway.buckets);
  vi.spyOn(gateway.buckets, "mutate").mockImplementation(async (...call) => {
    const { summary } = call[3] as { summary?: { checksum: string } };
    if (summary?.checksum.startsWith(algorithm)) throw new S3Error("NotImplemented", algorithm);
    return await mutate(...call);
  });
}

describe.each([
  ["SHA512", hash("sha512", Body, "base64")],
  ["MD5", hash("md5", Body, "base64")],
  // The published digest of "abc".
  ["XXHASH64", Buffer.from("44bc2cf5ad770999", "hex").toString("base64")],
] as const)("%s", (algorithm, value) => {
  const name = `x-amz-checksum-${algorithm.toLowerCase()}`;
  const header = { [name]: value };
  const choice = { "x-amz-checksum-algorithm": algorithm };

  test("works with the AWS SDK in uploads, parts, copies and attributes", async () => {
    const fixture = await HttpFixture.start();
    const credentials = { accessKeyId: "alice", secretAccessKey: "alice" };
    const s3 = new S3({ endpoint: `http://${fixture.host}`, region: "us-east-1", credentials });
    onTestFinished(() => fixture.close());
    const object = { Bucket: "bucket", Key: "key" };
    const field = `Checksum${algorithm}` as const;
    const checksum = { [field]: value };
    await expect(s3.putObject({ ...object, ...checksum, Body: "other" })).rejects.toMatchObject({
      name: "BadDigest",
    });
    await s3.putObject({ ...object, ...checksum, Body });
    expect(await s3.headObject({ ...object, ChecksumMode: "ENABLED" })).toMatchObject(checksum);
    expect((await s3.listObjectsV2(object)).Contents?.[0]?.ChecksumAlgorithm).toEqual([algorithm]);

    const { UploadId } = await s3.createMultipartUpload({
      ...object,
      ChecksumAlgorithm: algorithm,
    });
    const part = { ...object, ...checksum, UploadId, PartNumber: 1 };
    const { ETag } = await s3.uploadPart({ ...part, Body });
    await s3.completeMultipartUpload({
      ...object,
      UploadId,
      MultipartUpload: { Parts: [{ ...part, ETag }] },
    });
    const attributes = await s3.getObjectAttributes({
      ...object,
      ObjectAttributes: ["Checksum", "ObjectParts"],
    });
    expect(attributes.Checksum?.[field]).toMatch(/=-1$/);
    expect(attributes.ObjectParts?.Parts).toMatchObject([checksum]);
    const copy = await s3.copyObject({ ...object, Key: "copy", CopySource: "bucket/key" });
    expect(copy.CopyObjectResult).toMatchObject(checksum);
  });

  test("is verified in a trailer", async () => {
    const fixture = await startBucket();
    await fixture.caller().put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
    const put = (data: string) =>
      fixture.caller("").put("/bucket/key", `3\r\n${data}\r\n0\r\n${name}:${value}\r\n\r\n`, {
        "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        "x-amz-decoded-content-length": "3",
        "x-amz-trailer": name,
      });
    expect((await put("abd")).outcome).toBe("400 BadDigest");
    expect((await put(Body)).headers).toMatchObject(header);
  });

  test.each([true, false])("replicates to a target that supports it: %s", async (isSupported) => {
    const sites = await Sites.start("Kelp");
    if (!isSupported) refuseAlgorithm(sites, algorithm);
    await sites.s3.put("/bucket/whole", Body, header);
    const upload = await startOnePartUpload(sites.s3, "/bucket/parts", {
      body: Body,
      headers: choice,
    });
    await sites.s3.post(upload.path, upload.completion);
    await sites.drain();
    for (const key of ["whole", "parts?partNumber=1"]) {
      const { text, headers } = await sites.target.get(`/bucket/${key}`, ENABLED);
      expect([text, headers[name]]).toEqual([Body, isSupported ? value : undefined]);
    }
  });
});

test.each(["xxhash3", "xxhash128"])("%s is not implemented", async (name) => {
  const alice = (await startBucket()).caller();
  const put = await alice.put("/bucket/key", Body, { [`x-amz-checksum-${name}`]: "AAAAAAAAAAA=" });
  const begin = await alice.post("/bucket/key?uploads", "", { "x-amz-checksum-algorithm": name });
  expect([put.outcome, begin.outcome]).toEqual([REFUSED, REFUSED]);
});
