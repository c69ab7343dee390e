import { describe, expect, test } from "vitest";
import { isBroad, isInRange, parseIpRange } from "../../../../cluster/net/ip-range.ts";
import { parseConditions } from "../../../../gateway/s3/access/condition.ts";
import { conditionKey, type RequestContext } from "../../../../gateway/s3/access/condition-keys.ts";
import { ALICE, CAROL, conditionContext, NOW_MS, requestContext, variable } from "./fixture.ts";

const SYNTAX = { hasVariables: true };

function holds(
  operator: string,
  key: string,
  value: unknown,
  request: Partial<RequestContext> = {},
) {
  const conditions = parseConditions({ [operator]: { [key]: value } }, SYNTAX);
  return conditions.every((condition) => condition.holds(conditionContext(request)));
}

const PREFIX = { parameters: { listing: { prefix: "home/bob/", limit: 100 } } };

test.each([
  ["StringEquals", "s3:prefix", ["x", "home/bob/"], true],
  ["StringEquals", "s3:prefix", "home/*", false],
  ["StringEquals", "s3:prefix", `home/${variable("aws:username")}/`, true],
  ["StringNotEquals", "s3:prefix", ["x", "home/bob/"], false],
  ["StringNotEquals", "s3:prefix", ["x", "y"], true],
  ["StringEqualsIgnoreCase", "s3:prefix", `HOME/${variable("aws:username")}/`, true],
  ["StringLike", "s3:prefix", "home/*", true],
  ["StringNotLike", "s3:prefix", "home/*", false],
  ["NumericLessThanEquals", "s3:max-keys", 100, true],
  ["NumericLessThan", "s3:max-keys", "100", false],
  ["NumericNotEquals", "s3:max-keys", "100", false],
  ["DateLessThan", "aws:CurrentTime", "2027-01-15T08:00:01Z", true],
  ["DateLessThan", "aws:CurrentTime", "2027-01-15T08:00:00Z", false],
  ["DateGreaterThan", "aws:EpochTime", 1799999999, true],
  ["Bool", "aws:SecureTransport", false, true],
  ["Bool", "aws:SecureTransport", "true", false],
  ["IpAddress", "aws:SourceIp", ["10.0.0.0/8", "192.0.2.0/24"], true],
  ["NotIpAddress", "aws:SourceIp", "192.0.2.0/24", false],
  ["ArnLike", "aws:PrincipalArn", "arn:aws:iam:::user/b*", true],
  ["ArnNotEquals", "aws:PrincipalArn", "arn:aws:iam:::user/bob-id", false],
  ["Null", "s3:prefix", "false", true],
  ["Null", "s3:prefix", true, false],
])("evaluates %s %s %j to %s", (operator, key, value, expected) => {
  expect(holds(operator, key, value, PREFIX)).toBe(expected);
});

test.each([
  ["StringLike", "*", false],
  ["StringNotLike", "*", true],
  ["StringLikeIfExists", "x", true],
  ["ForAllValues:StringLike", "x", true],
  ["ForAnyValue:StringNotLike", "x", false],
  ["Null", "true", true],
])("%s %s on an absent key: %s", (operator, value, expected) => {
  expect(holds(operator, "aws:Referer", value)).toBe(expected);
});

describe("multivalued keys", () => {
  const tagged = { parameters: { tags: ["owner", "date"].map((key) => ({ key, value: "x" })) } };
  test.each([
    ["ForAllValues:StringEquals", ["owner", "date", "more"], true],
    ["ForAllValues:StringEquals", ["owner"], false],
    ["ForAnyValue:StringEquals", ["owner"], true],
    ["ForAnyValue:StringNotEquals", ["owner"], true],
    ["StringNotEquals", ["owner"], false],
  ])("evaluates %s %j to %s", (operator, values, expected) => {
    expect(holds(operator, "s3:RequestObjectTagKeys", values, tagged)).toBe(expected);
  });
});

test.each([
  ["StringAlmost", "s3:prefix", "x", "type: StringAlmost"],
  ["toString", "s3:prefix", "x", "type: toString"],
  ["NullIfExists", "s3:prefix", "true", "type: NullIfExists"],
  ["StringEquals", "s3:prefx", "x", "key: s3:prefx"],
  ["IpAddress", "aws:SourceIp", "10.0.0.0/40", '"10.0.0.0/40"'],
  ["NumericEquals", "s3:max-keys", "many", '"many"'],
  ["DateEquals", "aws:CurrentTime", "soon", '"soon"'],
  ["Bool", "aws:SecureTransport", "yes", '"yes"'],
  ["Null", "s3:prefix", "maybe", "true or false"],
  ["StringEquals", "s3:prefix", [], "value of s3:prefix"],
  ["StringEquals", "s3:prefix", { a: 1 }, "value of s3:prefix"],
])("rejects %s %s %j", (operator, key, value, named) => {
  expect(() => holds(operator, key, value)).toThrow(
    expect.objectContaining({ code: "MalformedPolicy", message: expect.stringContaining(named) }),
  );
});

