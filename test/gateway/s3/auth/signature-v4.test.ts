import { expect, test } from "vitest";
import type { AuthorizationV4 } from "../../../../gateway/s3/auth/authorization-v4.ts";
import { verifyV4 } from "../../../../gateway/s3/auth/signature-v4.ts";
import { EMPTY_SHA256, SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";
import { parseQuery } from "../../../../gateway/s3/auth/uri-encoding.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/http-request.ts";
import type { PublicUrl } from "../../../../gateway/s3/protocol/public-url.ts";
import { EXAMPLE_CREDENTIALS, httpRequest, sha256, signV4 } from "./signer.ts";

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const HOST = "examplebucket.s3.amazonaws.com";
const AMAZON = { "x-amz-content-sha256": EMPTY_SHA256, "x-amz-date": "20130524T000000Z" };

function verify(
  request: HttpRequest,
  given: Partial<AuthorizationV4>,
  publicUrls: readonly PublicUrl[] = [],
): Uint8Array {
  const authorization: AuthorizationV4 = {
    accessKey,
    scope: "20130524/us-east-1/s3/aws4_request",
    signedHeaders: Object.keys(request.headers).sort(),
    timestamp: "20130524T000000Z",
    signature: "",
    ...given,
  };
  const payload = request.headers["x-amz-content-sha256"] ?? "";
  const parameters = parseQuery(request.rawQuery);
  const keys = new SigningKeys();
  return verifyV4({ request, parameters, payload }, authorization, { secretKey, keys, publicUrls });
}

test.each([
  [
    "GET Object",
    httpRequest("GET", `http://${HOST}/test.txt`, { ...AMAZON, range: "bytes=0-9" }),
    "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
  ],
  [
    "PUT Object",
    httpRequest("PUT", `http://${HOST}/test$file.text`, {
      ...AMAZON,
      date: "Fri, 24 May 2013 00:00:00 GMT",
      "x-amz-content-sha256": sha256("Welcome to Amazon S3."),
      "x-amz-storage-class": "REDUCED_REDUNDANCY",
    }),
    "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd",
  ],
  [
    "GET Bucket Lifecycle",
    httpRequest("GET", `http://${HOST}/?lifecycle`, AMAZON),
    "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
  ],
  [
    "GET Bucket",
    httpRequest("GET", `http://${HOST}/?prefix=J&max-keys=2`, AMAZON),
    "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
  ],
])("verifies AWS's example: %s", (_, request, signature) => {
  expect(verify(request, { signature })).toHaveLength(32);
  expect(() => verify({ ...request, method: "DELETE" }, { signature })).toThrow();
});

const signing = { ...EXAMPLE_CREDENTIALS, nowMs: Date.UTC(2013, 4, 24) };

/** Signed as one request, arrived as another. */
function arrives(sent: HttpRequest, changed: object, publicUrls?: readonly PublicUrl[]): boolean {
  const signed = signV4(sent, signing);
  const { authorization = "", ...headers } = signed.headers;
  const signedHeaders = Object.keys(headers).sort();
  const request = { ...signed, ...changed, headers: { ...headers, ...changed } };
  try {
    return (
      verify(request, { signedHeaders, signature: authorization.slice(-64) }, publicUrls).length > 0
    );
  } catch (error) {
    expect(error).toMatchObject({ code: "SignatureDoesNotMatch" });
    return false;
  }
}

test("proxies may take the default port off the host, put it there, or be known by name", () => {
  const sent = httpRequest("GET", "http://s3.example/files/b/k");
  const publicUrls = [{ isSecure: true, host: "s3.example", pathPrefix: "/files" }];
  const internal = { host: "gateway:8080", rawPath: "/b/k" };
  expect(arrives(sent, { host: "s3.example:443" })).toBe(true);
  expect(arrives(httpRequest("GET", "http://s3.example:80/"), { host: "s3.example" })).toBe(true);
  expect(arrives(sent, { host: "s3.example:8080" })).toBe(false);
  expect(arrives(sent, internal, publicUrls)).toBe(true);
  expect(arrives(sent, internal)).toBe(false);
});

test("headers count without padding, and a repeated one however its values are joined", () => {
  const header = (value: string) => httpRequest("GET", "http://h/", { "x-amz-meta-a": value });
  expect(arrives(header("a b"), { "x-amz-meta-a": " a   b " })).toBe(true);
  expect(arrives(header("a,b"), { "x-amz-meta-a": "a, b" })).toBe(true);
  expect(arrives(header("a,b"), { "x-amz-meta-a": "a b" })).toBe(false);
  const utf8 = Buffer.from("à").toString("latin1");
  expect(arrives(header("à"), { "x-amz-meta-a": utf8 })).toBe(true);
});

test("headers that are listed but did not come are no part of it, whatever they are called", () => {
  const request = httpRequest("GET", "http://h/", AMAZON);
  const signedHeaders = ["constructor", "host", "x-amz-content-sha256", "x-amz-date"];
  expect(() => verify(request, { signedHeaders })).toThrow(
    expect.objectContaining({
      details: expect.objectContaining({
        CanonicalRequest: [
          ...["GET", "/", "", "host:h", `x-amz-content-sha256:${EMPTY_SHA256}`],
          ...["x-amz-date:20130524T000000Z", "", signedHeaders.join(";"), EMPTY_SHA256],
        ].join("\n"),
      }),
    }),
  );
});
