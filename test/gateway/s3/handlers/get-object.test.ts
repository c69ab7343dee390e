import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../../client/class/bucket-index/index-values.ts";
import {
  attributesXml,
  readAttributesRequest,
} from "../../../../gateway/s3/protocol/object-attributes.ts";
import { expectXml, requestOf, withCode } from "../protocol/fixture.ts";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

const KEY = "/bucket/key";

test("returns byte ranges, including across stripes", async () => {
  const alice = (await startBucket()).caller();
  const text = Buffer.alloc(STRIPE_BYTES + 100);
  for (let at = 0; at < text.byteLength; at += 4) text.writeUInt32BE(at, at);
  await alice.put(KEY, text);
  const size = text.byteLength;
  for (const [range, first, last] of [
    ["bytes=0-0", 0, 0],
    [`bytes=${STRIPE_BYTES - 10}-${STRIPE_BYTES + 9}`, STRIPE_BYTES - 10, STRIPE_BYTES + 9],
    [`bytes=${STRIPE_BYTES}-`, STRIPE_BYTES, size - 1],
    ["bytes=-7", size - 7, size - 1],
    [`bytes=5-${2 * size}`, 5, size - 1],
  ] as const) {
    const part = await alice.get(KEY, { range });
    expect(part.status).toBe(206);
    expect(part.headers).toMatchObject({
      "content-range": `bytes ${first}-${last}/${size}`,
      "content-length": String(last + 1 - first),
    });
    expect(text.subarray(first, last + 1).equals(part.bytes)).toBe(true);
  }
  expect((await alice.get(KEY, { range: `bytes=${size}-` })).outcome).toBe("416 InvalidRange");
  const head = await alice.head(KEY);
  expect([head.bytes.byteLength, head.headers["content-length"]]).toEqual([0, String(size)]);
});

test("rejects encryption headers after checking existence and permissions", async () => {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  const headers = { "x-amz-server-side-encryption": "AES256" };
  expect((await alice.get(KEY, headers)).outcome).toBe("400 InvalidRequest");
  expect((await alice.head(KEY, headers)).status).toBe(400);
  const attributeHeaders = { ...headers, "x-amz-object-attributes": "ETag" };
  expect((await alice.get(`${KEY}?attributes`, attributeHeaders)).outcome).toBe(
    "400 InvalidRequest",
  );
  expect((await alice.get("/bucket/none", headers)).outcome).toBe("404 NoSuchKey");
  expect((await fixture.caller("bob").get(KEY, headers)).outcome).toBe("403 AccessDenied");
});

test("reads an empty object", async () => {
  const alice = (await startBucket()).caller();
  await alice.put(KEY, "");
  const found = await alice.get(KEY);
  const etag = `"${createHash("md5").digest("hex")}"`;
  expect([found.outcome, found.text, found.etag]).toEqual(["200", "", etag]);
  expect(found.headers["content-length"]).toBe("0");
  expect((await alice.get(KEY, { range: "bytes=0-" })).outcome).toBe("416 InvalidRange");
  const part = await alice.get(`${KEY}?partNumber=1`);
  expect([part.outcome, part.headers["content-range"]]).toEqual(["200", undefined]);
});

test("evaluates conditions before the range, and honors If-Range", async () => {
  const alice = (await startBucket("key")).caller();
  const { etag, headers } = await alice.head(KEY);
  const modified = headers["last-modified"] ?? "";
  const unsatisfiable = { range: "bytes=99-" };
  for (const [condition, status] of [
    [{ "if-none-match": etag }, 304],
    [{ "if-modified-since": modified }, 304],
    [{ "if-match": '"x"' }, 412],
    [{ "if-match": etag, "if-unmodified-since": "Thu, 01 Jan 1970 00:00:00 GMT" }, 416],
    [{ "if-none-match": '"x"', "if-modified-since": modified }, 416],
    [{ "if-range": '"x"' }, 200],
    [{ "if-range": etag }, 416],
  ] as const) {
    const response = await alice.get(KEY, { ...unsatisfiable, ...condition });
    expect([condition, response.status]).toEqual([condition, status]);
    if (status === 304) expect(response.text).toBe("");
  }
});

test("partNumber=1 returns the whole of a single-part object", async () => {
  const alice = (await startBucket("key")).caller();
  const first = await alice.get(`${KEY}?partNumber=1`);
  expect([first.status, first.text]).toEqual([206, "key"]);
  expect((await alice.get(`${KEY}?partNumber=2`)).outcome).toBe("400 InvalidPart");
  const both = await alice.get(`${KEY}?partNumber=1`, { range: "bytes=0-1" });
  expect(both.outcome).toBe("400 InvalidRequest");
});

