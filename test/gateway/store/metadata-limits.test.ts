import { expect, test } from "vitest";
import { NO_COUNTS } from "../../../client/class/bucket-index/index-values.ts";
import { IndexLimits } from "../../../gateway/store/index-limits.ts";
import { taggingOf } from "../replication/replicated-bucket.ts";
import { setQuota, startBucket } from "../s3/handlers/gateway-fixture.ts";

const MIB = 1 << 20;
const TOO_LARGE = { code: "SETTING_TOO_LARGE" };
const REFUSED = "403 QuotaExceeded";
const nameOf = (index: number) => ({ tenant: "", name: `bucket${index}` });

function newBucket(index: number, bytes: number, owner = "alice") {
  const settings = new Map([["lifecycle", new Uint8Array(bytes)] as const]);
  return { ...nameOf(index), owner, settings, bucketsMax: 100 };
}

test("concurrent changes cannot take a user's settings over the limit", async () => {
  const { buckets } = (await startBucket()).gateway;
  const created = [];
  for (let index = 0; index < 10; index++) {
    await buckets.create(newBucket(index, 1));
    created.push(await buckets.get(nameOf(index)));
  }
  const results = await Promise.allSettled(
    created.map((bucket) => buckets.set(bucket, "lifecycle", new Uint8Array(MIB))),
  );
  const refused = results.filter(({ status }) => status === "rejected");
  expect(refused).toMatchObject([{ reason: TOO_LARGE }, { reason: TOO_LARGE }]);
  await expect(buckets.create(newBucket(10, MIB))).rejects.toMatchObject(TOO_LARGE);
  await buckets.create(newBucket(10, MIB, "bob"));
});

test("settings over the limit can be reduced, and are not all cached", async () => {
  const { buckets } = (await startBucket()).gateway;
  const loaded = [];
  for (let index = 0; index < 17; index++) {
    await buckets.create(newBucket(index, MIB), { createdMs: 0, versioning: "off" });
    loaded.push(await buckets.get(nameOf(index)));
  }
  expect(loaded.includes(await buckets.get(nameOf(16)))).toBe(true);
  expect(loaded.includes(await buckets.get(nameOf(0)))).toBe(false);
  const set = async (setting: "lifecycle" | "quota" | "tags", bytes: number) =>
    buckets.set(await buckets.get(nameOf(0)), setting, new Uint8Array(bytes));
  await set("lifecycle", MIB - 1);
  await set("quota", 10);
  await expect(set("tags", 10)).rejects.toMatchObject(TOO_LARGE);
});

test("delete markers fill the index of a user with a quota, who can still delete", async () => {
  const fixture = await startBucket();
  const { buckets } = fixture.gateway;
  const alice = fixture.caller();
  await buckets.setVersioning(await buckets.get({ tenant: "", name: "bucket" }), "enabled");
  await alice.put("/bucket/object", "data", { "x-amz-tagging": "a=b" });
  setQuota(fixture, { bytesMax: 1_024 });
  // Another shard stands in for the first 16 MiB of markers.
  const listShards = buckets.listShardsOf.bind(buckets);
  buckets.listShardsOf = async function* (names) {
    for await (const shard of listShards(names)) {
      const counts = { ...NO_COUNTS, entryBytes: 16 * MIB };
      yield* [shard, { ...shard, header: { ...shard.header, counts } }];
    }
  };
  const markers: string[] = [];
  for (;;) {
    const response = await alice.delete("/bucket/missing");
    if (response.outcome === REFUSED) break;
    expect(markers.push(response.versionId)).toBeLessThan(1_100);
  }
  expect((await alice.put("/bucket/empty", "")).outcome).toBe(REFUSED);
  expect((await alice.post("/bucket/empty?uploads")).outcome).toBe(REFUSED);
  expect((await alice.put("/bucket/object?tagging", taggingOf("longer"))).outcome).toBe(REFUSED);
  expect((await alice.delete("/bucket/object?tagging")).outcome).toBe("204");
  expect((await alice.delete("/bucket/object")).outcome).toBe("204");
  expect((await alice.delete("/bucket/object")).outcome).toBe(REFUSED);
  for (const id of markers) await alice.delete(`/bucket/missing?versionId=${id}`);
  fixture.clock.advance(1_000);
  expect((await alice.put("/bucket/empty", "")).outcome).toBe("200");
}, 120_000);

test("an index stays full while it cannot be read, unless the quota is raised", async () => {
  const { clock } = await startBucket();
  const limits = new IndexLimits(clock);
  let sums = 0;
  async function* listShards() {
    if (++sums > 1) throw new Error("unavailable");
    yield { header: { counts: { ...NO_COUNTS, entryBytes: 17 * MIB } } };
  }
  const admit = (objectsMax: number) =>
    limits.admit({ key: "a", quota: { objectsMax }, listShards });
  for (let count = 0; count < 1_100; count++) await admit(1);
  clock.advance(1_000);
  expect([await admit(1), await admit(64), sums]).toEqual([false, true, 2]);
});
