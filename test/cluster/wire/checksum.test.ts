import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import {
  CHECKSUM_BLOCK_SIZE,
  cachedXxh64,
  freshXxh64,
  payloadChecksum,
  xxh64,
  xxh64OfChunks,
} from "../../../cluster/wire/checksum.ts";
import { encodeFrame, FrameDecoder } from "../../../cluster/wire/frame.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";

describe("xxh64", () => {
  test.each([
    ["", 0xef46db3751d8e999n],
    ["a", 0xd24ec4f1a98c6e5bn],
    ["abc", 0x44bc2cf5ad770999n],
    ["Nobody inspects the spammish repetition", 0xfbcea83c8a378bf1n],
    ["The quick brown fox jumps over the lazy dog", 0x0b242d361fda71bcn],
  ])("of %j matches the published value", (text, expected) => {
    expect(xxh64(utf8(text))).toBe(expected);
  });

  test.each([
    [1, 0xe934a84adb052768n],
    [4, 0x9136a0dca57457een],
    [14, 0x8282dcc4994e35c8n],
    [222, 0xb641ae8cb691c174n],
  ])("passes the reference self-test for %i bytes", (size, sum) => {
    expect(xxh64(selfTestBytes(size))).toBe(sum);
  });

  test("respects the bounds of a view", () => {
    expect(xxh64(utf8("xabcx").subarray(1, 4))).toBe(xxh64(utf8("abc")));
  });

  test("of a large input equals the streaming hash", () => {
    const large = new Uint8Array(700_001).map((_, index) => index * 31);
    const chunks: Uint8Array[] = [];
    for (let from = 0; from < large.byteLength; from += 999) {
      chunks.push(large.subarray(from, from + 999));
    }
    expect(xxh64(large)).toBe(xxh64OfChunks(chunks));
  });
});

test("xxh64OfChunks does not depend on chunk boundaries", () => {
  const chunks = fc.array(fc.uint8Array({ maxLength: 100 }), { maxLength: 8 });
  fc.assert(
    fc.property(chunks, (parts) => {
      expect(xxh64OfChunks(parts)).toBe(xxh64(Buffer.concat(parts)));
    }),
  );
});

/** The generator of the reference implementation's sanity check. */
function selfTestBytes(size: number): Uint8Array {
  let state = 2654435761n;
  return Uint8Array.from({ length: size }, () => {
    const byte = Number(state >> 56n);
    state = BigInt.asUintN(64, state * 11400714785074694797n);
    return byte;
  });
}

const BYTES = randomBytes(createPrng(1), 2 * EXTENT_BYTES + 1);

test("cachedXxh64 returns the checksum from the last verification", () => {
  const bytes = BYTES.slice();
  const verified = freshXxh64(bytes);
  bytes[5] = (bytes[5] ?? 0) ^ 1;
  expect(cachedXxh64(bytes)).toBe(verified);
  expect(freshXxh64(bytes)).toBe(xxh64(bytes));
  expect(cachedXxh64(bytes)).toBe(xxh64(bytes));
});

test("a cached checksum does not apply to other views of the buffer", () => {
  const bytes = BYTES.slice();
  freshXxh64(bytes);
  for (const part of [bytes.subarray(1), bytes.subarray(0, 100_000)]) {
    expect(cachedXxh64(part)).toBe(xxh64(part));
  }
});

test("decoding a frame caches the checksum of each extent", () => {
  const decoder = new FrameDecoder({ maxControlSize: 0, maxPayloadSize: BYTES.byteLength });
  const header = { flags: 0, correlation: 0, timeoutMs: 0 };
  for (const chunk of encodeFrame(header, () => 100, BYTES)) decoder.push(chunk.slice());
  const payload = decoder.next()?.payload ?? EMPTY_BYTES;
  const extents = [0, 1].map((index) =>
    payload.subarray(index * EXTENT_BYTES, (index + 1) * EXTENT_BYTES),
  );
  const sent = extents.map(xxh64);
  payload.fill(0); // Hashing again would now give a different result.
  expect(extents.map(cachedXxh64)).toEqual(sent);
});

const PAYLOAD = randomBytes(createPrng(1), 2 * CHECKSUM_BLOCK_SIZE + 1);

describe("payloadChecksum", () => {
  test("of an empty payload is 0", () => {
    expect(payloadChecksum([], xxh64)).toBe(0n);
    expect(payloadChecksum([EMPTY_BYTES, EMPTY_BYTES], xxh64)).toBe(0n);
  });

  test("of one block is its xxh64", () => {
    const block = PAYLOAD.subarray(0, CHECKSUM_BLOCK_SIZE);
    expect(payloadChecksum([block], xxh64)).toBe(xxh64(block));
  });

  test("of several blocks is the xxh64 of their little-endian checksums", () => {
    const checksums = Buffer.alloc(24);
    for (const index of [0, 1, 2]) {
      const block = PAYLOAD.subarray(
        index * CHECKSUM_BLOCK_SIZE,
        (index + 1) * CHECKSUM_BLOCK_SIZE,
      );
      checksums.writeBigUInt64LE(xxh64(block), 8 * index);
    }
    expect(payloadChecksum([PAYLOAD], xxh64)).toBe(xxh64(checksums));
  });

  test("does not depend on chunk boundaries", () => {
    const expected = payloadChecksum([PAYLOAD], xxh64);
    const cuts = fc.array(fc.nat(PAYLOAD.byteLength), { maxLength: 6 });
    fc.assert(
      fc.property(cuts, (unsorted) => {
        const from = [0, ...unsorted.sort((left, right) => left - right)];
        const chunks = from.map((start, index) => PAYLOAD.subarray(start, from[index + 1]));
        expect(payloadChecksum(chunks, xxh64)).toBe(expected);
      }),
      { numRuns: 30 },
    );
  });
});
