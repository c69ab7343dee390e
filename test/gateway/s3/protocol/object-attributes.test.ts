import { expect, test } from "vitest";
import {
  attributesXml,
  readAttributesRequest,
} from "../../../../gateway/s3/protocol/object-attributes.ts";
import { expectXml, requestOf } from "./fixture.ts";

const requested = (attributes: string, more: Record<string, string> = {}) =>
  readAttributesRequest(
    requestOf("GET /abc/a?attributes", { "x-amz-object-attributes": attributes, ...more }),
  );

const OBJECT = {
  etag: "abc-6",
  checksum: { algorithm: "SHA256", value: "x=-6", type: "COMPOSITE" },
  storageClass: "STANDARD",
  size: 30,
  parts: { total: 6, listed: [{ number: 4, size: 5, checksum: undefined }], isTruncated: true },
} as const;

test("writes all attributes in S3's order", () => {
  const request = requested("ObjectSize, ETag,ObjectParts,Checksum,StorageClass", {
    "x-amz-max-parts": "1",
    "x-amz-part-number-marker": "3",
  });
  expectXml(
    attributesXml(request, OBJECT),
    `<GetObjectAttributesResponse xmlns>
       <ETag>abc-6</ETag>
       <Checksum>
         <ChecksumSHA256>x=-6</ChecksumSHA256><ChecksumType>COMPOSITE</ChecksumType>
       </Checksum>
       <ObjectParts>
         <PartsCount>6</PartsCount><PartNumberMarker>3</PartNumberMarker>
         <NextPartNumberMarker>4</NextPartNumberMarker><MaxParts>1</MaxParts>
         <IsTruncated>true</IsTruncated>
         <Part><PartNumber>4</PartNumber><Size>5</Size></Part>
       </ObjectParts>
       <StorageClass>STANDARD</StorageClass><ObjectSize>30</ObjectSize>
     </GetObjectAttributesResponse>`,
  );
});

test("omits attributes that the object lacks", () => {
  const plain = { ...OBJECT, checksum: undefined, parts: undefined };
  expectXml(
    attributesXml(requested("Checksum,ObjectParts,ObjectSize"), plain),
    `<GetObjectAttributesResponse xmlns>
       <ObjectSize>30</ObjectSize>
     </GetObjectAttributesResponse>`,
  );
});

test.each(["", "Etag", "ETag,Color"])("rejects the attribute list %j", (attributes) => {
  expect(() => requested(attributes)).toThrow(expect.objectContaining({ code: "InvalidArgument" }));
});
