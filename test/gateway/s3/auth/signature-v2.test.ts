import { expect, test } from "vitest";
import { parseQuery } from "../../../../client/s3/protocol/signing.ts";
import { parseHeaderV2, parseQueryV2, verifyV2 } from "../../../../gateway/s3/auth/signature-v2.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { withCode } from "../protocol/fixture.ts";
import { EXAMPLE_CREDENTIALS, httpRequest } from "./signer.ts";

const { secretKey } = EXAMPLE_CREDENTIALS;
const MARCH_27 = Date.UTC(2007, 2, 27, 21);
const johnsmith = "http://johnsmith.s3.amazonaws.com";

function verify(
  { method, rawPath, rawQuery, headers }: HttpRequest,
  signature: string,
  hostBucket: string | undefined,
): void {
  const { date = "" } = headers;
  const resource = { method, rawPath, headers, parameters: parseQuery(rawQuery), hostBucket };
  verifyV2(resource, { accessKey: "K", signature, date, signedAtMs: undefined }, secretKey);
}

const onMarch27 = (time: string) => ({ date: `Tue, 27 Mar 2007 ${time} +0000` });
const photo = `${johnsmith}/photos/puppy.jpg`;
const listing = `${johnsmith}/?prefix=photos&max-keys=50&marker=puppy`;
const putPhoto = httpRequest("PUT", photo, {
  "content-type": "image/jpeg",
  ...onMarch27("21:15:45"),
});
const putBackup = httpRequest("PUT", "http://static.johnsmith.net:8080/db-backup.dat.gz", {
  "content-md5": "4gJE4saaMU4BqNR0kLY+lw==",
  "content-type": "application/x-download",
  ...onMarch27("21:06:08"),
  "x-amz-acl": "public-read",
  "x-amz-meta-checksumalgorithm": "crc32",
  "x-amz-meta-filechecksum": "0x02661779",
  "x-amz-meta-reviewedby": "joe@johnsmith.net, jane@johnsmith.net",
});
const getAcl = httpRequest("GET", `${johnsmith}/?acl`, onMarch27("19:44:46"));
const unicodeUrl = "http://s3.amazonaws.com/dictionary/fran%C3%A7ais/pr%c3%a9f%c3%a8re";
const getUnicode = httpRequest("GET", unicodeUrl, { date: "Wed, 28 Mar 2007 01:49:49 +0000" });

test.each([
  [httpRequest("GET", photo, onMarch27("19:36:42")), "bWq2s1WEIj+Ydj0vQ697zp+IXMU=", "johnsmith"],
  [putPhoto, "MyyxeRY7whkBe+bq8fHCL/2kKUg=", "johnsmith"],
  [httpRequest("GET", listing, onMarch27("19:42:41")), "htDYFYduRNen8P9ZfE/s9SuKy0U=", "johnsmith"],
  [getAcl, "c2WLPFtWHVgbEmeEG93a4cG37dM=", "johnsmith"],
  [putBackup, "ilyl83RwaSoYIEdixDQcA4OnAnc=", "static.johnsmith.net"],
  [getUnicode, "DNEZGsoieTZ92F3bUfSPQcbGmlM=", undefined],
])("verifies AWS's example %#", (request, signature, hostBucket) => {
  verify(request, signature, hostBucket);
  for (const changed of [
    { ...request, rawQuery: "policy" },
    { ...request, rawPath: "/another" },
    { ...request, headers: { ...request.headers, "x-amz-copy-source": "/b/k" } },
  ]) {
    expect(() => verify(changed, signature, hostBucket)).toThrow(withCode("SignatureDoesNotMatch"));
  }
});

test("accepts a bucket path that was signed with a trailing slash", () => {
  const date = "Tue, 27 Mar 2007 19:42:41 +0000";
  const request = httpRequest("GET", "http://s3.amazonaws.com/johnsmith", { date });
  verify(request, "htDYFYduRNen8P9ZfE/s9SuKy0U=", undefined);
});

test("accepts an empty subresource that was signed without its equals sign", () => {
  const signature = "c2WLPFtWHVgbEmeEG93a4cG37dM=";
  verify({ ...getAcl, rawQuery: "acl=" }, signature, "johnsmith");
  expect(() => verify({ ...getAcl, rawQuery: "acl=x" }, signature, "johnsmith")).toThrow(
    withCode("SignatureDoesNotMatch"),
  );
});

test("parses the header and requires a date", () => {
  const date = "Tue, 27 Mar 2007 21:00:00 +0000";
  expect(parseHeaderV2({ date }, "a:b:c=", MARCH_27)).toEqual({
    accessKey: "a:b",
    signature: "c=",
    signedAtMs: MARCH_27,
    date,
  });
  expect(parseHeaderV2({ date: "any", "x-amz-date": date }, "a:b", MARCH_27).date).toBe("");
  expect(() => parseHeaderV2({ date }, "HAHAHA", MARCH_27)).toThrow(withCode("InvalidArgument"));
  expect(() => parseHeaderV2({}, "a:b", MARCH_27)).toThrow(withCode("AccessDenied"));
});

test("enforces the expiry of a presigned URL", () => {
  const parameters = parseQuery("AWSAccessKeyId=a&Signature=b%3D&Expires=1175029200");
  expect(parseQueryV2(parameters, MARCH_27)).toEqual({
    accessKey: "a",
    signature: "b=",
    date: "1175029200",
  });
  expect(() => parseQueryV2(parameters, MARCH_27 + 1)).toThrow("has expired");
  expect(() => parseQueryV2(parameters.slice(1), MARCH_27)).toThrow(withCode("AccessDenied"));
});
