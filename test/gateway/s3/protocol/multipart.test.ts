import { expect, test } from "vitest";
import {
  checksumXml,
  completedXml,
  copiedXml,
  initiatedXml,
  postedXml,
  readChecksums,
  readCompletedParts,
  readPartNumber,
} from "../../../../gateway/s3/protocol/multipart.ts";
import { readQuery } from "../../../../gateway/s3/protocol/request.ts";
import { readXml } from "../../../../gateway/s3/xml/xml-reader.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./fixture.ts";

const bodyOf = (parts: string) =>
  `<CompleteMultipartUpload xmlns="x">${parts}</CompleteMultipartUpload>`;
const part = (number: number | string) =>
  `<Part><PartNumber>${number}</PartNumber><ETag>"a"</ETag></Part>`;

test("parses the part list of CompleteMultipartUpload", () => {
  const body = bodyOf(`
    <Part><ETag>&quot;abc&quot;</ETag><PartNumber>1</PartNumber></Part>
    <Part>
      <PartNumber>10000</PartNumber><ETag>def</ETag><ChecksumSHA256>eA==</ChecksumSHA256>
    </Part>`);
  expect(readCompletedParts(body)).toEqual([
    { number: 1, etag: "abc", checksums: [] },
    { number: 10_000, etag: "def", checksums: [{ algorithm: "SHA256", value: "eA==" }] },
  ]);
});

test("parses a list of 10,000 parts", () => {
  const parts = Array.from({ length: 10_000 }, (_, index) => part(index + 1));
  expect(readCompletedParts(bodyOf(parts.join("")))).toHaveLength(10_000);
});

test.each([
  ["", "MalformedXML"],
  [bodyOf(""), "MalformedXML"],
  [bodyOf(part(0)), "MalformedXML"],
  [bodyOf(part(10_001)), "MalformedXML"],
  [bodyOf(part("x")), "MalformedXML"],
  [bodyOf("<Part><PartNumber>1</PartNumber></Part>"), "MalformedXML"],
  [bodyOf(part(2) + part(1)), "InvalidPartOrder"],
])("rejects %s with %s", (body, code) => {
  expect(() => readCompletedParts(body)).toThrow(expect.objectContaining({ code }));
});

test("writes the initiate, complete, POST and copy responses", () => {
  const object = { location: "http://s3.test/abc/a%3E", bucket: "abc", key: "a>", etag: "def-2" };
  const checksum = { algorithm: "CRC32", value: "x==", type: "COMPOSITE" } as const;
  expectXml(
    initiatedXml({ bucket: "abc", key: "a>", uploadId: "u" }),
    `<InitiateMultipartUploadResult xmlns>
       <Bucket>abc</Bucket><Key>a&gt;</Key><UploadId>u</UploadId>
     </InitiateMultipartUploadResult>`,
  );
  expectXml(
    completedXml({ ...object, checksum }),
    `<CompleteMultipartUploadResult xmlns>
       <Location>http://s3.test/abc/a%3E</Location><Bucket>abc</Bucket><Key>a&gt;</Key>
       <ETag>&quot;def-2&quot;</ETag>
       <ChecksumCRC32>x==</ChecksumCRC32><ChecksumType>COMPOSITE</ChecksumType>
     </CompleteMultipartUploadResult>`,
  );
  expectXml(
    postedXml(object),
    `<PostResponse>
       <Location>http://s3.test/abc/a%3E</Location><Bucket>abc</Bucket><Key>a&gt;</Key>
       <ETag>&quot;def-2&quot;</ETag>
     </PostResponse>`,
  );
  expectXml(
    copiedXml("CopyPartResult", { etag: "abc", modifiedMs: 0, checksum: undefined }),
    `<CopyPartResult xmlns>
       <LastModified>1970-01-01T00:00:00.000Z</LastModified><ETag>&quot;abc&quot;</ETag>
     </CopyPartResult>`,
  );
});

test("the last entry of a duplicated part wins", () => {
  const [first, ...others] = readCompletedParts(bodyOf(part(1) + part(1).replace('"a"', '"b"')));
  expect([first?.etag, others]).toEqual(["b", []]);
});

test("round-trips a checksum element", () => {
  const checksum = { algorithm: "CRC64NVME", value: "Qeh8oXvGiSo=" } as const;
  const [element] = checksumXml({ ...checksum, type: "FULL_OBJECT" });
  expect(element).toEqual(["ChecksumCRC64NVME", "Qeh8oXvGiSo="]);
  const part = writeXml(["Part", [...checksumXml(checksum), ["ChecksumSHA1", ""]]]);
  expect(readChecksums(readXml(part, "Part"))).toEqual([checksum]);
});

test("accepts only part numbers from 1 to 10,000", () => {
  expect(readPartNumber(readQuery("uploadId=x"))).toBeUndefined();
  expect(readPartNumber(readQuery("partNumber=1"))).toBe(1);
  expect(readPartNumber(readQuery("partNumber=10000"))).toBe(10_000);
  for (const text of ["", "0", "-1", "10001", "1.0", "1e3", "x"]) {
    expect(() => readPartNumber(readQuery(`partNumber=${text}`)), text).toThrow(
      expect.objectContaining({ code: "InvalidArgument" }),
    );
  }
});
