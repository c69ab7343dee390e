import { expect, test } from "vitest";
import { deletedXml, readDelete } from "../../../../gateway/s3/protocol/delete-objects.ts";
import { S3Error } from "../../../../gateway/s3/s3-error.ts";
import { expectXml } from "./fixture.ts";

test("parses a version ID and conditions for each object", () => {
  const body = `<Delete>
    <Object><Key> a&amp;b </Key><VersionId>null</VersionId></Object>
    <Object>
      <Key>c</Key><ETag>"abc"</ETag>
      <LastModifiedTime>Thu, 01 Jan 1970 00:00:01 GMT</LastModifiedTime><Size>0</Size>
    </Object>
    <Quiet>true</Quiet>
  </Delete>`;
  expect(readDelete(body)).toEqual({
    isQuiet: true,
    objects: [
      { key: " a&b ", versionId: "null", condition: {} },
      {
        key: "c",
        versionId: undefined,
        condition: { ifMatch: ["abc"], modifiedMs: 1000, size: 0 },
      },
    ],
  });
});

test("requires 1 to 1,000 objects and rejects unknown elements", () => {
  const bodyOf = (count: number, more = "") =>
    `<Delete>${`<Object><Key>a</Key>${more}</Object>`.repeat(count)}</Delete>`;
  expect(readDelete(bodyOf(1000)).objects).toHaveLength(1000);
  const malformed = expect.objectContaining({ code: "MalformedXML" });
  expect(() => readDelete(bodyOf(0))).toThrow(malformed);
  expect(() => readDelete(bodyOf(1001))).toThrow(malformed);
  expect(() => readDelete(bodyOf(1, "<IfOlderThan>x</IfOlderThan>"))).toThrow(malformed);
});

test("reports every result, or only errors in quiet mode", () => {
  const deletions = [
    { key: "a", versionId: undefined, outcome: {} },
    { key: "b", versionId: "1", outcome: { deleteMarker: "1" } },
    { key: "c", versionId: "2", outcome: new S3Error("AccessDenied") },
  ];
  const failure = `<Error>
      <Key>c</Key><VersionId>2</VersionId><Code>AccessDenied</Code><Message>Access Denied</Message>
    </Error>`;
  expectXml(
    deletedXml(deletions, false),
    `<DeleteResult xmlns>
       <Deleted><Key>a</Key></Deleted>
       <Deleted>
         <Key>b</Key><VersionId>1</VersionId>
         <DeleteMarker>true</DeleteMarker><DeleteMarkerVersionId>1</DeleteMarkerVersionId>
       </Deleted>
       ${failure}
     </DeleteResult>`,
  );
  expectXml(deletedXml(deletions, true), `<DeleteResult xmlns>${failure}</DeleteResult>`);
});

test("limits the total length of keys", () => {
  const objects = `<Object><Key>${"k".repeat(2_000)}</Key></Object>`.repeat(600);
  expect(() => readDelete(`<Delete>${objects}</Delete>`)).toThrow("too long");
});
