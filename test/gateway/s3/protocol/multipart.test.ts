import { expect, test } from "vitest";
import {
  completedXml,
  copiedXml,
  initiatedXml,
  postedXml,
  readCompletedParts,
} from "../../../../gateway/s3/protocol/multipart.ts";
import { expectXml } from "./expect-xml.ts";

const bodyOf = (parts: string) =>
  `<CompleteMultipartUpload xmlns="x">${parts}</CompleteMultipartUpload>`;
const part = (number: number | string) =>
  `<Part><PartNumber>${number}</PartNumber><ETag>"a"</ETag></Part>`;

test("an upload ends with the list of its parts", () => {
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

test("the largest list that S3 has is read", () => {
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
])("%s is %s", (body, code) => {
  expect(() => readCompletedParts(body)).toThrow(expect.objectContaining({ code }));
});

test("what is answered", () => {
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

test("of a part that is named twice the last one counts", () => {
  const [first, ...others] = readCompletedParts(bodyOf(part(1) + part(1).replace('"a"', '"b"')));
  expect([first?.etag, others]).toEqual(["b", []]);
});
