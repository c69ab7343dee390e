import { expect, test } from "vitest";
import {
  bucketsXml,
  checkLocation,
  locationXml,
  readBucketConfiguration,
  readVersioning,
  usageXml,
  versioningXml,
} from "../../../../gateway/s3/protocol/bucket-xml.ts";
import { encodeToken } from "../../../../gateway/s3/protocol/listing-query.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./fixture.ts";

const owner = { id: "u1", displayName: "Ann" };

test("writes ListBuckets with a continuation token, and with no buckets", () => {
  const page = { owner, buckets: [{ name: "abc", createdMs: 0 }], isTruncated: true, prefix: "a" };
  expectXml(
    bucketsXml(page),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner>
       <Buckets>
         <Bucket><Name>abc</Name><CreationDate>1970-01-01T00:00:00.000Z</CreationDate></Bucket>
       </Buckets>
       <Prefix>a</Prefix>
       <ContinuationToken>${encodeToken({ key: "abc", isCommonPrefix: false })}</ContinuationToken>
     </ListAllMyBucketsResult>`,
  );
  expectXml(
    bucketsXml({ owner, buckets: [], isTruncated: false, prefix: undefined }),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner><Buckets></Buckets>
     </ListAllMyBucketsResult>`,
  );
});

test("reports an unlimited quota as -1", () => {
  const usage = { bytes: 5, objects: 2, bucketsMax: 1000, bytesMax: 9, objectsMax: undefined };
  expectXml(
    usageXml(usage),
    `<Usage><Summary>
       <QuotaMaxBytes>9</QuotaMaxBytes><QuotaMaxBuckets>1000</QuotaMaxBuckets>
       <QuotaMaxObjCount>-1</QuotaMaxObjCount>
       <QuotaMaxBytesPerBucket>-1</QuotaMaxBytesPerBucket>
       <QuotaMaxObjCountPerBucket>-1</QuotaMaxObjCountPerBucket>
       <TotalBytes>5</TotalBytes><TotalEntries>2</TotalEntries>
     </Summary></Usage>`,
  );
});

test("parses an optional CreateBucket configuration with a location and tags", () => {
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

test("rejects a directory bucket configuration", () => {
  const body =
    "<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>";
  expect(() => readBucketConfiguration(body)).toThrow(
    expect.objectContaining({ code: "MalformedXML" }),
  );
});

test("validates the location, and reports us-east-1 as empty", () => {
  expect(() => checkLocation(undefined, ["default"])).not.toThrow();
  expect(() => checkLocation("default", ["default"])).not.toThrow();
  expect(() => checkLocation("eu-west-9", ["default"])).toThrow(
    expect.objectContaining({ code: "InvalidLocationConstraint" }),
  );
  expectXml(locationXml("default"), "<LocationConstraint xmlns>default</LocationConstraint>");
  expectXml(locationXml("us-east-1"), "<LocationConstraint xmlns></LocationConstraint>");
});

test("round-trips the versioning status", () => {
  for (const versioning of ["Enabled", "Suspended"] as const) {
    expect(readVersioning(writeXml(versioningXml(versioning)))).toBe(versioning);
  }
  expectXml(versioningXml(undefined), "<VersioningConfiguration xmlns></VersioningConfiguration>");
});

test.each([
  ["", "IllegalVersioningConfigurationException"],
  ["<Status>enabled</Status>", "IllegalVersioningConfigurationException"],
  ["<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>", "NotImplemented"],
  ["<Status>Enabled</Status><Other/>", "MalformedXML"],
])("rejects the versioning configuration %j with %s", (content, code) => {
  const body = `<VersioningConfiguration>${content}</VersioningConfiguration>`;
  expect(() => readVersioning(body)).toThrow(expect.objectContaining({ code }));
});
