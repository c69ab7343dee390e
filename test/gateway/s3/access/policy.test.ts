import { describe, expect, test } from "vitest";
import type { S3Action } from "../../../../gateway/s3/access/actions.ts";
import {
  evaluatePolicy,
  isPublicPrincipal,
  matchesPrincipal,
  parseBucketPolicy,
  parsePrincipals,
} from "../../../../gateway/s3/access/policy.ts";
import { ALICE, ANONYMOUS, BOB, CAROL, codeOf, requestContext } from "./fixture.ts";

const BUCKET = { name: "photos", tenant: "" };
const ALLOW = {
  Effect: "Allow",
  Principal: "*",
  Action: "s3:GetObject",
  Resource: "arn:aws:s3:::photos/*",
};

function parse(...statements: readonly object[]) {
  return parseBucketPolicy(
    JSON.stringify({ Version: "2012-10-17", Statement: statements }),
    BUCKET,
  );
}

function effect(statements: readonly object[], action: S3Action, key?: string, requester = BOB) {
  const policyRequest = {
    requester,
    request: requestContext(),
    action,
    resource: `photos${key === undefined ? "" : `/${key}`}`,
  };
  return evaluatePolicy(parse(...statements), policyRequest);
}

const DENY_DRAFTS = { ...ALLOW, Effect: "Deny", Resource: "arn:aws:s3:::photos/drafts/*" };

test.each<readonly [string, readonly object[], S3Action, string | undefined, string | undefined]>([
  ["allows the named action and resource", [ALLOW], "s3:GetObject", "a/b", "Allow"],
  ["does not apply to another action", [ALLOW], "s3:PutObject", "a", undefined],
  [
    "an object ARN does not match the bucket",
    [{ ...ALLOW, Action: "*" }],
    "s3:ListBucket",
    undefined,
    undefined,
  ],
  [
    "action names are case-insensitive",
    [{ ...ALLOW, Action: "S3:getobject" }],
    "s3:GetObject",
    "a",
    "Allow",
  ],
  [
    "action names can have wildcards",
    [{ ...ALLOW, Action: "s3:Get*Acl" }],
    "s3:GetObjectAcl",
    "a",
    "Allow",
  ],
  ["an earlier Deny wins", [DENY_DRAFTS, ALLOW], "s3:GetObject", "drafts/a", "Deny"],
  ["a later Deny wins", [ALLOW, DENY_DRAFTS], "s3:GetObject", "drafts/a", "Deny"],
])("%s", (_, statements, action, key, expected) => {
  expect(effect(statements, action, key)).toBe(expected);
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

  test("without statements or with an unknown version", () => {
    expect(() => parse()).toThrow("Missing required field Statement");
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
    const policy = parseBucketPolicy(document(`arn:aws:s3:${""}:${account}:photos/*`), bucket);
    const policyRequest = { requester: BOB, request: requestContext(), resource: "photos/a" };
    expect(evaluatePolicy(policy, { ...policyRequest, action: "s3:GetObject" })).toBe("Allow");
  }
});

test.each([
  ["everyone", ALLOW, true],
  [
    "everyone with a given referer",
    { ...ALLOW, Condition: { StringLike: { "aws:Referer": "a" } } },
    true,
  ],
  [
    "everyone at one IP address",
    { ...ALLOW, Condition: { IpAddress: { "aws:SourceIp": "10.0.0.0/32" } } },
    false,
  ],
  ["a tenant", { ...ALLOW, Principal: { AWS: "arn:aws:iam::acme:root" } }, false],
  ["denying everyone", { ...ALLOW, Effect: "Deny" }, false],
])("a policy for %s is public: %s", (_, statement, expected) => {
  expect(parse(statement).isPublic).toBe(expected);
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
  [{ AWS: "arn:aws:iam::acme:user/*" }, "use a condition on aws:PrincipalArn"],
  [{ AWS: "arn:aws:s3:::photos" }, "Invalid principal in policy"],
  [{ Person: "alice" }, "Invalid principal type"],
  [{}, "must not be empty"],
  ["alice", "must be a JSON object"],
])("rejects the principal %j", (principal, reason) => {
  expect(() => parsePrincipals(principal, "Principal")).toThrow(reason);
});

test("the default tenant's root principal counts as public", () => {
  const isPublic = (aws: string) => isPublicPrincipal(parsePrincipals({ AWS: aws }, "Principal"));
  expect([isPublic("*"), isPublic("arn:aws:iam:::root"), isPublic("acme")]).toEqual([
    true,
    true,
    false,
  ]);
});
