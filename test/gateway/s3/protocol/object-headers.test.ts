import { describe, expect, test } from "vitest";
import {
  asHeaderValue,
  keptHeaders,
  readStorageClass,
  returnedHeaders,
} from "../../../../gateway/s3/protocol/object-headers.ts";
import { readQuery } from "../../../../gateway/s3/protocol/uri.ts";

const SIGNED = { query: readQuery(""), isAnonymous: false };

test("what describes the object is kept and returns, the rest is not", () => {
  const own = {
    "cache-control": "public, max-age=14400",
    "content-disposition": "attachment",
    "content-language": "eo",
    "content-type": "text/plain",
    expires: "Thu, 24 Dec 2026 06:00:00 GMT",
    "x-amz-meta-empty": "",
    "x-amz-meta-meta1": "Hello World\u00e9",
    "x-amz-website-redirect-location": "/b",
  };
  const others = {
    host: "s3.test",
    authorization: "x",
    "x-amz-acl": "private",
    "content-md5": "x",
  };
  const kept = keptHeaders({ ...others, ...own });
  expect(kept).toEqual(own);
  expect(returnedHeaders(kept, SIGNED)).toEqual(own);
});

test.each([undefined, ""])("without a type (%j) an object is bytes", (type) => {
  expect(keptHeaders({ "content-type": type })).toEqual({ "content-type": "binary/octet-stream" });
});

test.each([
  ["gzip", "gzip"],
  ["deflate, gzip", "deflate, gzip"],
  ["gzip, aws-chunked", "gzip"],
  ["aws-chunked,gzip", "gzip"],
  ["aws-chunked", undefined],
  ["aws-chunked, aws-chunked", undefined],
])("the encoding %s is kept as %s", (sent, kept) => {
  expect(keptHeaders({ "content-encoding": sent })["content-encoding"]).toBe(kept);
});

test("names and values of metadata have 2,048 bytes together", () => {
  const headers = { "x-amz-meta-a": "x".repeat(2046), "x-amz-meta-b": "" };
  expect(() => keptHeaders(headers)).not.toThrow();
  expect(() => keptHeaders({ ...headers, "x-amz-meta-c": "" })).toThrow(
    expect.objectContaining({ code: "MetadataTooLarge" }),
  );
});

test("a redirect goes to a page", () => {
  const redirect = (to: string) => keptHeaders({ "x-amz-website-redirect-location": to });
  for (const to of ["/a", "http://a", "https://a"]) expect(() => redirect(to)).not.toThrow();
  expect(() => redirect("javascript:x")).toThrow(
    expect.objectContaining({ code: "InvalidRedirectLocation" }),
  );
});

test("a form's metadata returns in UTF-8, and what no header can say is counted", () => {
  const kept = {
    ...keptHeaders({ "x-amz-meta-a": asHeaderValue("Grüße 🪼") }),
    // Stored by an earlier version, which did not validate metadata.
    "x-amz-meta-b": "a\nSet-Cookie: b",
    "x-amz-meta-c d": "e",
  };
  const { "x-amz-meta-a": value = "", ...others } = returnedHeaders(kept, SIGNED);
  expect(Buffer.from(value, "latin1").toString()).toBe("Grüße 🪼");
  expect(others).toEqual({ "content-type": "binary/octet-stream", "x-amz-missing-meta": "2" });
});

describe("what the query wants said instead", () => {
  const kept = { "content-type": "text/plain", "cache-control": "private" };
  const returned = (rawQuery: string, isAnonymous = false) =>
    returnedHeaders(kept, { query: readQuery(rawQuery), isAnonymous });

  test("is said", () => {
    expect(returned("response-content-type=foo/bar&response-expires=123&response-x=1")).toEqual({
      "content-type": "foo/bar",
      "cache-control": "private",
      expires: "123",
    });
  });

  test.each([
    ["response-content-type=text/html", true, "InvalidRequest"],
    ["response-content-type=a%0d%0aSet-Cookie:b", false, "InvalidArgument"],
  ])("is refused: %s, anonymous %s", (rawQuery, isAnonymous, code) => {
    expect(() => returned(rawQuery, isAnonymous)).toThrow(expect.objectContaining({ code }));
  });
});

test("only storage classes that can be read at once exist", () => {
  expect(readStorageClass({})).toBe("STANDARD");
  expect(readStorageClass({ "x-amz-storage-class": "STANDARD_IA" })).toBe("STANDARD_IA");
  expect(() => readStorageClass({ "x-amz-storage-class": "GLACIER" })).toThrow(
    expect.objectContaining({ code: "InvalidStorageClass" }),
  );
});
