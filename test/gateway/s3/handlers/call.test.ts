import { expect, test } from "vitest";
import { startBucket, startWorld } from "./gateway-fixture.ts";
import type { S3Caller } from "./s3-caller.ts";

test("what belongs to a user is not for others, signed or not", async () => {
  const world = await startBucket("key");
  for (const name of ["bob", ""] as const) {
    const other = world.caller(name);
    expect((await other.get("/bucket/key")).outcome).toBe("403 AccessDenied");
    expect((await other.put("/bucket/key", "x")).outcome).toBe("403 AccessDenied");
    expect((await other.get("/bucket?list-type=2")).outcome).toBe("403 AccessDenied");
    expect((await other.delete("/bucket")).outcome).toBe("403 AccessDenied");
  }
  expect((await world.caller("").put("/another")).outcome).toBe("403 AccessDenied");
  expect((await world.caller().get("/bucket/key")).text).toBe("key");
});

test("each tenant has its own names, and can name those of others", async () => {
  const world = await startBucket("key");
  const [alice, carol] = [world.caller(), world.caller("carol")];
  expect((await carol.get("/bucket/key")).outcome).toBe("404 NoSuchBucket");
  expect((await carol.put("/bucket")).outcome).toBe("200");
  expect((await carol.put("/bucket/key", "carol's")).outcome).toBe("200");
  expect((await alice.get("/acme%3Abucket/key")).outcome).toBe("403 AccessDenied");
  await carol.put("/bucket/key?acl", "", { "x-amz-acl": "public-read" });
  expect((await alice.get("/acme%3Abucket/key")).text).toBe("carol's");
  expect((await alice.get("/bucket/key")).text).toBe("key");
});

test("a client can say whose bucket it expects", async () => {
  const alice = (await startBucket("key")).caller();
  const expecting = (owner: string) => ({ "x-amz-expected-bucket-owner": owner });
  expect((await alice.get("/bucket/key", expecting("alice"))).outcome).toBe("200");
  expect((await alice.get("/bucket/key", expecting("bob"))).outcome).toBe("403 AccessDenied");
});

test("behind a proxy, a request came as its public URL says", async () => {
  const world = await startBucket("key");
  const publicUrls = [{ isSecure: true, host: "s3.test", pathPrefix: "/files" }];
  const [near, far] = [world.caller(), world.caller("alice", { ...world.gateway, publicUrls })];
  const policy = {
    Effect: "Deny",
    Principal: "*",
    Action: "s3:GetObject",
    Resource: "arn:aws:s3:::bucket/*",
    Condition: { Bool: { "aws:SecureTransport": "false" } },
  };
  await near.put("/bucket?policy", JSON.stringify({ Version: "2012-10-17", Statement: [policy] }));
  expect((await near.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await far.get("/bucket/key")).outcome).toBe("200");
  expect((await far.get("/key", { host: "bucket.s3.test" })).outcome).toBe("200");
  expect((await far.get("/bucket/key", { host: "10.0.0.1" })).outcome).toBe("403 AccessDenied");

  const locationOf = async (client: S3Caller, path: string, headers = {}) => {
    const id = (await client.post(`${path}?uploads`, "", headers)).one("UploadId");
    const { etag } = await client.put(`${path}?partNumber=1&uploadId=${id}`, "x", headers);
    const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    const list = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    return (await client.post(`${path}?uploadId=${id}`, list, headers)).one("Location");
  };
  expect(await locationOf(near, "/bucket/a")).toBe("http://s3.test/bucket/a");
  expect(await locationOf(far, "/bucket/a")).toBe("https://s3.test/files/bucket/a");
  const host = "bucket.s3.test";
  expect(await locationOf(near, "/a", { host })).toBe("http://bucket.s3.test/a");
});

test("a bucket can be named by the host", async () => {
  const world = startWorld();
  const alice = world.caller();
  await alice.put("/bucket");
  const host = { host: "bucket.s3.test" };
  expect((await alice.put("/bucket/key", "hosted", host)).outcome).toBe("200");
  expect((await alice.get("/bucket/bucket/key")).text).toBe("hosted");
});
