import { expect, test } from "vitest";
import {
  formatBasic,
  formatExtended,
  parseAnyTime,
  parseBasic,
  parseExtended,
  parseHttpDate,
} from "../../../../gateway/s3/auth/timestamp.ts";

const MAY_24 = Date.UTC(2013, 4, 24, 1, 2, 3);

test("reads every form of a time, and writes two", () => {
  expect(parseBasic("20130524T010203Z")).toBe(MAY_24);
  expect(parseExtended("2013-05-24T01:02:03.999Z")).toBe(MAY_24);
  expect(parseHttpDate("Mon, 24 May 2013 01:02:03 GMT")).toBe(MAY_24);
  expect(parseHttpDate("24 May 2013 03:32:03 +0230")).toBe(MAY_24);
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
])("%j is no time", (text) => {
  expect(parseAnyTime(text)).toBeUndefined();
});
