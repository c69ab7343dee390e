import { expect, test } from "vitest";
import { allBuckets, pageOfBuckets } from "../../../gateway/store/all-buckets.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./toy-cluster.ts";

test("buckets are found whoever has them, and nothing else is", async () => {
  const world = await startBucket("a key");
  await world.caller("bob").put("/another");
  await world.caller("carol").put("/bucket");
  const listing = { client: world.gateway.client, pool: INDEX_POOL };
  const found: string[] = [];
  for await (const { tenant, name } of allBuckets(listing)) found.push(`${tenant}/${name}`);
  expect(found.toSorted()).toEqual(["/another", "/bucket", "acme/bucket"]);
  expect((await pageOfBuckets(listing)).cursor).toBeUndefined();
});
