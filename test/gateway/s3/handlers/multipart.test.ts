import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { readXml } from "../../../../client/s3/protocol/xml-reader.ts";
import { writeXml } from "../../../../client/s3/protocol/xml-writer.ts";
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
import { DATA_POOL } from "../../store/fake-cluster.ts";
import { expectXml, withCode } from "../protocol/fixture.ts";
import { setQuota, startBucket } from "./gateway-fixture.ts";
import { completionXml, type Part, type S3Caller } from "./s3-caller.ts";

/** The minimum size of every part but the last. */
const MIN_PART_BYTES = 5 << 20;
const KEY = "/bucket/key";

const begin = async (caller: S3Caller, headers = {}, key = KEY): Promise<string> =>
  (await caller.post(`${key}?uploads`, "", headers)).one("UploadId");

async function putPart(caller: S3Caller, id: string, number: number, body: string | Uint8Array) {
  const { etag } = await caller.put(`${KEY}?partNumber=${number}&uploadId=${id}`, body);
  return { number, etag };
}

function complete(caller: S3Caller, id: string, parts: readonly Part[], headers = {}) {
  return caller.post(`${KEY}?uploadId=${id}`, completionXml(parts), headers);
}

test("assembles the latest upload of each listed part, and completion is idempotent", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice, { "x-amz-meta-color": "red", "content-type": "text/x" });
  const [first, second] = [
    Buffer.alloc(MIN_PART_BYTES, "1"),
    Buffer.alloc(MIN_PART_BYTES + 7, "2"),
  ];
  const last = await putPart(alice, id, 9, "the end");
  await putPart(alice, id, 3, "replaced");
  const parts = [await putPart(alice, id, 1, first), await putPart(alice, id, 3, second), last];
  await putPart(alice, id, 5, "not in the part list");
  const completed = await complete(alice, id, parts);
  const digests = parts.map(({ etag }) => Buffer.from(etag.replaceAll('"', ""), "hex"));
  const etag = `"${createHash("md5").update(Buffer.concat(digests)).digest("hex")}-3"`;
  expect([completed.outcome, completed.one("ETag")]).toEqual(["200", etag]);
  const whole = Buffer.concat([first, second, Buffer.from("the end")]);
  const found = await alice.get(KEY);
  expect(found.headers).toMatchObject({
    etag,
    "content-type": "text/x",
    "x-amz-meta-color": "red",
  });
  expect(whole.equals(found.bytes)).toBe(true);
  const retried = await complete(alice, id, parts);
  expect([retried.outcome, retried.one("ETag")]).toEqual(["200", etag]);
  expect((await alice.get(`${KEY}?uploadId=${id}`)).outcome).toBe("404 NoSuchUpload");
  const part = await alice.get(`${KEY}?partNumber=3`);
  // Reads number the parts without gaps.
  expect([part.status, part.text, part.headers["x-amz-mp-parts-count"]]).toEqual([
    206,
    "the end",
    "3",
  ]);
  expect((await alice.get(`${KEY}?partNumber=4`)).outcome).toBe("400 InvalidPart");
});

test("a copy of a multipart object has a plain MD5 ETag", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice);
  await complete(alice, id, [await putPart(alice, id, 1, "text")]);
  const copied = await alice.put("/bucket/copy", "", { "x-amz-copy-source": KEY });
  const etag = `"${createHash("md5").update("text").digest("hex")}"`;
  expect([copied.one("ETag"), (await alice.head("/bucket/copy")).etag]).toEqual([etag, etag]);
});

test("parts count towards the byte quota until the upload is aborted", async () => {
  const fixture = await startBucket();
  setQuota(fixture, { bytesMax: 1_000 });
  const alice = fixture.caller();
  const id = await begin(alice);
  const outcomes: string[] = [];
  for (const number of [1, 2]) {
    const path = `${KEY}?partNumber=${number}&uploadId=${id}`;
    outcomes.push((await alice.put(path, Buffer.alloc(600))).outcome);
    // Let the cached usage expire.
    fixture.clock.advance(5_000);
  }
  expect(outcomes).toEqual(["200", "403 QuotaExceeded"]);
  await alice.delete(`${KEY}?uploadId=${id}`);
  expect((await alice.put("/bucket/one", Buffer.alloc(600))).outcome).toBe("200");
});

