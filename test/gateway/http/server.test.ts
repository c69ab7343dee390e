import { IncomingMessage, ServerResponse } from "node:http";
import { connect, Socket } from "node:net";
import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import fastify from "fastify";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseAddress } from "../../../cluster/net/address.ts";
import { listenAt, toHttpRequest } from "../../../gateway/http/listen.ts";
import { sendStream } from "../../../gateway/http/server.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { chunkedBody, httpRequest, signV4 } from "../s3/auth/signer.ts";
import { HttpFixture, headerText, RawConnection } from "./http-fixture.ts";

const ALICE = { accessKey: "alice", secretKey: "alice" };

let fixture: HttpFixture;
beforeAll(async () => {
  fixture = await HttpFixture.start();
});
afterAll(() => fixture.close());

function signed(method: string, path: string, headers = {}, payload: string | Uint8Array = "") {
  const request = httpRequest(method, `http://${fixture.host}${path}`, headers);
  return signV4(request, { ...ALICE, nowMs: Date.now() }, payload === "" ? undefined : payload);
}

test("round-trips objects with unusual keys", async () => {
  const client = fixture.client();
  const large = Buffer.alloc(9_000_000, "0123456789");
  for (const key of ["a", "a//b/", "../..", "%C3%A4%20%2B%25", "%3F"]) {
    const body = key === "a" ? large : Buffer.from(key);
    expect([key, (await client.put(`/bucket/${key}`, body)).outcome]).toEqual([key, "200"]);
    const found = await client.get(`/bucket/${key}`);
    expect(body.equals(found.bytes)).toBe(true);
    expect(found.headers["x-amz-request-id"]).toMatch(/^[0-9a-f]{16}$/);
  }
  const part = await client.get("/bucket/a", { range: "bytes=4194300-4194309" });
  expect([part.status, part.text]).toEqual([206, "0123456789"]);
  const head = await client.head("/bucket/a");
  expect(head.headers).toMatchObject({ "content-length": "9000000", etag: head.etag });
});

