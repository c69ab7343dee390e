import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  canonicalPath,
  canonicalQuery,
  parseQuery,
} from "../../../../client/s3/protocol/signing.ts";
import { isSameSecret } from "../../../../cluster/auth/secrets.ts";
import { toHex } from "../../../../cluster/base/bytes.ts";
import {
  type AuthorizationV4,
  parseHeaderV4,
  parseQueryV4,
  verifyV4,
} from "../../../../gateway/s3/auth/signature-v4.ts";
import {
  EMPTY_SHA256,
  SigningKeys,
  signatureDoesNotMatch,
} from "../../../../gateway/s3/auth/signing-keys.ts";
import type { HttpRequest, PublicUrl } from "../../../../gateway/s3/protocol/request.ts";
import { withCode } from "../protocol/fixture.ts";
import {
  chunkedBody,
  EXAMPLE_CREDENTIALS,
  httpRequest,
  presignV4,
  sha256,
  signV2,
  signV4,
} from "./signer.ts";

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const HOST = "examplebucket.s3.amazonaws.com";
const AMAZON = { "x-amz-content-sha256": EMPTY_SHA256, "x-amz-date": "20130524T000000Z" };

function verify(
  request: HttpRequest,
  overrides: Partial<AuthorizationV4>,
  publicUrls: readonly PublicUrl[] = [],
): Uint8Array {
  const authorization: AuthorizationV4 = {
    accessKey,
    scope: "20130524/us-east-1/s3/aws4_request",
    signedHeaders: Object.keys(request.headers).sort(),
    timestamp: "20130524T000000Z",
    signature: "",
    ...overrides,
  };
  const payload = request.headers["x-amz-content-sha256"] ?? "";
  const parameters = parseQuery(request.rawQuery);
  const keys = new SigningKeys();
  return verifyV4({ request, parameters, payload }, authorization, { secretKey, keys, publicUrls })
    .key;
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

/** Signs `sent`, applies the changes that a proxy might make, and returns whether it verifies. */
function verifiesAfter(
  sent: HttpRequest,
  changed: object,
  publicUrls?: readonly PublicUrl[],
): boolean {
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

test("tolerates proxies that add or remove the default port, or serve a configured public URL", () => {
  const sent = httpRequest("GET", "http://s3.example/files/b/k");
  const publicUrls = [{ isSecure: true, host: "s3.example", pathPrefix: "/files" }];
  const internal = { host: "gateway:8080", rawPath: "/b/k" };
  expect(verifiesAfter(sent, { host: "s3.example:443" })).toBe(true);
  expect(verifiesAfter(httpRequest("GET", "http://s3.example:80/"), { host: "s3.example" })).toBe(
    true,
  );
  expect(verifiesAfter(sent, { host: "s3.example:8080" })).toBe(false);
  expect(verifiesAfter(sent, internal, publicUrls)).toBe(true);
  expect(verifiesAfter(sent, internal)).toBe(false);
});

test("normalizes whitespace and the separator of repeated headers", () => {
  const header = (value: string) => httpRequest("GET", "http://h/", { "x-amz-meta-a": value });
  expect(verifiesAfter(header("a b"), { "x-amz-meta-a": " a   b " })).toBe(true);
  expect(verifiesAfter(header("a,b"), { "x-amz-meta-a": "a, b" })).toBe(true);
  expect(verifiesAfter(header("a,b"), { "x-amz-meta-a": "a b" })).toBe(false);
  const utf8 = Buffer.from("à").toString("latin1");
  expect(verifiesAfter(header("à"), { "x-amz-meta-a": utf8 })).toBe(true);
});

test('omits absent signed headers from the canonical request, even one named "constructor"', () => {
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

const MAY_24 = Date.UTC(2013, 4, 24);
const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const CREDENTIAL = "Credential=A/K/20130524/anywhere/s3/aws4_request";

const fromHeader = (text: string, headers = {}, nowMs = MAY_24) =>
  parseHeaderV4({ "x-amz-date": "20130524T000000Z", ...headers }, text, nowMs);

test("parses the header regardless of spacing and order", () => {
  expect(fromHeader(`Signature=ab,SignedHeaders=host;Range , ${CREDENTIAL}`)).toEqual({
    accessKey: "A/K",
    scope: "20130524/anywhere/s3/aws4_request",
    signedHeaders: ["host", "range"],
    signature: "ab",
    timestamp: "20130524T000000Z",
  });
});

test("accepts Date in place of x-amz-date", () => {
  const headers = { "x-amz-date": undefined, date: "Fri, 24 May 2013 00:00:01 GMT" };
  const { timestamp } = fromHeader(`${CREDENTIAL},SignedHeaders=host,Signature=ab`, headers);
  expect(timestamp).toBe("20130524T000001Z");
});

test.each([
  "",
  `${CREDENTIAL}, SignedHeaders=host`,
  `${CREDENTIAL}, Signature=ab`,
  "Credential=K/20130524/r/s3/aws4_request, SignedHeaders=, Signature=ab",
  "Credential=20130524/r/s3/aws4_request, SignedHeaders=host, Signature=ab",
  "Credential=K/20130525/r/s3/aws4_request, SignedHeaders=host, Signature=ab",
  "Credential=K/20130524/r/iam/aws4_request, SignedHeaders=host, Signature=ab",
  "Credential=K/20130524/r/s3/aws5_request, SignedHeaders=host, Signature=ab",
])("%j is malformed", (text) => {
  expect(() => fromHeader(text)).toThrow(withCode("AuthorizationHeaderMalformed"));
});

test("allows 15 minutes of clock skew, and reports the server time beyond that", () => {
  const text = `${CREDENTIAL},SignedHeaders=host,Signature=ab`;
  for (const sign of [-1, 1]) {
    fromHeader(text, {}, MAY_24 + sign * 15 * MINUTE);
    expect(() => fromHeader(text, {}, MAY_24 + sign * (15 * MINUTE + 1))).toThrow(
      expect.objectContaining({
        code: "RequestTimeTooSkewed",
        details: {
          RequestTime: "20130524T000000Z",
          ServerTime: sign < 0 ? "2013-05-23T23:44:59Z" : "2013-05-24T00:15:00Z",
          MaxAllowedSkewMilliseconds: "900000",
        },
      }),
    );
  }
});

test.each(["", "Bad Date", "Tue, 07 Jul 1950 21:53:04 GMT"])("rejects the date %j", (date) => {
  const text = `${CREDENTIAL},SignedHeaders=host,Signature=ab`;
  expect(() => fromHeader(text, { "x-amz-date": date, date: "20130524T000000Z" })).toThrow(
    withCode("AccessDenied"),
  );
});

const URL_QUERY = {
  "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
  "X-Amz-Credential": "K/20130524/r/s3/aws4_request",
  "X-Amz-Date": "20130524T000000Z",
  "X-Amz-Expires": "604800",
  "X-Amz-SignedHeaders": "host",
  "X-Amz-Signature": "ab",
};

const fromUrl = (changes: Readonly<Record<string, string>>, nowMs = MAY_24) =>
  parseQueryV4(parseQuery(new URLSearchParams({ ...URL_QUERY, ...changes }).toString()), nowMs);

test("enforces the validity period of a presigned URL", () => {
  expect(fromUrl({}, MAY_24 + 7 * DAY)).toMatchObject({ accessKey: "K", signature: "ab" });
  expect(() => fromUrl({}, MAY_24 + 7 * DAY + 1)).toThrow(
    expect.objectContaining({
      code: "AccessDenied",
      details: {
        "X-Amz-Expires": "604800",
        Expires: "2013-05-31T00:00:00Z",
        ServerTime: "2013-05-31T00:00:00Z",
      },
    }),
  );
  expect(() => fromUrl({}, MAY_24 - 16 * MINUTE)).toThrow("not valid yet");
});

test.each([
  [{ "X-Amz-Expires": "0" }, "AccessDenied"],
  [{ "X-Amz-Expires": "-7" }, "AccessDenied"],
  [{ "X-Amz-Expires": "604801" }, "AccessDenied"],
  [{ "X-Amz-Expires": "" }, "AuthorizationQueryParametersError"],
  [{ "x-amz-expires": "1" }, "AuthorizationQueryParametersError"],
  [{ "X-Amz-Date": "yesterday" }, "AuthorizationQueryParametersError"],
  [{ "X-Amz-Algorithm": "ROT13" }, "AuthorizationQueryParametersError"],
  [{ "X-Amz-Algorithm": "AWS4-ECDSA-P256-SHA256" }, "NotImplemented"],
] as const)("rejects a presigned URL that has %j with %s", (changes, code) => {
  expect(() => fromUrl(changes)).toThrow(withCode(code));
});

test.each([
  ["/", "/"],
  ["/b//a/../k/", "/b//a/../k/"],
  ["/b/a%2fb c+%c3%bc", "/b/a%2Fb%20c%2B%C3%BC"],
  ["/b/100%", "/b/100%25"],
])("canonicalizes the path %s as %s", (rawPath, canonical) => {
  expect(canonicalPath(rawPath)).toBe(canonical);
});

test("sorts the canonical query by encoded name and value, keeping duplicates and empty values", () => {
  const query = "prefix=a/b&acl&x=2&x=%31&prefix=&a%2Db=1+2&&%7e=~";
  expect(canonicalQuery(parseQuery(query))).toBe("a-b=1%202&acl=&prefix=&prefix=a%2Fb&x=1&x=2&~=~");
});

test("the canonical path does not depend on which characters the client escaped", async () => {
  const escaped = (character: string): string =>
    Array.from(Buffer.from(character), (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
  const character = fc.tuple(fc.string({ minLength: 1, maxLength: 1 }), fc.boolean());
  await fc.assert(
    fc.property(fc.array(character), (characters) => {
      const names = characters.filter(([one]) => one !== "/" && one !== "%");
      const some = names.map(([one, isEscaped]) => (isEscaped ? escaped(one) : one)).join("");
      const all = names.map(([one]) => escaped(one)).join("");
      expect(canonicalPath(`/${some}`)).toBe(canonicalPath(`/${all}`));
    }),
  );
});

const SECRET = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

test("derives the signing key of AWS's example", () => {
  const key = new SigningKeys().getOrDerive(SECRET, "20120215/us-east-1/iam/aws4_request");
  expect(toHex(key)).toBe("f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d");
});

test("the cache holds only signing keys that are added, and evicts the oldest", () => {
  const keys = new SigningKeys(2);
  const [a, b, c] = ["a", "b", "c"].map((scope) => keys.getOrDerive(SECRET, scope));
  expect(keys.getOrDerive(SECRET, "a")).not.toBe(a);
  for (const [scope, key] of Object.entries({ a, b, c })) {
    if (key !== undefined) keys.add(SECRET, scope, key);
  }
  expect(keys.size).toBe(2);
  expect(keys.getOrDerive(SECRET, "a")).not.toBe(a);
  expect(keys.getOrDerive(SECRET, "c")).toBe(c);
  expect(keys.getOrDerive("another secret", "c")).not.toEqual(c);
});

test("compares signatures", () => {
  expect(isSameSecret("abc", "abc")).toBe(true);
  expect(isSameSecret("abd", "abc")).toBe(false);
  expect(isSameSecret("", "abc")).toBe(false);
});

test("SignatureDoesNotMatch includes the string to sign as text and as bytes", () => {
  const stringToSign = Buffer.from("GET\nü").toString("latin1");
  const error = signatureDoesNotMatch({ accessKey: "AK", signature: "x", stringToSign });
  expect([error.code, error.status]).toEqual(["SignatureDoesNotMatch", 403]);
  expect(error.details).toEqual({
    AWSAccessKeyId: "AK",
    SignatureProvided: "x",
    StringToSign: "GET\nü",
    StringToSignBytes: "47 45 54 0a c3 bc",
  });
});

test("the test signer signs and presigns AWS's GET of an object as documented", () => {
  const url = "https://examplebucket.s3.amazonaws.com/test.txt";
  const signed = signV4(httpRequest("GET", url, { range: "bytes=0-9" }), signing);
  expect(signed.headers).toHaveProperty(
    "authorization",
    expect.stringContaining(
      "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
    ),
  );
  expect(presignV4(httpRequest("GET", url), signing, 86_400).rawQuery).toContain(
    "X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
  );
});

test("the test signer signs AWS's chunks and their trailer as documented", () => {
  const payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";
  const request = httpRequest("PUT", "https://s3.amazonaws.com/examplebucket/chunkObject.txt", {
    "content-encoding": "aws-chunked",
    "x-amz-decoded-content-length": "66560",
    "x-amz-storage-class": "REDUCED_REDUNDANCY",
    "x-amz-trailer": "x-amz-checksum-crc32c",
  });
  const body = chunkedBody(signV4(request, signing, payload), signing, {
    chunks: [Buffer.alloc(65_536, "a"), Buffer.alloc(1024, "a")],
    trailer: { "x-amz-checksum-crc32c": "sOO8/Q==" },
  });
  const text = Buffer.from(body).toString();
  expect(text.replaceAll(/a{1024,}/g, "...")).toBe(
    [
      "10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
      "...",
      "400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
      "...",
      "0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
      "x-amz-checksum-crc32c:sOO8/Q==",
      "x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435",
      "\r\n",
    ].join("\r\n"),
  );
});

test("the test signer signs AWS's SigV2 example as documented", () => {
  const date = "Tue, 27 Mar 2007 19:36:42 +0000";
  const request = httpRequest("GET", "http://johnsmith.s3.amazonaws.com/photos/puppy.jpg", {
    date,
  });
  expect(signV2(request, EXAMPLE_CREDENTIALS, "johnsmith").headers).toHaveProperty(
    "authorization",
    "AWS AKIAIOSFODNN7EXAMPLE:bWq2s1WEIj+Ydj0vQ697zp+IXMU=",
  );
});
