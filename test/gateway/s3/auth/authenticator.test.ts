import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseQuery } from "../../../../client/s3/protocol/signing.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { Authenticator } from "../../../../gateway/s3/auth/authenticator.ts";
import { hoistHeaders } from "../../../../gateway/s3/auth/signed-text.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { withCode } from "../protocol/fixture.ts";
import {
  EXAMPLE_CREDENTIALS,
  httpRequest,
  presignV2,
  presignV4,
  signV2,
  signV4,
} from "./signer.ts";

const nowMs = Date.UTC(2013, 4, 24);
const signing = { ...EXAMPLE_CREDENTIALS, nowMs };
const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const authenticator = new Authenticator({
  findKey: (key) => (key === accessKey ? { secretKey: new Secret(secretKey) } : undefined),
  publicUrls: [{ isSecure: true, host: "files.example", pathPrefix: "" }],
});

const authenticate = (request: HttpRequest, hostBucket?: string) =>
  authenticator.authenticate(request, { nowMs, hostBucket });

const plain = httpRequest("PUT", "http://s3.example/bucket/a%20key?partNumber=1&uploadId=u", {
  "content-type": "text/plain",
  date: "Fri, 24 May 2013 00:00:00 GMT",
  "x-amz-meta-a": "b",
});

const SIGNED = {
  "v4 header": signV4(plain, signing, Buffer.from("body")),
  "v4 query": presignV4(plain, signing, 60),
  "v2 header": signV2(plain, signing),
  "v2 query": presignV2(plain, signing, nowMs / 1000 + 60),
};

test.each(Object.entries(SIGNED))("authenticates a request signed by %s", (kind, request) => {
  const [scheme, via] = kind.split(" ");
  expect(authenticate(request)).toMatchObject({ accessKey, scheme, via });
});

test.each(Object.entries(SIGNED))(
  "detects any change to a request signed by %s",
  async (kind, request) => {
    // SigV2 does not sign the host, and its presigned URLs do not sign the date.
    const unsigned = { "v2 header": ["host"], "v2 query": ["host", "date"] }[kind] ?? [];
    const names = Object.keys(request.headers).filter((name) => !unsigned.includes(name));
    const texts = {
      method: request.method,
      rawPath: request.rawPath,
      rawQuery: request.rawQuery,
      ...Object.fromEntries(names.map((name) => [name, request.headers[name] ?? ""])),
    };
    const positions = Object.entries(texts).flatMap(([name, text]) =>
      Array.from(text, (_, index) => [name, index] as const),
    );
    await fc.assert(
      fc.property(
        fc.constantFrom(...positions),
        fc.constantFrom(..."q7/"),
        ([name, index], other) => {
          const text = texts[name as keyof typeof texts];
          fc.pre(text[index]?.toLowerCase() !== other);
          const changed = text.slice(0, index) + other + text.slice(index + 1);
          const all = { ...request, headers: { ...request.headers } };
          if (name in request.headers) all.headers[name] = changed;
          else Object.assign(all, { [name]: changed });
          let identity: { readonly accessKey: string | undefined } | undefined;
          try {
            identity = authenticate(all);
          } catch (error) {
            expect(error).toMatchObject({ name: "S3Error" });
          }
          expect(identity?.accessKey).toBeUndefined();
        },
      ),
      { numRuns: 500 },
    );
  },
);

test("treats an unsigned request as anonymous", () => {
  expect(authenticate(plain)).toMatchObject({
    accessKey: undefined,
    scheme: "anonymous",
    body: { type: "unsigned" },
  });
});

test("rejects an unsigned x-amz-* header and names it", () => {
  for (const request of [SIGNED["v4 header"], SIGNED["v4 query"]]) {
    const headers = {
      ...request.headers,
      "x-amz-copy-source": "/secret/key",
      "x-amzn-trace-id": "",
    };
    expect(() => authenticate({ ...request, headers })).toThrow(
      expect.objectContaining({
        code: "AccessDenied",
        message: expect.stringContaining("x-amz-copy-source"),
        details: { HeadersNotSigned: "x-amz-copy-source" },
      }),
    );
  }
});

test.each([
  ["x-amz-date", "20130523T235959Z", "20130524T000000Z", "AccessDenied"],
  ["x-amz-content-sha256", "0".repeat(64), "UNSIGNED-PAYLOAD", "SignatureDoesNotMatch"],
])(
  "rejects an unsigned %s header that differs from the presigned URL",
  (name, other, same, code) => {
    const url = "http://s3.example/b/k?X-Amz-Content-Sha256=UNSIGNED-PAYLOAD";
    const request = presignV4(httpRequest("GET", url), signing, 60);
    const send = (value: string) =>
      authenticate({ ...request, headers: { ...request.headers, [name]: value } });
    expect(() => send(other)).toThrow(withCode(code));
    expect(send(same)).toMatchObject({ accessKey, signedAtMs: nowMs });
  },
);

