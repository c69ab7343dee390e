import { expect, test } from "vitest";
import { isBroad, isInRange, parseIpRange } from "../../../../gateway/s3/access/ip-range.ts";

test.each([
  ["203.0.113.0/24", "203.0.113.255", true],
  ["203.0.113.0/24", "203.0.114.0", false],
  ["203.0.113.9", "203.0.113.9", true],
  ["203.0.113.9/31", "203.0.113.8", true],
  ["0.0.0.0/0", "203.0.113.9", true],
  ["0.0.0.0/0", "2001:db8::1", false],
  // As a socket for both kinds reports an IPv4 address.
  ["203.0.113.0/24", "::ffff:203.0.113.7", true],
  ["2001:db8::/32", "2001:db8:ffff::1", true],
  ["2001:db8::/33", "2001:db8:ffff::1", false],
  ["fe80::/10", "fe80::1%eth0", true],
  ["::1", "0:0:0:0:0:0:0:1", true],
  ["10.0.0.0/8", "nonsense", false],
])("%s has %s: %s", (text, address, expected) => {
  const range = parseIpRange(text);
  expect(range && isInRange(address, range)).toBe(expected);
});

test.each([
  "",
  "10.0.0",
  "10.0.0.256",
  "10.0.0.0/33",
  "10.0.0.0/",
  "10.0.0.0/8/8",
  "1:2:3",
  "1::2::3",
  "1:2:3:4:5:6:7:8:9",
  "1:2:3:4:5:6:7::8",
  "::/129",
  "12345::",
])("%j is no range", (text) => {
  expect(parseIpRange(text)).toBeUndefined();
});

test.each([
  ["0.0.0.0/0", true],
  ["8.0.0.0/7", true],
  ["10.0.0.0/8", false],
  ["::/0", true],
  ["2001:db8::/31", true],
  ["2001:db8::/32", false],
])("%s is as good as everybody: %s", (text, expected) => {
  const range = parseIpRange(text);
  expect(range && isBroad(range)).toBe(expected);
});
