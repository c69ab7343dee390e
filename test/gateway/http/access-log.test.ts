import { once } from "node:events";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { MAX_FIELD_LENGTH } from "../../../gateway/http/access-log.ts";
import { formatRequest } from "../../../gateway/s3/protocol/request.ts";
import { httpRequest, presignV2, presignV4, signV4 } from "../s3/auth/signer.ts";
import { ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import { ClientResponse } from "../s3/handlers/s3-caller.ts";
import { HttpFixture, headerText } from "./http-fixture.ts";

const LARGE_SIZE = 16 << 20;

let fixture: HttpFixture;
beforeAll(async () => {
  fixture = await HttpFixture.start();
  await fixture.caller().put("/bucket?versioning", ENABLE_VERSIONING);
  await fixture.caller().put("/bucket/large", Buffer.alloc(LARGE_SIZE));
});
beforeEach(() => {
  fixture.isLogging = true;
  fixture.accessLines.length = 0;
});
afterAll(() => fixture.close());

const alice = () => ({ accessKey: "alice", secretKey: "alice", nowMs: Date.now() });
const requestFor = (method: string, path: string, headers = {}) =>
  httpRequest(method, `http://${fixture.host}${path}`, headers);

async function entries(count: number): Promise<Record<string, unknown>[]> {
  await expect
    .poll(() => fixture.accessLines, { interval: 2, timeout: 10_000 })
    .toHaveLength(count);
  return fixture.accessLines.map((line) => JSON.parse(line));
}

test("logs every field of an upload and a download, and nothing while it is off", async () => {
  const client = fixture.client();
  fixture.isLogging = false;
  await client.get("/bucket");
  fixture.isLogging = true;
  const headers = { "user-agent": "test/1", "x-forwarded-for": "192.0.2.1" };
  const put = await client.put("/bucket/a%20b", Buffer.alloc(100_000), headers);
  await client.get("/bucket/a%20b", { range: "bytes=0-9" });
  await client.head("/bucket/a%20b");
  expect(await entries(3)).toEqual([
    {
      time: expect.stringMatching(/^\d{4}-.*Z$/),
      requestId: put.headers["x-amz-request-id"],
      remoteAddress: "127.0.0.1",
      forwardedFor: "192.0.2.1",
      user: "alice",
      accessKey: "alice",
      session: null,
      method: "PUT",
      operation: "PutObject",
      bucket: "bucket",
      key: "a b",
      versionId: put.versionId,
      status: 200,
      errorCode: null,
      aborted: false,
      bytesIn: 100_000,
      bytesOut: 0,
      durationMs: expect.any(Number),
      userAgent: "test/1",
      tls: null,
    },
    expect.objectContaining({ status: 206, bytesIn: 0, bytesOut: 10, aborted: false }),
    expect.objectContaining({ operation: "HeadObject", bytesOut: 0 }),
  ]);
});

test("logs anonymous, forged, unroutable and malformed requests", async () => {
  const denied = await fixture.client("").get("/bucket/large");
  const forged = signV4(requestFor("GET", "/bucket"), { ...alice(), secretKey: "wrong" });
  await fixture.send(forged, new Uint8Array());
  await fixture.client().get("/bucket/%ff");
  await (await fixture.connect()).write("not HTTP\r\n\r\n").statuses(1);
  expect(await entries(4)).toMatchObject([
    {
      user: null,
      key: "large",
      status: 403,
      errorCode: "AccessDenied",
      bytesOut: denied.bytes.length,
    },
    { user: null, status: 403, errorCode: "SignatureDoesNotMatch" },
    { method: "GET", operation: null, status: 400, errorCode: "InvalidURI" },
    { remoteAddress: "127.0.0.1", method: null, status: 400, errorCode: "BadRequest" },
  ]);
});

test("logs an aborted upload once", async () => {
  const request = requestFor("PUT", "/bucket/cut", { "content-length": "1000" });
  const connection = await fixture.connect();
  connection.socket.end(`${headerText(presignV4(request, alice(), 60))}12345`);
  expect(await entries(1)).toMatchObject([
    { user: "alice", key: "cut", aborted: true, bytesIn: 5 },
  ]);
});

test("logs an aborted download, and the request that was pipelined behind it", async () => {
  const { socket } = await fixture.connect();
  socket.write(headerText(signV4(requestFor("GET", "/bucket/large"), alice())).repeat(2));
  await once(socket, "data");
  socket.resetAndDestroy();
  const logged = await entries(2);
  expect(logged).toContainEqual(expect.objectContaining({ status: null, aborted: true }));
  const { bytesOut, ...download } = logged.find(({ status }) => status === 200) ?? {};
  expect(download).toMatchObject({ key: "large", aborted: true });
  expect(bytesOut).toBeLessThan(LARGE_SIZE);
});

test("logs the key of a form upload", async () => {
  const part = (name: string) => `--b\r\nContent-Disposition: form-data; name=${name}\r\n\r\n`;
  const form = `${part('"key"')}posted\r\n${part('"file"; filename="f"')}data\r\n--b--\r\n`;
  const headers = { "content-type": "multipart/form-data; boundary=b" };
  await fixture.client("").post("/bucket", form, headers);
  expect(await entries(1)).toMatchObject([{ operation: "PostObject", key: "posted", status: 403 }]);
});

test("contains no signature or token", async () => {
  const headers = { cookie: "a=hidden", referer: "http://a/?X-Amz-Signature=hidden" };
  const requests = [
    presignV4(requestFor("HEAD", "/bucket/large", headers), alice(), 60),
    presignV2(requestFor("HEAD", "/bucket/large"), alice(), Math.floor(Date.now() / 1_000) + 60),
    requestFor("GET", "/bucket/%ff?X-Amz-Security-Token=hidden"),
    requestFor("GET", "/bucket", { authorization: "hidden", "x-amz-security-token": "hidden" }),
  ];
  for (const request of requests) await fixture.send(request, new Uint8Array());
  expect((await entries(4))[0]).toMatchObject({ user: "alice", status: 200 });
  expect(fixture.accessLines.join()).not.toMatch(/hidden|Signature=/);
});

test.each([
  "/bucket/a%3FX-Amz-Security-Token=hidden&X-Amz-Signature=hidden",
  "/bucket/a%3FExpires%3D1%26Signature%3Dhidden",
  "/v1/AUTH_alice/bucket/a%3Ftemp_url_sig=hidden&temp_url_expires=1",
])("redacts the credentials in the path %s", async (path) => {
  const request = requestFor("GET", path);
  await fixture.send(request, new Uint8Array());
  const logged = [JSON.stringify(await entries(1)), formatRequest(request)];
  for (const text of logged) {
    expect(text).toContain("REDACTED");
    expect(text).not.toContain("hidden");
  }
});

test("logs the parent key and the name of a session, but not its token or secret key", async () => {
  const body = Buffer.from("Action=AssumeRole&Version=2011-06-15&RoleSessionName=job");
  const headers = {
    "content-type": "application/x-www-form-urlencoded",
    "content-length": `${body.length}`,
  };
  const assume = signV4(requestFor("POST", "/", headers), { ...alice(), service: "sts" }, body);
  const issued = new ClientResponse(await fixture.send(assume, body));
  const [secretKey, token] = [issued.one("SecretAccessKey"), issued.one("SessionToken")];
  const signing = { accessKey: issued.one("AccessKeyId"), secretKey, nowMs: Date.now() };
  const head = requestFor("HEAD", "/bucket", { "x-amz-security-token": token });
  await fixture.send(signV4(head, signing), new Uint8Array());
  expect(await entries(2)).toMatchObject([
    { operation: "AssumeRole", user: "alice", accessKey: "alice", session: null, status: 200 },
    { operation: "HeadBucket", user: "alice", accessKey: "alice", session: "job", status: 200 },
  ]);
  for (const secret of [secretKey, token]) expect(fixture.accessLines.join()).not.toContain(secret);
});

test("escapes control characters and truncates long values", async () => {
  const key = 'a\r\n{"user":"root"}\u001b\u007f\u2028';
  await fixture
    .client()
    .get(`/bucket/${encodeURIComponent(key)}`, { "user-agent": "u".repeat(9_000) });
  expect(await entries(1)).toMatchObject([{ key, userAgent: "u".repeat(MAX_FIELD_LENGTH) }]);
  expect(fixture.accessLines[0]).toMatch(/^[ -~]+$/);
});
