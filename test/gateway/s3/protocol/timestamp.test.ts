import fc from "fast-check";
import { expect, test } from "vitest";
import { httpTime, isoTime, readTime } from "../../../../gateway/s3/protocol/timestamp.ts";

test("times are written as the platform writes them, and read back", () => {
  const years0To9999 = fc.integer({ min: -62_167_219_200_000, max: 253_402_300_799_999 });
  fc.assert(
    fc.property(years0To9999, (ms) => {
      expect(isoTime(ms)).toBe(new Date(ms).toISOString());
      expect(httpTime(ms)).toBe(new Date(ms).toUTCString());
      expect(readTime(isoTime(ms))).toBe(ms);
      expect(readTime(httpTime(ms))).toBe(Math.floor(ms / 1000) * 1000);
    }),
    { numRuns: 2000 },
  );
});

test.each([
  // The three of RFC 9110, section 5.6.7.
  "Sun, 06 Nov 1994 08:49:37 GMT",
  "Sunday, 06-Nov-94 08:49:37 GMT",
  "Sun Nov  6 08:49:37 1994",
  "1994-11-06T08:49:37Z",
  "1994-11-06T08:49:37+00:00",
])("%s is understood", (text) => {
  expect(readTime(text)).toBe(784_111_777_000);
});

test("a day alone begins at midnight", () => {
  expect(readTime("2017-09-27")).toBe(Date.UTC(2017, 8, 27));
});

test.each(["", "soon", "20170927", "2017-02-29", "2017-13-01", "2017-09-27T25:00:00Z"])(
  "%j is no time",
  (text) => {
    expect(readTime(text)).toBeUndefined();
  },
);
