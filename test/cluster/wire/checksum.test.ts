import * as fc from "fast-check";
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
import { Crc, crc32c } from "../../../cluster/wire/crc.ts";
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

test("xxh64OfChunks does not depend on chunk boundaries", async () => {
  const chunks = fc.array(fc.uint8Array({ maxLength: 100 }), { maxLength: 8 });
  await fc.assert(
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

  test("does not depend on chunk boundaries", async () => {
    const expected = payloadChecksum([PAYLOAD], xxh64);
    const cuts = fc.array(fc.nat(PAYLOAD.byteLength), { maxLength: 6 });
    await fc.assert(
      fc.property(cuts, (unsorted) => {
        const from = [0, ...unsorted.sort((left, right) => left - right)];
        const chunks = from.map((start, index) => PAYLOAD.subarray(start, from[index + 1]));
        expect(payloadChecksum(chunks, xxh64)).toBe(expected);
      }),
      { numRuns: 30 },
    );
  });
});

const crc32 = new Crc(32, 0xedb88320n);
const crc64 = new Crc(64, 0x9a6c9329ac4bc9b5n);

test.each([
  ["CRC-32", crc32, 0xcbf43926n],
  ["CRC-64/NVME", crc64, 0xae8b14860a799888n],
])("%s has the published check value", (_, crc, check) => {
  expect(crc.compute(utf8("123456789"))).toBe(check);
});

test("an incremental or combined CRC matches the CRC of the concatenation", async () => {
  const bytes = fc.uint8Array({ maxLength: 300 });
  await fc.assert(
    fc.property(fc.constantFrom(crc32, crc64), bytes, bytes, (crc, first, second) => {
      const expected = crc.compute(Buffer.concat([first, second]));
      expect(crc.compute(second, crc.compute(first))).toBe(expected);
      expect(crc.combine(crc.compute(first), crc.compute(second), second.byteLength)).toBe(
        expected,
      );
    }),
  );
});

test("Crc handles input larger than the kernel's buffer", () => {
  const bytes = Uint8Array.from({ length: 200_000 }, (_, index) => index * index);
  const parts = [bytes.subarray(0, 7), bytes.subarray(7, 65_600), bytes.subarray(65_600)];
  const expected = parts.reduce((before, part) => crc64.compute(part, before), 0n);
  expect(crc64.compute(bytes)).toBe(expected);
});

/** Bitwise reference implementation. */
function referenceCrc(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return (crc ^ 0xffffffff) >>> 0;
}

test.each([
  // The last four are the examples of RFC 3720, B.4.
  ["nothing", new Uint8Array(), 0],
  ["123456789", utf8("123456789"), 0xe3069283],
  ["32 zeros", new Uint8Array(32), 0x8a9136aa],
  ["32 ones", new Uint8Array(32).fill(0xff), 0x62a8ab43],
  ["0 to 31", Uint8Array.from({ length: 32 }, (_, index) => index), 0x46dd794e],
  ["31 to 0", Uint8Array.from({ length: 32 }, (_, index) => 31 - index), 0x113fdb5c],
])("CRC-32C of %s matches the published value", (_, bytes, checksum) => {
  expect(crc32c(bytes)).toBe(checksum);
});

test("CRC-32C matches the reference for all lengths and alignments", () => {
  const bytes = Uint8Array.from({ length: 80 }, (_, index) => (index * 167 + 13) & 0xff);
  for (let from = 0; from < 9; from++) {
    for (let to = from; to <= bytes.byteLength; to++) {
      const part = bytes.subarray(from, to);
      expect(crc32c(part)).toBe(referenceCrc(part));
    }
  }
});

test("CRC-32C matches the reference for inputs that are long enough to fold", () => {
  const bytes = Uint8Array.from({ length: 140_000 }, (_, index) => (index * index) % 251);
  for (const length of [6687, 6688, 6689, 6695, 65_535, 65_536, 65_537, 140_000]) {
    const part = bytes.subarray(-length);
    expect(crc32c(part)).toBe(referenceCrc(part));
  }
});
