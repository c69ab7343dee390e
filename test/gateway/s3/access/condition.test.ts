import { describe, expect, test } from "vitest";
import { parseConditions } from "../../../../gateway/s3/access/condition.ts";
import type { RequestFacts } from "../../../../gateway/s3/access/condition-keys.ts";
import { factsOf, variable } from "./fixture.ts";

const DIALECT = { hasVariables: true };

function holds(operator: string, key: string, value: unknown, request: Partial<RequestFacts> = {}) {
  const conditions = parseConditions({ [operator]: { [key]: value } }, DIALECT);
  return conditions.every((condition) => condition.holds(factsOf(request)));
}

const PREFIX = {
  query: new Map([
    ["prefix", "home/bob/"],
    ["max-keys", "100"],
  ]),
};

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
])("%s %s %j: %s", (operator, key, value, expected) => {
  expect(holds(operator, key, value, PREFIX)).toBe(expected);
});

test.each([
  ["StringLike", "*", false],
  ["StringNotLike", "*", true],
  ["StringLikeIfExists", "x", true],
  ["ForAllValues:StringLike", "x", true],
  ["ForAnyValue:StringNotLike", "x", false],
  ["Null", "true", true],
])("without a value %s %s: %s", (operator, value, expected) => {
  expect(holds(operator, "aws:Referer", value)).toBe(expected);
});

describe("of several tags", () => {
  const tagged = {
    tags: new Map([
      ["owner", "x"],
      ["date", "y"],
    ]),
  };
  test.each([
    ["ForAllValues:StringEquals", ["owner", "date", "more"], true],
    ["ForAllValues:StringEquals", ["owner"], false],
    ["ForAnyValue:StringEquals", ["owner"], true],
    ["ForAnyValue:StringNotEquals", ["owner"], true],
    ["StringNotEquals", ["owner"], false],
  ])("%s %j: %s", (operator, values, expected) => {
    expect(holds(operator, "s3:RequestObjectTagKeys", values, tagged)).toBe(expected);
  });
});

test.each([
  ["StringAlmost", "s3:prefix", "x", "operator StringAlmost is not known"],
  ["toString", "s3:prefix", "x", "operator toString is not known"],
  ["NullIfExists", "s3:prefix", "true", "operator NullIfExists is not known"],
  ["StringEquals", "s3:prefx", "x", "condition key s3:prefx is not known"],
  ["IpAddress", "aws:SourceIp", "10.0.0.0/40", 'cannot compare with "10.0.0.0/40"'],
  ["NumericEquals", "s3:max-keys", "many", 'cannot compare with "many"'],
  ["DateEquals", "aws:CurrentTime", "soon", 'cannot compare with "soon"'],
  ["Bool", "aws:SecureTransport", "yes", 'cannot compare with "yes"'],
  ["Null", "s3:prefix", "maybe", "either true or false"],
  ["StringEquals", "s3:prefix", [], "must be compared with"],
  ["StringEquals", "s3:prefix", { a: 1 }, "must be compared with"],
])("%s %s %j is refused", (operator, key, value, reason) => {
  expect(() => holds(operator, key, value)).toThrow(reason);
});

test("what would take long to compare is refused", () => {
  const request = { headers: { referer: "a".repeat(2049) } };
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
])("few pass %s %s %j: %s", (operator, key, value, expected) => {
  const [condition] = parseConditions({ [operator]: { [key]: value } }, DIALECT);
  expect(condition?.isNarrow).toBe(expected);
});
