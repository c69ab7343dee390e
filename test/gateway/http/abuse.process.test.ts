/** Hostile input over a real socket must get an S3 client error and not affect other clients. */

import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import { chunkedBody, httpRequest, presignV4, signV4 } from "../s3/auth/signer.ts";
import { ClientResponse } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";
import { HttpFixture, headerText } from "./http-fixture.ts";

const MINUTE_MS = 60_000;
const MIB = 1 << 20;
/** Allows for a heavily loaded machine. */
const LONG_TIMEOUT = { timeout: 20_000 };

let fixture: HttpFixture;
beforeAll(async () => {
  fixture = await HttpFixture.start();
  await fixture.client().put("/bucket/known", "text");
});
afterEach(async () => {
  expect((await fixture.client().get("/bucket/known")).text).toBe("text");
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
    ["an empty body", ""],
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
    expect(listed.all("Key").map(decodeURIComponent).sort()).toEqual([...keys, "known"].sort());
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
      expect(await outcomeOf(signed("GET", `/bucket/${key}`)), key).toBe("400 InvalidURI");
    }
  });
});

describe("request smuggling", () => {
  const smuggled = "GET /bucket/known HTTP/1.1\r\nhost: x\r\n\r\n";
  const lastChunk = "0\r\n\r\n";

  test.each([
    ["both framing headers", "content-length: 5\r\ntransfer-encoding: chunked", lastChunk],
    ["two Content-Length headers", `content-length: 0\r\ncontent-length: ${smuggled.length}`, ""],
    ["a list in Content-Length", `content-length: 0, ${smuggled.length}`, ""],
    ["a plus sign in Content-Length", "content-length: +0", ""],
    ["chunked that is not the last coding", "transfer-encoding: chunked, identity", lastChunk],
    ["a space before the colon", "transfer-encoding : chunked", lastChunk],
    ["a folded header line", "x: y\r\n transfer-encoding: chunked", lastChunk],
    ["a malformed chunk size", "transfer-encoding: chunked", "0x0\r\n\r\n"],
  ])("%s: the smuggled request is not executed", async (_, headers, body) => {
    const head = `PUT /bucket/key HTTP/1.1\r\nhost: x\r\n${headers}\r\n\r\n`;
    const statuses = statusesIn(await exchange(head + body + smuggled));
    expect(statuses.length).toBeLessThanOrEqual(1);
    expect(statuses.filter((status) => status < 400 || status >= 500)).toEqual([]);
  });
});

