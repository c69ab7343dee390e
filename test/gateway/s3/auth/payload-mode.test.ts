import { expect, test } from "vitest";
import { inferPayloadHash, parsePayloadMode } from "../../../../gateway/s3/auth/payload-mode.ts";
import { EMPTY_SHA256 } from "../../../../gateway/s3/auth/signing-keys.ts";

const signing = { key: new Uint8Array(), scope: "", timestamp: "", seedSignature: "" };
const headers = {
  "x-amz-decoded-content-length": "12",
  "x-amz-trailer": "x-amz-checksum-CRC32, x-amz-other",
};
const trailerNames = ["x-amz-checksum-crc32", "x-amz-other"];
const chunked = { type: "chunked", decodedLength: 12 };

test.each([
  ["UNSIGNED-PAYLOAD", { type: "unsigned" }],
  [EMPTY_SHA256.toUpperCase(), { type: "sha256", sha256: EMPTY_SHA256 }],
  ["STREAMING-UNSIGNED-PAYLOAD-TRAILER", { ...chunked, trailerNames, signing: undefined }],
  ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD", { ...chunked, trailerNames: undefined, signing }],
  ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", { ...chunked, trailerNames, signing }],
])("parses %s", (payload, form) => {
  expect(parsePayloadMode(payload, headers, signing)).toEqual(form);
});

test.each([
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD", "NotImplemented"],
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER", "NotImplemented"],
  ["STREAMING-OF-THE-FUTURE", "InvalidArgument"],
  ["", "InvalidArgument"],
])("rejects the payload mode %j", (payload, code) => {
  expect(() => parsePayloadMode(payload, headers, signing)).toThrow(
    expect.objectContaining({ code }),
  );
});

test("aws-chunked requires a decoded length, and signed chunks require SigV4", () => {
  const payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
  const read = (length: string) =>
    parsePayloadMode(payload, { "x-amz-decoded-content-length": length }, signing);
  expect(() => parsePayloadMode(payload, {}, signing)).toThrow(
    expect.objectContaining({ code: "MissingContentLength" }),
  );
  expect(() => read("-1")).toThrow(expect.objectContaining({ code: "InvalidArgument" }));
  expect(() => parsePayloadMode(payload, headers, undefined)).toThrow(
    expect.objectContaining({ code: "InvalidRequest" }),
  );
});

test("infers aws-chunked from the trailer headers and not from Content-Encoding", () => {
  expect(inferPayloadHash(headers)).toBe("STREAMING-UNSIGNED-PAYLOAD-TRAILER");
  expect(inferPayloadHash({ "content-encoding": "aws-chunked" })).toBe("UNSIGNED-PAYLOAD");
});
