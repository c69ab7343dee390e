import { describe, expect, test } from "vitest";
import {
  encodeToken,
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
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./fixture.ts";

const owner = { id: "u1", displayName: "Ann" };
const OBJECT: ListedObject = {
  key: "a+ b",
  modifiedMs: 0,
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
    const nothing = { entries: [], commonPrefixes: [], next: undefined };
    const listing = (version: number) => {
      const query = readQuery(`list-type=${version}&encoding-type=url&prefix=%0a&delimiter=%0a`);
      return writeXml(objectsXml("abc", readObjectsQuery(query), nothing));
    };
    expect(listing(1)).toMatch(/<Prefix>\n<\/Prefix>.*<Delimiter>%0A<\/Delimiter>/);
    expect(listing(2)).toMatch(/<Prefix>%0A<\/Prefix>.*<Delimiter>%0A<\/Delimiter>/);
  });

  test("echoes an empty marker but not an empty delimiter", () => {
    const nothing = { entries: [], commonPrefixes: [], next: undefined };
    const listing = (query: string) =>
      writeXml(objectsXml("abc", readObjectsQuery(readQuery(query)), nothing));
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
  initiatedMs: 0,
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
  const part = { number: 2, modifiedMs: 0, etag: "abc", size: 3, checksum };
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
