import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { DATA_POOL } from "../../store/fake-cluster.ts";
import { httpRequest, presignV4 } from "../auth/signer.ts";
import { DAY_MS, startBucket } from "./gateway-fixture.ts";

test("exactly one concurrent PUT with If-None-Match: * succeeds", async () => {
  const fixture = await startBucket();
  const callers = [fixture.caller(), fixture.newGatewayCaller()];
  const outcomes = await Promise.all(
    Array.from({ length: 20 }, async (_, index) => {
      const caller = callers[index % 2];
      const response = await caller?.put("/bucket/lock", `${index}`, { "if-none-match": "*" });
      return response?.status === 200 ? index : response?.outcome;
    }),
  );
  const winners = outcomes.filter((outcome) => typeof outcome === "number");
  expect(winners).toHaveLength(1);
  expect(new Set(outcomes)).toEqual(new Set([...winners, "412 PreconditionFailed"]));
  expect((await callers[0]?.get("/bucket/lock"))?.text).toBe(String(winners[0]));
});

test("exactly one concurrent PUT with the same If-Match succeeds", async () => {
  const alice = (await startBucket("key")).caller();
  const { etag } = await alice.head("/bucket/key");
  const outcomes = await Promise.all(
    ["one", "two", "three"].map((text) => alice.put("/bucket/key", text, { "if-match": etag })),
  );
  const statuses = outcomes.map(({ status }) => status).sort();
  expect(statuses).toEqual([200, 412, 412]);
  const missing = await alice.put("/bucket/none", "x", { "if-match": etag });
  expect(missing.outcome).toBe("404 NoSuchKey");
});

test("a digest mismatch leaves the object unchanged", async () => {
  const alice = (await startBucket("key")).caller();
  const md5 = createHash("md5").update("other").digest("base64");
  const sha1 = createHash("sha1").update("other").digest("base64");
  for (const [headers, outcome] of [
    [{ "content-md5": md5 }, "400 BadDigest"],
    [{ "content-md5": "x" }, "400 InvalidDigest"],
    [{ "x-amz-checksum-sha1": sha1 }, "400 BadDigest"],
    [{ "x-amz-checksum-crc32": "?" }, "400 BadDigest"],
  ] as const) {
    expect((await alice.put("/bucket/key", "new", headers)).outcome).toBe(outcome);
  }
  expect((await alice.get("/bucket/key")).text).toBe("key");
});

test("retrying a PUT whose response was lost neither loses nor leaks data", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const large = Buffer.alloc(300_000, "text");
  fixture.gateway.client.dropResponseTo(([step]) => step?.type === "call" && step.method === "put");
  expect((await alice.put("/bucket/key", large)).outcome).toBe("503 SlowDown");
  expect(large.equals((await alice.get("/bucket/key")).bytes)).toBe(true);
  expect((await alice.put("/bucket/key", large)).outcome).toBe("200");
  await fixture.collectAfter(DAY_MS);
  expect(large.equals((await alice.get("/bucket/key")).bytes)).toBe(true);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
});

test.each([
  ["?versionId=null", {}],
  ["?versionId=null", { "x-amz-copy-source": "bucket/key" }],
  ["", { "x-amz-copy-source": "bucket/key", range: "bytes=0-1" }],
])("rejects a write with %j %j", async (query, headers) => {
  const alice = (await startBucket("key")).caller();
  expect((await alice.put(`/bucket/new${query}`, "", headers)).status).toBe(400);
  expect((await alice.head("/bucket/new")).status).toBe(404);
});

test("a presigned URL can carry a signed header in its query", async () => {
  const fixture = await startBucket();
  const url = "http://s3.test/bucket/key?x-amz-meta-color=red";
  const signing = { accessKey: "alice", secretKey: "alice", nowMs: fixture.clock.wallMs() };
  const { rawQuery } = presignV4(
    httpRequest("PUT", url, { "x-amz-meta-color": "red" }),
    signing,
    60,
  );
  const put = (headers = {}) => fixture.caller("").put(`/bucket/key?${rawQuery}`, "data", headers);
  expect((await put()).outcome).toBe("200");
  expect((await put({ "x-amz-meta-color": "blue" })).outcome).toBe("403 SignatureDoesNotMatch");
  expect((await fixture.caller().head("/bucket/key")).headers["x-amz-meta-color"]).toBe("red");
});
