import { describe, expect, test } from "vitest";
import type { S3Action } from "../../../../gateway/s3/access/actions.ts";
import {
  evaluatePolicy,
  isPublicPrincipal,
  matchesPrincipal,
  parseBucketPolicy,
  parsePrincipals,
} from "../../../../gateway/s3/access/policy.ts";
import {
  asStrings,
  MAX_POLICY_BYTES,
  readPolicyJson,
} from "../../../../gateway/s3/access/policy-json.ts";
import { matchesText, parsePolicyText } from "../../../../gateway/s3/access/policy-text.ts";
import {
  ALICE,
  ANONYMOUS,
  BOB,
  CAROL,
  codeOf,
  conditionContext,
  requestContext,
  variable,
} from "./fixture.ts";

const BUCKET = { name: "photos", tenant: "" };
const ALLOW = {
  Effect: "Allow",
  Principal: "*",
  Action: "s3:GetObject",
  Resource: "arn:aws:s3:::photos/*",
};

function parse(...statements: readonly object[]) {
  const text = JSON.stringify({ Version: "2012-10-17", Statement: statements });
  return parseBucketPolicy(text, BUCKET);
}

function effect(statements: readonly object[], action: S3Action, key?: string, requester = BOB) {
  const resource = key === undefined ? "photos" : `photos/${key}`;
  const request = { requester, request: requestContext(), action, resource };
  return evaluatePolicy(parse(...statements), request);
}

const DENY_DRAFTS = { ...ALLOW, Effect: "Deny", Resource: "arn:aws:s3:::photos/drafts/*" };

test("a statement applies only to its actions and resources", () => {
  expect(effect([ALLOW], "s3:GetObject", "a/b")).toBe("Allow");
  expect(effect([ALLOW], "s3:PutObject", "a")).toBeUndefined();
  // An object ARN does not match the bucket.
  expect(effect([{ ...ALLOW, Action: "*" }], "s3:ListBucket")).toBeUndefined();
});

test("action names are case-insensitive and can have wildcards", () => {
  expect(effect([{ ...ALLOW, Action: "S3:getobject" }], "s3:GetObject", "a")).toBe("Allow");
  expect(effect([{ ...ALLOW, Action: "s3:Get*Acl" }], "s3:GetObjectAcl", "a")).toBe("Allow");
});

test("a Deny overrides an earlier or later Allow", () => {
  expect(effect([DENY_DRAFTS, ALLOW], "s3:GetObject", "drafts/a")).toBe("Deny");
  expect(effect([ALLOW, DENY_DRAFTS], "s3:GetObject", "drafts/a")).toBe("Deny");
});

test("supports NotPrincipal, NotAction and NotResource", () => {
  const others = {
    Effect: "Deny",
    NotPrincipal: { AWS: "arn:aws:iam:::user/alice-id" },
    NotAction: "s3:GetObject",
    NotResource: "arn:aws:s3:::photos/public/*",
  };
  expect(effect([others], "s3:PutObject", "a")).toBe("Deny");
  expect(effect([others], "s3:PutObject", "a", ALICE)).toBeUndefined();
  expect(effect([others], "s3:GetObject", "a")).toBeUndefined();
  expect(effect([others], "s3:PutObject", "public/a")).toBeUndefined();
});

describe("rejects a policy", () => {
  test.each([
    [
      "that combines Allow with NotPrincipal",
      { ...ALLOW, Principal: undefined, NotPrincipal: { AWS: "acme" } },
    ],
    ["for another bucket", { ...ALLOW, Resource: "arn:aws:s3:::photos2/*" }],
    ["for another tenant", { ...ALLOW, Resource: "arn:aws:s3::acme:photos/*" }],
    ["whose resource is not an ARN", { ...ALLOW, Resource: "photos/*" }],
    ["with a misspelled action", { ...ALLOW, Action: "s3:GetObjects" }],
    ["with an action of another service", { ...ALLOW, Action: "iam:*" }],
    ["with an unknown element", { ...ALLOW, Conditions: {} }],
    ["with both Action and NotAction", { ...ALLOW, NotAction: "s3:PutObject" }],
    ["without an action", { ...ALLOW, Action: undefined }],
    ["with an invalid effect", { ...ALLOW, Effect: "allow" }],
  ])("%s", (_, statement) => {
    expect(codeOf(() => parse(statement))).toBe("MalformedPolicy");
  });

  test("without Statement or with an unknown version", () => {
    expect(() => parseBucketPolicy("{}", BUCKET)).toThrow("Missing required field Statement");
    expect(() => parseBucketPolicy('{"Version": "2012"}', BUCKET)).toThrow("Version must be");
  });
});

test.each([
  "*",
  "arn:aws:s3:::*",
  "arn:aws:s3:::ph?tos/x",
  "arn:aws:s3:::photos",
  "arn:aws:s3:::p*",
])("accepts the resource %s", (resource) => {
  expect(codeOf(() => parse({ ...ALLOW, Resource: resource }))).toBe("none");
});

test("the ARN of a tenant's bucket may omit the tenant", () => {
  const document = (resource: string) =>
    JSON.stringify({ Statement: { ...ALLOW, Resource: resource } });
  const bucket = { name: "photos", tenant: "acme" };
  for (const account of ["", "acme"]) {
    const policy = parseBucketPolicy(document(`arn:aws:s3::${account}:photos/*`), bucket);
    const policyRequest = { requester: BOB, request: requestContext(), resource: "photos/a" };
    expect(evaluatePolicy(policy, { ...policyRequest, action: "s3:GetObject" })).toBe("Allow");
  }
});

