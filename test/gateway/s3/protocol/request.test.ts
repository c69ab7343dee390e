import fc from "fast-check";
import { expect, test } from "vitest";
import {
  decodeUri,
  encodeUri,
  findPublicUrl,
  parsePublicUrl,
  readQuery,
} from "../../../../gateway/s3/protocol/request.ts";
import { anyText } from "./fixture.ts";

test("encodeUri round-trips, and leaves only unreserved characters and slashes unescaped", () => {
  fc.assert(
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
  expect(() => decodeUri(text)).toThrow(expect.objectContaining({ code: "InvalidURI" }));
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
