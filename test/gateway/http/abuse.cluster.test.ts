/**
 * Hostile input over a real socket must get an S3 client error and must not affect other clients.
 */
import { createHash } from "node:crypto";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import { collectGarbage } from "../../../gateway/store/collector.ts";
import { chunkedBody, httpRequest, presignV4, signV4 } from "../s3/auth/signer.ts";
import { ClientResponse } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { HttpFixture, headerText } from "./http-fixture.ts";
import { connectIdleClients, maxConnections } from "./idle-clients.ts";

const MINUTE_MS = 60_000;
const MIB = 1 << 20;
/** Allows for a heavily loaded machine. */
const LONG_TIMEOUT = { timeout: 20_000 };

let fixture: HttpFixture;
beforeAll(async () => {
  fixture = await HttpFixture.start();
  await fixture.client().put("/bucket/there", "text");
});
afterEach(async () => {
  expect((await fixture.client().get("/bucket/there")).text).toBe("text");
  expect(fixture.errors).toEqual([]);
});
afterAll(() => fixture.close());

function signing(nowMs = Date.now()) {
  return { accessKey: "alice", secretKey: "alice", nowMs };
}

function signed(
  method: string,
  path: string,
  { headers = {}, payload = "UNSIGNED-PAYLOAD", nowMs = Date.now() } = {},
): HttpRequest {
  const request = httpRequest(method, `http://${fixture.host}${path}`, headers);
  return signV4(request, signing(nowMs), payload);
}

async function outcomeOf(request: HttpRequest, body: string | Uint8Array = ""): Promise<string> {
  return new ClientResponse(await fixture.send(request, Buffer.from(body as string))).outcome;
}

/** Sends raw bytes and returns everything that the server sends before it closes the connection. */
async function exchange(...chunks: readonly (string | Uint8Array)[]): Promise<string> {
  const connection = await fixture.connect();
  connection.write(...chunks).socket.end();
  return await connection.closed();
}

const statusesIn = (text: string) =>
  [...text.matchAll(/^HTTP\/1.1 (\d+)/gm)].map(([, status]) => Number(status));

describe("XML bodies", () => {
  const remove = (body: string) => fixture.client().post("/bucket?delete", body);

  test.each([
    ["nothing", ""],
    ["JSON", "{}"],
    ["a truncated document", "<Delete><Object><Key>a</Key>"],
    ["two roots", "<Delete/><Delete/>"],
    ["a NUL character", "<Delete>\u0000</Delete>"],
    ["an entity expansion bomb", entityBomb()],
    [
      "an external entity",
      '<!DOCTYPE a [<!ENTITY b SYSTEM "file:///etc/passwd">]><Delete>&b;</Delete>',
    ],
    ["unbounded nesting", "<Delete>".repeat(100_000)],
    ["a million elements", `<Delete>${"<a/>".repeat(1_000_000)}</Delete>`],
  ])("returns MalformedXML for %s", async (_, body) => {
    expect((await remove(body)).outcome).toBe("400 MalformedXML");
  });

  test("rejects a 100 MiB document after the first few MiB", async () => {
    const connection = await fixture.connect();
    const length = { "content-length": String(100 * MIB) };
    connection.write(headerText(signed("POST", "/bucket?delete=", { headers: length })));
    const chunk = Buffer.alloc(64 << 10, " ");
    let sent = 0;
    while (connection.text === "" && !connection.socket.destroyed && sent < 100 * MIB) {
      await new Promise((resolve) => connection.socket.write(chunk, resolve));
      sent += chunk.byteLength;
    }
    expect(await connection.closed()).toContain("<Code>MaxMessageLengthExceeded</Code>");
    expect(sent).toBeLessThan(20 * MIB);
  });

  test("delivers the error to a client that sends its whole body before reading", async () => {
    // More than the socket buffers hold, but little enough to send before the gateway stops draining.
    const connection = await fixture.connect();
    const length = { "content-length": String(24 * MIB) };
    connection.write(headerText(signed("POST", "/bucket?delete=", { headers: length })));
    const chunk = Buffer.alloc(MIB, " ");
    connection.socket.pause();
    for (let sent = 0; sent < 24 * MIB; sent += MIB) {
      await new Promise((resolve) => connection.socket.write(chunk, resolve));
    }
    connection.socket.resume();
    expect(await connection.closed()).toContain("<Code>MaxMessageLengthExceeded</Code>");
  });
});

