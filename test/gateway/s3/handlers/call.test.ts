import { expect, test } from "vitest";
import { listDeleted, reviveBucket } from "../../../../gateway/history/retention.ts";
import { startHistory } from "../../history/history-fixture.ts";
import { policyJson } from "../access/fixture.ts";
import { startBucket, startFixture } from "./gateway-fixture.ts";
import { type ClientResponse, type S3Caller, startOnePartUpload } from "./s3-caller.ts";

test("denies other users and anonymous requests by default", async () => {
  const fixture = await startBucket("key");
  for (const name of ["bob", ""] as const) {
    const other = fixture.caller(name);
    expect((await other.get("/bucket/key")).outcome).toBe("403 AccessDenied");
    expect((await other.put("/bucket/key", "x")).outcome).toBe("403 AccessDenied");
    expect((await other.get("/bucket?list-type=2")).outcome).toBe("403 AccessDenied");
    expect((await other.delete("/bucket")).outcome).toBe("403 AccessDenied");
  }
  expect((await fixture.caller("").put("/another")).outcome).toBe("403 AccessDenied");
  expect((await fixture.caller().get("/bucket/key")).text).toBe("key");
});

test("each tenant has its own namespace and can address other tenants' buckets", async () => {
  const fixture = await startBucket("key");
  const [alice, carol] = [fixture.caller(), fixture.caller("carol")];
  expect((await carol.get("/bucket/key")).outcome).toBe("404 NoSuchBucket");
  expect((await carol.put("/bucket")).outcome).toBe("200");
  expect((await carol.put("/bucket/key", "carol's")).outcome).toBe("200");
  expect((await alice.get("/acme%3Abucket/key")).outcome).toBe("403 AccessDenied");
  await carol.put("/bucket/key?acl", "", { "x-amz-acl": "public-read" });
  expect((await alice.get("/acme%3Abucket/key")).text).toBe("carol's");
  expect((await alice.get("/bucket/key")).text).toBe("key");
});

test("enforces x-amz-expected-bucket-owner", async () => {
  const alice = (await startBucket("key")).caller();
  const expecting = (owner: string) => ({ "x-amz-expected-bucket-owner": owner });
  expect((await alice.get("/bucket/key", expecting("alice"))).outcome).toBe("200");
  expect((await alice.get("/bucket/key", expecting("bob"))).outcome).toBe("403 AccessDenied");
});

test("a request with a bucket's ID cannot reach a later bucket with the same name", async () => {
  const alice = (await startBucket("key")).caller();
  const { "x-kelp-bucket-id": id = "" } = (await alice.head("/bucket")).headers;
  const pinned = { "x-kelp-bucket-id": id };
  expect((await alice.delete("/bucket/key", pinned)).outcome).toBe("204");
  await alice.delete("/bucket");
  await alice.put("/bucket");
  await alice.put("/bucket/key", "new");
  expect((await alice.delete("/bucket/key", pinned)).outcome).toBe("412 BucketReplaced");
  expect((await alice.get("/bucket/key")).text).toBe("new");
});

const ID = "x-kelp-bucket-id";
const pinOf = ({ headers }: ClientResponse) => ({ [ID]: headers[ID] ?? "none" });

test("a request with a bucket's ID cannot reach a restored bucket", async () => {
  const { fixture, store, alice } = await startHistory();
  for (let round = 0; round < 2; round++) {
    const stale = fixture.newGatewayCaller();
    const pinned = pinOf(await stale.head("/bucket"));
    expect((await alice.delete("/bucket/key", pinned)).outcome).toBe("204");
    await alice.delete("/bucket");
    for await (const deleted of listDeleted(store)) await reviveBucket(store, deleted, 10);
    await alice.put("/bucket/key", "restored");
    for (const caller of [stale, alice])
      expect((await caller.delete("/bucket/key", pinned)).outcome).toBe("412 BucketReplaced");
    expect((await alice.get("/bucket/key")).text).toBe("restored");
  }
});

test("a gateway that has cached the earlier bucket returns and accepts the new ID", async () => {
  const fixture = await startBucket();
  const [alice, first, second] = [
    fixture.caller(),
    fixture.newGatewayCaller(),
    fixture.newGatewayCaller(),
  ];
  for (const caller of [first, second]) await caller.head("/bucket");
  await alice.delete("/bucket");
  await alice.put("/bucket");
  const pinned = pinOf(await alice.head("/bucket"));
  expect(pinOf(await first.head("/bucket"))).toEqual(pinned);
  expect((await second.delete("/bucket/key", pinned)).outcome).toBe("204");
});

test("a user who may list only a folder gets the bucket's ID from that listing", async () => {
  const fixture = await startBucket();
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  const Condition = { StringLike: { "s3:prefix": "folder/*" } };
  await alice.put("/bucket?policy", policyJson({ Action: "s3:ListBucket", Condition }));
  const denied = await bob.head("/bucket");
  expect([denied.status, denied.headers[ID]]).toEqual([403, undefined]);
  const listing = await bob.get("/bucket?list-type=2&prefix=folder%2F");
  expect(listing.headers[ID]).toBe(pinOf(await alice.head("/bucket"))[ID]);
});

test("the public URL determines aws:SecureTransport and Location behind a proxy", async () => {
  const fixture = await startBucket("key");
  const publicUrls = [{ isSecure: true, host: "s3.test", pathPrefix: "/files" }];
  const direct = fixture.caller();
  const proxied = fixture.caller("alice", { ...fixture.gateway, publicUrls });
  const Condition = { Bool: { "aws:SecureTransport": "false" } };
  const policy = policyJson({ Effect: "Deny", Action: "s3:GetObject", Condition });
  await direct.put("/bucket?policy", policy);
  expect((await direct.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await proxied.get("/bucket/key")).outcome).toBe("200");
  expect((await proxied.get("/key", { host: "bucket.s3.test" })).outcome).toBe("200");
  expect((await proxied.get("/bucket/key", { host: "10.0.0.1" })).outcome).toBe("403 AccessDenied");

  const locationOf = async (client: S3Caller, objectPath: string, headers = {}) => {
    const { path, completion } = await startOnePartUpload(client, objectPath, { headers });
    return (await client.post(path, completion, headers)).one("Location");
  };
  expect(await locationOf(direct, "/bucket/a")).toBe("http://s3.test/bucket/a");
  expect(await locationOf(proxied, "/bucket/a")).toBe("https://s3.test/files/bucket/a");
  const host = "bucket.s3.test";
  expect(await locationOf(direct, "/a", { host })).toBe("http://bucket.s3.test/a");
});

test("supports virtual-hosted-style requests", async () => {
  const fixture = startFixture();
  const alice = fixture.caller();
  await alice.put("/bucket");
  const host = { host: "bucket.s3.test" };
  expect((await alice.put("/bucket/key", "hosted", host)).outcome).toBe("200");
  expect((await alice.get("/bucket/bucket/key")).text).toBe("hosted");
});
