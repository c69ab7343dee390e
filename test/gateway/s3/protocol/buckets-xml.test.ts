import { test } from "vitest";
import { bucketsXml, usageXml } from "../../../../gateway/s3/protocol/buckets-xml.ts";
import { tokenOf } from "../../../../gateway/s3/protocol/listing-query.ts";
import { expectXml } from "./expect-xml.ts";

const owner = { id: "u1", displayName: "Ann" };

test("a page of buckets ends with where to go on, a list without any is there all the same", () => {
  const page = { owner, buckets: [{ name: "abc", createdMs: 0 }], isTruncated: true, prefix: "a" };
  expectXml(
    bucketsXml(page),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner>
       <Buckets>
         <Bucket><Name>abc</Name><CreationDate>1970-01-01T00:00:00.000Z</CreationDate></Bucket>
       </Buckets>
       <Prefix>a</Prefix>
       <ContinuationToken>${tokenOf({ key: "abc", isGroup: false })}</ContinuationToken>
     </ListAllMyBucketsResult>`,
  );
  expectXml(
    bucketsXml({ owner, buckets: [], isTruncated: false, prefix: undefined }),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner><Buckets></Buckets>
     </ListAllMyBucketsResult>`,
  );
});

test("no limit is -1", () => {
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
