import { expect, test } from "vitest";
import { readPartNumber } from "../../../../gateway/s3/protocol/part-number.ts";
import { readQuery } from "../../../../gateway/s3/protocol/uri.ts";

test("parts are numbered from 1 to 10,000", () => {
  expect(readPartNumber(readQuery("uploadId=x"))).toBeUndefined();
  expect(readPartNumber(readQuery("partNumber=1"))).toBe(1);
  expect(readPartNumber(readQuery("partNumber=10000"))).toBe(10_000);
  for (const text of ["", "0", "-1", "10001", "1.0", "1e3", "x"]) {
    expect(() => readPartNumber(readQuery(`partNumber=${text}`)), text).toThrow(
      expect.objectContaining({ code: "InvalidArgument" }),
    );
  }
});
