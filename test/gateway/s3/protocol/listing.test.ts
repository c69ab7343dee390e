import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { writeXml } from "../../../../client/s3/protocol/xml-writer.ts";
import {
  encodeToken,
  readBucketsQuery,
  readObjectsQuery,
  readPartsQuery,
  readUploadsQuery,
  readVersionsQuery,
} from "../../../../gateway/s3/protocol/listing-query.ts";
import {
  type ListedObject,
  objectsXml,
  partsXml,
  uploadsXml,
  versionsXml,
} from "../../../../gateway/s3/protocol/listing-xml.ts";
import { readQuery } from "../../../../gateway/s3/protocol/request.ts";
import { anyText, expectXml, withCode } from "./fixture.ts";

const owner = { id: "u1", displayName: "Ann" };
const OBJECT: ListedObject = {
  key: "a+ b",
  modifiedAtMs: 0,
  etag: "abc",
  size: 3,
  storageClass: "STANDARD",
  owner,
};
const OWNER = "<Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner>";
const MODIFIED = "<LastModified>1970-01-01T00:00:00.000Z</LastModified>";

describe("ListObjects", () => {
  const next = { key: "quux ab/", isCommonPrefix: true };
  const page = { entries: [OBJECT], commonPrefixes: ["foo/", next.key], next };

  const emptyPage = { entries: [], commonPrefixes: [], next: undefined };

  test("writes version 1", () => {
    const query = readObjectsQuery(readQuery("delimiter=/&max-keys=3&marker=A"));
    expectXml(
      objectsXml("abc", query, page),
      `<ListBucketResult xmlns>
         <Name>abc</Name><Prefix></Prefix><Marker>A</Marker><NextMarker>quux ab/</NextMarker>
         <MaxKeys>3</MaxKeys><Delimiter>/</Delimiter><IsTruncated>true</IsTruncated>
         <Contents>
           <Key>a+ b</Key>${MODIFIED}<ETag>&quot;abc&quot;</ETag><Size>3</Size>${OWNER}
           <StorageClass>STANDARD</StorageClass>
         </Contents>
         <CommonPrefixes><Prefix>foo/</Prefix></CommonPrefixes>
         <CommonPrefixes><Prefix>quux ab/</Prefix></CommonPrefixes>
       </ListBucketResult>`,
    );
  });

  test("writes version 2 with URL encoding", () => {
    const token = encodeToken({ key: "A", isCommonPrefix: false });
    const query = readObjectsQuery(
      readQuery(
        `list-type=2&delimiter=/&encoding-type=url&start-after=%0a&continuation-token=${token}`,
      ),
    );
    const checksum = { algorithm: "CRC32", type: "FULL_OBJECT" } as const;
    expectXml(
      objectsXml("abc", query, { ...page, entries: [{ ...OBJECT, checksum }] }),
      `<ListBucketResult xmlns>
         <Name>abc</Name><Prefix></Prefix><ContinuationToken>${token}</ContinuationToken>
         <NextContinuationToken>${encodeToken(next)}</NextContinuationToken>
         <StartAfter>%0A</StartAfter><KeyCount>3</KeyCount><MaxKeys>1000</MaxKeys>
         <Delimiter>/</Delimiter><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>
         <Contents>
           <Key>a%2B%20b</Key>${MODIFIED}<ETag>&quot;abc&quot;</ETag>
           <ChecksumAlgorithm>CRC32</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType>
           <Size>3</Size><StorageClass>STANDARD</StorageClass>
         </Contents>
         <CommonPrefixes><Prefix>foo/</Prefix></CommonPrefixes>
         <CommonPrefixes><Prefix>quux%20ab/</Prefix></CommonPrefixes>
       </ListBucketResult>`,
    );
  });

  test("URL-encodes the prefix only in version 2", () => {
    const listing = (version: number) => {
      const query = readQuery(`list-type=${version}&encoding-type=url&prefix=%0a&delimiter=%0a`);
      return writeXml(objectsXml("abc", readObjectsQuery(query), emptyPage));
    };
    expect(listing(1)).toMatch(/<Prefix>\n<\/Prefix>.*<Delimiter>%0A<\/Delimiter>/);
    expect(listing(2)).toMatch(/<Prefix>%0A<\/Prefix>.*<Delimiter>%0A<\/Delimiter>/);
  });

  test("echoes an empty marker but not an empty delimiter", () => {
    const listing = (query: string) =>
      writeXml(objectsXml("abc", readObjectsQuery(readQuery(query)), emptyPage));
    const second = listing("list-type=2&continuation-token=&delimiter=");
    expect(second).toContain("<ContinuationToken></ContinuationToken>");
    expect(second).not.toMatch(/Delimiter|StartAfter|NextContinuationToken/);
    expect(listing("")).toContain("<Marker></Marker>");
  });
});

