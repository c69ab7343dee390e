import { expect, test } from "vitest";
import { assumedPayload, bodyForm } from "../../../../gateway/s3/auth/body-form.ts";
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
])("%s", (payload, form) => {
  expect(bodyForm(payload, headers, signing)).toEqual(form);
});

test.each([
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD", "NotImplemented"],
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER", "NotImplemented"],
  ["STREAMING-OF-THE-FUTURE", "InvalidArgument"],
  ["", "InvalidArgument"],
])("%j is refused, never stored as it is", (payload, code) => {
  expect(() => bodyForm(payload, headers, signing)).toThrow(expect.objectContaining({ code }));
});

test("chunks need the length of what is in them, and signed ones a request that is signed", () => {
  const payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
  const read = (length: string) =>
    bodyForm(payload, { "x-amz-decoded-content-length": length }, signing);
  expect(() => bodyForm(payload, {}, signing)).toThrow(
    expect.objectContaining({ code: "MissingContentLength" }),
  );
  expect(() => read("-1")).toThrow(expect.objectContaining({ code: "InvalidArgument" }));
  expect(() => bodyForm(payload, headers, undefined)).toThrow(
    expect.objectContaining({ code: "InvalidRequest" }),
  );
});

test("an anonymous body is in chunks if a trailer is announced, not if its encoding says so", () => {
  expect(assumedPayload(headers)).toBe("STREAMING-UNSIGNED-PAYLOAD-TRAILER");
  expect(assumedPayload({ "content-encoding": "aws-chunked" })).toBe("UNSIGNED-PAYLOAD");
});
