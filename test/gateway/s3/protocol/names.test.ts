import { describe, expect, test } from "vitest";
import { formatVersionId } from "../../../../client/class/bucket-index/version-id.ts";
import {
  checkBucketName,
  checkKey,
  isReplacing,
  parseVersionId,
  readBucketAddress,
  readCopySource,
} from "../../../../gateway/s3/protocol/names.ts";
import { withCode } from "./fixture.ts";

test.each(["abc", "a".repeat(63), "0-1", "aaa.111", "aaa--111", "1.2.3", "my-s3"])(
  "accepts the bucket name %s",
  (name) => expect(() => checkBucketName(name)).not.toThrow(),
);

describe.each([
  ["length", ["", "a", "aa", "a".repeat(64)]],
  ["characters", ["_abc", "foo_bar", "Abc", "abc\n", "a/b", "äbc", "a b", "a\0b"]],
  ["labels", ["foo-", "-foo", "foo..bar", "foo.-bar", "foo-.bar", ".foo", "foo.", "..."]],
  ["reserved form", ["192.168.5.123", "xn--abc", "abc--x-s3", "a-s3alias", "a--ol-s3"]],
])("rejects a bucket name for its %s", (_, names) => {
  test.each(names)("%j", (name) => {
    expect(() => checkBucketName(name)).toThrow(withCode("InvalidBucketName"));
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
  expect(() => checkKey(key)).toThrow(withCode(code));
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
  expect(() => readCopySource(header)).toThrow(withCode(code));
});

test("parses the COPY and REPLACE directives", () => {
  expect([undefined, "COPY", "REPLACE"].map(isReplacing)).toEqual([false, false, true]);
  expect(() => isReplacing("replace")).toThrow(withCode("InvalidArgument"));
});

test("round-trips version IDs", () => {
  for (const sequence of [1, 255, Number.MAX_SAFE_INTEGER]) {
    const versionId = formatVersionId({ sequence, isNull: false });
    expect(parseVersionId(versionId)).toEqual({ type: "id", id: versionId });
  }
  expect(parseVersionId(formatVersionId({ sequence: 7, isNull: true }))).toEqual({ type: "null" });
  expect(parseVersionId(undefined)).toEqual({ type: "current" });
});

test("rejects malformed version IDs", () => {
  const id = formatVersionId({ sequence: 10, isNull: false });
  for (const versionId of ["", "a", "f".repeat(129), ` ${id}`]) {
    expect(() => parseVersionId(versionId)).toThrow("Invalid version id specified");
  }
});
