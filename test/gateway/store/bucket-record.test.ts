import { expect, test } from "vitest";
import {
  bucketObjectName,
  isBucketDeleted,
  listAllBuckets,
  listBucketPage,
  ownerObjectName,
  parseBucketObjectName,
  writeTombstone,
} from "../../../gateway/store/bucket-record.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./fake-cluster.ts";

test("round-trips bucket object names, and rejects other objects", () => {
  for (const name of [
    { tenant: "", name: "bucket" },
    { tenant: "", name: "my.bucket" },
    { tenant: "acme", name: "my.bucket" },
  ]) {
    expect(parseBucketObjectName(bucketObjectName(name))).toEqual(name);
  }
  for (const object of [ownerObjectName("alice"), "gone.g.1", "index.g.1.0", "bucket."]) {
    expect(parseBucketObjectName(object)).toBeUndefined();
  }
});

test("lists the buckets of all users and tenants, and no other objects", async () => {
  const fixture = await startBucket("a key");
  await fixture.caller("bob").put("/another");
  await fixture.caller("carol").put("/bucket");
  const listing = { client: fixture.gateway.client, pool: INDEX_POOL };
  const found: string[] = [];
  for await (const { tenant, name } of listAllBuckets(listing)) found.push(`${tenant}/${name}`);
  expect(found.toSorted()).toEqual(["/another", "/bucket", "acme/bucket"]);
  expect((await listBucketPage(listing)).cursor).toBeUndefined();
});

test("a bucket counts as deleted when its record is gone, and not when the tombstone is written", async () => {
  const fixture = await startBucket();
  const { gateway } = fixture;
  const index = { client: gateway.client, pool: INDEX_POOL };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  expect(await isBucketDeleted(index, bucket.id)).toBe(false);
  await writeTombstone(index, bucket);
  expect(await isBucketDeleted(index, bucket.id)).toBe(false);
  await gateway.buckets.remove(bucket);
  expect(await isBucketDeleted(index, bucket.id)).toBe(true);
  await fixture.caller().put("/bucket");
  expect(await isBucketDeleted(index, bucket.id)).toBe(true);
});
