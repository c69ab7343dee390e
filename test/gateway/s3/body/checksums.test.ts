import fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import {
  compositeChecksum,
  fullObjectChecksum,
  startHash,
} from "../../../../gateway/s3/body/checksums.ts";
import type { ChecksumAlgorithm } from "../../../../gateway/service/object-metadata.ts";

function checksumOf(algorithm: ChecksumAlgorithm | "MD5", ...chunks: Uint8Array[]): string {
  const hash = startHash(algorithm);
  for (const chunk of chunks) hash.update(chunk);
  return hash.digest().toString("base64");
}

/** The published check values for "123456789". */
test.each([
  ["CRC32", "cbf43926"],
  ["CRC32C", "e3069283"],
  ["CRC64NVME", "ae8b14860a799888"],
  ["MD5", "25f9e794323b453885f5181f1b624d0b"],
  ["SHA1", "f7c3bc1d808e04732adf679965ccc34ca7ae3441"],
  ["SHA256", "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225"],
] as const)("%s matches its check value, in one update or several", (algorithm, digits) => {
  const published = Buffer.from(digits, "hex").toString("base64");
  expect(checksumOf(algorithm, utf8("123456789"))).toBe(published);
  expect(checksumOf(algorithm, utf8("1234"), utf8(""), utf8("56789"))).toBe(published);
});

/** Three parts of 5 MiB, all "A", "B" and "C": the values that ceph/s3-tests expects. */
const PARTS = ["A", "B", "C"].map((letter) =>
  new Uint8Array(5 * 1024 * 1024).fill(letter.charCodeAt(0)),
);

test.each([
  ["CRC32", ["JRTCyQ==", "QoZTGg==", "YAgjqw=="], "WgDhBQ=="],
  ["CRC32C", ["MDaLrw==", "TH4EZg==", "Z7mBIQ=="], "xU+Krw=="],
  ["CRC64NVME", ["L/E4WYn8v98=", "xW1l19VobYM=", "cK5MnNaWrW4="], "i+6LR0y3eFo="],
] as const)("combines part checksums into a full-object %s", (algorithm, checksums, whole) => {
  expect(PARTS.map((part) => checksumOf(algorithm, part))).toEqual(checksums);
  const parts = checksums.map((checksum) => ({ checksum, size: 5 * 1024 * 1024 }));
  expect(fullObjectChecksum(algorithm, parts)).toBe(whole);
});

test.each([
  [
    "SHA1",
    [
      "iIaTCGbm+vdVjNqIMF2S0T7ibMk=",
      "LS/TJ32bAVKEwRu+sE3X7awh/lk=",
      "6DDwovUaHwrKNXDMzOGbuvj9kxI=",
    ],
    "sizjvY4eud3MrcHdZM3cQ/ol39o=-3",
  ],
  [
    "SHA256",
    [
      "275VF5loJr1YYawit0XSHREhkFXYkkPKGuoK0x9VKxI=",
      "mrHwOfjTL5Zwfj74F05HOQGLdUb7E5szdCbxgUSq6NM=",
      "Vw7oB/nKQ5xWb3hNgbyfkvDiivl+U+/Dft48nfJfDow=",
    ],
    "uWBwpe1dxI4Vw8Gf0X9ynOdw/SS6VBzfWm9giiv1sf4=-3",
  ],
] as const)("computes a composite %s", (algorithm, checksums, composite) => {
  expect(PARTS.map((part) => checksumOf(algorithm, part))).toEqual(checksums);
  expect(
    compositeChecksum(
      algorithm,
      checksums.map((checksum) => ({ checksum })),
    ),
  ).toBe(composite);
});

test("combining the CRCs of parts of any size gives the CRC of the whole", () => {
  const algorithm = fc.constantFrom("CRC32", "CRC32C", "CRC64NVME");
  fc.assert(
    fc.property(algorithm, fc.array(fc.uint8Array({ maxLength: 40 })), (name, chunks) => {
      const parts = chunks.map((chunk) => ({
        checksum: checksumOf(name, chunk),
        size: chunk.byteLength,
      }));
      expect(fullObjectChecksum(name, parts)).toBe(checksumOf(name, ...chunks));
    }),
  );
});
