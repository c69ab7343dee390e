import { expect, test } from "vitest";
import { S3Error } from "../../../../client/s3/protocol/s3-error.ts";
import { deletedXml, readDelete } from "../../../../gateway/s3/protocol/delete-objects.ts";
import { expectXml, withCode } from "../protocol/fixture.ts";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

test("deletion is idempotent, and its conditions apply only to an existing object", async () => {
  const alice = (await startBucket("key")).caller();
  const { etag } = await alice.head("/bucket/key");
  const rejected = await alice.delete("/bucket/key", { "if-match": '"x"' });
  expect(rejected.outcome).toBe("412 PreconditionFailed");
  expect((await alice.delete("/bucket/key", { "if-match": etag })).outcome).toBe("204");
  for (const headers of [{}, { "if-match": etag }]) {
    expect((await alice.delete("/bucket/key", headers)).outcome).toBe("204");
  }
});

test("deleting a delete marker restores the previous version", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.put("/bucket/key", "text");
  const marker = await alice.delete("/bucket/key");
  const removed = await alice.delete(`/bucket/key?versionId=${marker.versionId}`);
  expect(removed.headers).toMatchObject({
    "x-amz-version-id": marker.versionId,
    "x-amz-delete-marker": "true",
  });
  expect((await alice.get("/bucket/key")).text).toBe("text");
  await alice.delete(`/bucket/key?versionId=${versionId}`);
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual([]);
});

test("DeleteObjects reports a result for each key", async () => {
  const alice = (await startBucket("a", "b", "c&d")).caller();
  const { etag } = await alice.head("/bucket/a");
  const keys = [
    "<Key>a</Key><ETag>x</ETag>",
    "<Key>c&amp;d</Key>",
    "<Key>none</Key>",
    `<Key>${"k".repeat(1_025)}</Key>`,
    "<Key>b</Key><VersionId>bad</VersionId>",
  ];
  const objects = keys.map((key) => `<Object>${key}</Object>`).join("");
  const response = await alice.post("/bucket?delete", `<Delete>${objects}</Delete>`);
  expect(response.status).toBe(200);
  expect(response.all("Code")).toEqual(["PreconditionFailed", "KeyTooLongError", "NoSuchVersion"]);
  const deleted = [...response.text.matchAll(/<Deleted><Key>([^<]*)/g)].map(([, key]) => key);
  expect(deleted).toEqual(["c&amp;d", "none"]);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "b"]);
  const quiet = `<Delete><Quiet>true</Quiet><Object><Key>a</Key><ETag>${etag}</ETag></Object></Delete>`;
  expect((await alice.post("/bucket?delete", quiet)).text).not.toContain("Deleted");
  expect((await alice.get("/bucket")).all("Key")).toEqual(["b"]);
});

test("DeleteObjects takes up to 1,000 keys and authorizes each one", async () => {
  const fixture = await startBucket("b");
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  const deleteXml = (count: number) =>
    `<Delete>${Array.from({ length: count }, (_, at) => `<Object><Key>${at}</Key></Object>`).join("")}</Delete>`;
  expect((await alice.post("/bucket?delete", deleteXml(1_000))).all("Key")).toHaveLength(1_000);
  expect((await alice.post("/bucket?delete", deleteXml(1_001))).outcome).toBe("400 MalformedXML");
  expect((await bob.post("/bucket?delete", deleteXml(2))).all("Code")).toEqual([
    "AccessDenied",
    "AccessDenied",
  ]);
});

test("DeleteObjects parses a version ID and conditions for each object", () => {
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
        condition: { ifMatch: ["abc"], modifiedAtMs: 1000, size: 0 },
      },
    ],
  });
});

test("DeleteObjects requires 1 to 1,000 objects and rejects unknown elements", () => {
  const bodyOf = (count: number, more = "") =>
    `<Delete>${`<Object><Key>a</Key>${more}</Object>`.repeat(count)}</Delete>`;
  expect(readDelete(bodyOf(1000)).objects).toHaveLength(1000);
  const malformed = withCode("MalformedXML");
  expect(() => readDelete(bodyOf(0))).toThrow(malformed);
  expect(() => readDelete(bodyOf(1001))).toThrow(malformed);
  expect(() => readDelete(bodyOf(1, "<IfOlderThan>x</IfOlderThan>"))).toThrow(malformed);
});

test("DeleteObjects reports every result, or only errors in quiet mode", () => {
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

test("DeleteObjects limits the total length of keys", () => {
  const objects = `<Object><Key>${"k".repeat(2_000)}</Key></Object>`.repeat(600);
  expect(() => readDelete(`<Delete>${objects}</Delete>`)).toThrow("too long");
});
