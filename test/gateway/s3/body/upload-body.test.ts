import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { PassThrough, Readable } from "node:stream";
import fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { announcedDigests } from "../../../../gateway/s3/body/checksum-headers.ts";
import {
  UploadBody,
  type UploadBodyOptions,
  uploadLength,
} from "../../../../gateway/s3/body/upload-body.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { virtualClock } from "../../../support/virtual-clock.ts";

const MIB = 1024 * 1024;

function bodyOf(source: Readable, options: Partial<UploadBodyOptions> = {}): UploadBody {
  return new UploadBody(source, {
    form: { type: "unsigned" },
    length: undefined,
    announced: {},
    sizeMax: 5 * MIB,
    clock: realClock,
    ...options,
  });
}

/** Takes everything, a stripe at a time. */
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

test("however a body arrives, its stripes and digests are the same", async () => {
  const pieces = fc.array(fc.uint8Array({ minLength: 1, maxLength: 50 }));
  await fc.assert(
    fc.asyncProperty(pieces, fc.integer({ min: 1, max: 70 }), async (arriving, stripeSize) => {
      const whole = Buffer.concat(arriving);
      const source = Readable.from(arriving, { objectMode: false });
      const listeners = listenerCount(source);
      const announced = { checksum: { algorithm: "SHA1" } } as const;
      const body = bodyOf(source, { announced, length: whole.byteLength });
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

test("a body in chunks is stored without them, and its checksum comes from the trailer", async () => {
  const options = { form: CHUNKED, length: 5, announced: announcedDigests({}, CHUNKED) };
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
  ["EntityTooLarge", { sizeMax: 4 }],
  ["XAmzContentSHA256Mismatch", { announced: { sha256: "00" } }],
  ["BadDigest", { announced: { md5: "rL0Y20xC+Fzt72VPzMSk2A==" } }],
  ["BadDigest", { announced: { checksum: { algorithm: "CRC32C", value: "AAAAAA==" } } }],
])("%s: the body is refused after it was read", async (code, options) => {
  const body = bodyOf(Readable.from([utf8("hello")]), options);
  await expect(read(body)).rejects.toMatchObject({ code });
});

test("bytes beyond the announced length are an error of the client, not of who reads only so many", async () => {
  const body = bodyOf(Readable.from([utf8("hell"), utf8("o")]), { length: 4 });
  await body.next(4);
  await expect(body.finish()).rejects.toMatchObject({ code: "IncompleteBody" });
});

test("a body that is announced as too large is refused before it is read", () => {
  const source = new PassThrough();
  expect(() => bodyOf(source, { length: 5 * MIB + 1 })).toThrow(
    expect.objectContaining({ code: "EntityTooLarge" }),
  );
});

test("the length is that of the content", () => {
  const form = { type: "unsigned" } as const;
  expect(uploadLength({ "content-length": "7" }, form)).toBe(7);
  expect(uploadLength({ "content-length": "90" }, CHUNKED)).toBe(5);
  expect(uploadLength({ "transfer-encoding": "chunked" }, form)).toBe(undefined);
  expect(() => uploadLength({}, form)).toThrow(
    expect.objectContaining({ code: "MissingContentLength" }),
  );
});

test("nothing is read ahead of what is asked for", async () => {
  let produced = 0;
  const source = new Readable({
    read() {
      produced += 64 * 1024;
      this.push(Buffer.alloc(64 * 1024));
    },
  });
  const body = bodyOf(source, { sizeMax: 100 * MIB });
  await body.next(MIB);
  await new Promise((resolve) => setTimeout(resolve, 20));
  expect(produced).toBeLessThan(1.5 * MIB);
  body.abandon();
  expect(listenerCount(source)).toBe(0);
});

test("a client that stalls gets RequestTimeout, one that is slow does not", async () => {
  const scheduler = new Scheduler();
  const source = new PassThrough();
  const body = bodyOf(source, { clock: virtualClock(scheduler), stallMsMax: 1000 });
  for (const timeMs of [900, 1800, 2700]) scheduler.at(timeMs, () => source.write("a"));
  const refused = expect(body.next(100)).rejects.toMatchObject({ code: "RequestTimeout" });
  await scheduler.run(() => false, 3600);
  expect(source.listenerCount("data")).toBe(1);
  await scheduler.run(() => false, 4700);
  expect(source.listenerCount("data")).toBe(0);
  await refused;
  await expect(body.finish()).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("a client that goes away leaves IncompleteBody to whoever reads, then or later", async () => {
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

test("a gibibyte passes through a few mebibytes of memory", async () => {
  const size = 1024 * MIB;
  const pieceSize = 64 * 1024;
  let left = size / pieceSize;
  const source = new Readable({
    read() {
      left -= 1;
      this.push(left < 0 ? null : Buffer.alloc(pieceSize, left & 0xff));
    },
  });
  const body = bodyOf(source, { length: size, sizeMax: size });
  const used = () => {
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const before = used();
  let most = 0;
  for (
    let stripe = await body.next(4 * MIB);
    stripe.length > 0;
    stripe = await body.next(4 * MIB)
  ) {
    most = Math.max(most, used() - before);
  }
  expect((await body.finish()).size).toBe(size);
  expect(most).toBeLessThan(100 * MIB);
});
