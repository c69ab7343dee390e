import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { DATA_POOL } from "../../store/fake-cluster.ts";
import { type GatewayFixture, setQuota, startBucket } from "./gateway-fixture.ts";
import type { ClientResponse, S3Caller } from "./s3-caller.ts";

/** The minimum size of every part but the last. */
const LARGE = 5 << 20;
const KEY = "/bucket/key";

const begin = async (caller: S3Caller, headers = {}, key = KEY): Promise<string> =>
  (await caller.post(`${key}?uploads`, "", headers)).one("UploadId");

interface Part {
  readonly number: number;
  readonly etag: string;
}

async function put(
  caller: S3Caller,
  id: string,
  number: number,
  body: string | Uint8Array,
  key = KEY,
): Promise<Part> {
  const { etag } = await caller.put(`${key}?partNumber=${number}&uploadId=${id}`, body);
  return { number, etag };
}

function complete(
  caller: S3Caller,
  id: string,
  parts: readonly Part[],
  headers = {},
  key = KEY,
): Promise<ClientResponse> {
  const named = parts.map(
    ({ number, etag }) => `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`,
  );
  const body = `<CompleteMultipartUpload>${named.join("")}</CompleteMultipartUpload>`;
  return caller.post(`${key}?uploadId=${id}`, body, headers);
}

const stripes = ({ cluster }: GatewayFixture) => cluster.namesIn(DATA_POOL).length;

test("assembles the latest upload of each listed part, and completion is idempotent", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const id = await begin(alice, { "x-amz-meta-color": "red", "content-type": "text/x" });
  const [first, second] = [Buffer.alloc(LARGE, "1"), Buffer.alloc(LARGE + 7, "2")];
  const last = await put(alice, id, 9, "the end");
  await put(alice, id, 3, "replaced");
  const parts = [await put(alice, id, 1, first), await put(alice, id, 3, second), last];
  await put(alice, id, 5, "not named");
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
  const again = await complete(alice, id, parts);
  expect([again.outcome, again.one("ETag")]).toEqual(["200", etag]);
  expect((await alice.get(`${KEY}?uploadId=${id}`)).outcome).toBe("404 NoSuchUpload");
  const part = await alice.get(`${KEY}?partNumber=9`);
  // The parts count is the number of parts, but partNumber uses the original numbers.
  expect([part.status, part.text, part.headers["x-amz-mp-parts-count"]]).toEqual([
    206,
    "the end",
    "3",
  ]);
  expect((await alice.get(`${KEY}?partNumber=2`)).outcome).toBe("400 InvalidPart");
});

test("a copy of a multipart object has a plain MD5 ETag", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice);
  await complete(alice, id, [await put(alice, id, 1, "text")]);
  const copied = await alice.put("/bucket/copy", "", { "x-amz-copy-source": KEY });
  const etag = `"${createHash("md5").update("text").digest("hex")}"`;
  expect([copied.one("ETag"), (await alice.head("/bucket/copy")).etag]).toEqual([etag, etag]);
});

test("parts count towards the byte quota until the upload is aborted", async () => {
  const fixture = await startBucket();
  setQuota(fixture, { bytesMax: 10 });
  const alice = fixture.caller();
  const id = await begin(alice);
  const outcomes: string[] = [];
  for (const number of [1, 2]) {
    const path = `${KEY}?partNumber=${number}&uploadId=${id}`;
    outcomes.push((await alice.put(path, "6 byte")).outcome);
    // Let the cached usage expire.
    fixture.clock.advance(5_000);
  }
  expect(outcomes).toEqual(["200", "403 QuotaExceeded"]);
  await alice.delete(`${KEY}?uploadId=${id}`);
  expect((await alice.put("/bucket/one", "6 byte")).outcome).toBe("200");
});

test("parts do not count towards the object quota", async () => {
  const fixture = await startBucket();
  setQuota(fixture, { objectsMax: 1 });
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
  const parts = [await put(alice, id, 1, "text")];
  expect((await complete(alice, id, parts)).outcome).toBe("200");
  fixture.gateway.client.dropResponseTo(([step]) => step?.type === "call" && step.method === "get");
  expect((await complete(alice, id, parts)).outcome).toBe("503 SlowDown");
  expect((await complete(alice, id, parts)).outcome).toBe("200");
});

test("rejects parts that are too small, missing, mismatched or out of order", async () => {
  const alice = (await startBucket()).caller();
  const id = await begin(alice);
  const [one, two] = [await put(alice, id, 1, "1"), await put(alice, id, 2, "2")];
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
  const parts = [await put(alice, id, 1, "part")];
  const expecting = (size: string) => complete(alice, id, parts, { "x-amz-mp-object-size": size });
  expect((await expecting("5")).outcome).toBe("400 InvalidRequest");
  expect((await alice.get(KEY)).outcome).toBe("404 NoSuchKey");
  expect((await expecting("4")).outcome).toBe("200");
});

test("concurrent uploads of one key keep their parts separate", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const ids: string[] = [];
  for (let count = 0; count < 40; count++) ids.push(await begin(alice));
  const parts = await Promise.all(ids.map((id) => put(alice, id, 1, id)));
  for (const [index, id] of ids.entries()) {
    const listed = await alice.get(`${KEY}?uploadId=${id}`);
    expect(listed.all("ETag")).toEqual([parts[index]?.etag]);
    if (index % 2 === 0) await alice.delete(`${KEY}?uploadId=${id}`);
    else expect((await complete(alice, id, parts.slice(index, index + 1))).outcome).toBe("200");
  }
});

test("exactly one of a concurrent completion and abort succeeds", async () => {
  const fixture = await startBucket();
  const [alice, other] = [fixture.caller(), fixture.caller("alice", fixture.startGateway())];
  for (let round = 0; round < 5; round++) {
    const id = await begin(alice);
    const part = await put(alice, id, 1, `round ${round}`);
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
  const writing = alice.put(path, Buffer.alloc(LARGE));
  expect((await alice.delete(`${KEY}?uploadId=${id}`)).outcome).toBe("204");
  expect((await writing).outcome).toBe("404 NoSuchUpload");
  expect((await alice.put(path, "late")).outcome).toBe("404 NoSuchUpload");
  expect(stripes(fixture)).toBeGreaterThan(0);
});

test("evaluates write conditions at completion", async () => {
  const alice = (await startBucket("key")).caller();
  const id = await begin(alice);
  const parts = [await put(alice, id, 1, "new")];
  const refused = await complete(alice, id, parts, { "if-none-match": "*" });
  expect(refused.outcome).toBe("412 PreconditionFailed");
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
  for (const number of [7, 2, 10_000]) await put(alice, ids[0] ?? "", number, "x");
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
