import { describe, expect, test } from "vitest";
import {
  checkBucketName,
  checkKey,
  formatVersionId,
  isReplacing,
  parseVersionId,
  readBucketAddress,
  readCopySource,
} from "../../../../gateway/s3/protocol/names.ts";

describe("valid bucket names", () => {
  test.each(["abc", "a".repeat(63), "0-1", "aaa.111", "aaa--111", "1.2.3", "my-s3"])(
    "%s",
    (name) => {
      expect(() => checkBucketName(name)).not.toThrow();
    },
  );
});

describe("invalid bucket names", () => {
  test.each([
    "",
    "a",
    "aa",
    "a".repeat(64),
    "_abc",
    "foo_bar",
    "Abc",
    "foo-",
    "-foo",
    "foo..bar",
    "foo.-bar",
    "foo-.bar",
    ".foo",
    "foo.",
    "192.168.5.123",
    "xn--abc",
    "abc--x-s3",
    "abc\n",
    "a/b",
    "äbc",
  ])("%j", (name) => {
    expect(() => checkBucketName(name)).toThrow(
      expect.objectContaining({ code: "InvalidBucketName" }),
    );
  });
});

test("parses tenant:bucket", () => {
  expect(readBucketAddress("abc")).toEqual({ bucket: "abc", tenant: undefined });
  expect(readBucketAddress(":abc")).toEqual({ bucket: "abc", tenant: "" });
  expect(readBucketAddress("acme:abc")).toEqual({ bucket: "abc", tenant: "acme" });
  expect(() => readBucketAddress("a:b:abc")).toThrow();
});

test.each(["a", " ", "../../etc/passwd", "/", "a//b", "\0", "\n", "🪼".repeat(256), "?versionId"])(
  "accepts the key %j",
  (key) => {
    expect(() => checkKey(key)).not.toThrow();
  },
);

test.each([
  ["", "InvalidArgument"],
  [`${"🪼".repeat(256)}a`, "KeyTooLongError"],
  ["\u00ae\u008a-", "InvalidURI"],
])("rejects the key %j with %s", (key, code) => {
  expect(() => checkKey(key)).toThrow(expect.objectContaining({ code }));
});

test.each([
  ["abc/foo", "foo", undefined],
  ["/abc/foo/bar", "foo/bar", undefined],
  ["%2Fabc%2Ffoo%2Fbar", "foo/bar", undefined],
  ["abc/foo%3Fbar?versionId=a.b%2Bc", "foo?bar", "a.b+c"],
  ["abc/foo?versionId=a+b", "foo", "a+b"],
  ["abc/%3FversionId", "?versionId", undefined],
  ["abc/anyfilename%25.txt", "anyfilename%.txt", undefined],
  ["abc/a+b%2Bc", "a b+c", undefined],
  ["abc//foo", "/foo", undefined],
])("the copy source %s has key %j and version %j", (header, key, versionId) => {
  expect(readCopySource(header)).toEqual({ bucket: "abc", tenant: undefined, key, versionId });
});

test("the copy source can belong to another tenant", () => {
  expect(readCopySource("acme%3Aabc/foo")).toMatchObject({ tenant: "acme", bucket: "abc" });
});

test.each([
  ["", "InvalidArgument"],
  ["abc", "InvalidArgument"],
  ["abc/", "InvalidArgument"],
  ["/abc", "InvalidArgument"],
  ["abc/foo?versionId=", "InvalidArgument"],
  ["ABC/foo", "InvalidBucketName"],
  ["abc/%ff", "InvalidURI"],
])("rejects the copy source %j with %s", (header, code) => {
  expect(() => readCopySource(header)).toThrow(expect.objectContaining({ code }));
});

test("parses the COPY and REPLACE directives", () => {
  expect([undefined, "COPY", "REPLACE"].map(isReplacing)).toEqual([false, false, true]);
  expect(() => isReplacing("replace")).toThrow(
    expect.objectContaining({ code: "InvalidArgument" }),
  );
});

test("round-trips version IDs", () => {
  for (const sequence of [1, 255, Number.MAX_SAFE_INTEGER]) {
    const versionId = formatVersionId({ sequence, isNull: false });
    expect(parseVersionId(versionId)).toEqual({ type: "sequence", sequence });
  }
  expect(parseVersionId(formatVersionId({ sequence: 7, isNull: true }))).toEqual({ type: "null" });
  expect(parseVersionId(undefined)).toEqual({ type: "current" });
});

test("rejects malformed version IDs", () => {
  const id = formatVersionId({ sequence: 10, isNull: false });
  for (const versionId of ["", "a", "0".repeat(16), "f".repeat(16), id.toUpperCase(), ` ${id}`]) {
    expect(() => parseVersionId(versionId)).toThrow("Invalid version id specified");
  }
});
