import { expect, test } from "vitest";
import {
  getAccessSettings,
  getCorsRules,
} from "../../../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../../../gateway/s3/protocol/tagging.ts";
import { readSetting } from "../../../../gateway/store/buckets.ts";
import { startBucket } from "./gateway-fixture.ts";

const NAME = { tenant: "", name: "bucket" };

test("decodes settings once per cached bucket", async () => {
  const fixture = await startBucket();
  const { buckets } = fixture.gateway;
  const bucket = await buckets.get(NAME);
  expect(getAccessSettings(bucket)).toBe(getAccessSettings(bucket));
  expect(getAccessSettings(bucket)).toMatchObject({ name: "bucket", acl: { owner: "alice" } });
  expect([getCorsRules(bucket), readSetting(bucket, "tags", storedTags)]).toEqual([[], undefined]);
  const tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
  await fixture.caller().put("/bucket?tagging", tags);
  const changed = await buckets.get(NAME);
  expect(readSetting(changed, "tags", storedTags)).toEqual([{ key: "k", value: "v" }]);
  expect(readSetting(bucket, "tags", storedTags)).toBeUndefined();
});
