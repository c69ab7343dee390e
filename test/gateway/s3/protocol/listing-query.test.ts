import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  encodeToken,
  readBucketsQuery,
  readObjectsQuery,
  readPartsQuery,
  readUploadsQuery,
  readVersionsQuery,
} from "../../../../gateway/s3/protocol/listing-query.ts";
import { readQuery } from "../../../../gateway/s3/protocol/request.ts";
import { anyText } from "./fixture.ts";

const objects = (query: string) => readObjectsQuery(readQuery(query));

test("applies defaults to an empty query", () => {
  expect(objects("")).toEqual({
    version: 1,
    prefix: "",
    delimiter: "",
    max: 1000,
    limit: 1000,
    isUrlEncoded: false,
    withOwner: true,
    start: undefined,
    token: undefined,
    after: undefined,
  });
});

test.each([
  ["", 1000, 1000],
  ["max-keys=", 1000, 1000],
  ["max-keys=0", 0, 0],
  ["max-keys=2", 2, 2],
  ["max-keys=5000", 5000, 1000],
])("%j is echoed as %i and limited to %i", (query, max, limit) => {
  expect(objects(query)).toMatchObject({ max, limit });
});

test("version 2 returns owners only with fetch-owner", () => {
  expect(objects("list-type=2").withOwner).toBe(false);
  expect(objects("list-type=2&fetch-owner=true").withOwner).toBe(true);
});

describe("a listing resumes", () => {
  test.each([
    ["marker=", undefined],
    ["marker=a/b", { key: "a/b", isCommonPrefix: false }],
    ["marker=a/b&delimiter=/", { key: "a/", isCommonPrefix: true }],
    ["marker=a/&delimiter=/", { key: "a/", isCommonPrefix: true }],
    ["marker=a/b&delimiter=/&prefix=a/", { key: "a/b", isCommonPrefix: false }],
    ["marker=a/b/c&delimiter=/&prefix=a/", { key: "a/b/", isCommonPrefix: true }],
    ["marker=b/c&delimiter=/&prefix=a/", { key: "b/c", isCommonPrefix: false }],
    ["list-type=2&start-after=bar", { key: "bar", isCommonPrefix: false }],
    ["list-type=2&continuation-token=&start-after=bar", { key: "bar", isCommonPrefix: false }],
  ])("at %s: %j", (query, after) => {
    expect(objects(query).after).toEqual(after);
  });

  test("at the continuation token, which overrides start-after", () => {
    fc.assert(
      fc.property(anyText, fc.boolean(), (key, isCommonPrefix) => {
        const token = encodeToken({ key, isCommonPrefix });
        expect(token).toMatch(/^[\w-]+$/);
        const query = `list-type=2&start-after=zzz&continuation-token=${token}`;
        expect(objects(query).after).toEqual({ key, isCommonPrefix });
      }),
    );
  });

  test("within the versions or uploads of one key", () => {
    const versions = readVersionsQuery(readQuery("key-marker=a&version-id-marker=1"));
    expect(versions.after).toEqual({ key: "a", isCommonPrefix: false, versionId: "1" });
    const uploads = readUploadsQuery(readQuery("key-marker=a/b&upload-id-marker=1&delimiter=/"));
    expect(uploads.after).toEqual({ key: "a/", isCommonPrefix: true, uploadId: undefined });
    expect(readUploadsQuery(readQuery("upload-id-marker=1")).after).toBeUndefined();
  });

  test("after a part number or bucket", () => {
    const parts = readPartsQuery(readQuery("max-parts=2&part-number-marker=3"));
    expect(parts).toEqual({ max: 2, limit: 2, after: 3 });
    const token = encodeToken({ key: "abc", isCommonPrefix: false });
    const buckets = readBucketsQuery(readQuery(`max-buckets=1&continuation-token=${token}`));
    expect(buckets).toEqual({ prefix: undefined, limit: 1, after: "abc" });
  });
});

test.each([
  "max-keys=blah",
  "max-keys=-1",
  "max-keys=1.5",
  "max-keys=2147483648",
  "encoding-type=base64",
  "allow-unordered=true&delimiter=/",
  "start-after=a",
  "continuation-token=a",
  "list-type=2&marker=a",
  "list-type=2&continuation-token=bar",
  "list-type=2&continuation-token=a2F%3D",
])("rejects %s", (query) => {
  expect(() => objects(query)).toThrow(expect.objectContaining({ code: "InvalidArgument" }));
});

test("rejects a version marker without a key, max-buckets=0 and long parameters", () => {
  const invalid = expect.objectContaining({ code: "InvalidArgument" });
  expect(() => readVersionsQuery(readQuery("version-id-marker=1"))).toThrow(invalid);
  expect(() => readBucketsQuery(readQuery("max-buckets=0"))).toThrow(invalid);
  const long = "a".repeat(1025);
  for (const name of ["prefix", "delimiter", "marker"]) {
    expect(() => objects(`${name}=${long}`)).toThrow(
      expect.objectContaining({ code: "KeyTooLongError" }),
    );
  }
});