test("denies a request whose value is too long to compare", () => {
  const request = { referer: "a".repeat(2049) };
  expect(() => holds("StringNotLike", "aws:Referer", "b", request)).toThrow("too long");
});

test.each([
  ["IpAddress", "aws:SourceIp", "10.0.0.0/32", true],
  ["IpAddress", "aws:SourceIp", ["10.0.0.0/32", "0.0.0.0/1"], false],
  ["NotIpAddress", "aws:SourceIp", "10.0.0.0/32", false],
  ["IpAddressIfExists", "aws:SourceIp", "10.0.0.0/32", false],
  ["StringEquals", "aws:SourceVpc", "vpc-1", true],
  ["StringLike", "aws:SourceVpc", "vpc-*", false],
  ["StringEquals", "aws:userid", variable("aws:userid"), false],
  ["StringLike", "aws:Referer", "https://example.com/", false],
])("%s %s %j makes a statement non-public: %s", (operator, key, value, expected) => {
  const [condition] = parseConditions({ [operator]: { [key]: value } }, SYNTAX);
  expect(condition?.restrictsAccess).toBe(expected);
});

test.each([
  ["203.0.113.0/24", "203.0.113.255", true],
  ["203.0.113.0/24", "203.0.114.0", false],
  ["203.0.113.9", "203.0.113.9", true],
  ["203.0.113.9/31", "203.0.113.8", true],
  ["0.0.0.0/0", "203.0.113.9", true],
  ["0.0.0.0/0", "2001:db8::1", false],
  // A dual-stack socket reports IPv4 addresses in this form.
  ["203.0.113.0/24", "::ffff:203.0.113.7", true],
  ["2001:db8::/32", "2001:db8:ffff::1", true],
  ["2001:db8::/33", "2001:db8:ffff::1", false],
  ["fe80::/10", "fe80::1%eth0", true],
  ["::1", "0:0:0:0:0:0:0:1", true],
  ["10.0.0.0/8", "::10.0.0.1", false],
  ["010.0.0.0/8", "10.0.0.1", true],
  ["10.0.0.0/8", "nonsense", false],
])("%s contains %s: %s", (text, address, expected) => {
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
  "167772161",
  "0xa.0.0.1",
  "::ffff:0xa.0.0.1",
  "10.0.0.1%eth0",
])("rejects the IP range %j", (text) => {
  expect(parseIpRange(text)).toBeUndefined();
});

test.each([
  ["0.0.0.0/0", true],
  ["8.0.0.0/7", true],
  ["10.0.0.0/8", false],
  ["::/0", true],
  ["::/64", true],
  ["::ffff:10.0.0.0/95", true],
  ["::1", false],
  ["2001:db8::/31", true],
  ["2001:db8::/32", false],
])("%s counts as public: %s", (text, expected) => {
  const range = parseIpRange(text);
  expect(range && isBroad(range)).toBe(expected);
});

const REQUEST = requestContext({
  referer: "https://example.com/",
  parameters: {
    acl: new Map([["x-amz-acl", "private"]]),
    copySource: { bucket: { tenant: "", name: "photos" }, key: "a b.jpg" },
    tags: [
      { key: "project", value: "x" },
      { key: "empty", value: "" },
    ],
    listing: { prefix: "" },
  },
  tlsVersion: "1.3",
  isSecure: true,
});

test.each([
  ["aws:CurrentTime", [String(NOW_MS / 1000)]],
  ["aws:Referer", ["https://example.com/"]],
  ["AWS:sourceip", ["192.0.2.7"]],
  ["aws:SecureTransport", ["true"]],
  ["aws:UserAgent", []],
  ["aws:SourceVpc", []],
  ["aws:PrincipalArn", ["arn:aws:iam::acme:user/carol"]],
  ["aws:RequestedRegion", ["us-east-1"]],
  ["aws:ResourceAccount", [ALICE.id]],
  ["s3:ResourceAccount", [ALICE.id]],
  ["s3:TlsVersion", ["1.3"]],
  ["s3:prefix", [""]],
  ["s3:delimiter", []],
  ["s3:signatureAge", ["1000"]],
  ["s3:signatureversion", ["AWS4-HMAC-SHA256"]],
  ["s3:x-amz-acl", ["private"]],
  ["s3:x-amz-copy-source", [":photos/a b.jpg"]],
  ["s3:RequestObjectTag/project", ["x"]],
  ["s3:RequestObjectTag/Project", []],
  ["s3:RequestObjectTagKeys", ["project", "empty"]],
  ["s3:ExistingObjectTag/secret", ["yes"]],
])("the condition key %s has the values %j", (name, expected) => {
  const objectTags = () => new Map([["secret", "yes"]]);
  const bucket = { tenant: "", acl: { owner: ALICE.id } };
  expect(conditionKey(name)?.({ bucket, requester: CAROL, request: REQUEST, objectTags })).toEqual(
    expected,
  );
});

test.each(["s3:prefx", "aws:Referer/x", "s3:x-amz-foo", "aws:x-amz-acl", "toString", ""])(
  "%j is not a condition key",
  (name) => {
    expect(conditionKey(name)).toBeUndefined();
  },
);
