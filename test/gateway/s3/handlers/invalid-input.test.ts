/** Invalid requests get a client error and change nothing. */

import { afterAll, beforeAll, expect, test } from "vitest";
import { HttpFixture } from "../../http/http-fixture.ts";
import { httpRequest, presignV2, presignV4 } from "../auth/signer.ts";
import type { S3Caller } from "./s3-caller.ts";

const ALICE = { accessKey: "alice", secretKey: "alice" };
const LONG = "x".repeat(3_000);

let fixture: HttpFixture;
beforeAll(async () => {
  fixture = await HttpFixture.start();
  await fixture.client().put("/bucket/key", "content");
});
afterAll(() => fixture.close());

const cors = (elements: string) =>
  `<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin>${elements}</CORSRule></CORSConfiguration>`;
const attributes = Array.from({ length: 2_000 }, (_, index) => `a${index}=""`).join(" ");
const deleteXml = (key: string, rest = "") =>
  `<Delete ${rest}><Object><Key>${key}</Key></Object></Delete>`;

async function expectRejected(outcome: string, ...request: Parameters<S3Caller["send"]>) {
  expect((await fixture.client().send(...request)).outcome).toBe(outcome);
  expect((await fixture.client().get("/bucket/key")).text).toBe("content");
}

test.each([
  ["a bucket subresource on an object", "DELETE", "/bucket/key?policy"],
  ["a bucket setting written to an object", "PUT", "/bucket/key?cors"],
  ["an object subresource on a bucket", "DELETE", "/bucket?uploadId=1"],
])("rejects %s", (_, method, path) => expectRejected("405 MethodNotAllowed", method, path));

test("rejects a copy source in a URL that is not presigned", async () => {
  await expectRejected("400 InvalidArgument", "PUT", "/bucket/key?x-amz-copy-source=a");
});

test.each([
  ["upload ID", `/bucket/key?uploadId=${LONG}`, "404 NoSuchUpload"],
  ["marker", `/bucket?uploads&key-marker=k&upload-id-marker=${LONG}${LONG}`, "400 KeyTooLongError"],
  ["tenant", `/${LONG}%3Abucket`, "404 NoSuchBucket"],
])("rejects a long %s", (_, path, outcome) => expectRejected(outcome, "GET", path));

test.each([
  ["101 entity tags", "PUT", { "if-match": `${"a,".repeat(100)}a` }],
  ["a time before 1970", "DELETE", { "x-amz-if-match-last-modified-time": "1960-01-01" }],
])("rejects a condition with %s", async (_, method, headers) => {
  await expectRejected("400 InvalidArgument", method, "/bucket/key", "", headers);
});

test("rejects a CORS configuration that exposes an invalid header or is too large", async () => {
  const invalid = cors("<ExposeHeader>a\nb</ExposeHeader>");
  await expectRejected("400 InvalidRequest", "PUT", "/bucket?cors", invalid);
  const large = cors(`<AllowedHeader>${LONG}</AllowedHeader>`.repeat(30));
  await expectRejected("400 MaxMessageLengthExceeded", "PUT", "/bucket?cors", large);
});

test.each([
  ["too many XML attributes", deleteXml("key", attributes)],
  ["a long XML value", deleteXml(LONG.repeat(3))],
])("rejects %s", (_, body) => expectRejected("400 MalformedXML", "POST", "/bucket?delete", body));

function presignedPut(path: string, version = 4) {
  const request = httpRequest("PUT", `http://${fixture.host}${path}`);
  if (version === 4) return presignV4(request, { ...ALICE, nowMs: Date.now() }, 600);
  // SigV2 signs x-amz-* query parameters as if they were headers.
  const headers = Object.fromEntries(new URLSearchParams(request.rawQuery));
  const expiresAtS = Math.floor(Date.now() / 1000) + 600;
  const { rawQuery } = presignV2({ ...request, headers }, ALICE, expiresAtS);
  return { ...request, rawQuery };
}

test.each([4, 2])(
  "a presigned copy (version %i) copies instead of emptying its target",
  async (version) => {
    const target = `/bucket/copy-${version}`;
    await fixture.send(
      presignedPut(`${target}?x-amz-copy-source=bucket%2Fkey`, version),
      Buffer.of(),
    );
    expect((await fixture.client().get(target)).text).toBe("content");
  },
);

test("a presigned part copy copies its range", async () => {
  const client = fixture.client();
  const upload = `/bucket/parts?uploadId=${(await client.post("/bucket/parts?uploads")).one("UploadId")}`;
  const source = "X-Amz-Copy-Source=bucket%2Fkey&x-amz-copy-source-range=bytes%3D0-2";
  await fixture.send(presignedPut(`${upload}&partNumber=1&${source}`), Buffer.of());
  expect((await client.get(upload)).all("Size")).toEqual(["3"]);
});

test.each(["x-amz-meta-a%20b=c", "x-amz-meta-a=%0A"])(
  "rejects presigned metadata %s",
  async (query) => {
    expect((await fixture.send(presignedPut(`/bucket/new?${query}`), Buffer.of())).status).toBe(
      400,
    );
  },
);

test("a preflight request may name at most 100 headers", async () => {
  await fixture.client().put("/bucket?cors", cors("<AllowedHeader>*</AllowedHeader>"));
  const preflight = (count: number) =>
    fixture.client("").send("OPTIONS", "/bucket", "", {
      origin: "http://web.test",
      "access-control-request-method": "GET",
      "access-control-request-headers": "a,".repeat(count),
    });
  expect([(await preflight(100)).status, (await preflight(101)).status]).toEqual([200, 403]);
});

test("rejects a policy that is not UTF-8", async () => {
  await expectRejected("400 MalformedPolicy", "PUT", "/bucket?policy", Buffer.of(0xff));
});

test("a header that is signed repeatedly appears once in the canonical request", async () => {
  const url = presignedPut("/bucket/new");
  const rawQuery = url.rawQuery.replace("SignedHeaders=host", "SignedHeaders=host;a;a;a");
  const { bytes } = await fixture.send({ ...url, rawQuery, headers: { a: "value" } }, Buffer.of());
  const text = Buffer.from(bytes).toString();
  expect(text.match(/a:value/g)).toHaveLength(1);
});