test("takes the signing time only from signed values", () => {
  const timeOf = (kind: keyof typeof SIGNED) => authenticate(SIGNED[kind]).signedAtMs;
  expect(timeOf("v4 header")).toBe(nowMs);
  expect(timeOf("v4 query")).toBe(nowMs);
  expect(timeOf("v2 header")).toBe(nowMs);
  expect(timeOf("v2 query")).toBeUndefined();
  const headers = { ...plain.headers, "x-amz-date": "20130524T000000Z" };
  expect(authenticate({ ...plain, headers }).signedAtMs).toBeUndefined();
});

test("rejects a signature that omits the host", () => {
  const { host: _, ...headers } = plain.headers;
  expect(() => authenticate(presignV4({ ...plain, headers }, signing, 60))).toThrow(
    expect.objectContaining({ details: { HeadersNotSigned: "host" } }),
  );
});

test("does not substitute a public URL for a virtual-hosted-style host", () => {
  const { headers, ...request } = signV4(httpRequest("GET", "http://files.example/b/k"), signing);
  const forwarded = { ...request, headers: { ...headers, host: "b2.gateway" } };
  expect(authenticate(forwarded)).toMatchObject({ accessKey });
  expect(() => authenticate(forwarded, "b2")).toThrow(withCode("SignatureDoesNotMatch"));
});

test("treats x-amz-* query parameters of a presigned URL as headers", () => {
  const url = "http://s3.example/b/k?x-amz-acl=public-read";
  const { headers } = authenticate(presignV4(httpRequest("PUT", url), signing, 60));
  expect(headers).toEqual({ host: "s3.example", "x-amz-acl": "public-read" });
  expect(authenticate(presignV2(httpRequest("GET", "http://h/b/k"), signing, 2e9)).headers).toEqual(
    { host: "h" },
  );
});

test("requires x-amz-content-sha256 only if there is a body", () => {
  const { headers, ...request } = signV4(httpRequest("GET", "http://h/b/k"), signing);
  const { "x-amz-content-sha256": hash, ...others } = headers;
  const send = (more: object) => authenticate({ ...request, headers: { ...others, ...more } });
  expect(() => send({})).toThrow(
    expect.objectContaining({
      details: expect.objectContaining({ CanonicalRequest: expect.stringMatching(`\n${hash}$`) }),
    }),
  );
  expect(() => send({ "content-length": "3" })).toThrow(withCode("InvalidRequest"));
});

test.each([
  ["AWS HAHAHA", "InvalidArgument"],
  ["Bearer token", "InvalidArgument"],
  ["AWS4-HMAC-SHA256", "InvalidArgument"],
  ["AWS4-HMAC-SHA256 x", "AuthorizationHeaderMalformed"],
  ["AWS4-ECDSA-P256-SHA256 Credential=x", "NotImplemented"],
  ["AWS unknown:signature", "InvalidAccessKeyId"],
])("Authorization: %s fails with %s", (authorization, code) => {
  const headers = { ...plain.headers, authorization };
  expect(() => authenticate({ ...plain, headers })).toThrow(withCode(code));
});

test("rejects a request signed in both the header and the query", () => {
  const { rawQuery } = SIGNED["v4 query"];
  expect(() => authenticate({ ...SIGNED["v4 header"], rawQuery })).toThrow(
    withCode("InvalidArgument"),
  );
});

test("authenticates a form by its fields", () => {
  const fields = new Map([["key", "k"]]);
  expect(authenticator.authenticateForm({ fields, bucket: "b", nowMs })).toMatchObject({
    scheme: "anonymous",
    via: "form",
  });
  const signed = new Map([
    ["awsaccesskeyid", "unknown"],
    ["signature", ""],
    ["policy", ""],
  ]);
  expect(() => authenticator.authenticateForm({ fields: signed, bucket: "b", nowMs })).toThrow(
    withCode("InvalidAccessKeyId"),
  );
});

test("merges the headers in the query with the real headers", () => {
  const query =
    "X-Amz-Expires=9&x-amz-acl=private&X-Amz-Meta-A=a%20b&content-type=a/b&prefix=p&x-amz-tagging=own";
  expect(hoistHeaders({ host: "h", "x-amz-tagging": "own" }, parseQuery(query))).toEqual({
    host: "h",
    "x-amz-acl": "private",
    "x-amz-meta-a": "a b",
    "x-amz-tagging": "own",
    "content-type": "a/b",
  });
});

test("ignores the placeholder checksum in the query of a presigned upload", () => {
  const query = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32";
  expect(hoistHeaders({}, parseQuery(query))).toEqual({});
});

test.each(["algorithm", "mode", "type"])(
  "treats the query parameter x-amz-checksum-%s as a header",
  (option) => {
    const name = `x-amz-checksum-${option}`;
    expect(hoistHeaders({}, parseQuery(`${name}=X`))).toEqual({ [name]: "X" });
  },
);
