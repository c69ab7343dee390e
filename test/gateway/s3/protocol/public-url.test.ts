import { expect, test } from "vitest";
import { parsePublicUrl, publicUrlOf } from "../../../../gateway/s3/protocol/public-url.ts";

test.each([
  ["https://S3.example", { isSecure: true, host: "s3.example", pathPrefix: "" }],
  ["http://s3.example:8080/", { isSecure: false, host: "s3.example:8080", pathPrefix: "" }],
  ["https://s3.example:443/a/b/", { isSecure: true, host: "s3.example", pathPrefix: "/a/b" }],
  ["s3.example", undefined],
  ["ftp://s3.example", undefined],
  ["https://user@s3.example", undefined],
  ["https://s3.example?x=1", undefined],
  ["https://s3.example:port", undefined],
])("%s", (text, url) => {
  expect(parsePublicUrl(text)).toEqual(url);
});

test("a request came by the address that its host names", () => {
  const urls = ["https://both.example", "http://both.example", "https://s3.example/files"].map(
    (text) => parsePublicUrl(text) ?? expect.fail(text),
  );
  const [, insecure, files] = urls;
  expect(publicUrlOf(urls, "S3.example:443")).toBe(files);
  expect(publicUrlOf(urls, "s3.example:8443")).toBeUndefined();
  expect(publicUrlOf(urls, "10.0.0.1:9000")).toBeUndefined();
  expect(publicUrlOf(urls, "both.example")).toBe(insecure);
});
