import { expect, test } from "vitest";
import {
  fromAuthorizationHeader,
  fromQuery,
} from "../../../../gateway/s3/auth/authorization-v4.ts";
import { parseQuery } from "../../../../gateway/s3/auth/uri-encoding.ts";

const MAY_24 = Date.UTC(2013, 4, 24);
const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const CREDENTIAL = "Credential=A/K/20130524/anywhere/s3/aws4_request";

const fromHeader = (text: string, headers = {}, nowMs = MAY_24) =>
  fromAuthorizationHeader({ "x-amz-date": "20130524T000000Z", ...headers }, text, nowMs);

test("reads the header however its parts are separated and ordered", () => {
  expect(fromHeader(`Signature=ab,SignedHeaders=host;Range , ${CREDENTIAL}`)).toEqual({
    accessKey: "A/K",
    scope: "20130524/anywhere/s3/aws4_request",
    signedHeaders: ["host", "range"],
    signature: "ab",
    timestamp: "20130524T000000Z",
  });
});

test("a Date header will do", () => {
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
  expect(() => fromHeader(text)).toThrow(
    expect.objectContaining({ code: "AuthorizationHeaderMalformed" }),
  );
});

test("a request may be 15 minutes off, and hears the time of the server if it is more", () => {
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

test.each(["", "Bad Date", "Tue, 07 Jul 1950 21:53:04 GMT"])("%j is no date", (date) => {
  const text = `${CREDENTIAL},SignedHeaders=host,Signature=ab`;
  expect(() => fromHeader(text, { "x-amz-date": date, date: "20130524T000000Z" })).toThrow(
    expect.objectContaining({ code: "AccessDenied" }),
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
  fromQuery(parseQuery(new URLSearchParams({ ...URL_QUERY, ...changes }).toString()), nowMs);

test("a presigned URL is valid for as long as it says", () => {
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
] as const)("a presigned URL with %j: %s", (changes, code) => {
  expect(() => fromUrl(changes)).toThrow(expect.objectContaining({ code }));
});
