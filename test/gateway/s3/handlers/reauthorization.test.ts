/** Requests whose permissions, target or quota change between authorization and commit. */

import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { slowCallerTo } from "../../http/assembled-gateway.ts";
import { policyJson } from "../access/fixture.ts";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  setQuota,
  startBucket,
  startShardedBucket,
} from "./gateway-fixture.ts";
import { type ClientResponse, type S3Caller, startOnePartUpload } from "./s3-caller.ts";

const DENIED = "403 AccessDenied";
const PUBLIC = { "x-amz-acl": "public-read" };
const COPY = { "x-amz-copy-source": "/bucket/key" };
const BLOCK_PUBLIC_ACLS =
  "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>";
const TAGS = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";

const ALLOW_ALL = { Effect: "Allow" };

function postForm(caller: S3Caller, fields: Record<string, string> = {}): Promise<ClientResponse> {
  const parts = Object.entries({ key: "key", ...fields, file: "form" }).map(
    ([name, value]) => `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
  );
  const headers = { "content-type": "multipart/form-data; boundary=b" };
  return caller.post("/bucket", `${parts.join("")}--b--`, headers);
}

type Upload = Awaited<ReturnType<typeof startOnePartUpload>>;

/** Alice's bucket, open to everyone, with an object and an upload in its second shard. */
async function start() {
  const fixture = await startShardedBucket("b");
  // Alice uses another gateway, so her changes do not invalidate the first gateway's cache.
  const alice = fixture.newGatewayCaller();
  await alice.put("/bucket?policy", policyJson(ALLOW_ALL));
  await alice.put("/bucket/key", "original");
  const upload = await startOnePartUpload(alice, "/bucket/key");
  fixture.clock.advance(1_000);
  const bucketPaths = ["?versions", "?uploads", "?acl", "?tagging", "?versioning"];
  const paths = [...bucketPaths, "/key?acl", "/key?tagging"].map((path) => `/bucket${path}`);
  const read = async (path: string) => (await fixture.newGatewayCaller().get(path)).text;
  const snapshot = () => Promise.all([upload.path, ...paths].map(read));
  return { fixture, alice, upload, snapshot };
}

type Request = (caller: S3Caller, upload: Upload) => Promise<ClientResponse>;

const WITH_BODY: Record<string, Request> = {
  PutObject: (bob) => bob.put("/bucket/key", "new"),
  "PutObject, buffered": (bob) => bob.put("/bucket/key", Buffer.alloc(100_000)),
  "PutObject, striped": (bob) => bob.put("/bucket/key", Buffer.alloc(300_000)),
  UploadPart: (bob, { path }) => bob.put(`${path}&partNumber=1`, "new"),
  CompleteMultipartUpload: (bob, { path, completion }) => bob.post(path, completion),
  DeleteObjects: (bob) =>
    bob.post("/bucket?delete", "<Delete><Object><Key>key</Key></Object></Delete>"),
  PutObjectAcl: (bob) => bob.put("/bucket/key?acl", "", PUBLIC),
  PutObjectTagging: (bob) => bob.put("/bucket/key?tagging", TAGS),
  PutBucketAcl: (bob) => bob.put("/bucket?acl", "", PUBLIC),
  PutBucketPolicy: (bob) => bob.put("/bucket?policy", policyJson(ALLOW_ALL)),
  PutBucketTagging: (bob) => bob.put("/bucket?tagging", TAGS),
  PutBucketVersioning: (bob) => bob.put("/bucket?versioning", ENABLE_VERSIONING),
};

const ROTATED_KEY = { accessKey: "bob", secretKey: new Secret("rotated"), createdMs: 1 };

describe.each<[string, string, (fixture: GatewayFixture, alice: S3Caller) => unknown]>([
  ["the policy is deleted", "AccessDenied", (_, alice) => alice.delete("/bucket?policy")],
  [
    "the user is suspended",
    "InvalidAccessKeyId",
    (fixture) => fixture.changeUser("bob", { isSuspended: true }),
  ],
  [
    "the secret key is replaced",
    "InvalidAccessKeyId",
    (fixture) => fixture.changeUser("bob", { keys: [ROTATED_KEY] }),
  ],
])("if %s while the body is pending", (_, code, revoke) => {
  test.each(Object.entries(WITH_BODY))("%s changes nothing", async (_, send) => {
    const { fixture, alice, upload, snapshot } = await start();
    const before = await snapshot();
    const bob = slowCallerTo(fixture.gateway, "bob", async () => await revoke(fixture, alice));
    expect((await send(bob, upload)).one("Code")).toBe(code);
    expect(await snapshot()).toEqual(before);
  });
});

test.each(Object.entries(WITH_BODY))("%s survives an unrelated policy change", async (_, send) => {
  const { fixture, alice, upload } = await start();
  const change = () => alice.put("/bucket?policy", policyJson({ Sid: "new" }));
  expect((await send(slowCallerTo(fixture.gateway, "bob", change), upload)).one("Code")).toBe("");
});

test.each<[string, string, Request]>([
  ["PostObject", "put", (bob) => postForm(bob)],
  ["CopyObject", "put", (bob) => bob.put("/bucket/other", "", COPY)],
  ["UploadPartCopy", "putPart", (bob, { path }) => bob.put(`${path}&partNumber=1`, "", COPY)],
  ["CreateMultipartUpload", "beginUpload", (bob) => bob.post("/bucket/key?uploads")],
  [
    "CompleteMultipartUpload",
    "completeUpload",
    (bob, { path, completion }) => bob.post(path, completion),
  ],
  ["AbortMultipartUpload", "abortUpload", (bob, { path }) => bob.delete(path)],
  ["DeleteObject", "remove", (bob) => bob.delete("/bucket/key")],
  ["DeleteObjectTagging", "amend", (bob) => bob.delete("/bucket/key?tagging")],
])("%s is denied if access is revoked while its commit is in flight", async (_, method, send) => {
  const { fixture, alice, upload, snapshot } = await start();
  const before = await snapshot();
  fixture.gateway.client.before(method, () => alice.delete("/bucket?policy"));
  expect((await send(fixture.caller("bob"), upload)).outcome).toBe(DENIED);
  expect(await snapshot()).toEqual(before);
});

test("CreateBucket fails if the user is suspended while the body is pending", async () => {
  const fixture = await startBucket();
  const suspend = async () => fixture.changeUser("bob", { isSuspended: true });
  expect((await slowCallerTo(fixture.gateway, "bob", suspend).put("/other")).status).toBe(403);
});

test("a request does not commit to a bucket that was re-created in the meantime", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const slow = slowCallerTo(fixture.gateway, "alice", async () => {
    await alice.delete("/bucket");
    await alice.put("/bucket");
  });
  expect((await slow.put("/bucket?acl", "", PUBLIC)).outcome).toBe("404 NoSuchBucket");
  expect((await slow.put("/bucket/key", "x")).outcome).toBe("404 NoSuchBucket");
});

test.each(["/bucket/key", "/bucket/key?acl", "/bucket?acl"])(
  "a public access block applies to a pending PUT %s",
  async (path) => {
    const { fixture, alice } = await start();
    const bob = slowCallerTo(fixture.gateway, "bob", () =>
      alice.put("/bucket?publicAccessBlock", BLOCK_PUBLIC_ACLS),
    );
    expect((await bob.put(path, "", PUBLIC)).outcome).toBe(DENIED);
  },
);

test("concurrent changes of bucket settings all succeed", async () => {
  const { alice } = await start();
  const responses = await Promise.all([
    ...Array.from({ length: 50 }, () => alice.put("/bucket?acl", "", PUBLIC)),
    alice.put("/bucket?tagging", TAGS),
    alice.put("/bucket?versioning", ENABLE_VERSIONING),
    alice.delete("/bucket?policy"),
  ]);
  expect(responses.filter(({ status }) => status >= 300)).toEqual([]);
});

describe.each(["body", "commit"])("PutObjectAcl with its %s pending", (stage) => {
  test.each<[string, (alice: S3Caller) => Promise<unknown>]>([
    ["the object is overwritten", (alice) => alice.put("/bucket/key", "secret")],
    [
      "the grant is revoked",
      (alice) => alice.put("/bucket/key?acl", "", { "x-amz-acl": "private" }),
    ],
  ])("is denied if %s", async (_, change) => {
    const fixture = await startBucket();
    const alice = fixture.caller();
    await alice.put("/bucket/key", "shared", { "x-amz-grant-write-acp": "id=bob" });
    const bob = slowCallerTo(fixture.gateway, "bob", async () => {
      if (stage === "body") await change(alice);
      else fixture.gateway.client.before("amend", () => change(alice));
    });
    expect((await bob.put("/bucket/key?acl", "", PUBLIC)).outcome).toBe(DENIED);
    expect((await fixture.caller("").get("/bucket/key")).outcome).toBe(DENIED);
  });
});

describe("the ACL and tags of a new object", () => {
  const TAGGED = { "x-amz-tagging": "k=v", "x-amz-tagging-directive": "REPLACE" };

  test.each([
    ["s3:PutObjectAcl", PUBLIC, { acl: "public-read" }],
    ["s3:PutObjectAcl", { "x-amz-grant-read": "id=acme$carol" }, { acl: "authenticated-read" }],
    ["s3:PutObjectTagging", TAGGED, { tagging: TAGS }],
  ])("are subject to a Deny of %s: %j", async (Action, headers, fields) => {
    const { fixture, alice } = await start();
    await alice.put("/bucket?policy", policyJson(ALLOW_ALL, { Effect: "Deny", Action }));
    const bob = fixture.caller("bob");
    expect((await bob.put("/bucket/new", "x", headers)).outcome).toBe(DENIED);
    expect((await bob.put("/bucket/new", "", { ...COPY, ...headers })).outcome).toBe(DENIED);
    expect((await bob.post("/bucket/new?uploads", "", headers)).outcome).toBe(DENIED);
    expect((await postForm(bob, fields)).outcome).toBe(DENIED);
    for (const acl of ["private", "bucket-owner-full-control"]) {
      expect((await bob.put("/bucket/new", "x", { "x-amz-acl": acl })).outcome).toBe("200");
    }
  });

  test.each([
    { Action: "s3:PutObjectTagging" },
    { Action: "s3:GetObjectTagging" },
    { Action: "s3:PutObject", Condition: { StringEquals: { "s3:RequestObjectTag/k": "v" } } },
  ])("include the tags that a copy inherits: Deny %j", async (statement) => {
    const { fixture, alice } = await start();
    await alice.put("/bucket/key?tagging", TAGS);
    await alice.put("/bucket?policy", policyJson(ALLOW_ALL, { Effect: "Deny", ...statement }));
    const bob = fixture.caller("bob");
    expect((await bob.put("/bucket/new", "", COPY)).outcome).toBe(DENIED);
    const untagged = { ...COPY, "x-amz-tagging-directive": "REPLACE" };
    expect((await bob.put("/bucket/new", "", untagged)).outcome).toBe("200");
  });
});

describe("quota", () => {
  const EXCEEDED = "403 QuotaExceeded";

  test("stays reserved for a pending upload after the cached usage expires", async () => {
    const fixture = await startBucket();
    setQuota(fixture, { bytesMax: 10 });
    let second = "";
    const slow = slowCallerTo(fixture.gateway, "alice", async () => {
      fixture.clock.advance(6_000);
      second = (await fixture.caller().put("/bucket/second", "123456789")).outcome;
    });
    expect([(await slow.put("/bucket/first", "123456789")).outcome, second]).toEqual([
      "200",
      EXCEEDED,
    ]);
  });

  test("is checked again at commit against writes through other gateways", async () => {
    const fixture = await startBucket();
    setQuota(fixture, { bytesMax: 10 });
    const slow = slowCallerTo(fixture.gateway, "alice", async () => {
      await fixture.newGatewayCaller().put("/bucket/second", "123456789");
      fixture.clock.advance(6_000);
    });
    expect((await slow.put("/bucket/first", "123456789")).outcome).toBe(EXCEEDED);
  });

  test("is released when an upload is rejected", async () => {
    const fixture = await startBucket();
    setQuota(fixture, { bytesMax: 10 });
    const alice = fixture.caller();
    expect((await alice.put("/bucket/key", "123456789", { "if-match": "*" })).status).toBe(404);
    expect((await alice.put("/bucket/key", "123456789")).outcome).toBe("200");
  });

  test("limits the buckets that concurrent requests create", async () => {
    const fixture = await startBucket();
    fixture.changeUser("bob", { bucketsMax: 1 });
    const bob = fixture.caller("bob");
    await Promise.all([bob.put("/one"), bob.put("/two")]);
    // Both may have been rejected, but neither may keep the slot.
    await bob.put("/three");
    expect((await bob.get("/")).all("Name")).toHaveLength(1);
  });

  test("limits the objects that multipart uploads complete", async () => {
    const fixture = await startBucket();
    setQuota(fixture, { objectsMax: 1 });
    const alice = fixture.caller();
    const first = await startOnePartUpload(alice, "/bucket/a");
    expect((await alice.post("/bucket/b?uploads")).outcome).toBe(EXCEEDED);
    expect((await alice.post(first.path, first.completion)).outcome).toBe("200");
    expect((await alice.post("/bucket/b?uploads")).outcome).toBe(EXCEEDED);
  });
});

test("a public access block applies to a multipart upload that was initiated earlier", async () => {
  const { fixture, alice } = await start();
  const bob = fixture.caller("bob");
  const { path, completion } = await startOnePartUpload(bob, "/bucket/new", { headers: PUBLIC });
  await alice.put("/bucket?publicAccessBlock", BLOCK_PUBLIC_ACLS);
  expect((await bob.post(path, completion)).outcome).toBe(DENIED);
  expect((await alice.get("/bucket/new")).status).toBe(404);
});

test("versioning that is reported as enabled applies even if enabling it timed out", async () => {
  const { fixture } = await start();
  const alice = fixture.caller();
  const timeout = new ClusterError("TIMEOUT", "shard unavailable");
  fixture.gateway.client.before("configure", () => Promise.reject(timeout));
  expect((await alice.put("/bucket?versioning", ENABLE_VERSIONING)).status).toBe(503);
  expect((await alice.get("/bucket?versioning")).one("Status")).toBe("Enabled");
  await alice.put("/bucket/key", "new");
  expect((await alice.get("/bucket/key?versionId=null")).text).toBe("original");
});