test("ListObjectVersions interleaves versions and delete markers", () => {
  const query = readVersionsQuery(readQuery("prefix=a"));
  const entries = [
    { ...OBJECT, isDeleteMarker: true, versionId: "2", isLatest: true },
    { ...OBJECT, isDeleteMarker: false, versionId: "null", isLatest: false },
  ] as const;
  const next = { key: "a+ b", isCommonPrefix: false, versionId: "null" };
  expectXml(
    versionsXml("abc", query, { entries, commonPrefixes: [], next }),
    `<ListVersionsResult xmlns>
       <Name>abc</Name><Prefix>a</Prefix><KeyMarker></KeyMarker><VersionIdMarker></VersionIdMarker>
       <NextKeyMarker>a+ b</NextKeyMarker><NextVersionIdMarker>null</NextVersionIdMarker>
       <MaxKeys>1000</MaxKeys><IsTruncated>true</IsTruncated>
       <DeleteMarker>
         <Key>a+ b</Key><VersionId>2</VersionId><IsLatest>true</IsLatest>${MODIFIED}${OWNER}
       </DeleteMarker>
       <Version>
         <Key>a+ b</Key><VersionId>null</VersionId><IsLatest>false</IsLatest>${MODIFIED}
         <ETag>&quot;abc&quot;</ETag><Size>3</Size>${OWNER}<StorageClass>STANDARD</StorageClass>
       </Version>
     </ListVersionsResult>`,
  );
});

const UPLOAD = {
  key: "a+ b",
  uploadId: "u",
  initiator: { id: "u2", displayName: "Bob" },
  owner,
  storageClass: "STANDARD",
  initiatedAtMs: 0,
};
const INITIATOR = "<Initiator><ID>u2</ID><DisplayName>Bob</DisplayName></Initiator>";

test("writes ListMultipartUploads", () => {
  const query = readUploadsQuery(readQuery("delimiter=/&encoding-type=url&max-uploads=9999"));
  expectXml(
    uploadsXml("abc", query, { entries: [UPLOAD], commonPrefixes: ["b/"], next: undefined }),
    `<ListMultipartUploadsResult xmlns>
       <Bucket>abc</Bucket><KeyMarker></KeyMarker><UploadIdMarker></UploadIdMarker>
       <NextKeyMarker></NextKeyMarker><NextUploadIdMarker></NextUploadIdMarker>
       <Delimiter>/</Delimiter><Prefix></Prefix><MaxUploads>1000</MaxUploads>
       <EncodingType>url</EncodingType><IsTruncated>false</IsTruncated>
       <Upload>
         <Key>a%2B%20b</Key><UploadId>u</UploadId>${INITIATOR}${OWNER}
         <StorageClass>STANDARD</StorageClass><Initiated>1970-01-01T00:00:00.000Z</Initiated>
       </Upload>
       <CommonPrefixes><Prefix>b/</Prefix></CommonPrefixes>
     </ListMultipartUploadsResult>`,
  );
});

test("writes ListParts", () => {
  const checksum = { algorithm: "SHA1", value: "x=" } as const;
  const part = { number: 2, modifiedAtMs: 0, etag: "abc", size: 3, checksum };
  const query = readPartsQuery(readQuery("max-parts=1&part-number-marker=1"));
  const upload = { ...UPLOAD, checksum: { algorithm: "SHA1", type: "COMPOSITE" } } as const;
  expectXml(
    partsXml("abc", upload, query, { parts: [part], isTruncated: true }),
    `<ListPartsResult xmlns>
       <Bucket>abc</Bucket><Key>a+ b</Key><UploadId>u</UploadId>${INITIATOR}${OWNER}
       <StorageClass>STANDARD</StorageClass>
       <ChecksumAlgorithm>SHA1</ChecksumAlgorithm><ChecksumType>COMPOSITE</ChecksumType>
       <PartNumberMarker>1</PartNumberMarker><NextPartNumberMarker>2</NextPartNumberMarker>
       <MaxParts>1</MaxParts><IsTruncated>true</IsTruncated>
       <Part>
         <PartNumber>2</PartNumber>${MODIFIED}<ETag>&quot;abc&quot;</ETag><Size>3</Size>
         <ChecksumSHA1>x=</ChecksumSHA1>
       </Part>
     </ListPartsResult>`,
  );
});

