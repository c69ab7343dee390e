import { expect, test } from "vitest";
import type { BucketRecord } from "../../../gateway/store/bucket-record.ts";
import { OwnedBuckets } from "../../../gateway/store/owned-buckets.ts";
import { startFixture } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./fake-cluster.ts";

const OWNER = "alice";
const name = "bucket";
const RECORD = { owner: OWNER, createdMs: 1, versioning: "off", generation: 0 } as const;
const OLD: BucketRecord = { ...RECORD, id: "old" };
const NEW: BucketRecord = { ...RECORD, id: "new" };

function start() {
  const { client } = startFixture().gateway;
  const owned = new OwnedBuckets({ client, pool: INDEX_POOL });
  const rows = async (): Promise<readonly string[]> => {
    const found = [];
    for await (const { id, state } of owned.list(OWNER)) found.push(`${id} ${state}`);
    return found;
  };
  const reconcile = ({ id }: BucketRecord, found: BucketRecord | undefined) =>
    owned.reconcile(OWNER, { name, id }, async () => found);
  return { owned, rows, reconcile };
}

test('an entry in the owner\'s bucket list is marked "unsure" until it is reconciled with the bucket record', async () => {
  const { owned, rows, reconcile } = start();
  expect(await rows()).toEqual([]);
  await owned.markPending(OWNER, name, OLD);
  expect(await rows()).toEqual(["old unsure"]);
  expect(await reconcile(OLD, OLD)).toBe(true);
  expect(await rows()).toEqual(["old there"]);
  expect(await reconcile(OLD, { ...OLD, owner: "bob" })).toBe(false);
  expect(await rows()).toEqual([]);
});

test("a failed creation restores the entry of the existing bucket", async () => {
  const { owned, rows, reconcile } = start();
  await owned.markPending(OWNER, name, NEW);
  expect(await reconcile(NEW, OLD)).toBe(true);
  expect(await rows()).toEqual(["old there"]);
});

test("does not modify an entry that another creation or deletion will reconcile", async () => {
  const { owned, rows, reconcile } = start();
  await owned.markPending(OWNER, name, NEW);
  expect(await reconcile(OLD, undefined)).toBe(false);
  expect(await rows()).toEqual(["new unsure"]);
  expect(await reconcile(NEW, { ...NEW, closing: { sinceMs: 1 } })).toBe(true);
  expect(await rows()).toEqual(["new unsure"]);
});

test("does not list a bucket that is deleted during reconciliation", async () => {
  const { owned, rows, reconcile } = start();
  await owned.markPending(OWNER, name, OLD);
  let found: BucketRecord | undefined = OLD;
  const isOwned = await owned.reconcile(OWNER, { name, id: OLD.id }, async () => {
    const seen = found;
    found = undefined;
    if (seen !== undefined) await reconcile(OLD, undefined);
    return seen;
  });
  expect([isOwned, await rows()]).toEqual([false, []]);
});
