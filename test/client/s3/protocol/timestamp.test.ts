import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  formatBasic,
  formatExtended,
  formatHttpDate,
  formatIsoTime,
  parseBasic,
  parseExtended,
  parseRequestTime,
  parseTime,
} from "../../../../client/s3/protocol/timestamp.ts";

test("formats times like Date and parses them back", async () => {
  const years0To9999 = fc.integer({ min: -62_167_219_200_000, max: 253_402_300_799_999 });
  await fc.assert(
    fc.property(years0To9999, (ms) => {
      expect(formatIsoTime(ms)).toBe(new Date(ms).toISOString());
      expect(formatHttpDate(ms)).toBe(new Date(ms).toUTCString());
      expect(parseTime(formatIsoTime(ms))).toBe(ms);
      expect(parseTime(formatHttpDate(ms))).toBe(Math.floor(ms / 1000) * 1000);
    }),
    { numRuns: 2000 },
  );
});

test.each([
  // The first three are from RFC 9110, section 5.6.7.
  "Sun, 06 Nov 1994 08:49:37 GMT",
  "Sunday, 06-Nov-94 08:49:37 GMT",
  "Sun Nov  6 08:49:37 1994",
  "1994-11-06T08:49:37Z",
  "1994-11-06T08:49:37+00:00",
])("parses %s", (text) => {
  expect(parseTime(text)).toBe(784_111_777_000);
});

test("parses a date without a time as midnight", () => {
  expect(parseTime("2017-09-27")).toBe(Date.UTC(2017, 8, 27));
});

test.each(["", "soon", "20170927", "2017-02-29", "2017-13-01", "2017-09-27T25:00:00Z"])(
  "rejects %j",
  (text) => {
    expect(parseTime(text)).toBeUndefined();
  },
);

const MAY_24 = Date.UTC(2013, 4, 24, 1, 2, 3);

test("parses and formats the timestamps of signed requests", () => {
  expect(parseBasic("20130524T010203Z")).toBe(MAY_24);
  expect(parseExtended("2013-05-24T01:02:03.999Z")).toBe(MAY_24);
  expect(parseRequestTime("Mon, 24 May 2013 01:02:03 GMT")).toBe(MAY_24);
  expect(parseRequestTime("24 May 2013 03:32:03 +0230")).toBe(MAY_24);
  expect(formatBasic(MAY_24)).toBe("20130524T010203Z");
  expect(formatExtended(MAY_24)).toBe("2013-05-24T01:02:03Z");
});

test.each([
  "",
  "Bad Date",
  "20130230T000000Z",
  "20131324T000000Z",
  "20130524T250000Z",
  "2013-05-24 01:02:03.123456+00:00",
  "Fri, 24 Mai 2013 01:02:03 GMT",
  "Fri, 24 May 2013 01:02:03 CEST",
])("rejects the request time %j", (text) => {
  expect(parseRequestTime(text)).toBeUndefined();
});
