import { expect, test } from "vitest";
import {
  corsOf,
  factsOf,
  setting,
  storedTags,
} from "../../../../gateway/s3/handlers/bucket-facts.ts";
import { startBucket } from "./gateway-fixture.ts";

const NAME = { tenant: "", name: "bucket" };

test("settings are read once for as long as a bucket is known", async () => {
  const world = await startBucket();
  const { buckets } = world.gateway;
  const bucket = await buckets.get(NAME);
  expect(factsOf(bucket)).toBe(factsOf(bucket));
  expect(factsOf(bucket)).toMatchObject({ name: "bucket", acl: { owner: "alice" } });
  expect([corsOf(bucket), setting(bucket, "tags", storedTags)]).toEqual([[], undefined]);
  const tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
  await world.caller().put("/bucket?tagging", tags);
  const changed = await buckets.get(NAME);
  expect(setting(changed, "tags", storedTags)).toEqual([{ key: "k", value: "v" }]);
  expect(setting(bucket, "tags", storedTags)).toBeUndefined();
});
