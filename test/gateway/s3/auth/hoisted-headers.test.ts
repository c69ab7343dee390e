import { expect, test } from "vitest";
import { hoistedHeaders } from "../../../../gateway/s3/auth/hoisted-headers.ts";
import { parseQuery } from "../../../../gateway/s3/auth/uri-encoding.ts";

test("headers in the query of a presigned URL count, but not before those that came", () => {
  const query =
    "X-Amz-Expires=9&x-amz-acl=private&X-Amz-Meta-A=a%20b&content-type=a/b&prefix=p&x-amz-tagging=t";
  expect(hoistedHeaders({ host: "h", "x-amz-tagging": "own" }, parseQuery(query))).toEqual({
    host: "h",
    "x-amz-acl": "private",
    "x-amz-meta-a": "a b",
    "x-amz-tagging": "own",
    "content-type": "a/b",
  });
});

test("the checksum of a body that nobody had yet does not count", () => {
  const query = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32";
  expect(hoistedHeaders({}, parseQuery(query))).toEqual({});
});

test.each(["algorithm", "mode", "type"])("hoists the option x-amz-checksum-%s", (option) => {
  const name = `x-amz-checksum-${option}`;
  expect(hoistedHeaders({}, parseQuery(`${name}=X`))).toEqual({ [name]: "X" });
});