const objects = (query: string) => readObjectsQuery(readQuery(query));

test("applies defaults to an empty query", () => {
  expect(objects("")).toEqual({
    version: 1,
    prefix: "",
    delimiter: "",
    max: 1000,
    limit: 1000,
    isUrlEncoded: false,
    withOwner: true,
    start: undefined,
    token: undefined,
    after: undefined,
  });
});

test.each([
  ["", 1000, 1000],
  ["max-keys=", 1000, 1000],
  ["max-keys=0", 0, 0],
  ["max-keys=2", 2, 2],
  ["max-keys=5000", 5000, 1000],
])("%j is echoed as %i and limited to %i", (query, max, limit) => {
  expect(objects(query)).toMatchObject({ max, limit });
});

test("version 2 returns owners only with fetch-owner", () => {
  expect(objects("list-type=2").withOwner).toBe(false);
  expect(objects("list-type=2&fetch-owner=true").withOwner).toBe(true);
});

describe("a listing resumes", () => {
  test.each([
    ["marker=", undefined],
    ["marker=a/b", { key: "a/b", isCommonPrefix: false }],
    ["marker=a/b&delimiter=/", { key: "a/", isCommonPrefix: true }],
    ["marker=a/&delimiter=/", { key: "a/", isCommonPrefix: true }],
    ["marker=a/b&delimiter=/&prefix=a/", { key: "a/b", isCommonPrefix: false }],
    ["marker=a/b/c&delimiter=/&prefix=a/", { key: "a/b/", isCommonPrefix: true }],
    ["marker=b/c&delimiter=/&prefix=a/", { key: "b/c", isCommonPrefix: false }],
    ["list-type=2&start-after=bar", { key: "bar", isCommonPrefix: false }],
    ["list-type=2&continuation-token=&start-after=bar", { key: "bar", isCommonPrefix: false }],
  ])("at %s: %j", (query, after) => {
    expect(objects(query).after).toEqual(after);
  });

  test("at the continuation token, which overrides start-after", async () => {
    await fc.assert(
      fc.property(anyText, fc.boolean(), (key, isCommonPrefix) => {
        const token = encodeToken({ key, isCommonPrefix });
        expect(token).toMatch(/^[\w-]+$/);
        const query = `list-type=2&start-after=zzz&continuation-token=${token}`;
        expect(objects(query).after).toEqual({ key, isCommonPrefix });
      }),
    );
  });

  test("within the versions or uploads of one key", () => {
    const versions = readVersionsQuery(readQuery("key-marker=a&version-id-marker=1"));
    expect(versions.after).toEqual({ key: "a", isCommonPrefix: false, versionId: "1" });
    const uploads = readUploadsQuery(readQuery("key-marker=a/b&upload-id-marker=1&delimiter=/"));
    expect(uploads.after).toEqual({ key: "a/", isCommonPrefix: true, uploadId: undefined });
    expect(readUploadsQuery(readQuery("upload-id-marker=1")).after).toBeUndefined();
  });

  test("after a part number or bucket", () => {
    const parts = readPartsQuery(readQuery("max-parts=2&part-number-marker=3"));
    expect(parts).toEqual({ max: 2, limit: 2, after: 3 });
    const token = encodeToken({ key: "abc", isCommonPrefix: false });
    const buckets = readBucketsQuery(readQuery(`max-buckets=1&continuation-token=${token}`));
    expect(buckets).toEqual({ prefix: undefined, limit: 1, after: "abc" });
  });
});

test.each([
  "max-keys=blah",
  "max-keys=-1",
  "max-keys=1.5",
  "max-keys=2147483648",
  "encoding-type=base64",
  "allow-unordered=true&delimiter=/",
  "start-after=a",
  "continuation-token=a",
  "list-type=2&marker=a",
  "list-type=2&continuation-token=bar",
  "list-type=2&continuation-token=a2F%3D",
])("rejects %s", (query) => {
  expect(() => objects(query)).toThrow(withCode("InvalidArgument"));
});

test("rejects a version marker without a key, max-buckets=0 and long parameters", () => {
  const invalid = withCode("InvalidArgument");
  expect(() => readVersionsQuery(readQuery("version-id-marker=1"))).toThrow(invalid);
  expect(() => readBucketsQuery(readQuery("max-buckets=0"))).toThrow(invalid);
  const long = "a".repeat(1025);
  for (const name of ["prefix", "delimiter", "marker"]) {
    expect(() => objects(`${name}=${long}`)).toThrow(withCode("KeyTooLongError"));
  }
});