test("accepts an aws-chunked body inside HTTP chunks with different boundaries", async () => {
  const signing = { ...ALICE, nowMs: Date.now() };
  const chunks = [Buffer.alloc(64 << 10, "0123456789"), Buffer.from("the end")];
  const object = Buffer.concat(chunks);
  const url = `http://${fixture.host}/bucket/chunked`;
  const request = httpRequest("PUT", url, {
    "content-encoding": "aws-chunked",
    "transfer-encoding": "chunked",
    "x-amz-decoded-content-length": String(object.byteLength),
  });
  const signedRequest = signV4(request, signing, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
  const body = Buffer.from(chunkedBody(signedRequest, signing, { chunks }));
  const altered = Buffer.from(body.toString().replace("the end", "The end"));
  const connection = await fixture.connect();
  for (const sent of [body, altered]) {
    connection.write(headerText(signedRequest));
    for (let start = 0; start < sent.byteLength; start += 9_999) {
      const chunk = sent.subarray(start, start + 9_999);
      connection.write(`${chunk.byteLength.toString(16)}\r\n`, chunk, "\r\n");
    }
    connection.write("0\r\n\r\n");
  }
  expect(await connection.statuses(2)).toEqual([200, 403]);
  expect(object.equals((await fixture.client().get("/bucket/chunked")).bytes)).toBe(true);
});

test.each([
  ["gzip,aws-chunked", ["gzip", "aws-chunked"], "gzip"],
  ["gzip, br,aws-chunked", ["gzip, br", "aws-chunked"], "gzip, br"],
  ["gzip, aws-chunked", ["gzip, aws-chunked"], "gzip"],
])(
  "accepts a Content-Encoding that is signed as %s and sent as %j",
  async (text, lines, stored) => {
    const headers = { "content-encoding": text, "content-length": "4", "x-amz-meta-a": "b, c" };
    const sent = headerText(signed("PUT", "/bucket/encoded", headers, "UNSIGNED-PAYLOAD"));
    const connection = await fixture.connect();
    connection.write(sent.replace(text, lines.join("\r\ncontent-encoding: ")), "text");
    expect(await connection.statuses(1)).toEqual([200]);
    const found = await fixture.client().head("/bucket/encoded");
    expect(found.headers["content-encoding"]).toBe(stored);
  },
);

test("malformed HTTP during a download does not put an error response into its body", async () => {
  const body = Buffer.alloc(20 << 20, "x");
  await fixture.client().put("/bucket/streamed", body);
  const socket = connect(parseAddress(fixture.host)).on("error", () => {});
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  socket.once("data", () => socket.write("junk\r\n\r\n"));
  socket.write(headerText(signed("GET", "/bucket/streamed")));
  await new Promise((resolve) => socket.once("close", resolve));
  const received = Buffer.concat(chunks).toString("latin1");
  expect(received.match(/HTTP\/1\.1 \d+/g)).toEqual(["HTTP/1.1 200"]);
  expect(received.length).toBeLessThan(body.length);
});

test("returns the Content-Type verbatim, even if it is not valid", async () => {
  const client = fixture.client();
  for (const type of ["text/plain", "text/plain; charset=latin1", "text/plain;charset", "folder"]) {
    for (const body of ["", "text"]) {
      await client.put("/bucket/typed", body, { "content-type": type });
      const found = await client.get("/bucket/typed");
      const { "content-type": returned, "content-length": length } = found.headers;
      expect([returned, found.text, length]).toEqual([type, body, String(body.length)]);
    }
  }
});

test.each(["GET", "HEAD"])(
  "%s returns the bytes of a non-ASCII header unchanged",
  async (method) => {
    const text = 'attachment; filename="é€"';
    const value = Buffer.from(text).toString("latin1");
    const path = `/bucket/named?response-content-disposition=${encodeURIComponent(text)}`;
    for (const size of [0, 4, 100_000]) {
      await fixture.caller().put("/bucket/named", "x".repeat(size));
      const { headers } = await fixture.send(signed(method, path), new Uint8Array(0));
      expect(headers).toMatchObject({ "content-disposition": value, "content-length": `${size}` });
    }
  },
);

test("sends 100 Continue before reading the body", async () => {
  const expecting = { expect: "100-continue", "content-length": "4" };
  const connection = await fixture.connect();
  connection.write(headerText(signed("PUT", "/bucket/continued", expecting, "UNSIGNED-PAYLOAD")));
  expect(await connection.statuses(1)).toEqual([100]);
  connection.write("text");
  expect(await connection.statuses(2)).toEqual([100, 200]);
});

test.each([4, 5_000_000])(
  "closes the connection after rejecting a request that withheld its body of %d bytes",
  async (size) => {
    const expecting = { expect: "100-continue", "content-length": String(size) };
    const rejected = await fixture.connect();
    rejected.write(headerText(signed("PUT", "/none/key", expecting, "UNSIGNED-PAYLOAD")));
    const text = await rejected.closed();
    expect(text.match(/HTTP\/1.1 \d+/g)).toEqual(["HTTP/1.1 404"]);
  },
);

test("does not reset a rejected client that sends its body without waiting for 100 Continue", async () => {
  const body = Buffer.alloc(20 << 20);
  const expecting = { expect: "100-continue", "content-length": String(body.length) };
  const socket = connect({ ...parseAddress(fixture.host), allowHalfOpen: true });
  const connection = new RawConnection(socket);
  connection.write(headerText(signed("PUT", "/none/key", expecting, "UNSIGNED-PAYLOAD")));
  expect(await connection.statuses(1)).toEqual([404]);
  socket.end(body);
  await connection.closed();
  expect(socket.errored).toBeNull();
});

test("keeps the connection open after an error unless the unread body is large", async () => {
  for (const [size, statuses] of [
    [500_000, [404, 200]],
    [5_000_000, [404]],
  ] as const) {
    const connection = await fixture.connect();
    const length = { "content-length": String(size) };
    const put = signed("PUT", "/none/key", length, "UNSIGNED-PAYLOAD");
    connection.write(headerText(put), Buffer.alloc(size), headerText(signed("GET", "/bucket")));
    expect(await connection.statuses(2)).toEqual(statuses);
  }
});

test("drains a partly read body so that the next request is served", async () => {
  const connection = await fixture.connect();
  const body = Buffer.alloc(900_000);
  const headers = {
    "content-length": String(body.byteLength),
    "x-amz-decoded-content-length": "9",
  };
  const put = signed("PUT", "/bucket/key", headers, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
  connection.write(headerText(put), body, headerText(signed("GET", "/bucket")));
  expect(await connection.statuses(2)).toEqual([400, 200]);
});

test("executes pipelined requests in order", async () => {
  const connection = await fixture.connect();
  const length = { "content-length": "4" };
  for (const key of ["1", "2", "3"]) {
    const path = `/bucket/pipelined-${key}`;
    connection.write(headerText(signed("PUT", path, length, "UNSIGNED-PAYLOAD")), "text");
    connection.write(headerText(signed("GET", path)), headerText(signed("DELETE", path)));
    connection.write(headerText(signed("GET", path)));
  }
  const each = [200, 200, 204, 404];
  expect(await connection.statuses(12)).toEqual([...each, ...each, ...each]);
});

test("disconnects a client that pipelines too many requests", async () => {
  const connection = await fixture.connect();
  connection.write("GET / HTTP/1.1\r\nhost: x\r\n\r\n".repeat(1_000));
  await connection.closed();
  expect((await connection.statuses(1_000)).length).toBeLessThan(1_000);
  expect((await fixture.client().get("/")).outcome).toBe("200");
});

// The connection becomes idle only during shutdown, and must not stay open for keep-alive.
test("shutdown finishes requests in flight and then closes their connections", async () => {
  const stopping = await HttpFixture.start();
  await stopping.client().put("/bucket/key", Buffer.alloc(20_000_000, "x"));
  const connection = await stopping.connect();
  const get = httpRequest("GET", `http://${stopping.host}/bucket/key`);
  connection.write(headerText(signV4(get, { ...ALICE, nowMs: Date.now() })));
  expect(await connection.statuses(1)).toEqual([200]);
  const closing = stopping.close();
  const late = new Promise((resolve) => setTimeout(resolve, 2_000, "late"));
  const closed = await Promise.race([connection.closed(), late]);
  connection.socket.destroy();
  await closing;
  expect(closed).not.toBe("late");
  expect(connection.text.length).toBeGreaterThan(20_000_000);
});

test("requests pipelined behind a 503 get 503 at once, and later ones are served", async () => {
  const connection = await fixture.connect();
  const request = headerText(signed("GET", "/bucket/missing"));
  fixture.gateway.client.dropResponseTo(() => true);
  connection.write(request.repeat(3));
  await connection.statuses(3);
  connection.write(request);
  expect(await connection.statuses(4)).toEqual([503, 503, 503, 404]);
});

test("fails with CANNOT_LISTEN if the port is in use", async () => {
  const [first, second] = [fastify(), fastify()];
  const address = await listenAt(first, "127.0.0.1:0");
  expect(address).toMatch(/^127\.0\.0\.1:[1-9]\d*$/);
  await expect(listenAt(second, address)).rejects.toMatchObject({
    code: "CANNOT_LISTEN",
    message: expect.stringContaining(address),
  });
  await first.close();
  await second.close();
});

test("keeps the path and query as sent", () => {
  const message = new IncomingMessage(new Socket());
  Object.assign(message, { method: "GET", headers: { host: "s3", "set-cookie": ["a", "b"] } });
  expect(toHttpRequest(message, "/a%2Fb//?x=%20&y?")).toEqual({
    method: "GET",
    rawPath: "/a%2Fb//",
    rawQuery: "x=%20&y?",
    headers: { host: "s3", "set-cookie": "a, b" },
    remoteAddress: "",
    isEncrypted: false,
  });
  expect(toHttpRequest(message, "/").rawQuery).toBe("");
  for (const [target, rawPath] of [
    ["http://s3:80/a//b?c", "/a//b"],
    ["HTTPS://s3", "/"],
    ["*", "*"],
  ] as const) {
    expect(toHttpRequest(message, target)).toMatchObject({ rawPath });
  }
});

test("a failed accept does not end the process", async () => {
  await using app = fastify();
  await listenAt(app, "127.0.0.1:0");
  expect(() => app.server.emit("error", new Error("accept EMFILE"))).not.toThrow();
});

test("queues a limited number of tiny chunks for a client that does not read", async () => {
  // A response without a socket buffers everything that is written.
  const out = new ServerResponse(new IncomingMessage(new Socket()));
  let count = 0;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    while (++count < 10_000) yield new Uint8Array(32);
  }
  void sendStream(out, { status: 200, headers: [], body: chunks() }, UNLIMITED_TICKET, undefined);
  await setImmediate();
  expect(count).toBeLessThan(10_000);
});

test("does not end a response while its last batch is queued", async () => {
  const out = new ServerResponse(new IncomingMessage(new Socket()));
  const body = Readable.from([new Uint8Array(1 << 20)]);
  void sendStream(out, { status: 200, headers: [], body }, UNLIMITED_TICKET, undefined);
  await setImmediate();
  expect([out.headersSent, out.writableEnded]).toEqual([true, false]);
});
