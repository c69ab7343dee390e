/** Each case runs on both behaviours, to show that it is a difference. */
import { request } from "node:http";
import type { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { type Cluster, startCluster } from "../../../agent/testing/index.ts";
import { signRequest, UNSIGNED_PAYLOAD } from "../../../client/s3/protocol/signing.ts";
import { connectSdk } from "./sdk-client.ts";

const Bucket = "preset";
const OK = "ok";

describe.each(["amazon", "kelp"] as const)("behavior %s", (behavior) => {
  let cluster: Cluster;
  let s3: S3;
  beforeAll(async () => {
    cluster = await startCluster({ osds: 1, behavior, buckets: [Bucket, "open:download"] });
    s3 = connectSdk(cluster, 2);
  }, 120_000);
  afterAll(() => cluster.stop());
  beforeEach(() => cluster.reset());

  /** Returns the code with which Amazon refuses what a real cluster accepts. */
  const refused = (code: string) => (behavior === "amazon" ? code : OK);
  const outcomeOf = (call: Promise<unknown>) =>
    call.then(
      () => OK,
      (error: Error) => error.name,
    );

  /** Sends what an SDK would not. Without a content-length header, the body is chunked. */
  function send(method: string, target: object, headers: Record<string, string>, body: string) {
    const unsigned = { endpoint: cluster.endpoint, method, bucket: Bucket, ...target, headers };
    const signed = signRequest(
      { ...unsigned, payload: UNSIGNED_PAYLOAD, nowMs: Date.now() },
      cluster,
    );
    return new Promise<string>((resolve, reject) => {
      const options = { method, headers: signed.headers };
      const outgoing = request(cluster.endpoint + signed.path, options, async (response) => {
        const text = (await response.toArray()).join("");
        resolve(/<Code>(\w+)/.exec(text)?.[1] ?? OK);
      });
      outgoing.on("error", reject).write(body);
      outgoing.end();
    });
  }

  test("the retry of a conditional write that has committed", async () => {
    cluster.injectFault({ type: "drop-response" });
    const commit = s3.putObject({ Bucket, Key: "commit", Body: "1", IfNoneMatch: "*" });
    expect(await outcomeOf(commit)).toBe(refused("PreconditionFailed"));
    await s3.headObject({ Bucket, Key: "commit" });
  });

  test.each([Bucket, "created"])("ACLs and public policies in the bucket %s", async (name) => {
    await s3.createBucket({ Bucket: name });
    const put = () =>
      outcomeOf(s3.putObject({ Bucket: name, Key: "a", Body: "x", ACL: "public-read" }));
    const Resource = `arn:aws:s3:::${name}/*`;
    const Statement = [{ Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource }];
    const Policy = JSON.stringify({ Version: "2012-10-17", Statement });
    const publish = () => outcomeOf(s3.putBucketPolicy({ Bucket: name, Policy }));
    expect(await publish()).toBe(refused("AccessDenied"));
    await s3.deletePublicAccessBlock({ Bucket: name });
    expect(await put()).toBe(refused("AccessControlListNotSupported"));
    await s3.deleteBucketOwnershipControls({ Bucket: name });
    // Creating the bucket again does not bring the defaults back.
    await s3.createBucket({ Bucket: name });
    expect([await publish(), await put()]).toEqual([OK, OK]);
  });

  test("a preset bucket can be public", async () => {
    await s3.putObject({ Bucket: "open", Key: "a", Body: "x" });
    expect((await fetch(`${cluster.endpoint}/open/a`)).status).toBe(200);
  });

  test.each([
    [{}, "InvalidBucketAclWithObjectOwnership"],
    [{ ObjectOwnership: "ObjectWriter" }, "InvalidBucketAclWithBlockPublicAccessError"],
  ] as const)("a public ACL on a new bucket with %o", async (options, code) => {
    const creating = s3.createBucket({ Bucket: "new", ACL: "public-read", ...options });
    expect(await outcomeOf(creating)).toBe(refused(code));
  });

  test("a location that does not match the region", async () => {
    const east =
      "<CreateBucketConfiguration><LocationConstraint>us-east-1</LocationConstraint></CreateBucketConfiguration>";
    expect(await send("PUT", { bucket: "east" }, {}, east)).toBe(
      refused("InvalidLocationConstraint"),
    );
    expect(await send("PUT", { bucket: "west", region: "us-west-2" }, {}, "")).toBe(
      refused("IllegalLocationConstraintException"),
    );
  });

  test("a bucket in another region", async () => {
    const west = connectSdk({ ...cluster, region: "us-west-2" });
    const object = { Bucket: "west", Key: "a", Body: "x" };
    expect(await outcomeOf(west.putObject(object))).toBe("NoSuchBucket");
    await west.createBucket({ Bucket: "west" });
    await west.putObject(object);
    expect(await outcomeOf(s3.putObject(object))).toBe(refused("AuthorizationHeaderMalformed"));
    const { LocationConstraint = "us-east-1" } = await s3.getBucketLocation({ Bucket: "west" });
    const { BucketRegion } = await west.headBucket({ Bucket: "west" });
    const region = behavior === "amazon" ? "us-west-2" : "us-east-1";
    expect([LocationConstraint || "us-east-1", BucketRegion]).toEqual([region, region]);
    await west.deleteObject(object);
    await west.deleteBucket({ Bucket: "west" });
    expect(await outcomeOf(s3.putObject(object))).toBe("NoSuchBucket");
  });

  test("an upload of unknown length", async () => {
    expect(await send("PUT", { key: "a" }, {}, "data")).toBe(refused("MissingContentLength"));
  });

  test("a late write of unknown length", async () => {
    const fault = cluster.injectFault({ type: "late-write" });
    await expect(send("PUT", { key: "a" }, {}, "data")).rejects.toThrow();
    await fault.remove();
    expect(await outcomeOf(s3.headObject({ Bucket, Key: "a" }))).toBe(refused("NotFound"));
  });

  test("DeleteObjects without a checksum", async () => {
    const body = "<Delete><Object><Key>a</Key></Object></Delete>";
    expect(await send("POST", { query: { delete: "" } }, {}, body)).toBe(refused("InvalidRequest"));
  });

  test("a retention period without a checksum", async () => {
    await s3.createBucket({ Bucket: "locked", ObjectLockEnabledForBucket: true });
    const until = new Date(Date.now() + 3_600_000);
    const headers = {
      "content-length": "1",
      "x-amz-object-lock-mode": "GOVERNANCE",
      "x-amz-object-lock-retain-until-date": until.toISOString(),
    };
    const outcome = await send("PUT", { bucket: "locked", key: "a" }, headers, "1");
    expect(outcome).toBe(refused("InvalidRequest"));
    const lock = { ObjectLockMode: "GOVERNANCE", ObjectLockRetainUntilDate: until } as const;
    await s3.putObject({ Bucket: "locked", Key: "a", Body: "1", ...lock });
  });

  test("a policy without statements", async () => {
    const Policy = JSON.stringify({ Version: "2012-10-17", Statement: [] });
    expect(await outcomeOf(s3.putBucketPolicy({ Bucket, Policy }))).toBe(
      refused("MalformedPolicy"),
    );
  });
});