test.each([
  [{}, true],
  [{ Condition: { StringLike: { "aws:Referer": "a" } } }, true],
  [{ Condition: { IpAddress: { "aws:SourceIp": "10.0.0.0/32" } } }, false],
  [{ Principal: { AWS: "arn:aws:iam::acme:root" } }, false],
  [{ Effect: "Deny" }, false],
])("a statement for everyone, modified with %j, is public: %s", (overrides, expected) => {
  expect(parse({ ...ALLOW, ...overrides }).isPublic).toBe(expected);
});

const ALL = { alice: ALICE, bob: BOB, carol: CAROL, anonymous: ANONYMOUS };

test.each([
  ["*", ["alice", "bob", "carol", "anonymous"]],
  [{ AWS: "*" }, ["alice", "bob", "carol", "anonymous"]],
  [{ AWS: "arn:aws:iam:::user/alice-id" }, ["alice"]],
  [{ AWS: "arn:aws:iam::acme:user/carol" }, ["carol"]],
  [{ AWS: "arn:aws:iam::acme:user/division/carol" }, ["carol"]],
  [{ AWS: "arn:aws:iam:::user/carol" }, []],
  [{ AWS: ["arn:aws:iam::acme:root", "bob-id"] }, ["bob", "carol"]],
  [{ AWS: "arn:aws:iam:::root" }, ["alice", "bob"]],
  [{ CanonicalUser: "acme$carol" }, ["carol"]],
  [{ Service: "logging.s3.amazonaws.com" }, []],
])("the principal %j matches %j", (principal, expected) => {
  const principals = parsePrincipals(principal, "Principal");
  const named = Object.entries(ALL).filter(([, requester]) =>
    matchesPrincipal(principals, requester),
  );
  expect(named.map(([name]) => name)).toEqual(expected);
});

test.each([
  [{ AWS: "arn:aws:iam::acme:user/*" }, "aws:PrincipalArn"],
  [{ AWS: "arn:aws:s3:::photos" }, '"arn:aws:s3:::photos"'],
  [{ Person: "alice" }, "Invalid principal type"],
  [{}, "must not be empty"],
  ["alice", "must be a JSON object"],
])("rejects the principal %j", (principal, reason) => {
  expect(() => parsePrincipals(principal, "Principal")).toThrow(
    expect.objectContaining({ code: "MalformedPolicy", message: expect.stringContaining(reason) }),
  );
});

test("the default tenant's root principal counts as public", () => {
  const isPublic = (aws: string) => isPublicPrincipal(parsePrincipals({ AWS: aws }, "Principal"));
  expect(["*", "arn:aws:iam:::root", "acme"].map(isPublic)).toEqual([true, true, false]);
});

test("rejects duplicate keys, even if they are escaped differently", () => {
  const conditions = (first: string, second: string) =>
    `{"Condition": {"${first}": {"a": "{\\"x"}, "${second}": {"a": "2"}}}`;
  expect(codeOf(() => readPolicyJson(conditions("Bool", "Null")))).toBe("none");
  expect(() => readPolicyJson(conditions("Bool", "Bool"))).toThrow('"Bool" occurs twice');
  expect(() => readPolicyJson(conditions("Bool", "\\u0042ool"))).toThrow('"Bool" occurs twice');
});

test.each([
  ["not JSON", "{"],
  ["not an object", "[]"],
  ["too long", `{"Id": "${"a".repeat(MAX_POLICY_BYTES)}"}`],
])("rejects a policy that is %s", (_, text) => {
  expect(codeOf(() => readPolicyJson(text))).toBe("MalformedPolicy");
});

test("accepts a single string in place of a list", () => {
  expect(asStrings("a", "Action")).toEqual(["a"]);
  expect(() => asStrings(["a", 1], "Action")).toThrow(
    expect.objectContaining({
      code: "MalformedPolicy",
      message: expect.stringContaining("Action"),
    }),
  );
  expect(() => asStrings([], "Action")).toThrow();
});

const TEXT_RULES = { hasWildcards: true, hasVariables: true };

test.each([
  [`home/${variable("aws:username")}/*`, "home/bob/a", true],
  [`home/${variable("aws:username")}/*`, "home/alice/a", false],
  [variable("aws:referer"), "*", false],
  [variable("aws:referer, 'none'"), "none", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "a*b?$", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "axb?$", false],
])("%s matches %s: %s", (text, actual, expected) => {
  expect(matchesText(parsePolicyText(text, TEXT_RULES), actual, conditionContext())).toBe(expected);
});

test("does not interpret wildcards in the value of a variable", () => {
  const text = parsePolicyText(variable("s3:prefix"), TEXT_RULES);
  const context = conditionContext({ parameters: { listing: { prefix: "*" } } });
  expect(matchesText(text, "secret", context)).toBe(false);
  expect(matchesText(text, "*", context)).toBe(true);
});

test("rejects unknown variables, which are literal text in 2008 policies", () => {
  expect(() => parsePolicyText(variable("aws:user"), TEXT_RULES)).toThrow(
    `Invalid policy variable: ${variable("aws:user")}`,
  );
  const old = parsePolicyText(variable("aws:user"), { hasWildcards: true, hasVariables: false });
  expect(matchesText(old, variable("aws:user"), conditionContext())).toBe(true);
});
