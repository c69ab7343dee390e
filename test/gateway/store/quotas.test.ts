import { expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import {
  type Quota,
  storedQuota,
  storedSwiftSettings,
} from "../../../gateway/store/bucket-quota.ts";
import { Quotas } from "../../../gateway/store/quotas.ts";
import type { User } from "../../../gateway/users/user.ts";
import { setQuota, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "./fake-cluster.ts";

const EXCEEDED = { code: "QUOTA_EXCEEDED" };

test("adds this gateway's writes to the cached usage until the cache expires", async () => {
  const fixture = await startBucket("four");
  const quotas = new Quotas(fixture.gateway.buckets, fixture.clock);
  const alice = { id: "alice", quota: { bytesMax: 10, objectsMax: 3 } };
  const write = (user: Pick<User, "id" | "quota">, bytes: number) =>
    quotas.withReservation(
      () => user,
      1,
      (reserve) => reserve(bytes),
    );
  expect(await fixture.gateway.buckets.totalUsage("alice")).toMatchObject({ objects: 1, bytes: 4 });
  await expect(write(alice, 7)).rejects.toMatchObject(EXCEEDED);
  await write(alice, 6);
  await expect(write(alice, 1)).rejects.toMatchObject(EXCEEDED);
  await write(alice, 0);
  await expect(write(alice, 0)).rejects.toMatchObject(EXCEEDED);
  fixture.clock.advance(5_000);
  await write(alice, 6);
  await write({ ...alice, quota: {} }, Number.MAX_SAFE_INTEGER);
});

test("a bucket that is deleted while usage is being summed counts as empty", async () => {
  const fixture = await startBucket("four");
  const alice = fixture.caller();
  await alice.put("/bucket2");
  const { buckets, client } = fixture.startGateway();
  client.before("header", async () => {
    await alice.delete("/bucket2");
    await fixture.collect();
  });
  expect(await buckets.totalUsage("alice")).toMatchObject({ objects: 1, bytes: 4, buckets: 1 });
});

test("enforces the quota from the last known usage while a shard is unavailable", async () => {
  const { gateway, clock } = await startBucket("four");
  const quotas = new Quotas(gateway.buckets, clock);
  const alice = { id: "alice", quota: { bytesMax: 10 } };
  const writeLater = () => {
    clock.advance(5_000);
    return quotas.withReservation(
      () => alice,
      1,
      (reserve) => reserve(2),
    );
  };
  await writeLater();
  vi.spyOn(gateway.buckets, "totalUsage")
    .mockRejectedValueOnce(new ClusterError("TIMEOUT", "the PG is not active"))
    .mockReturnValue(new Promise(() => {}));
  await writeLater();
  await writeLater();
  await expect(writeLater()).rejects.toMatchObject(EXCEEDED);
});

const NAME = { tenant: "", name: "bucket" };
const REFUSED = "403 QuotaExceeded";

async function startWithQuota(quota: Quota) {
  const fixture = await startBucket();
  const { buckets } = fixture.gateway;
  await buckets.set(await buckets.get(NAME), "quota", encode(storedQuota, quota));
  return { fixture, buckets, alice: fixture.caller() };
}

test("a bucket's quota limits concurrent writes to that bucket, in addition to the owner's", async () => {
  const { fixture, alice } = await startWithQuota({ bytesMax: 10 });
  setQuota(fixture, { bytesMax: 12 });
  const writes = await Promise.all(
    ["a", "b", "c"].map((key) => alice.put(`/bucket/${key}`, "four")),
  );
  expect(writes.map(({ outcome }) => outcome).sort()).toEqual(["200", "200", REFUSED]);
  await alice.put("/other");
  expect((await alice.put("/other/a", "four")).outcome).toBe("200");
  expect((await alice.put("/bucket/d", "1")).outcome).toBe(REFUSED);
});

test.each([
  ["5", 5],
  ["50", 10],
])(
  "with a bucket quota of 10 and a container quota of %s, S3 can store %i bytes",
  async (text, limit) => {
    const { buckets, alice } = await startWithQuota({ bytesMax: 10 });
    const settings = new Map([["x-container-meta-quota-bytes", text]]);
    await buckets.set(await buckets.get(NAME), "swift", encode(storedSwiftSettings, settings));
    expect((await alice.put("/bucket/a", Buffer.alloc(limit + 1))).outcome).toBe(REFUSED);
    expect((await alice.put("/bucket/a", Buffer.alloc(limit))).outcome).toBe("200");
  },
);

test.each([{ objectsMax: 1 }, { bytesMax: 1_024 }])(
  "an open upload counts towards the quota %o until it ends",
  async (quota) => {
    const { fixture, alice, buckets } = await startWithQuota(quota);
    const headers = { "content-disposition": "x".repeat(600) };
    const aborted = await startOnePartUpload(alice, "/bucket/a", { headers });
    for (const caller of [alice, fixture.newGatewayCaller()]) {
      expect((await caller.post("/bucket/b?uploads", "", headers)).outcome).toBe(REFUSED);
    }
    await alice.delete(aborted.path);
    fixture.clock.advance(5_000);
    const { path, completion } = await startOnePartUpload(alice, "/bucket/b", { headers });
    expect((await alice.post(path, completion)).outcome).toBe("200");
    expect(await buckets.usage(await buckets.get(NAME))).toMatchObject({ objects: 1, bytes: 4 });
  },
);

test.each([
  ["400 BadDigest", { "content-md5": Buffer.alloc(16).toString("base64") }],
  ["412 PreconditionFailed", { "if-none-match": "*" }],
])("a write that is rejected with %s leaves no stripes", async (outcome, headers) => {
  const fixture = await startBucket("key");
  const response = await fixture.caller().put("/bucket/key", Buffer.alloc(5 << 20), headers);
  expect([response.outcome, fixture.cluster.namesIn(DATA_POOL)]).toEqual([outcome, []]);
});

test("a write that fails after its commit keeps its stripes", async () => {
  const fixture = await startBucket();
  const { buckets } = fixture.gateway;
  const mutate = buckets.mutate.bind(buckets);
  vi.spyOn(buckets, "mutate").mockImplementationOnce(async (...args) => {
    await mutate(...args);
    throw new Error("the response was lost");
  });
  expect((await fixture.caller().put("/bucket/key", Buffer.alloc(100_000))).status).toBe(500);
  expect((await fixture.caller().get("/bucket/key")).bytes).toHaveLength(100_000);
});

test("refuses to store more than 8 KiB of headers", async () => {
  const alice = (await startBucket()).caller();
  const headers = { "content-disposition": "x".repeat(8_192) };
  expect((await alice.put("/bucket/a", "", headers)).outcome).toBe("400 MetadataTooLarge");
  expect((await alice.post("/bucket/a?uploads", "", headers)).outcome).toBe("400 MetadataTooLarge");
});

test("a worker reserves in its primary, but only if there is a quota", async () => {
  const { gateway, clock } = await startBucket();
  const worker = new Quotas(gateway.buckets, clock, gateway.quotas.accounts);
  const open = vi.spyOn(gateway.quotas.accounts, "openReservation");
  const write = (quotas: Quotas, quota: Quota) =>
    quotas.withReservation(
      () => ({ id: "alice", quota }),
      1,
      (reserve) => reserve(10),
    );
  await write(worker, {});
  expect(open).not.toHaveBeenCalled();
  await write(worker, { bytesMax: 10 });
  await expect(write(gateway.quotas, { bytesMax: 10 })).rejects.toMatchObject(EXCEEDED);
});

test("a write counts once in a Swift account and once for its user", async () => {
  const { quotas } = (await startBucket()).gateway;
  const alice = { id: "alice", quota: { bytesMax: 10 } };
  const writing = quotas.withAccountReservation(alice, async (reserveInAccount) => {
    await reserveInAccount(10);
    await quotas.withReservation(
      () => alice,
      1,
      (reserve) => reserve(10),
    );
  });
  await expect(writing).resolves.toBeUndefined();
});
