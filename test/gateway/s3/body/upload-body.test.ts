import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { PassThrough, Readable } from "node:stream";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import {
  type DeclaredDigests,
  readDeclaredDigests,
} from "../../../../gateway/s3/body/checksums.ts";
import {
  BodyDigests,
  ChunkQueue,
  DOCUMENT_TIMEOUT_MS,
  readDocument,
  UploadBody,
  type UploadBodyOptions,
  uploadLength,
} from "../../../../gateway/s3/body/upload-body.ts";
import { virtualClock } from "../../../harness/virtual-clock.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { FakeClock } from "../../store/fake-cluster.ts";
import { withCode } from "../protocol/fixture.ts";

const MIB = 1024 * 1024;

function bodyOf(source: Readable, options: Partial<UploadBodyOptions> = {}): UploadBody {
  return new UploadBody(source, {
    payload: { type: "unsigned" },
    length: undefined,
    declared: {},
    maxBytes: 5 * MIB,
    clock: realClock,
    ...options,
  });
}

/** Reads the whole body, one stripe at a time. */
async function read(body: UploadBody, stripeSize = MIB) {
  const stripes: Buffer[] = [];
  for (;;) {
    const stripe = Buffer.concat(await body.next(stripeSize));
    if (stripe.byteLength === 0) return { stripes, received: await body.finish() };
    stripes.push(stripe);
  }
}

function listenerCount(source: Readable): number {
  return ["data", "end", "close"].reduce((sum, name) => sum + source.listenerCount(name), 0);
}

test("stripes and digests do not depend on how the body is chunked", async () => {
  const chunks = fc.array(fc.uint8Array({ minLength: 1, maxLength: 50 }));
  await fc.assert(
    fc.property(chunks, fc.integer({ min: 1, max: 70 }), async (input, stripeSize) => {
      const whole = Buffer.concat(input);
      const source = Readable.from(input, { objectMode: false });
      const listeners = listenerCount(source);
      const declared = { checksum: { algorithm: "SHA1" } } as const;
      const body = bodyOf(source, { declared, length: whole.byteLength });
      const { stripes, received } = await read(body, stripeSize);
      expect(Buffer.concat(stripes)).toEqual(whole);
      expect(stripes.slice(0, -1).every((stripe) => stripe.byteLength === stripeSize)).toBe(true);
      expect(received).toEqual({
        size: whole.byteLength,
        md5: createHash("md5").update(whole).digest("hex"),
        checksum: {
          algorithm: "SHA1",
          type: "FULL_OBJECT",
          value: createHash("sha1").update(whole).digest("base64"),
        },
      });
      expect(listenerCount(source)).toBe(listeners);
    }),
  );
});

const CHUNKED = {
  type: "chunked",
  decodedLength: 5,
  trailerNames: ["x-amz-checksum-crc32"],
  signing: undefined,
} as const;

function chunked(checksum: string): Readable {
  return Readable.from([
    utf8("5\r\nhel"),
    utf8(`lo\r\n0\r\nx-amz-checksum-crc32:${checksum}\r\n\r\n`),
  ]);
}

test("decodes an aws-chunked body and verifies its trailing checksum", async () => {
  const options = { payload: CHUNKED, length: 5, declared: readDeclaredDigests({}, CHUNKED) };
  const { stripes, received } = await read(bodyOf(chunked("NhCmhg=="), options));
  expect(String(stripes[0])).toBe("hello");
  expect(received.checksum?.value).toBe("NhCmhg==");
  await expect(read(bodyOf(chunked("AAAAAA=="), options))).rejects.toMatchObject({
    code: "BadDigest",
  });
});

