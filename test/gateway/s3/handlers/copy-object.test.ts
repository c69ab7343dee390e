import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../../client/class/bucket-index/index-values.ts";
import { customerKeyHeaders } from "./customer-key.ts";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

const from = (source: string) => ({ "x-amz-copy-source": source });

test("copies data, metadata and tags, and the copy outlives its source", async () => {
  const alice = (await startBucket()).caller();
  const bytes = Buffer.alloc(STRIPE_BYTES + 5, "0123456");
  const metadata = { "x-amz-meta-a": "b", "x-amz-tagging": "c=d", "content-type": "text/x" };
  const { etag } = await alice.put("/bucket/source", bytes, metadata);
  const copied = await alice.put("/bucket/copy", "", from("bucket/source"));
  expect([copied.outcome, copied.one("ETag")]).toEqual(["200", etag]);
  await alice.put("/bucket/source", "other");
  const found = await alice.get("/bucket/copy");
  expect(bytes.equals(found.bytes)).toBe(true);
  expect(found.headers).toMatchObject({ "x-amz-meta-a": "b", "x-amz-tagging-count": "1", etag });
});

test("copying an object onto itself is rejected unless the request changes something", async () => {
  const alice = (await startBucket("key")).caller();
  const same = await alice.put("/bucket/key", "", from("/bucket/key"));
  expect(same.outcome).toBe("400 InvalidRequest");
  const replacing = { "x-amz-metadata-directive": "REPLACE", "x-amz-meta-a": "new" };
  await alice.put("/bucket/key", "", { ...from("/bucket/key"), ...replacing });
  const found = await alice.get("/bucket/key");
  expect([found.text, found.headers["x-amz-meta-a"]]).toEqual(["key", "new"]);
});

test("a copy has the website redirect of its request, and not that of its source", async () => {
  const alice = (await startBucket("key")).caller();
  const name = "x-amz-website-redirect-location";
  await alice.put("/bucket/key", "", { ...from("/bucket/key"), [name]: "/new" });
  await alice.put("/bucket/copy", "", from("/bucket/key"));
  expect((await alice.head("/bucket/key")).headers[name]).toBe("/new");
  const copy = await alice.head("/bucket/copy");
  expect([copy.status, copy.headers[name]]).toEqual([200, undefined]);
});

test("copying an object onto itself can remove its customer key", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket/key", "secret", customerKeyHeaders("a"));
  expect((await alice.get("/bucket/key")).status).toBe(400);
  const sourceKey = customerKeyHeaders("a", "x-amz-copy-source-server-side-encryption");
  await alice.put("/bucket/key", "", { ...from("/bucket/key"), ...sourceKey });
  expect((await alice.get("/bucket/key")).text).toBe("secret");
});

test("requires an existing, readable source and satisfied conditions", async () => {
  const fixture = await startBucket("key");
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  await bob.put("/bobs");
  expect((await bob.put("/bobs/copy", "", from("/bucket/key"))).outcome).toBe("403 AccessDenied");
  const missing = await alice.put("/bucket/copy", "", from("/bucket/none"));
  expect(missing.outcome).toBe("404 NoSuchKey");
  const changed = { ...from("/bucket/key"), "x-amz-copy-source-if-match": '"x"' };
  const rejected = await alice.put("/bucket/copy", "", changed);
  expect(rejected.outcome).toBe("412 PreconditionFailed");
  const onlyNew = { ...from("/bucket/key"), "if-none-match": "*" };
  expect((await alice.put("/bucket/copy", "", onlyNew)).outcome).toBe("200");
  expect((await alice.put("/bucket/copy", "", onlyNew)).outcome).toBe("412 PreconditionFailed");
});

test("accepts an encoded source key with a version ID", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.put("/bucket/%C3%A4%20%2B%3F", "old");
  await alice.put("/bucket/%C3%A4%20%2B%3F", "new");
  const source = from(`/bucket/%C3%A4%20%2B%3F?versionId=${versionId}`);
  const copied = await alice.put("/bucket/copy", "", source);
  expect(copied.headers["x-amz-copy-source-version-id"]).toBe(versionId);
  expect((await alice.get("/bucket/copy")).text).toBe("old");
});

test("enforces x-amz-source-expected-bucket-owner", async () => {
  const alice = (await startBucket("key")).caller();
  const expecting = (owner: string) => {
    const headers = { ...from("/bucket/key"), "x-amz-source-expected-bucket-owner": owner };
    return alice.put("/bucket/copy", "", headers);
  };
  expect((await expecting("bob")).outcome).toBe("403 AccessDenied");
  expect((await expecting("alice")).outcome).toBe("200");
});

test("rejects a delete marker as the source", async () => {
  const alice = (await startBucket("key")).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.delete("/bucket/key");
  const hidden = await alice.put("/bucket/copy", "", from("/bucket/key"));
  expect(hidden.outcome).toBe("404 NoSuchKey");
  const named = await alice.put("/bucket/copy", "", from(`/bucket/key?versionId=${versionId}`));
  expect(named.outcome).toBe("400 InvalidRequest");
});

test("computes a different checksum on request", async () => {
  const alice = (await startBucket("key")).caller();
  const withChecksum = { ...from("/bucket/key"), "x-amz-checksum-algorithm": "SHA256" };
  const copied = await alice.put("/bucket/copy", "", withChecksum);
  const sha256 = createHash("sha256").update("key").digest("base64");
  expect(copied.one("ChecksumSHA256")).toBe(sha256);
});
