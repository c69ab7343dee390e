import { describe, expect, test } from "vitest";
import {
  asHeaderValue,
  responseHeadersFor,
  selectStoredHeaders,
} from "../../../../client/s3/protocol/object-headers.ts";
import { readQuery } from "../../../../gateway/s3/protocol/request.ts";
import { withCode } from "../../../gateway/s3/protocol/fixture.ts";

const SIGNED = { query: readQuery(""), isAnonymous: false };

test("stores and returns object headers, and drops all others", () => {
  const objectHeaders = {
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
  const stored = selectStoredHeaders({ ...others, ...objectHeaders });
  expect(stored).toEqual(objectHeaders);
  expect(responseHeadersFor(stored, SIGNED)).toEqual(objectHeaders);
});

test.each([undefined, ""])("defaults the content type %j to binary/octet-stream", (type) => {
  expect(selectStoredHeaders({ "content-type": type })).toEqual({
    "content-type": "binary/octet-stream",
  });
});

test.each([
  ["gzip", "gzip"],
  ["deflate, gzip", "deflate, gzip"],
  ["gzip, aws-chunked", "gzip"],
  ["aws-chunked,gzip", "gzip"],
  ["aws-chunked", undefined],
  ["aws-chunked, aws-chunked", undefined],
])("stores the encoding %s as %s", (sent, stored) => {
  expect(selectStoredHeaders({ "content-encoding": sent })["content-encoding"]).toBe(stored);
});

test("limits metadata names and values to 2,048 bytes in total", () => {
  const headers = { "x-amz-meta-a": "x".repeat(2046), "x-amz-meta-b": "" };
  expect(() => selectStoredHeaders(headers)).not.toThrow();
  expect(() => selectStoredHeaders({ ...headers, "x-amz-meta-c": "" })).toThrow(
    withCode("MetadataTooLarge"),
  );
});

test("a redirect location must be a path or an HTTP URL", () => {
  const redirect = (to: string) => selectStoredHeaders({ "x-amz-website-redirect-location": to });
  for (const to of ["/a", "http://a", "https://a"]) expect(() => redirect(to)).not.toThrow();
  expect(() => redirect("javascript:x")).toThrow(withCode("InvalidRedirectLocation"));
});

test("returns form metadata as UTF-8, and counts invalid entries in x-amz-missing-meta", () => {
  const stored = {
    ...selectStoredHeaders({ "x-amz-meta-a": asHeaderValue("Grüße 🪼") }),
    // Stored by an earlier version, which did not validate metadata.
    "x-amz-meta-b": "a\nSet-Cookie: b",
    "x-amz-meta-c d": "e",
  };
  const { "x-amz-meta-a": value = "", ...others } = responseHeadersFor(stored, SIGNED);
  expect(Buffer.from(value, "latin1").toString()).toBe("Grüße 🪼");
  expect(others).toEqual({ "content-type": "binary/octet-stream", "x-amz-missing-meta": "2" });
});

describe("response-* overrides", () => {
  const stored = { "content-type": "text/plain", "cache-control": "private" };
  const responseHeaders = (rawQuery: string, isAnonymous = false) =>
    responseHeadersFor(stored, { query: readQuery(rawQuery), isAnonymous });

  test("replace the stored headers", () => {
    expect(
      responseHeaders("response-content-type=foo/bar&response-expires=123&response-x=1"),
    ).toEqual({ "content-type": "foo/bar", "cache-control": "private", expires: "123" });
  });

  test.each([
    ["response-content-type=text/html", true, "InvalidRequest"],
    ["response-content-type=a%0d%0aSet-Cookie:b", false, "InvalidArgument"],
  ])("are rejected: %s, anonymous %s", (rawQuery, isAnonymous, code) => {
    expect(() => responseHeaders(rawQuery, isAnonymous)).toThrow(withCode(code));
  });
});