function entityBomb(): string {
  const entities = Array.from(
    { length: 9 },
    (_, at) => `<!ENTITY e${at + 1} "${`&e${at};`.repeat(10)}">`,
  );
  return `<!DOCTYPE a [<!ENTITY e0 "ha">${entities.join("")}]><Delete>&e9;</Delete>`;
}

describe("names", () => {
  test("treats keys as opaque text", async () => {
    const client = fixture.client();
    const keys = [
      "../../../etc/passwd",
      "..",
      "a/./b",
      "\0",
      "a\0b",
      "\u{1f33f}".repeat(256),
      "k".repeat(1_024),
      "\\",
      '<&">',
    ];
    for (const key of keys) {
      const path = `/bucket/${key.split("/").map(encodeURIComponent).join("/")}`;
      expect([key, (await client.put(path, key)).outcome]).toEqual([key, "200"]);
      expect((await client.get(path)).text).toBe(key);
    }
    const listed = await client.get("/bucket?encoding-type=url");
    expect(listed.all("Key").map(decodeURIComponent).sort()).toEqual([...keys, "there"].sort());
    for (const key of keys) {
      await client.delete(`/bucket/${key.split("/").map(encodeURIComponent).join("/")}`);
    }
  });

  test("rejects keys that are too long or not valid UTF-8", async () => {
    expect(await outcomeOf(signed("PUT", `/bucket/${"k".repeat(1_025)}`))).toBe(
      "400 KeyTooLongError",
    );
    const long = `/bucket/${"%F0%9F%8C%BF".repeat(257)}`;
    expect(await outcomeOf(signed("PUT", long))).toBe("400 KeyTooLongError");
    for (const key of ["%", "%zz", "%ff", "a%C3"]) {
      expect([key, await outcomeOf(signed("GET", `/bucket/${key}`))]).toEqual([
        key,
        "400 InvalidURI",
      ]);
    }
  });

  test("rejects invalid bucket names", async () => {
    const names = [
      ...["ab", "a".repeat(64), "Upper", "under_score", "-a-", "a-", ".ab", "ab.", "a..b", "a.-b"],
      ...[
        "192.168.5.4",
        "xn--a",
        "a-s3alias",
        "a--ol-s3",
        "a%20b",
        "%C3%A4%C3%A4%C3%A4",
        "a%00b",
        "...",
      ],
    ];
    for (const name of names) {
      expect([name, await outcomeOf(signed("PUT", `/${name}`))]).toEqual([
        name,
        "400 InvalidBucketName",
      ]);
    }
  });
});

describe("request smuggling", () => {
  const smuggled = "GET /bucket/there HTTP/1.1\r\nhost: x\r\n\r\n";
  const put = (lines: string, body: string) =>
    `PUT /bucket/key HTTP/1.1\r\nhost: x\r\n${lines}\r\n${body}`;

  test.each([
    [
      "Content-Length with chunked encoding",
      put("content-length: 5\r\ntransfer-encoding: chunked\r\n", `0\r\n\r\n${smuggled}`),
    ],
    [
      "two Content-Length headers",
      put(`content-length: 0\r\ncontent-length: ${smuggled.length}\r\n`, smuggled),
    ],
    ["a list in Content-Length", put(`content-length: 0, ${smuggled.length}\r\n`, smuggled)],
    ["a signed Content-Length", put("content-length: +0\r\n", smuggled)],
    [
      "chunked that is not the last coding",
      put("transfer-encoding: chunked, identity\r\n", `0\r\n\r\n${smuggled}`),
    ],
    ["a space before the colon", put("transfer-encoding : chunked\r\n", `0\r\n\r\n${smuggled}`)],
    [
      "a folded header line",
      put("x: y\r\n transfer-encoding: chunked\r\n", `0\r\n\r\n${smuggled}`),
    ],
    ["a malformed chunk size", put("transfer-encoding: chunked\r\n", `0x0\r\n\r\n${smuggled}`)],
  ])("%s: the smuggled request is not executed", async (_, text) => {
    const response = await exchange(text);
    const statuses = statusesIn(response);
    expect(statuses.length).toBeLessThanOrEqual(1);
    for (const status of statuses) expect(status).toBeGreaterThanOrEqual(400);
    for (const status of statuses) expect(status).toBeLessThan(500);
  });
});

