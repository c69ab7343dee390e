import { expect, test } from "vitest";
import { toHex } from "../../../../cluster/base/bytes.ts";
import { isSameSignature, SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";

const SECRET = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

test("makes the key of AWS's example", () => {
  const key = new SigningKeys().find(SECRET, "20120215/us-east-1/iam/aws4_request");
  expect(toHex(key)).toBe("f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d");
});

test("keeps only what it is told to, and drops the oldest for a new one", () => {
  const keys = new SigningKeys(2);
  const [a, b, c] = ["a", "b", "c"].map((scope) => keys.find(SECRET, scope));
  expect(keys.find(SECRET, "a")).not.toBe(a);
  for (const [scope, key] of Object.entries({ a, b, c })) {
    if (key !== undefined) keys.keep(SECRET, scope, key);
  }
  expect(keys.size).toBe(2);
  expect(keys.find(SECRET, "a")).not.toBe(a);
  expect(keys.find(SECRET, "c")).toBe(c);
  expect(keys.find("another secret", "c")).not.toEqual(c);
});

test("a signature is the same as itself only", () => {
  expect(isSameSignature("abc", "abc")).toBe(true);
  expect(isSameSignature("abd", "abc")).toBe(false);
  expect(isSameSignature("", "abc")).toBe(false);
});
