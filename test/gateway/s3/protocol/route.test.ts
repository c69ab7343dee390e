import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodeUri, encodeUri } from "../../../../client/s3/protocol/uri.ts";
import {
  findPublicUrl,
  parsePublicUrl,
  readQuery,
} from "../../../../gateway/s3/protocol/request.ts";
import { OPERATIONS, routeRequest } from "../../../../gateway/s3/protocol/route.ts";
import { anyText, requestOf, withCode } from "./fixture.ts";

const DOMAINS = ["s3.test", "eu.s3.test", "localhost"];

function route(line: string, headers: Record<string, string> = {}) {
  return routeRequest(requestOf(line, headers), DOMAINS);
}

describe("bucket and key", () => {
  test.each([
    ["/", "localhost:7480", undefined, undefined],
    ["/abc", "localhost", "abc", undefined],
    ["/abc/", "10.0.0.1:7480", "abc", undefined],
    ["/abc/a/b", "s3.test", "abc", "a/b"],
    ["/abc//a", "unknown.test", "abc", "/a"],
    ["/abc/../a%2Fb+c", "s3.test", "abc", "../a/b+c"],
    ["/", "ABC.s3.test:80", "abc", undefined],
    ["/a/b", "abc.s3.test", "abc", "a/b"],
    ["/a", "x.abc.s3.test", "x.abc", "a"],
    ["/a", "abc.eu.s3.test", "abc", "a"],
    ["/abc/a", "eu.s3.test", "abc", "a"],
  ])("%s at host %s has bucket %s and key %s", (path, host, bucket, key) => {
    expect(route(`GET ${path}`, { host })).toMatchObject(
      JSON.parse(JSON.stringify({ bucket, key })),
    );
  });

  test("ignores X-Forwarded-Host, which is not signed", () => {
    const headers = { host: "s3.test", "x-forwarded-host": "abc.s3.test" };
    expect(route("GET /", headers).operation).toBe("ListBuckets");
  });

  test("parses a tenant prefix", () => {
    expect(route("GET /acme%3Aabc/a")).toMatchObject({ tenant: "acme", bucket: "abc" });
    expect(route("GET /:abc?x")).toMatchObject({ tenant: "", bucket: "abc" });
  });
});

describe("operation", () => {
  test.each([
    ["GET /", "ListBuckets"],
    ["GET /?x-id=ListBuckets", "ListBuckets"],
    ["GET /?usage", "GetUsage"],
    ["GET /abc?prefix=acl&foo", "ListObjects"],
    ["GET /abc?list-type=2&prefix=", "ListObjectsV2"],
    ["GET /abc?versions", "ListObjectVersions"],
    ["GET /abc?Versioning", "ListObjects"],
    ["PUT /abc", "CreateBucket"],
    ["PUT /abc?lifecycle=", "PutBucketLifecycleConfiguration"],
    ["POST /abc?delete", "DeleteObjects"],
    ["GET /abc/a?partNumber=1&versionId=x", "GetObject"],
    ["GET /abc/a?unknown", "GetObject"],
    ["PUT /abc/a?partNumber=1&uploadId=x", "UploadPart"],
    ["POST /abc/a?uploads", "CreateMultipartUpload"],
    ["OPTIONS /abc/a?acl&tagging", "Preflight"],
  ])("%s is %s", (line, operation) => {
    expect(route(line).operation).toBe(operation);
  });

  test("depends on x-amz-copy-source and the content type", () => {
    const copy = { "x-amz-copy-source": "abc/b" };
    expect(route("PUT /abc/a", copy).operation).toBe("CopyObject");
    expect(route("PUT /abc/a?partNumber=1&uploadId=x", copy).operation).toBe("UploadPartCopy");
    const form = { "content-type": "multipart/form-data; boundary=x" };
    expect(route("POST /abc", form).operation).toBe("PostObject");
  });
});

test.each([
  ["HEAD /", "MethodNotAllowed"],
  ["POST /", "MethodNotAllowed"],
  ["PATCH /abc/a", "MethodNotAllowed"],
  ["DELETE /abc?versioning", "MethodNotAllowed"],
  ["PUT /abc/a?uploads", "MethodNotAllowed"],
  ["POST /abc", "PreconditionFailed"],
  ["GET /abc?versioning&acl", "InvalidArgument"],
  ["PUT /abc/a?partNumber=1", "InvalidArgument"],
  ["GET /favicon_ico", "InvalidBucketName"],
  ["GET //a", "InvalidBucketName"],
  ["GET /abc/%ff", "InvalidURI"],
  ["GET /abc/a?prefix=%", "InvalidURI"],
  ["GET *", "InvalidURI"],
  [`PUT /abc/${"a".repeat(1025)}`, "KeyTooLongError"],
])("rejects %s with %s", (line, code) => {
  expect(() => route(line)).toThrow(withCode(code));
});

test("each operation appears once in the routing table", () => {
  const names = Object.values(OPERATIONS).flatMap((table) =>
    Object.values(table).flatMap((methods) => Object.values(methods ?? {})),
  );
  expect(names.toSorted()).toEqual([...new Set(names)].toSorted());
});

test("encodeUri round-trips, and leaves only unreserved characters and slashes unescaped", async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      expect(encodeUri(text)).toMatch(/^(?:[\w.~/-]|%[0-9A-F]{2})*$/);
      expect(decodeUri(encodeUri(text))).toBe(text);
    }),
  );
});

test("decodes unescaped bytes as UTF-8", () => {
  const asLatin1 = Buffer.from("é%20ü").toString("latin1");
  expect(decodeUri(asLatin1)).toBe("é ü");
});

test.each(["%", "%zz", "%ff", "%c3", "\u00ff"])("rejects %j as InvalidURI", (text) => {
  expect(() => decodeUri(text)).toThrow(withCode("InvalidURI"));
});

test("the first value of a repeated parameter wins", () => {
  const query = readQuery("prefix=a+b%2Bc&uploads&prefix=d&x=1=2&&");
  expect([...query]).toEqual([
    ["prefix", "a b+c"],
    ["uploads", ""],
    ["x", "1=2"],
  ]);
});

test.each([
  ["https://S3.example", { isSecure: true, host: "s3.example", pathPrefix: "" }],
  ["http://s3.example:8080/", { isSecure: false, host: "s3.example:8080", pathPrefix: "" }],
  ["https://s3.example:443/a/b/", { isSecure: true, host: "s3.example", pathPrefix: "/a/b" }],
  ["s3.example", undefined],
  ["ftp://s3.example", undefined],
  ["https://user@s3.example", undefined],
  ["https://s3.example?x=1", undefined],
  ["https://s3.example:port", undefined],
])("parses the public URL %s", (text, url) => {
  expect(parsePublicUrl(text)).toEqual(url);
});

test("finds the public URL for a Host header", () => {
  const urls = ["https://both.example", "http://both.example", "https://s3.example/files"].map(
    (text) => parsePublicUrl(text) ?? expect.fail(text),
  );
  const [, insecure, files] = urls;
  expect(findPublicUrl(urls, "S3.example:443")).toBe(files);
  expect(findPublicUrl(urls, "s3.example:8443")).toBeUndefined();
  expect(findPublicUrl(urls, "10.0.0.1:9000")).toBeUndefined();
  expect(findPublicUrl(urls, "both.example")).toBe(insecure);
});