test("returns S3 errors for unsupported methods and request targets", async () => {
  for (const [line, outcome] of [
    ["PATCH /bucket/there", "405 MethodNotAllowed"],
    ["PROPFIND /bucket", "405 MethodNotAllowed"],
    ["POST /", "405 MethodNotAllowed"],
    ["GET http://other.test/bucket/there", "403 AccessDenied"],
    ["GET ftp://other.test/bucket/there", "400 InvalidURI"],
    ["OPTIONS *", "400 InvalidURI"],
  ] as const) {
    const text = await exchange(`${line} HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n`);
    const [, code = ""] = /<Code>(\w+)/.exec(text) ?? [];
    expect([line, `${statusesIn(text)[0]} ${code}`]).toEqual([line, outcome]);
  }
});

// By default, Fastify responds to these with JSON.
test("returns an S3 error for input that is not HTTP", async () => {
  for (const text of [
    "hello\r\n\r\n",
    `GET / HTTP/1.1\r\nx: ${"x".repeat(100_000)}\r\n\r\n`,
    "\x16\x03\x01\r\n\r\n",
  ]) {
    const response = await exchange(text);
    expect(response).toMatch(/^HTTP\/1.1 4\d\d /);
    expect(response).toContain("<Error><Code>");
  }
});

describe("request bodies", () => {
  const length = (size: number) => ({ "content-length": String(size) });

  test("a body with the wrong length is not stored", async () => {
    const short = await exchange(
      headerText(signed("PUT", "/bucket/there", { headers: length(9) })),
      "12345",
    );
    expect(statusesIn(short).every((status) => status === 400)).toBe(true);
    const decoded = { ...length(50), "x-amz-decoded-content-length": "9" };
    const payload = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
    const request = signed("PUT", "/bucket/there", { headers: decoded, payload });
    expect(await outcomeOf(request, `5\r\n12345\r\n0\r\n\r\n${" ".repeat(35)}`)).toMatch(/^400 /);
    const none = { "transfer-encoding": "chunked", "x-amz-decoded-content-length": "x" };
    expect(await outcomeOf(signed("PUT", "/bucket/there", { headers: none, payload }))).toMatch(
      /^4/,
    );
    const huge = signed("PUT", "/bucket/there", { headers: length(6 * 2 ** 30) });
    expect(await exchange(headerText(huge))).toContain("<Code>EntityTooLarge</Code>");
  });

  test("a body with the wrong digest is not stored", async () => {
    const digest = (name: string) => createHash(name).update("other").digest("base64");
    for (const [headers, code] of [
      [{ "content-md5": digest("md5") }, "BadDigest"],
      [{ "content-md5": "?" }, "InvalidDigest"],
      [{ "x-amz-checksum-sha256": digest("sha256") }, "BadDigest"],
      [{ "x-amz-checksum-sha1": digest("sha1") }, "BadDigest"],
      [{ "x-amz-checksum-crc32": "AAAAAA==" }, "BadDigest"],
      [{ "x-amz-checksum-crc32c": "AAAAAA==" }, "BadDigest"],
      [{ "x-amz-checksum-crc64nvme": "AAAAAAAAAAA=" }, "BadDigest"],
    ] as const) {
      const request = signed("PUT", "/bucket/there", { headers: { ...headers, ...length(3) } });
      expect([headers, await outcomeOf(request, "new")]).toEqual([headers, `400 ${code}`]);
    }
    const payload = createHash("sha256").update("other").digest("hex");
    const request = signed("PUT", "/bucket/there", { headers: length(3), payload });
    expect(await outcomeOf(request, "new")).toBe("400 XAmzContentSHA256Mismatch");
  });

  test("rejects a chunk with an invalid signature", async () => {
    const nowMs = Date.now();
    const payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
    const chunks = [Buffer.alloc(100_000, "1"), Buffer.alloc(100_000, "2")];
    const bytesOf = (request: HttpRequest) =>
      Buffer.from(chunkedBody(request, signing(nowMs), { chunks }));
    const size = bytesOf(signed("PUT", "/bucket/chunked", { payload, nowMs })).byteLength;
    const headers = { ...length(size), "x-amz-decoded-content-length": "200000" };
    const request = signed("PUT", "/bucket/chunked", { headers, payload, nowMs });
    const body = bytesOf(request);
    expect(await outcomeOf(request, body)).toBe("200");
    const changed = Buffer.from(body);
    changed.write("3", 150_000);
    expect(await outcomeOf(request, changed)).toBe("403 SignatureDoesNotMatch");
    const endless = Buffer.concat([Buffer.from("ffffffffffffffff;"), body]).subarray(0, size);
    expect(await outcomeOf(request, endless)).toMatch(/^40\d /);
    expect((await fixture.client().get("/bucket/chunked")).bytes.byteLength).toBe(200_000);
    await fixture.client().delete("/bucket/chunked");
  });

  test("aborted uploads leak no memory, and their stripes are garbage collected", async () => {
    const before = bytesInUse();
    const upload = async (size: number) => {
      const connection = await fixture.connect();
      const request = signed("PUT", "/bucket/aborted", { headers: length(50 * MIB) });
      await new Promise((resolve) => {
        connection.socket.write(headerText(request));
        connection.socket.write(Buffer.alloc(size), resolve);
      });
      connection.socket.destroy();
    };
    for (let round = 0; round < 10; round++) {
      await Promise.all(Array.from({ length: 4 }, () => upload(3 * MIB)));
    }
    await upload(9 * MIB);
    await expect
      .poll(() => fixture.cluster.namesIn(DATA_POOL).length, LONG_TIMEOUT)
      .toBeGreaterThan(0);
    const { client, stripes, clock } = fixture.gateway;
    const options = { client, stripes, clock, pool: INDEX_POOL };
    await expect
      .poll(async () => {
        fixture.cluster.skewMs += 3_600_000;
        await collectGarbage(options, new AbortController().signal);
        return fixture.cluster.namesIn(DATA_POOL);
      }, LONG_TIMEOUT)
      .toEqual([]);
    fixture.cluster.skewMs = 0;
    expect((await fixture.client().head("/bucket/aborted")).status).toBe(404);
    await expect.poll(() => bytesInUse() - before, LONG_TIMEOUT).toBeLessThan(20 * MIB);
  });
});

