import { expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { BodyDigests } from "../../../../gateway/s3/body/body-digests.ts";
import type { AnnouncedDigests } from "../../../../gateway/s3/body/checksum-headers.ts";

const MD5 = "5d41402abc4b2a76b9719d911017c592";
const SHA256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
const inBase64 = (digits: string) => Buffer.from(digits, "hex").toString("base64");

function verify(announced: AnnouncedDigests, trailer: Record<string, string> = {}) {
  const digests = new BodyDigests(announced);
  digests.update(utf8("hel"));
  digests.update(utf8("lo"));
  return digests.verify(new Map(Object.entries(trailer)));
}

test("a body that is what was announced gives its entity tag and checksum", () => {
  const checksum = { algorithm: "SHA256", value: inBase64(SHA256) } as const;
  expect(verify({ md5: inBase64(MD5), sha256: SHA256, checksum })).toEqual({
    md5: MD5,
    checksum: { ...checksum, type: "FULL_OBJECT" },
  });
  expect(verify({})).toEqual({ md5: MD5, checksum: undefined });
});

test("a checksum in the trailer counts, and one that nobody announced is only computed", () => {
  const announced = { checksum: { algorithm: "CRC32" } } as const;
  expect(verify(announced).checksum?.value).toBe("NhCmhg==");
  expect(verify(announced, { "x-amz-checksum-crc32": "NhCmhg==" }).checksum?.value).toBe(
    "NhCmhg==",
  );
  expect(() => verify(announced, { "x-amz-checksum-crc32": "AAAAAA==" })).toThrow(
    expect.objectContaining({ code: "BadDigest" }),
  );
});

test("a mismatch says what was computed", () => {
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
