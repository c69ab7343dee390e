import { expect, test } from "vitest";
import { toHex } from "../../../../cluster/base/bytes.ts";
import {
  isSameSignature,
  SigningKeys,
  signatureDoesNotMatch,
} from "../../../../gateway/s3/auth/signing-keys.ts";

const SECRET = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

test("derives the signing key of AWS's example", () => {
  const key = new SigningKeys().getOrDerive(SECRET, "20120215/us-east-1/iam/aws4_request");
  expect(toHex(key)).toBe("f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d");
});

test("caches only keys that are added, and evicts the oldest", () => {
  const keys = new SigningKeys(2);
  const [a, b, c] = ["a", "b", "c"].map((scope) => keys.getOrDerive(SECRET, scope));
  expect(keys.getOrDerive(SECRET, "a")).not.toBe(a);
  for (const [scope, key] of Object.entries({ a, b, c })) {
    if (key !== undefined) keys.add(SECRET, scope, key);
  }
  expect(keys.size).toBe(2);
  expect(keys.getOrDerive(SECRET, "a")).not.toBe(a);
  expect(keys.getOrDerive(SECRET, "c")).toBe(c);
  expect(keys.getOrDerive("another secret", "c")).not.toEqual(c);
});

test("compares signatures", () => {
  expect(isSameSignature("abc", "abc")).toBe(true);
  expect(isSameSignature("abd", "abc")).toBe(false);
  expect(isSameSignature("", "abc")).toBe(false);
});

test("SignatureDoesNotMatch includes the string to sign as text and as bytes", () => {
  const stringToSign = Buffer.from("GET\nü").toString("latin1");
  const error = signatureDoesNotMatch({ accessKey: "AK", signature: "x", stringToSign });
  expect([error.code, error.status]).toEqual(["SignatureDoesNotMatch", 403]);
  expect(error.details).toEqual({
    AWSAccessKeyId: "AK",
    SignatureProvided: "x",
    StringToSign: "GET\nü",
    StringToSignBytes: "47 45 54 0a c3 bc",
  });
});
