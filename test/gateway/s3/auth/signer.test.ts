import { expect, test } from "vitest";
import {
  chunkedBody,
  EXAMPLE_CREDENTIALS,
  httpRequest,
  presignV4,
  signV2,
  signV4,
} from "./signer.ts";

const signing = { ...EXAMPLE_CREDENTIALS, nowMs: Date.UTC(2013, 4, 24) };

test("signs and presigns AWS's GET of an object as documented", () => {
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

test("signs AWS's chunks and their trailer as documented", () => {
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
  expect(
    Buffer.from(body)
      .toString()
      .replaceAll(/a{1024,}/g, "..."),
  ).toBe(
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

test("signs AWS's SigV2 example as documented", () => {
  const date = "Tue, 27 Mar 2007 19:36:42 +0000";
  const request = httpRequest("GET", "http://johnsmith.s3.amazonaws.com/photos/puppy.jpg", {
    date,
  });
  expect(signV2(request, EXAMPLE_CREDENTIALS, "johnsmith").headers).toHaveProperty(
    "authorization",
    "AWS AKIAIOSFODNN7EXAMPLE:bWq2s1WEIj+Ydj0vQ697zp+IXMU=",
  );
});
