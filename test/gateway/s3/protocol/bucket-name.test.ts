import { describe, expect, test } from "vitest";
import { checkBucketName, readBucketAddress } from "../../../../gateway/s3/protocol/bucket-name.ts";

describe("a bucket may be called", () => {
  test.each(["abc", "a".repeat(63), "0-1", "aaa.111", "aaa--111", "1.2.3", "my-s3"])(
    "%s",
    (name) => {
      expect(() => checkBucketName(name)).not.toThrow();
    },
  );
});

describe("a bucket may not be called", () => {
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

test("a name of another tenant's bucket has the tenant in front", () => {
  expect(readBucketAddress("abc")).toEqual({ bucket: "abc", tenant: undefined });
  expect(readBucketAddress(":abc")).toEqual({ bucket: "abc", tenant: "" });
  expect(readBucketAddress("acme:abc")).toEqual({ bucket: "abc", tenant: "acme" });
  expect(() => readBucketAddress("a:b:abc")).toThrow();
});