test.each<[string, Partial<UploadBodyOptions>]>([
  ["IncompleteBody", { length: 6 }],
  ["IncompleteBody", { length: 4 }],
  ["EntityTooLarge", { maxBytes: 4 }],
  ["XAmzContentSHA256Mismatch", { declared: { sha256: "00" } }],
  ["BadDigest", { declared: { md5: "rL0Y20xC+Fzt72VPzMSk2A==" } }],
  ["BadDigest", { declared: { checksum: { algorithm: "CRC32C", value: "AAAAAA==" } } }],
])("fails with %s after reading the body", async (code, options) => {
  const body = bodyOf(Readable.from([utf8("hello")]), options);
  await expect(read(body)).rejects.toMatchObject({ code });
});

test("finish detects bytes beyond the declared length", async () => {
  const body = bodyOf(Readable.from([utf8("hell"), utf8("o")]), { length: 4 });
  await body.next(4);
  await expect(body.finish()).rejects.toMatchObject({ code: "IncompleteBody" });
});

test("rejects a declared length that is too large before reading", () => {
  const source = new PassThrough();
  expect(() => bodyOf(source, { length: 5 * MIB + 1 })).toThrow(withCode("EntityTooLarge"));
});

test("uploadLength returns the decoded length", () => {
  const payload = { type: "unsigned" } as const;
  expect(uploadLength({ "content-length": "7" }, payload)).toBe(7);
  expect(uploadLength({ "content-length": "90" }, CHUNKED)).toBe(5);
  expect(uploadLength({ "transfer-encoding": "chunked" }, payload)).toBe(undefined);
  expect(() => uploadLength({}, payload)).toThrow(withCode("MissingContentLength"));
});

test("does not read ahead of the consumer", async () => {
  let produced = 0;
  const source = new Readable({
    read() {
      produced += 64 * 1024;
      this.push(Buffer.alloc(64 * 1024));
    },
  });
  const body = bodyOf(source, { maxBytes: 100 * MIB });
  await body.next(MIB);
  await new Promise((resolve) => setTimeout(resolve, 20));
  expect(produced).toBeLessThan(1.5 * MIB);
  body.abandon();
  expect(listenerCount(source)).toBe(0);
});

