import { expect, test } from "vitest";
import { isReplacing, readCopySource } from "../../../../gateway/s3/protocol/copy-source.ts";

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
])("%s is the object %j, version %j", (header, key, versionId) => {
  expect(readCopySource(header)).toEqual({ bucket: "abc", tenant: undefined, key, versionId });
});

test("the source may be of another tenant", () => {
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
])("%j is refused: %s", (header, code) => {
  expect(() => readCopySource(header)).toThrow(expect.objectContaining({ code }));
});

test("metadata and tags are copied unless the request says that its own replace them", () => {
  expect([undefined, "COPY", "REPLACE"].map(isReplacing)).toEqual([false, false, true]);
  expect(() => isReplacing("replace")).toThrow(
    expect.objectContaining({ code: "InvalidArgument" }),
  );
});
