import { expect, test } from "vitest";
import { isGone, markGone } from "../../../gateway/store/gone-bucket.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./toy-cluster.ts";

test("a bucket is gone when its record is, and not when somebody was about to remove it", async () => {
  const world = await startBucket();
  const { gateway } = world;
  const place = { client: gateway.client, pool: INDEX_POOL };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  expect(await isGone(place, bucket.id)).toBe(false);
  await markGone(place, bucket);
  expect(await isGone(place, bucket.id)).toBe(false);
  await gateway.buckets.remove(bucket);
  expect(await isGone(place, bucket.id)).toBe(true);
  await world.caller().put("/bucket");
  expect(await isGone(place, bucket.id)).toBe(true);
});
