import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type ChecksumAlgorithm,
  compositeChecksum,
  fullObjectChecksum,
  startHash,
} from "../../../../client/s3/checksums.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import {
  checkObjectChecksum,
  checksumHeaders,
  combinePartChecksums,
  partDigests,
  readDeclaredDigests,
  readUploadChecksum,
  type UploadChecksum,
  wantsChecksum,
} from "../../../../gateway/s3/body/checksums.ts";
import { withCode } from "../protocol/fixture.ts";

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
  const parts = checksums.map((checksum) => ({ checksum }));
  expect(compositeChecksum(algorithm, parts)).toBe(composite);
});

test("combining the CRCs of parts of any size gives the CRC of the whole", async () => {
  const algorithm = fc.constantFrom("CRC32", "CRC32C", "CRC64NVME");
  await fc.assert(
    fc.property(algorithm, fc.array(fc.uint8Array({ maxLength: 40 })), (name, chunks) => {
      const parts = chunks.map((chunk) => ({
        checksum: checksumOf(name, chunk),
        size: chunk.byteLength,
      }));
      expect(fullObjectChecksum(name, parts)).toBe(checksumOf(name, ...chunks));
    }),
  );
});

const UNSIGNED = { type: "unsigned" } as const;
const CRC32 = "NhCmhg==";

function withTrailer(...trailerNames: string[]) {
  return { type: "chunked", decodedLength: 5, trailerNames, signing: undefined } as const;
}

test("reads a checksum declared in a header or trailer", () => {
  const header = { "x-amz-checksum-crc32": CRC32, "x-amz-sdk-checksum-algorithm": "crc32" };
  expect(readDeclaredDigests(header, UNSIGNED).checksum).toEqual({
    algorithm: "CRC32",
    value: CRC32,
  });
  const trailer = withTrailer("x-amz-checksum-crc64nvme");
  expect(readDeclaredDigests({}, trailer).checksum).toEqual({ algorithm: "CRC64NVME" });
  const optionsOnly = { "x-amz-checksum-mode": "ENABLED", "x-amz-sdk-checksum-algorithm": "" };
  expect(readDeclaredDigests(optionsOnly, UNSIGNED).checksum).toBeUndefined();
});

test.each([
  // From ceph/s3-tests: too short, empty, and not base64.
  ["InvalidDigest", { "content-md5": "YWJyYWNhZGFicmE=" }],
  ["InvalidDigest", { "content-md5": "" }],
  ["InvalidDigest", { "content-md5": "AWS HAHAHA" }],
  ["BadDigest", { "x-amz-checksum-sha256": "bad" }],
  ["InvalidRequest", { "x-amz-checksum-crc32": CRC32, "x-amz-checksum-crc32c": CRC32 }],
  ["InvalidRequest", { "x-amz-checksum-md4": CRC32 }],
  ["InvalidRequest", { "x-amz-sdk-checksum-algorithm": "SHA1" }],
  ["InvalidRequest", { "x-amz-sdk-checksum-algorithm": "SHA1", "x-amz-checksum-crc32": CRC32 }],
])("fails with %s for the headers %o", (code, headers) => {
  expect(() => readDeclaredDigests(headers, UNSIGNED)).toThrow(withCode(code));
});

test.each([
  [{ "x-amz-checksum-crc32": CRC32 }, withTrailer("x-amz-checksum-crc32")],
  [{}, withTrailer("x-amz-checksum-crc32", "x-amz-checksum-sha1")],
  [{}, withTrailer("x-amz-meta-mood")],
])("rejects multiple checksums and non-checksum trailers: %o %o", (headers, payload) => {
  expect(() => readDeclaredDigests(headers, payload)).toThrow(withCode("InvalidRequest"));
});

test("writes the checksum and its type as response headers", () => {
  const checksum = { algorithm: "SHA1", type: "COMPOSITE", value: "sizjvY4e=-3" } as const;
  expect(checksumHeaders(checksum)).toEqual({
    "x-amz-checksum-sha1": "sizjvY4e=-3",
    "x-amz-checksum-type": "COMPOSITE",
  });
  expect(checksumHeaders(undefined)).toEqual({});
});