test("a stalled client gets RequestTimeout, but a slow client does not", async () => {
  const scheduler = new Scheduler();
  const source = new PassThrough();
  const body = bodyOf(source, { clock: virtualClock(scheduler), stallTimeoutMs: 1000 });
  for (const timeMs of [900, 1800, 2700]) scheduler.at(timeMs, () => source.write("a"));
  const timedOut = expect(body.next(100)).rejects.toMatchObject({ code: "RequestTimeout" });
  await scheduler.run(() => false, 3600);
  expect(source.listenerCount("data")).toBe(1);
  await scheduler.run(() => false, 4700);
  expect(source.listenerCount("data")).toBe(0);
  await timedOut;
  await expect(body.finish()).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("a disconnect fails current and later reads with IncompleteBody", async () => {
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const client = request({ port, method: "PUT", headers: { "content-length": 100 } });
  client.on("error", () => {});
  client.write("abc");
  const [incoming] = await once(server, "request");
  const body = bodyOf(incoming, { length: 100 });
  expect(Buffer.concat(await body.next(3)).toString()).toBe("abc");
  client.destroy();
  await new Promise((resolve) => incoming.once("close", resolve));
  await expect(body.next(3)).rejects.toMatchObject({ code: "IncompleteBody" });
  await expect(read(bodyOf(incoming))).rejects.toMatchObject({ code: "IncompleteBody" });
  server.close();
});

test("ChunkQueue returns the added bytes in order, split at the requested size", async () => {
  const chunk = fc.uint8Array({ minLength: 1, maxLength: 30 });
  await fc.assert(
    fc.property(fc.array(fc.oneof(chunk, fc.nat(60))), (steps) => {
      const queue = new ChunkQueue();
      let model = Buffer.alloc(0);
      for (const step of steps) {
        if (typeof step === "number") {
          expect(Buffer.concat(queue.take(step))).toEqual(model.subarray(0, step));
          model = model.subarray(step);
        } else {
          queue.add(step);
          model = Buffer.concat([model, step]);
        }
        expect(queue.size).toBe(model.byteLength);
      }
    }),
  );
});

test("ChunkQueue does not copy large chunks, and coalesces tiny ones", () => {
  const queue = new ChunkQueue();
  const large = new Uint8Array(64 * 1024);
  queue.add(large);
  expect(queue.take(large.byteLength)[0]).toBe(large);
  for (let count = 0; count < 100_000; count++) queue.add(new Uint8Array(1));
  expect(queue.take(100_000).length).toBeLessThan(30);
});

const MD5 = "5d41402abc4b2a76b9719d911017c592";
const SHA256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
const inBase64 = (digits: string) => Buffer.from(digits, "hex").toString("base64");

function verify(declared: DeclaredDigests, trailer: Record<string, string> = {}) {
  const digests = new BodyDigests(declared);
  digests.update(utf8("hel"));
  digests.update(utf8("lo"));
  return digests.verify(new Map(Object.entries(trailer)));
}

test("returns the ETag and checksum of a valid body", () => {
  const checksum = { algorithm: "SHA256", value: inBase64(SHA256) } as const;
  expect(verify({ md5: inBase64(MD5), sha256: SHA256, checksum })).toEqual({
    md5: MD5,
    checksum: { ...checksum, type: "FULL_OBJECT" },
  });
  expect(verify({})).toEqual({ md5: MD5, checksum: undefined });
});

test("verifies a trailing checksum, and computes one that has no declared value", () => {
  const declared = { checksum: { algorithm: "CRC32" } } as const;
  expect(verify(declared).checksum?.value).toBe("NhCmhg==");
  expect(verify(declared, { "x-amz-checksum-crc32": "NhCmhg==" }).checksum?.value).toBe("NhCmhg==");
  expect(() => verify(declared, { "x-amz-checksum-crc32": "AAAAAA==" })).toThrow(
    withCode("BadDigest"),
  );
});

test("a digest mismatch reports the computed value", () => {
  expect(() => verify({ sha256: MD5 })).toThrow(
    expect.objectContaining({
      code: "XAmzContentSHA256Mismatch",
      details: { ClientComputedContentSHA256: MD5, S3ComputedContentSHA256: SHA256 },
    }),
  );
  expect(() => verify({ md5: inBase64(SHA256) })).toThrow(
    expect.objectContaining({
      code: "BadDigest",
      details: { ExpectedDigest: inBase64(SHA256), CalculatedDigest: inBase64(MD5) },
    }),
  );
});

function readSmallDocument(
  chunks: string[],
  headers: Record<string, string> = {},
): Promise<Uint8Array> {
  const source = Readable.from(chunks.map(utf8));
  const payload = { type: "unsigned" } as const;
  return readDocument(source, {
    headers,
    payload,
    maxBytes: 10,
    clock: realClock,
  });
}

test("reads a whole document, and returns no bytes for an empty body", async () => {
  expect(decodeUtf8(await readSmallDocument(["<Tag", "ging/>"]))).toBe("<Tagging/>");
  expect(await readSmallDocument([])).toHaveLength(0);
});

test.each([
  ["MaxMessageLengthExceeded", ["<Tagging/>", "\n"], {}],
  ["BadDigest", ["<Tagging/>"], { "content-md5": "rL0Y20xC+Fzt72VPzMSk2A==" }],
])("readDocument fails with %s", async (code, chunks, headers) => {
  await expect(readSmallDocument(chunks, headers)).rejects.toMatchObject({ code });
});

test("a document that arrives too slowly times out, even if the body never stalls", async () => {
  const [source, clock] = [new PassThrough(), new FakeClock()];
  const payload = { type: "unsigned" } as const;
  const document = readDocument(source, {
    headers: {},
    payload,
    maxBytes: 100,
    clock,
  });
  while (clock.nowMs() < DOCUMENT_TIMEOUT_MS) {
    source.write(" ");
    await new Promise(setImmediate);
    clock.advance(10_000);
  }
  source.end();
  await expect(document).rejects.toMatchObject({ code: "RequestTimeout" });
});