test("an upload counts as one object, however many parts it has", async () => {
  const fixture = await startBucket();
  setQuota(fixture, { objectsMax: 2 });
  const alice = fixture.caller();
  const id = await begin(alice);
  for (const number of [1, 2, 3]) {
    const path = `${KEY}?partNumber=${number}&uploadId=${id}`;
    expect((await alice.put(path, "text")).outcome).toBe("200");
  }
  expect((await alice.put("/bucket/one", "text")).outcome).toBe("200");
  expect((await alice.put("/bucket/more", "text")).outcome).toBe("403 QuotaExceeded");
});

test("a retried completion returns 503, not NoSuchUpload, if the lookup times out", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const id = await begin(alice);
  const parts = [await putPart(alice, id, 1, "text")];
  expect((await complete(alice, id, parts)).outcome).toBe("200");
  fixture.gateway.client.dropResponseTo(([step]) => step?.type === "call" && step.method === "get");
  expect((await complete(alice, id, parts)).outcome).toBe("503 SlowDown");
  expect((await complete(alice, id, parts)).outcome).toBe("200");
});

test("rejects parts that are too small, missing, mismatched or out of order", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice);
  const [one, two] = [await putPart(alice, id, 1, "1"), await putPart(alice, id, 2, "2")];
  expect((await complete(alice, id, [one, two])).outcome).toBe("400 EntityTooSmall");
  expect((await complete(alice, id, [two, one])).outcome).toBe("400 InvalidPartOrder");
  expect((await complete(alice, id, [{ number: 3, etag: one.etag }])).outcome).toBe(
    "400 InvalidPart",
  );
  expect((await complete(alice, id, [{ number: 2, etag: one.etag }])).outcome).toBe(
    "400 InvalidPart",
  );
  expect((await complete(alice, id, [])).outcome).toBe("400 MalformedXML");
  expect((await complete(alice, id, [two])).outcome).toBe("200");
  expect((await complete(alice, "other", [two])).outcome).toBe("404 NoSuchUpload");
});

test("enforces x-amz-mp-object-size", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice);
  const parts = [await putPart(alice, id, 1, "part")];
  const expecting = (size: string) => complete(alice, id, parts, { "x-amz-mp-object-size": size });
  expect((await expecting("5")).outcome).toBe("400 InvalidRequest");
  expect((await alice.get(KEY)).outcome).toBe("404 NoSuchKey");
  expect((await expecting("4")).outcome).toBe("200");
});

test("concurrent uploads of one key keep their parts separate", async () => {
  const alice = (await startBucket()).caller();
  const ids: string[] = [];
  for (let count = 0; count < 40; count++) ids.push(await begin(alice));
  const parts = await Promise.all(ids.map((id) => putPart(alice, id, 1, id)));
  for (const [index, id] of ids.entries()) {
    const listed = await alice.get(`${KEY}?uploadId=${id}`);
    expect(listed.all("ETag")).toEqual([parts[index]?.etag]);
    if (index % 2 === 0) await alice.delete(`${KEY}?uploadId=${id}`);
    else expect((await complete(alice, id, parts.slice(index, index + 1))).outcome).toBe("200");
  }
});

test("exactly one of a concurrent completion and abort succeeds", async () => {
  const fixture = await startBucket();
  const [alice, other] = [fixture.caller(), fixture.newGatewayCaller()];
  for (let round = 0; round < 5; round++) {
    const id = await begin(alice);
    const part = await putPart(alice, id, 1, `round ${round}`);
    const outcomes = await Promise.all([
      complete(alice, id, [part], { "if-none-match": "*" }),
      other.delete(`${KEY}?uploadId=${id}`),
    ]);
    const [completed, aborted] = outcomes.map(({ outcome }) => outcome);
    const found = await alice.delete(KEY).then(() => alice.get(KEY));
    expect(found.outcome).toBe("404 NoSuchKey");
    expect([
      ["200", "404 NoSuchUpload"],
      ["404 NoSuchUpload", "204"],
    ]).toContainEqual([completed, aborted]);
  }
});