/** Forces a garbage collection first. */
function bytesInUse(): number {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  const { arrayBuffers, heapUsed } = process.memoryUsage();
  return arrayBuffers + heapUsed;
}

test("enforces clock skew and presigned URL expiry", async () => {
  const at = (nowMs: number) => outcomeOf(signed("GET", "/bucket/there", { nowMs }));
  const now = Date.now();
  expect(await at(now - 14 * MINUTE_MS)).toBe("200");
  expect(await at(now - 16 * MINUTE_MS)).toBe("403 RequestTimeTooSkewed");
  expect(await at(now + 16 * MINUTE_MS)).toBe("403 RequestTimeTooSkewed");
  const get = httpRequest("GET", `http://${fixture.host}/bucket/there`);
  const presigned = (nowMs: number, expiresS: number) =>
    outcomeOf(presignV4(get, signing(nowMs), expiresS));
  expect(await presigned(now - 50_000, 60)).toBe("200");
  expect(await presigned(now - 70_000, 60)).toBe("403 AccessDenied");
  expect(await presigned(now, 8 * 24 * 3_600)).toBe("403 AccessDenied");
  expect(await presigned(now, 0)).toMatch(/^40[03] /);
});

test("accepts only part numbers from 1 to 10,000", async () => {
  const client = fixture.client();
  const id = (await client.post("/bucket/parts?uploads")).one("UploadId");
  for (const number of ["0", "10001", "-1", "x", "1.5", "1e3", ""]) {
    const response = await client.put(`/bucket/parts?partNumber=${number}&uploadId=${id}`, "x");
    expect([number, response.outcome]).toEqual([number, "400 InvalidArgument"]);
  }
  expect((await client.put(`/bucket/parts?partNumber=10000&uploadId=${id}`, "x")).outcome).toBe(
    "200",
  );
  expect((await client.delete(`/bucket/parts?uploadId=${id}`)).outcome).toBe("204");
});

test("10,000 idle or slow connections do not delay other clients", async () => {
  const idleClients = await connectIdleClients(fixture.host, Math.min(10_000, maxConnections()));
  const client = fixture.client();
  const startMs = performance.now();
  for (let count = 0; count < 50; count++) {
    expect((await client.get("/bucket/there")).outcome).toBe("200");
  }
  expect(performance.now() - startMs).toBeLessThan(10_000);
  await idleClients.disconnect();
});
