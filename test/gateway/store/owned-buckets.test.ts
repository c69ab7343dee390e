import { expect, test } from "vitest";
import type { BucketRecord } from "../../../gateway/store/bucket-record.ts";
import { OwnedBuckets } from "../../../gateway/store/owned-buckets.ts";
import { startWorld } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./toy-cluster.ts";

const OWNER = "alice";
const name = "bucket";
const ABOUT = { owner: OWNER, createdMs: 1, versioning: "off", generation: 0 } as const;
const OLD: BucketRecord = { ...ABOUT, id: "old" };
const NEW: BucketRecord = { ...ABOUT, id: "new" };

function start() {
  const { client } = startWorld().gateway;
  const owned = new OwnedBuckets({ client, pool: INDEX_POOL });
  const rows = async (): Promise<readonly string[]> => {
    const found = [];
    for await (const { id, state } of owned.rows(OWNER)) found.push(`${id} ${state}`);
    return found;
  };
  const settle = ({ id }: BucketRecord, found: BucketRecord | undefined) =>
    owned.settle(OWNER, { name, id }, async () => found);
  return { owned, rows, settle };
}

test("a row is unsure until the bucket says whether it is there", async () => {
  const { owned, rows, settle } = start();
  expect(await rows()).toEqual([]);
  await owned.doubt(OWNER, name, OLD);
  expect(await rows()).toEqual(["old unsure"]);
  expect(await settle(OLD, OLD)).toBe(true);
  expect(await rows()).toEqual(["old there"]);
  expect(await settle(OLD, { ...OLD, owner: "bob" })).toBe(false);
  expect(await rows()).toEqual([]);
});

test("whoever wanted to make a bucket that is there leaves the row of that one", async () => {
  const { owned, rows, settle } = start();
  await owned.doubt(OWNER, name, NEW);
  expect(await settle(NEW, OLD)).toBe(true);
  expect(await rows()).toEqual(["old there"]);
});

test("a row stays that somebody else looks after", async () => {
  const { owned, rows, settle } = start();
  await owned.doubt(OWNER, name, NEW);
  expect(await settle(OLD, undefined)).toBe(false);
  expect(await rows()).toEqual(["new unsure"]);
  expect(await settle(NEW, { ...NEW, closing: { sinceMs: 1 } })).toBe(true);
  expect(await rows()).toEqual(["new unsure"]);
});

test("a bucket that is deleted while its row is settled is not on the list", async () => {
  const { owned, rows, settle } = start();
  await owned.doubt(OWNER, name, OLD);
  let found: BucketRecord | undefined = OLD;
  const isOwned = await owned.settle(OWNER, { name, id: OLD.id }, async () => {
    const seen = found;
    found = undefined;
    if (seen !== undefined) await settle(OLD, undefined);
    return seen;
  });
  expect([isOwned, await rows()]).toEqual([false, []]);
});
