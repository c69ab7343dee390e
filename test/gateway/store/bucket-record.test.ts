import { expect, test } from "vitest";
import {
  type BucketRecord,
  bucketObjectName,
  isBucketDeleted,
  OwnedBuckets,
  ownerObjectName,
  parseBucketObjectName,
  writeTombstone,
} from "../../../gateway/store/bucket-record.ts";
import { startBucket, startFixture } from "../s3/handlers/gateway-fixture.ts";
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

const OWNER = "alice";
const name = "bucket";
const RECORD = { owner: OWNER, createdMs: 1, versioning: "off", generation: 0 } as const;
const OLD: BucketRecord = { ...RECORD, id: "old" };
const NEW: BucketRecord = { ...RECORD, id: "new" };

function startOwnedBuckets() {
  const { client } = startFixture().gateway;
  const owned = new OwnedBuckets({ client, pool: INDEX_POOL });
  const entries = async (): Promise<readonly string[]> => {
    const found = [];
    for await (const { id, state } of owned.list(OWNER)) found.push(`${id} ${state}`);
    return found;
  };
  const reconcile = ({ id }: BucketRecord, found: BucketRecord | undefined) =>
    owned.reconcile(OWNER, { name, id }, async () => found);
  return { owned, entries, reconcile };
}

test("an owner's entry stays pending until it is reconciled with the bucket record", async () => {
  const { owned, entries, reconcile } = startOwnedBuckets();
  expect(await entries()).toEqual([]);
  await owned.markPending(OWNER, name, OLD);
  expect(await entries()).toEqual(["old pending"]);
  expect(await reconcile(OLD, OLD)).toBe(true);
  expect(await entries()).toEqual(["old confirmed"]);
  expect(await reconcile(OLD, { ...OLD, owner: "bob" })).toBe(false);
  expect(await entries()).toEqual([]);
});

test("a failed creation restores the entry of the existing bucket", async () => {
  const { owned, entries, reconcile } = startOwnedBuckets();
  await owned.markPending(OWNER, name, NEW);
  expect(await reconcile(NEW, OLD)).toBe(true);
  expect(await entries()).toEqual(["old confirmed"]);
});

test("does not modify an entry that another creation or deletion will reconcile", async () => {
  const { owned, entries, reconcile } = startOwnedBuckets();
  await owned.markPending(OWNER, name, NEW);
  expect(await reconcile(OLD, undefined)).toBe(false);
  expect(await entries()).toEqual(["new pending"]);
  expect(await reconcile(NEW, { ...NEW, closing: { startedAtMs: 1 } })).toBe(true);
  expect(await entries()).toEqual(["new pending"]);
});

test("does not list a bucket that is deleted during reconciliation", async () => {
  const { owned, entries, reconcile } = startOwnedBuckets();
  await owned.markPending(OWNER, name, OLD);
  let found: BucketRecord | undefined = OLD;
  const isOwned = await owned.reconcile(OWNER, { name, id: OLD.id }, async () => {
    const record = found;
    found = undefined;
    if (record !== undefined) await reconcile(OLD, undefined);
    return record;
  });
  expect([isOwned, await entries()]).toEqual([false, []]);
});

test("enforces the owner's bucket limit", async () => {
  const fixture = startFixture();
  const settings = new Map([["acl", new Uint8Array(1)]] as const);
  const create = (name: string, bucketsMax: number) =>
    fixture.gateway.buckets.create({ tenant: "", name, owner: "alice", settings, bucketsMax });
  await create("one", 2);
  await create("two", 2);
  await expect(create("three", 2)).rejects.toMatchObject({ code: "TOO_MANY_BUCKETS" });
  // An existing bucket does not count against the limit twice.
  await expect(create("two", 2)).rejects.toMatchObject({ code: "BUCKET_ALREADY_OWNED" });
});
