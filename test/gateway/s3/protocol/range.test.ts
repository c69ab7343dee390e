import { expect, test } from "vitest";
import { contentRange, readCopyRange, readRange } from "../../../../gateway/s3/protocol/range.ts";

test.each([
  ["bytes=4-7", "bytes 4-7/11"],
  ["bytes=4-", "bytes 4-10/11"],
  ["bytes=-7", "bytes 4-10/11"],
  ["bytes=-70", "bytes 0-10/11"],
  ["bytes=0-99999999999999999999999", "bytes 0-10/11"],
  ["bytes=10-10", "bytes 10-10/11"],
])("%s of 11 bytes is %s", (header, answer) => {
  const range = readRange(header, 11);
  expect(range && contentRange(range, 11)).toBe(answer);
});

test.each([undefined, "", "bytes=", "bytes=-", "bytes=7-4", "bytes=0-1,3-4", "items=0-1", "0-1"])(
  "%s means the whole object",
  (header) => {
    expect(readRange(header, 11)).toBeUndefined();
  },
);

test.each([
  ["bytes=11-", 11],
  ["bytes=40-50", 11],
  ["bytes=-0", 11],
  ["bytes=0-", 0],
  ["bytes=-5", 0],
])("%s of %i bytes cannot be had", (header, size) => {
  expect(() => readRange(header, size)).toThrow(
    expect.objectContaining({
      code: "InvalidRange",
      headers: { "content-range": `bytes */${size}` },
    }),
  );
});

test("a copy says exactly what it wants", () => {
  expect(readCopyRange(undefined, 5)).toBeUndefined();
  expect(readCopyRange("bytes=0-4", 5)).toEqual({ first: 0, last: 4 });
  expect(() => readCopyRange("bytes=0-21", 5)).toThrow(
    expect.objectContaining({ code: "InvalidRange" }),
  );
});

test.each([
  "0-2",
  "bytes=0",
  "bytes=hello-world",
  "bytes=0-bar",
  "bytes=0-",
  "bytes=0-2,3-5",
  "bytes=2-0",
])("a copy of %s is refused", (header) => {
  expect(() => readCopyRange(header, 5)).toThrow(
    expect.objectContaining({ code: "InvalidArgument" }),
  );
});