test("parses x-amz-checksum-mode", () => {
  expect(wantsChecksum({ "x-amz-checksum-mode": "enabled" })).toBe(true);
  expect(wantsChecksum({})).toBe(false);
  expect(() => wantsChecksum({ "x-amz-checksum-mode": "yes" })).toThrow(withCode("InvalidRequest"));
});

function headersOf(algorithm?: string, type?: string) {
  return { "x-amz-checksum-algorithm": algorithm, "x-amz-checksum-type": type };
}

test.each([
  [undefined, undefined, undefined],
  ["CRC32", undefined, "COMPOSITE"],
  ["crc32c", "full_object", "FULL_OBJECT"],
  ["CRC64NVME", undefined, "FULL_OBJECT"],
  ["SHA256", undefined, "COMPOSITE"],
])("an upload with algorithm %s and type %s gets type %s", (algorithm, type, expected) => {
  const checksum = readUploadChecksum(headersOf(algorithm, type));
  expect(checksum).toEqual(expected && { algorithm: algorithm?.toUpperCase(), type: expected });
});

test.each([
  ["MD4", undefined],
  ["CRC32", "HALF_OBJECT"],
  ["SHA1", "FULL_OBJECT"],
  ["CRC64NVME", "COMPOSITE"],
  [undefined, "COMPOSITE"],
])("rejects an upload with algorithm %s and type %s", (algorithm, type) => {
  expect(() => readUploadChecksum(headersOf(algorithm, type))).toThrow(withCode("InvalidRequest"));
});

const SHA256: UploadChecksum = { algorithm: "SHA256", type: "COMPOSITE" };

test("parts use the upload's checksum algorithm and cannot declare another", () => {
  expect(partDigests({ md5: "x" }, SHA256)).toEqual({
    md5: "x",
    checksum: { algorithm: "SHA256" },
  });
  const declared = { checksum: { algorithm: "CRC32", value: "AAAAAA==" } } as const;
  expect(partDigests(declared, undefined)).toBe(declared);
  expect(() => partDigests(declared, SHA256)).toThrow(
    expect.objectContaining({
      code: "InvalidRequest",
      message:
        "Checksum Type mismatch occurred, expected checksum Type: sha256, actual checksum Type: crc32",
    }),
  );
});

/** The checksum of 1,024 "A" bytes, from ceph/s3-tests. */
const PART = { checksum: "arcu6553sHVAiX4MjW0j7I7vD4w6R+Gz9Ok0Q9lTa+0=", size: 1024 };
const COMPOSITE = "Ok6Cs5b96ux6+MWQkJO7UBT5sKPBeXBLwvj/hK89smg=-1";

test("the object checksum has the type chosen for the upload", () => {
  expect(combinePartChecksums(SHA256, [PART])).toEqual({ ...SHA256, value: COMPOSITE });
  const crc = { algorithm: "CRC32", type: "FULL_OBJECT" } as const;
  const part = { checksum: "y/Q5Jg==", size: 9 };
  expect(combinePartChecksums(crc, [part])).toEqual({ ...crc, value: part.checksum });
});

test.each([
  ["nothing", {}, undefined],
  ["the correct checksum", { "x-amz-checksum-sha256": COMPOSITE }, undefined],
  [
    "the checksum without the part count",
    { "x-amz-checksum-sha256": COMPOSITE.slice(0, -2) },
    undefined,
  ],
  ["a wrong checksum", { "x-amz-checksum-sha256": "bad" }, "BadDigest"],
  ["another algorithm", { "x-amz-checksum-crc32": "AAAAAA==" }, "InvalidRequest"],
  ["another type", { "x-amz-checksum-type": "FULL_OBJECT" }, "InvalidRequest"],
])("checks a completion that declares %s", (_, headers, code) => {
  const check = () => checkObjectChecksum(headers, combinePartChecksums(SHA256, [PART]));
  if (code === undefined) check();
  else expect(check).toThrow(withCode(code));
});