test("a part in flight fails with NoSuchUpload when its upload is aborted", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const id = await begin(alice);
  const path = `${KEY}?partNumber=1&uploadId=${id}`;
  const writing = alice.put(path, Buffer.alloc(MIN_PART_BYTES));
  expect((await alice.delete(`${KEY}?uploadId=${id}`)).outcome).toBe("204");
  expect((await writing).outcome).toBe("404 NoSuchUpload");
  expect((await alice.put(path, "late")).outcome).toBe("404 NoSuchUpload");
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("evaluates write conditions at completion", async () => {
  const alice = (await startBucket("key")).caller();
  const id = await begin(alice);
  const parts = [await putPart(alice, id, 1, "new")];
  const rejected = await complete(alice, id, parts, { "if-none-match": "*" });
  expect(rejected.outcome).toBe("412 PreconditionFailed");
  const { etag } = await alice.head(KEY);
  expect((await complete(alice, id, parts, { "if-match": etag })).outcome).toBe("200");
  expect((await alice.get(KEY)).text).toBe("new");
});

test("UploadPartCopy copies a range of another object", async () => {
  const alice = (await startBucket("source")).caller();
  const id = await begin(alice);
  const path = `${KEY}?partNumber=1&uploadId=${id}`;
  const source = { "x-amz-copy-source": "/bucket/source" };
  const range = { "x-amz-copy-source-range": "bytes=1-3" };
  const copied = await alice.put(path, "", { ...source, ...range });
  expect(copied.outcome).toBe("200");
  const beyond = { ...source, "x-amz-copy-source-range": "bytes=3-6" };
  expect((await alice.put(path, "", beyond)).outcome).toBe("416 InvalidRange");
  await complete(alice, id, [{ number: 1, etag: copied.one("ETag") }]);
  expect((await alice.get(KEY)).text).toBe("our");
});

test("paginates uploads and parts", async () => {
  const alice = (await startBucket()).caller();
  const ids = [await begin(alice), await begin(alice)].sort();
  const other = await begin(alice, {}, "/bucket/a/other");
  for (const number of [7, 2, 10_000]) await putPart(alice, ids[0] ?? "", number, "x");
  const page = await alice.get(`${KEY}?uploadId=${ids[0]}&max-parts=2`);
  expect([page.all("PartNumber"), page.one("NextPartNumberMarker")]).toEqual([["2", "7"], "7"]);
  const rest = await alice.get(`${KEY}?uploadId=${ids[0]}&part-number-marker=7`);
  expect([rest.all("PartNumber"), rest.one("IsTruncated")]).toEqual([["10000"], "false"]);
  expect((await alice.get("/bucket?uploads")).all("UploadId")).toEqual([other, ...ids]);
  const first = await alice.get("/bucket?uploads&max-uploads=1&prefix=k");
  expect([first.all("UploadId"), first.one("IsTruncated")]).toEqual([ids.slice(0, 1), "true"]);
  const [key, upload] = [first.one("NextKeyMarker"), first.one("NextUploadIdMarker")];
  const next = await alice.get(`/bucket?uploads&key-marker=${key}&upload-id-marker=${upload}`);
  expect([next.all("UploadId"), next.one("IsTruncated")]).toEqual([ids.slice(1), "false"]);
});

const bodyOf = (parts: string) =>
  `<CompleteMultipartUpload xmlns="x">${parts}</CompleteMultipartUpload>`;
const partXml = (number: number | string) =>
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

test.each([
  ["", "MalformedXML"],
  [bodyOf(""), "MalformedXML"],
  [bodyOf(partXml(0)), "MalformedXML"],
  [bodyOf(partXml(10_001)), "MalformedXML"],
  [bodyOf(partXml("x")), "MalformedXML"],
  [bodyOf("<Part><PartNumber>1</PartNumber></Part>"), "MalformedXML"],
  [bodyOf(partXml(2) + partXml(1)), "InvalidPartOrder"],
])("rejects %s with %s", (body, code) => {
  expect(() => readCompletedParts(body)).toThrow(withCode(code));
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
    copiedXml("CopyPartResult", { etag: "abc", modifiedAtMs: 0, checksum: undefined }),
    `<CopyPartResult xmlns>
       <LastModified>1970-01-01T00:00:00.000Z</LastModified><ETag>&quot;abc&quot;</ETag>
     </CopyPartResult>`,
  );
});

test("the last entry of a duplicated part wins", () => {
  const [first, ...others] = readCompletedParts(
    bodyOf(partXml(1) + partXml(1).replace('"a"', '"b"')),
  );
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
      withCode("InvalidArgument"),
    );
  }
});

test("a completion can list two uploads of a part, but not the same one twice", async () => {
  const alice = (await startBucket()).caller();
  const path = `${KEY}?uploadId=${(await alice.post(`${KEY}?uploads`)).one("UploadId")}`;
  const upload = async (body: string) => ({
    number: 1,
    etag: (await alice.put(`${path}&partNumber=1`, body)).etag,
  });
  const [first, second] = [await upload("first"), await upload("second")];
  expect((await alice.post(path, completionXml([second, second]))).outcome).toBe(
    "400 InvalidPartOrder",
  );
  expect((await alice.post(path, completionXml([first, second]))).outcome).toBe("200");
});