test("returns S3 errors for unsupported methods and request targets", async () => {
  for (const [line, outcome] of [
    ["PATCH /bucket/known", "405 MethodNotAllowed"],
    ["PROPFIND /bucket", "405 MethodNotAllowed"],
    ["POST /", "405 MethodNotAllowed"],
    ["GET http://other.test/bucket/known", "403 AccessDenied"],
    ["GET ftp://other.test/bucket/known", "400 InvalidURI"],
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
      headerText(signed("PUT", "/bucket/known", { headers: length(9) })),
      "12345",
    );
    expect(statusesIn(short).every((status) => status === 400)).toBe(true);
    const decoded = { ...length(50), "x-amz-decoded-content-length": "9" };
    const payload = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
    const request = signed("PUT", "/bucket/known", { headers: decoded, payload });
    expect(await outcomeOf(request, `5\r\n12345\r\n0\r\n\r\n${" ".repeat(35)}`)).toMatch(/^400 /);
    const none = { "transfer-encoding": "chunked", "x-amz-decoded-content-length": "x" };
    expect(await outcomeOf(signed("PUT", "/bucket/known", { headers: none, payload }))).toMatch(
      /^4/,
    );
    const huge = signed("PUT", "/bucket/known", { headers: length(6 * 2 ** 30) });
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
      const request = signed("PUT", "/bucket/known", { headers: { ...headers, ...length(3) } });
      expect([headers, await outcomeOf(request, "new")]).toEqual([headers, `400 ${code}`]);
    }
    const payload = createHash("sha256").update("other").digest("hex");
    const request = signed("PUT", "/bucket/known", { headers: length(3), payload });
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

    const clock = { ...fixture.clock, wallMs: () => Date.now() + fixture.cluster.skewMs };
    await expect
      .poll(async () => {
        fixture.cluster.skewMs += 3_600_000;
        await fixture.collect({ ...fixture.gateway, clock });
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
  const at = (nowMs: number) => outcomeOf(signed("GET", "/bucket/known", { nowMs }));
  const now = Date.now();
  expect(await at(now - 14 * MINUTE_MS)).toBe("200");
  expect(await at(now - 16 * MINUTE_MS)).toBe("403 RequestTimeTooSkewed");
  expect(await at(now + 16 * MINUTE_MS)).toBe("403 RequestTimeTooSkewed");
  const get = httpRequest("GET", `http://${fixture.host}/bucket/known`);
  const presigned = (nowMs: number, expiresS: number) =>
    outcomeOf(presignV4(get, signing(nowMs), expiresS));
  expect(await presigned(now - 50_000, 60)).toBe("200");
  expect(await presigned(now - 70_000, 60)).toBe("403 AccessDenied");
  expect(await presigned(now, 8 * 24 * 3_600)).toBe("403 AccessDenied");
  expect(await presigned(now, 0)).toMatch(/^40[03] /);
});

/** Connects in batches smaller than the listen backlog, to avoid one-second SYN retries. */
const IDLE_CLIENTS_SCRIPT = `
import { once } from "node:events";
import { connect } from "node:net";
const [port, count] = process.argv.slice(1).map(Number);
const clients = [];
while (clients.length < count) {
  const next = Array.from({ length: 100 }, () => connect({ host: "127.0.0.1", port }));
  for (const client of next) client.on("error", () => {});
  await Promise.all(next.map((client) => once(client, "connect")));
  next.slice(0, 20).forEach((client) => client.write("GET / HTTP/1.1\\r\\nx-slow"));
  clients.push(...next);
}
process.stdout.write("connected");
process.stdin.on("end", () => process.exit()).resume();
`;

/** Opens idle and slow connections from a child process, which has its own open file limit. */
async function connectIdleClients(host: string, count: number) {
  const [, port = ""] = host.split(":");
  const args = ["--input-type=module", "--eval", IDLE_CLIENTS_SCRIPT, port, String(count)];
  const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  await Promise.race([
    once(child.stdout, "data"),
    exited.then(() => Promise.reject(new Error("the clients could not connect"))),
  ]);
  return {
    async disconnect() {
      child.stdin.end();
      await exited;
    },
  };
}

/** The number of connections that one process can open, with a margin for other files. */
function maxConnections(): number {
  const limit = execFileSync("sh", ["-c", "ulimit -Hn"], { encoding: "utf8" });
  return (Number(limit) || Number.POSITIVE_INFINITY) - 500;
}

test("10,000 idle or slow connections do not delay other clients", async () => {
  const idleClients = await connectIdleClients(fixture.host, Math.min(10_000, maxConnections()));
  const client = fixture.client();
  const startMs = performance.now();
  for (let count = 0; count < 50; count++) {
    expect((await client.get("/bucket/known")).outcome).toBe("200");
  }
  expect(performance.now() - startMs).toBeLessThan(10_000);
  await idleClients.disconnect();
});

/** More data than the socket buffers and the gateway's read-ahead can hold. */
const STRIPES = 6;

describe("slow clients", () => {
  // allowHalfOpen keeps the client's side open after the server's FIN.
  test("slow headers get RequestTimeout, and the connection is closed", async () => {
    const strict = await HttpFixture.start({ headersMs: 200, lingerMs: 200 });
    const connection = await strict.connect({ allowHalfOpen: true });
    connection.write("GET /bucket HTTP/1.1\r\nx-slow: ");
    const sending = setInterval(() => connection.write("x"), 20);
    const text = await connection.closed().finally(() => clearInterval(sending));
    expect(text).toMatch(/^HTTP\/1.1 400 .*<Code>RequestTimeout<\/Code>/s);
    await strict.close();
  });

  test("a slow reader applies backpressure and receives the whole object", async () => {
    const size = STRIPES * STRIPE_BYTES;
    await fixture.client().put("/bucket/large", Buffer.alloc(size));
    const readCount = countStripeReads(fixture);
    const slow = await fixture.connect();
    slow.socket.pause();
    slow.write(headerText(signed("GET", "/bucket/large")));
    // A full download by another client gives the gateway time to read ahead.
    expect((await fixture.client().get("/bucket/large")).bytes.byteLength).toBe(size);
    expect(readCount() - STRIPES).toBeLessThan(STRIPES);
    slow.socket.resume();
    let received = 0;
    await new Promise<void>((resolve) => {
      slow.socket.on("data", ({ byteLength }: Buffer) => {
        received += byteLength;
        if (received > size) resolve();
      });
    });
    expect(readCount()).toBe(2 * STRIPES);
  });

  test("a client that stops reading is disconnected", async () => {
    const strict = await HttpFixture.start({ sendMs: 200 });
    const size = STRIPES * STRIPE_BYTES;
    await strict.caller().put("/bucket/large", Buffer.alloc(size));
    const readEnded = waitForReadEnd(strict);
    const connection = await strict.connect();
    connection.socket.pause();
    connection.write(headerText(signed("GET", "/bucket/large")));
    await readEnded;
    connection.socket.resume();
    expect((await connection.closed()).length).toBeLessThan(size);
    await strict.close();
  });
});

/** Returns a function that reports the number of stripe operations since this call. */
function countStripeReads({ gateway: { client } }: HttpFixture): () => number {
  let count = 0;
  const operate = client.operate.bind(client);
  client.operate = (at, ...others) => {
    if (at.pool === DATA_POOL) count += 1;
    return operate(at, ...others);
  };
  return () => count;
}

/** Resolves when a streamed read ends, whether or not it succeeded. */
function waitForReadEnd({ gateway: { readers } }: HttpFixture): Promise<void> {
  return new Promise((resolve) => {
    const endAfter = readers.endAfter.bind(readers);
    readers.endAfter = async function* (read, chunks) {
      try {
        yield* endAfter(read, chunks);
      } finally {
        resolve();
      }
    };
  });
}