test("returns the checksum only if the response covers the whole object", async () => {
  const alice = (await startBucket()).caller();
  const sha256 = createHash("sha256").update("text").digest("base64");
  await alice.put(KEY, "text", { "x-amz-checksum-sha256": sha256 });
  const checksumOf = async (query: string, range?: string) => {
    const headers = { "x-amz-checksum-mode": "ENABLED", ...(range && { range }) };
    return (await alice.get(KEY + query, headers)).headers["x-amz-checksum-sha256"];
  };
  expect(await checksumOf("?partNumber=1")).toBe(sha256);
  expect(await checksumOf("", "bytes=0-100")).toBe(sha256);
  expect(await checksumOf("", "malformed")).toBe(sha256);
  expect(await checksumOf("", "bytes=1-")).toBeUndefined();
});

test("returns stored headers and applies response-* overrides", async () => {
  const alice = (await startBucket()).caller();
  const sha256 = createHash("sha256").update("text").digest("base64");
  const metadata = { "cache-control": "no-cache", "x-amz-meta-a": "b", "content-type": "text/x" };
  await alice.put(KEY, "text", { ...metadata, "x-amz-checksum-sha256": sha256 });
  const plain = await alice.get(KEY);
  expect(plain.headers).toMatchObject(metadata);
  expect(plain.headers).not.toHaveProperty("x-amz-checksum-sha256");
  const overridden = await alice.get(`${KEY}?response-content-type=text%2Fy`, {
    "x-amz-checksum-mode": "ENABLED",
  });
  expect(overridden.headers).toMatchObject({
    "content-type": "text/y",
    "x-amz-checksum-sha256": sha256,
  });
  const names = { "x-amz-object-attributes": "ETag,Checksum,ObjectSize" };
  const attributes = await alice.get(`${KEY}?attributes`, names);
  expect(attributes.one("ChecksumSHA256")).toBe(sha256);
  expect([attributes.one("ObjectSize"), attributes.one("StorageClass")]).toEqual(["4", ""]);
});

test("returns NoSuchKey only to requesters who can list the bucket", async () => {
  const fixture = await startBucket();
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  expect((await alice.get("/bucket/none")).outcome).toBe("404 NoSuchKey");
  expect((await bob.get("/bucket/none")).outcome).toBe("403 AccessDenied");
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read" });
  fixture.clock.advance(1_000);
  expect((await bob.get("/bucket/none")).outcome).toBe("404 NoSuchKey");
});

test("a delete marker hides the object and cannot be read or modified", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const created = await alice.put("/bucket/key", "text");
  const marker = await alice.delete("/bucket/key");
  expect(marker.headers).toMatchObject({ "x-amz-delete-marker": "true" });
  const hidden = await alice.get("/bucket/key");
  expect(hidden.outcome).toBe("404 NoSuchKey");
  const headers = { "x-amz-delete-marker": "true", "x-amz-version-id": marker.versionId };
  expect(hidden.headers).toMatchObject(headers);
  const itself = await alice.get(`/bucket/key?versionId=${marker.versionId}`);
  expect(itself.outcome).toBe("405 MethodNotAllowed");
  for (const setting of ["acl", "tagging"]) {
    expect((await alice.get(`/bucket/key?${setting}`)).outcome).toBe("404 NoSuchKey");
    const body = setting === "tagging" ? "<Tagging><TagSet/></Tagging>" : "";
    expect((await alice.put(`/bucket/key?${setting}`, body)).outcome).toBe("405 MethodNotAllowed");
  }
  expect((await alice.get(`/bucket/key?versionId=${created.versionId}`)).text).toBe("text");
  const unknown = "0000000000000999";
  expect((await alice.get(`/bucket/key?versionId=${unknown}`)).outcome).toBe("404 NoSuchVersion");
});

const attributesRequest = (attributes: string, more: Record<string, string> = {}) =>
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

test("GetObjectAttributes writes all attributes in S3's order", () => {
  const request = attributesRequest("ObjectSize, ETag,ObjectParts,Checksum,StorageClass", {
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

test("GetObjectAttributes omits attributes that the object lacks", () => {
  const plain = { ...OBJECT, checksum: undefined, parts: undefined };
  expectXml(
    attributesXml(attributesRequest("Checksum,ObjectParts,ObjectSize"), plain),
    `<GetObjectAttributesResponse xmlns>
       <ObjectSize>30</ObjectSize>
     </GetObjectAttributesResponse>`,
  );
});

test.each(["", "Etag", "ETag,Color"])("rejects the attribute list %j", (attributes) => {
  expect(() => attributesRequest(attributes)).toThrow(withCode("InvalidArgument"));
});
