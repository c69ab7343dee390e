import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { concatBytes, toHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { CodecError } from "../../../../cluster/wire/codec-error.ts";
import {
  ERROR_DESCRIPTIONS,
  ERRORS,
  errorFromCode,
  errorName,
  isZooKeeperError,
  ZooKeeperError,
} from "../../../../cluster/zookeeper/protocol/errors.ts";
import {
  JUTE_MAXBUFFER,
  PacketDecoder,
  PacketEncoder,
} from "../../../../cluster/zookeeper/protocol/packets.ts";

function framed(...packets: readonly Uint8Array[]): Uint8Array {
  return concatBytes(
    ...packets.flatMap((packet) => {
      const size = new Uint8Array(4);
      new DataView(size.buffer).setInt32(0, packet.byteLength);
      return [size, packet];
    }),
  );
}

function all(decoder: PacketDecoder): Uint8Array[] {
  const packets: Uint8Array[] = [];
  for (let packet = decoder.next(); packet !== undefined; packet = decoder.next()) {
    packets.push(packet);
  }
  return packets;
}

test("decoding does not depend on chunk boundaries", async () => {
  const sizes = fc.array(fc.integer({ min: 0, max: 20_000 }), { maxLength: 6 });
  const cuts = fc.array(fc.integer({ min: 1, max: 9000 }), { minLength: 1, maxLength: 8 });
  await fc.assert(
    fc.property(sizes, cuts, (packetSizes, cutSizes) => {
      const packets = packetSizes.map((size, index) => new Uint8Array(size).fill(index + 1));
      const stream = framed(...packets);
      const decoder = new PacketDecoder();
      const found: Uint8Array[] = [];
      for (let at = 0, cut = 0; at < stream.byteLength; cut++) {
        const size = cutSizes[cut % cutSizes.length] ?? 1;
        decoder.push(stream.subarray(at, at + size));
        found.push(...all(decoder));
        at += size;
      }
      expect(found.map(toHex)).toEqual(packets.map(toHex));
    }),
    { numRuns: 60 },
  );
});

test("decodes a stream delivered one byte at a time", () => {
  const decoder = new PacketDecoder();
  const found: string[] = [];
  for (const byte of framed(utf8("ab"), utf8(""), utf8("c"))) {
    decoder.push(Uint8Array.of(byte));
    found.push(...all(decoder).map(toHex));
  }
  expect(found).toEqual(["6162", "", "63"]);
});

test("a packet within one chunk is not copied", () => {
  const chunk = framed(utf8("one"), utf8("two"));
  const decoder = new PacketDecoder();
  decoder.push(chunk);
  for (const packet of all(decoder)) expect(packet.buffer).toBe(chunk.buffer);
});

test("a large length prefix alone allocates little memory", () => {
  const allocate = Buffer.allocUnsafeSlow;
  let largest = 0;
  Buffer.allocUnsafeSlow = (size) => {
    largest = Math.max(largest, size);
    return allocate(size);
  };
  try {
    const decoder = new PacketDecoder();
    decoder.push(framed(new Uint8Array(JUTE_MAXBUFFER)).subarray(0, 100));
    expect(decoder.next()).toBeUndefined();
  } finally {
    Buffer.allocUnsafeSlow = allocate;
  }
  expect(largest).toBeLessThanOrEqual(4096);
});

describe("packet sizes", () => {
  test.each([
    [JUTE_MAXBUFFER + 1, "TOO_LARGE"],
    [0x7fffffff, "TOO_LARGE"],
    [-1, "OUT_OF_RANGE"],
    [-(2 ** 31), "OUT_OF_RANGE"],
  ])("%i is fatal to the stream", (size, code) => {
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setInt32(0, size);
    const decoder = new PacketDecoder();
    decoder.push(framed(utf8("ok")));
    decoder.push(bytes);
    expect(decoder.next()).toEqual(utf8("ok"));
    expect(() => decoder.next()).toThrow(CodecError);
    expect(() => decoder.push(bytes)).toThrow(expect.objectContaining({ code: "BAD_STATE" }));
    const again = new PacketDecoder();
    again.push(bytes);
    expect(() => again.next()).toThrow(expect.objectContaining({ code, offset: 0 }));
  });

  test("at the limit are accepted", () => {
    const decoder = new PacketDecoder(3);
    decoder.push(framed(utf8("abc"), utf8("abcd")));
    expect(decoder.next()).toEqual(utf8("abc"));
    expect(() => decoder.next()).toThrow(CodecError);
  });

  test("reserve memory only in proportion to the bytes received", () => {
    const decoder = new PacketDecoder(1_000_000);
    const bytes = framed(new Uint8Array(900_000));
    decoder.push(bytes.subarray(0, 100_000));
    expect([decoder.next(), decoder.bufferedBytes < 250_000]).toEqual([undefined, true]);
    expect(decoder.bufferedBytes).toBeGreaterThan(99_000);
    decoder.push(bytes.subarray(100_000));
    expect([decoder.next()?.byteLength, decoder.bufferedBytes]).toEqual([900_000, 0]);
  });

  test("can be peeked without validation", () => {
    const decoder = new PacketDecoder(10);
    decoder.push(utf8("ru"));
    expect(decoder.peekSize()).toBeUndefined();
    decoder.push(utf8("ok\n"));
    expect(decoder.peekSize()).toBe(0x72756f6b);
    expect(decoder.peekSize()).toBe(0x72756f6b);
    expect(() => decoder.next()).toThrow(expect.objectContaining({ code: "TOO_LARGE" }));
  });
});

test("PacketEncoder batches length-prefixed packets", () => {
  const encoder = new PacketEncoder();
  expect(encoder.append((out) => out.i32be(7))).toBe(4);
  expect(encoder.append(() => {})).toBe(0);
  expect(encoder.append((out) => out.strBe("ab"))).toBe(6);
  expect(encoder.length).toBe(22);
  expect(toHex(encoder.take())).toBe("0000000400000007" + "00000000" + "00000006000000026162");
});

test("PacketEncoder does not overwrite chunks that were taken", () => {
  const encoder = new PacketEncoder(16);
  encoder.append((out) => out.i32be(1));
  const first = encoder.take();
  const before = toHex(first);
  for (let count = 0; count < 100; count++) encoder.append((out) => out.i32be(-1));
  expect(encoder.take().byteLength).toBe(800);
  expect(toHex(first)).toBe(before);
  expect(encoder.length).toBe(0);
});

test("PacketEncoder keeps the length prefix when a packet outgrows its slab", () => {
  const encoder = new PacketEncoder(16);
  encoder.append((out) => out.raw(new Uint8Array(1000)));
  const bytes = encoder.take();
  expect(bytes.byteLength).toBe(1004);
  expect(toHex(bytes.subarray(0, 4))).toBe("000003e8");
});

test("every error code has a name and a description", () => {
  for (const [name, code] of Object.entries(ERRORS)) expect(errorName(code)).toBe(name);
  expect(Object.keys(ERROR_DESCRIPTIONS)).toEqual(Object.keys(ERRORS));
  expect(errorName(-9999)).toBeUndefined();
});

describe("ZooKeeperError", () => {
  test("includes the operation, path, code and description", () => {
    const error = new ZooKeeperError("NONODE", { operation: "getData", path: "/a" });
    expect(error.message).toBe("getData /a: NONODE: the node or its parent does not exist");
    expect(isZooKeeperError(error)).toBe(true);
    expect(isZooKeeperError(error, "NONODE")).toBe(true);
    expect(isZooKeeperError(error, "NOAUTH")).toBe(false);
    expect(isZooKeeperError(new Error("NONODE"))).toBe(false);
  });

  test("omits the path if there is none", () => {
    expect(errorFromCode(-115, { operation: "auth" }).message).toMatch(/^auth: AUTHFAILED: /);
  });

  test("reports an unknown numeric code", () => {
    const error = errorFromCode(-9999, { operation: "sync", path: "/a" });
    expect(error.code).toBe("SYSTEMERROR");
    expect(error.message).toContain("-9999");
  });
});
