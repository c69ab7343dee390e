import { expect, test } from "vitest";
import {
  checkLocation,
  locationXml,
  readBucketConfiguration,
} from "../../../../gateway/s3/protocol/bucket-location.ts";
import { expectXml } from "./expect-xml.ts";

test("a bucket may be asked for with a location and tags, or without a word", () => {
  expect(readBucketConfiguration("")).toEqual({ location: undefined, tags: [] });
  const body = `<CreateBucketConfiguration>
    <LocationConstraint>default</LocationConstraint>
    <Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>
  </CreateBucketConfiguration>`;
  expect(readBucketConfiguration(body)).toEqual({
    location: "default",
    tags: [{ key: "a", value: "b" }],
  });
});

test("what makes it another kind of bucket is refused", () => {
  const body =
    "<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>";
  expect(() => readBucketConfiguration(body)).toThrow(
    expect.objectContaining({ code: "MalformedXML" }),
  );
});

test("a location is one of ours, and the oldest region has no name", () => {
  expect(() => checkLocation(undefined, ["default"])).not.toThrow();
  expect(() => checkLocation("default", ["default"])).not.toThrow();
  expect(() => checkLocation("eu-west-9", ["default"])).toThrow(
    expect.objectContaining({ code: "InvalidLocationConstraint" }),
  );
  expectXml(locationXml("default"), "<LocationConstraint xmlns>default</LocationConstraint>");
  expectXml(locationXml("us-east-1"), "<LocationConstraint xmlns></LocationConstraint>");
});
