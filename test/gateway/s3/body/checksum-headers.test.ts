import { expect, test } from "vitest";
import {
  announcedDigests,
  checksumElements,
  checksumHeaders,
  wantsChecksum,
} from "../../../../gateway/s3/body/checksum-headers.ts";

const UNSIGNED = { type: "unsigned" } as const;
const CRC32 = "NhCmhg==";

function withTrailer(...trailerNames: string[]) {
  return { type: "chunked", decodedLength: 5, trailerNames, signing: undefined } as const;
}

test("a checksum is announced in a header, in the trailer or not at all", () => {
  const header = { "x-amz-checksum-crc32": CRC32, "x-amz-sdk-checksum-algorithm": "crc32" };
  expect(announcedDigests(header, UNSIGNED).checksum).toEqual({ algorithm: "CRC32", value: CRC32 });
  const trailer = withTrailer("x-amz-checksum-crc64nvme");
  expect(announcedDigests({}, trailer).checksum).toEqual({ algorithm: "CRC64NVME" });
  const aboutOthers = { "x-amz-checksum-mode": "ENABLED", "x-amz-sdk-checksum-algorithm": "" };
  expect(announcedDigests(aboutOthers, UNSIGNED).checksum).toBeUndefined();
});

test.each([
  // What ceph/s3-tests sends: too short, empty, and no base64.
  ["InvalidDigest", { "content-md5": "YWJyYWNhZGFicmE=" }],
  ["InvalidDigest", { "content-md5": "" }],
  ["InvalidDigest", { "content-md5": "AWS HAHAHA" }],
  ["BadDigest", { "x-amz-checksum-sha256": "bad" }],
  ["InvalidRequest", { "x-amz-checksum-crc32": CRC32, "x-amz-checksum-crc32c": CRC32 }],
  ["InvalidRequest", { "x-amz-checksum-xxhash64": CRC32 }],
  ["InvalidRequest", { "x-amz-sdk-checksum-algorithm": "SHA1" }],
  ["InvalidRequest", { "x-amz-sdk-checksum-algorithm": "SHA1", "x-amz-checksum-crc32": CRC32 }],
])("%s: %o", (code, headers) => {
  expect(() => announcedDigests(headers, UNSIGNED)).toThrow(expect.objectContaining({ code }));
});

test.each([
  [{ "x-amz-checksum-crc32": CRC32 }, withTrailer("x-amz-checksum-crc32")],
  [{}, withTrailer("x-amz-checksum-crc32", "x-amz-checksum-sha1")],
  [{}, withTrailer("x-amz-meta-mood")],
])(
  "a trailer is refused beside another checksum, or with anything else: %o %o",
  (headers, form) => {
    expect(() => announcedDigests(headers, form)).toThrow(
      expect.objectContaining({ code: "InvalidRequest" }),
    );
  },
);

test("answers say the checksum and its type, and lists of parts only the checksum", () => {
  const checksum = { algorithm: "SHA1", type: "COMPOSITE", value: "sizjvY4e=-3" } as const;
  expect(checksumHeaders(checksum)).toEqual({
    "x-amz-checksum-sha1": "sizjvY4e=-3",
    "x-amz-checksum-type": "COMPOSITE",
  });
  const element = ["ChecksumSHA1", "sizjvY4e=-3"];
  expect(checksumElements(checksum)).toEqual([element, ["ChecksumType", "COMPOSITE"]]);
  expect(checksumElements(checksum, { isPart: true })).toEqual([element]);
  expect([checksumHeaders(undefined), checksumElements(undefined)]).toEqual([{}, []]);
});

test("readers get the checksum if they ask for it", () => {
  expect(wantsChecksum({ "x-amz-checksum-mode": "enabled" })).toBe(true);
  expect(wantsChecksum({})).toBe(false);
  expect(() => wantsChecksum({ "x-amz-checksum-mode": "yes" })).toThrow(
    expect.objectContaining({ code: "InvalidRequest" }),
  );
});
