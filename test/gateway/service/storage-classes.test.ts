import { expect, test, vi } from "vitest";
import { poolId } from "../../../cluster/base/ids.ts";
import { DAY_MS, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";
import { logIn } from "../swift/swift-caller.ts";

const COLD_POOL = poolId(9);
const COLD = { "x-amz-storage-class": "COLD" };
const BODY = "x".repeat(100_000);

async function start() {
  const fixture = await startBucket();
  fixture.classPools.set("COLD", COLD_POOL);
  const countStripes = () =>
    [DATA_POOL, COLD_POOL].map((pool) => fixture.cluster.namesIn(pool).length);
  return { fixture, alice: fixture.caller(), countStripes };
}

test("stores objects, parts and copies in the pool of their class", async () => {
  const { alice, countStripes } = await start();
  await alice.put("/bucket/a", BODY, COLD);
  const upload = await startOnePartUpload(alice, "/bucket/b", { headers: COLD });
  await alice.post(upload.path, upload.completion);
  expect(countStripes()).toEqual([0, 2]);
  await alice.put("/bucket/c", "", { "x-amz-copy-source": "bucket/a" });
  expect(countStripes()).toEqual([1, 2]);
  expect((await alice.get("/bucket")).all("StorageClass")).toEqual(["COLD", "COLD", "STANDARD"]);
});

test("reads and collects an object after its class is removed", async () => {
  const { fixture, alice, countStripes } = await start();
  await alice.put("/bucket/a", BODY, COLD);
  fixture.classPools.clear();
  expect((await alice.get("/bucket/a")).text).toBe(BODY);
  await alice.delete("/bucket/a");
  await fixture.collectAfter(DAY_MS);
  expect(countStripes()).toEqual([0, 0]);
});

test("deletes the stripes of a rejected upload from the pool of its class", async () => {
  const { fixture, alice, countStripes } = await start();
  const operate = vi.spyOn(fixture.cluster, "operate");
  expect((await alice.put("/bucket/a", BODY, { ...COLD, "if-match": '"a"' })).status).toBe(404);
  expect(operate.mock.calls.map(([{ pool }]) => pool)).toContain(COLD_POOL);
  expect(countStripes()).toEqual([0, 0]);
});

test("accepts only defined classes and Amazon's classes with immediate access", async () => {
  const { alice } = await start();
  const put = async (name: string) =>
    (await alice.put("/bucket/a", "", { "x-amz-storage-class": name })).outcome;
  expect([await put("STANDARD_IA"), await put("GLACIER")]).toEqual([
    "200",
    "400 InvalidStorageClass",
  ]);
});

test("a bucket's default class applies to S3, Swift and policy conditions", async () => {
  const { fixture, alice, countStripes } = await start();
  const { buckets } = fixture.gateway;
  await buckets.setStorageClass(await buckets.get({ tenant: "", name: "bucket" }), "COLD");
  const swift = await logIn(fixture.gateway, "alice");
  await alice.put("/bucket/a", BODY, { "x-amz-storage-class": "STANDARD" });
  await alice.put("/bucket/b", BODY);
  await alice.put("/bucket/c", "", { "x-amz-copy-source": "bucket/a" });
  await startOnePartUpload(alice, "/bucket/d");
  await swift.put("/bucket/e", BODY);
  expect(countStripes()).toEqual([1, 4]);
  const Condition = { StringEquals: { "s3:x-amz-storage-class": "COLD" } };
  const Statement = {
    Effect: "Deny",
    Principal: "*",
    Action: "s3:PutObject",
    Resource: "arn:aws:s3:::bucket/*",
    Condition,
  };
  await alice.put("/bucket?policy", JSON.stringify({ Version: "2012-10-17", Statement }));
  for (const caller of [alice, swift]) expect((await caller.put("/bucket/f")).status).toBe(403);
});
