import { describe, expect, test } from "vitest";
import type { S3Action } from "../../../../gateway/s3/access/actions.ts";
import { evaluatePolicy, parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { ALICE, BOB, codeOf, requestOf } from "./fixture.ts";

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
  const question = {
    requester,
    request: requestOf(),
    action,
    resource: `photos${key === undefined ? "" : `/${key}`}`,
  };
  return evaluatePolicy(parse(...statements), question);
}

const DENY_DRAFTS = { ...ALLOW, Effect: "Deny", Resource: "arn:aws:s3:::photos/drafts/*" };

test.each<readonly [string, readonly object[], S3Action, string | undefined, string | undefined]>([
  ["what it names", [ALLOW], "s3:GetObject", "a/b", "Allow"],
  ["not another action", [ALLOW], "s3:PutObject", "a", undefined],
  [
    "not the bucket by its keys",
    [{ ...ALLOW, Action: "*" }],
    "s3:ListBucket",
    undefined,
    undefined,
  ],
  ["whatever the capitals", [{ ...ALLOW, Action: "S3:getobject" }], "s3:GetObject", "a", "Allow"],
  ["actions by a wildcard", [{ ...ALLOW, Action: "s3:Get*Acl" }], "s3:GetObjectAcl", "a", "Allow"],
  ["not what is denied", [DENY_DRAFTS, ALLOW], "s3:GetObject", "drafts/a", "Deny"],
  ["not what is denied later", [ALLOW, DENY_DRAFTS], "s3:GetObject", "drafts/a", "Deny"],
])("a policy allows %s", (_, statements, action, key, expected) => {
  expect(effect(statements, action, key)).toBe(expected);
});

test("a statement names what it is not about", () => {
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

describe("a policy is refused", () => {
  test.each([
    ["that allows all but some", { ...ALLOW, Principal: undefined, NotPrincipal: { AWS: "acme" } }],
    ["for another bucket", { ...ALLOW, Resource: "arn:aws:s3:::photos2/*" }],
    ["for another tenant", { ...ALLOW, Resource: "arn:aws:s3::acme:photos/*" }],
    ["for no resource", { ...ALLOW, Resource: "photos/*" }],
    ["with a misspelt action", { ...ALLOW, Action: "s3:GetObjects" }],
    ["with an action of another service", { ...ALLOW, Action: "iam:*" }],
    ["with an unknown element", { ...ALLOW, Conditions: {} }],
    ["with two kinds of one element", { ...ALLOW, NotAction: "s3:PutObject" }],
    ["without an element", { ...ALLOW, Action: undefined }],
    ["without an effect", { ...ALLOW, Effect: "allow" }],
  ])("%s", (_, statement) => {
    expect(codeOf(() => parse(statement))).toBe("MalformedPolicy");
  });

  test("that is empty or of another version", () => {
    expect(() => parse()).toThrow("no Statement");
    expect(() => parseBucketPolicy("{}", BUCKET)).toThrow("no Statement");
    expect(() => parseBucketPolicy('{"Version": "2012"}', BUCKET)).toThrow("Version must be");
  });
});

test.each([
  "*",
  "arn:aws:s3:::*",
  "arn:aws:s3:::ph?tos/x",
  "arn:aws:s3:::photos",
  "arn:aws:s3:::p*",
])("%s can be this bucket", (resource) => {
  expect(codeOf(() => parse({ ...ALLOW, Resource: resource }))).toBe("none");
});

test("a tenant's bucket is named with its tenant or without it", () => {
  const document = (resource: string) =>
    JSON.stringify({ Statement: { ...ALLOW, Resource: resource } });
  const bucket = { name: "photos", tenant: "acme" };
  for (const account of ["", "acme"]) {
    const policy = parseBucketPolicy(document(`arn:aws:s3:${""}:${account}:photos/*`), bucket);
    const question = { requester: BOB, request: requestOf(), resource: "photos/a" };
    expect(evaluatePolicy(policy, { ...question, action: "s3:GetObject" })).toBe("Allow");
  }
});

test.each([
  ["everybody", ALLOW, true],
  [
    "everybody with some referer",
    { ...ALLOW, Condition: { StringLike: { "aws:Referer": "a" } } },
    true,
  ],
  [
    "everybody in an office",
    { ...ALLOW, Condition: { IpAddress: { "aws:SourceIp": "10.0.0.0/32" } } },
    false,
  ],
  ["a tenant", { ...ALLOW, Principal: { AWS: "arn:aws:iam::acme:root" } }, false],
  ["nobody", { ...ALLOW, Effect: "Deny" }, false],
])("a policy for %s is public: %s", (_, statement, expected) => {
  expect(parse(statement).isPublic).toBe(expected);
});
