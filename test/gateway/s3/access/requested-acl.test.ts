import { describe, expect, test } from "vitest";
import { cannedAcl, GROUP_URIS, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import type { BucketAccessSettings } from "../../../../gateway/s3/access/authorize.ts";
import type { Ownership } from "../../../../gateway/s3/access/bucket-controls.ts";
import { parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import {
  aclFromHeaders,
  checkPolicyNotBlocked,
  newBucketAcl,
  newObjectAcl,
  resolveAclUpdate,
} from "../../../../gateway/s3/access/requested-acl.ts";
import { ALICE, accounts, BOB, codeOf, policyJson } from "./fixture.ts";

const BUCKET: BucketAccessSettings = { name: "photos", tenant: "", acl: privateAcl(ALICE.id) };
const FULL_CONTROL = "bucket-owner-full-control";

function aclRequest(canned: string | undefined) {
  return { headers: canned === undefined ? {} : { "x-amz-acl": canned }, accounts };
}

function newObject(canned: string | undefined, bucket: BucketAccessSettings, writerId?: string) {
  return newObjectAcl({ ...aclRequest(canned), bucket, writerId });
}

describe("Bob writes into Alice's bucket", () => {
  test.each<readonly [Ownership | undefined, string | undefined, string]>([
    [undefined, undefined, BOB.id],
    [undefined, FULL_CONTROL, BOB.id],
    ["ObjectWriter", FULL_CONTROL, BOB.id],
    ["BucketOwnerPreferred", undefined, BOB.id],
    ["BucketOwnerPreferred", "private", BOB.id],
    ["BucketOwnerPreferred", FULL_CONTROL, ALICE.id],
    ["BucketOwnerEnforced", undefined, ALICE.id],
    ["BucketOwnerEnforced", FULL_CONTROL, ALICE.id],
    ["BucketOwnerEnforced", "private", "AccessControlListNotSupported"],
  ])("ownership %s with ACL %s results in %s", (ownership, canned, expected) => {
    const write = () => newObject(canned, { ...BUCKET, ownership }, BOB.id);
    const code = codeOf(write);
    expect(code === "none" ? write().owner : code).toBe(expected);
  });
});

test("the bucket owner owns objects written anonymously", () => {
  expect(newObject(undefined, BUCKET)).toEqual(privateAcl(ALICE.id));
  const open = cannedAcl("public-read", { owner: ALICE.id, bucketOwner: ALICE.id });
  expect(newObject("public-read", BUCKET)).toEqual(open);
});

describe("with public access blocked", () => {
  const publicAccessBlock = {
    blockPublicAcls: true,
    ignorePublicAcls: false,
    blockPublicPolicy: true,
    restrictPublicBuckets: false,
  };
  const bucket = { ...BUCKET, publicAccessBlock };

  test.each(["public-read", "public-read-write", "authenticated-read"])("rejects %s", (canned) => {
    const change = { ...aclRequest(canned), bucket, current: bucket.acl, body: "" };
    expect(codeOf(() => newObject(canned, bucket, ALICE.id))).toBe("AccessDenied");
    expect(codeOf(() => resolveAclUpdate(change))).toBe("AccessDenied");
  });

  test("rejects a public policy", () => {
    const allowing = (Principal: object) =>
      parseBucketPolicy(policyJson({ Principal }), { name: "photos", tenant: "" });
    checkPolicyNotBlocked(allowing({ AWS: "arn:aws:iam::s3tenant1:root" }), bucket);
    checkPolicyNotBlocked(allowing({ AWS: "*" }), BUCKET);
    expect(codeOf(() => checkPolicyNotBlocked(allowing({ AWS: "*" }), bucket))).toBe(
      "AccessDenied",
    );
  });
});

describe("changing an ACL", () => {
  const change = (
    canned: string | undefined,
    body = "",
    overrides: Partial<BucketAccessSettings> = {},
  ) =>
    resolveAclUpdate({
      ...aclRequest(canned),
      bucket: { ...BUCKET, ...overrides },
      current: privateAcl(BOB.id),
      body,
    });
  const EMPTY = "<AccessControlPolicy><AccessControlList/></AccessControlPolicy>";

  test("takes the ACL from the headers or the body, and keeps the owner", () => {
    expect(change("bucket-owner-read")).toEqual(
      cannedAcl("bucket-owner-read", { owner: BOB.id, bucketOwner: ALICE.id }),
    );
    expect(change(undefined, EMPTY)).toEqual({ owner: BOB.id, grants: [] });
  });

  test("fails if both or neither of headers and body give an ACL, or if ACLs are disabled", () => {
    expect(codeOf(() => change("private", EMPTY))).toBe("UnexpectedContent");
    expect(codeOf(() => change(undefined))).toBe("MissingSecurityHeader");
    expect(codeOf(() => change("private", "", { ownership: "BucketOwnerEnforced" }))).toBe(
      "AccessControlListNotSupported",
    );
  });
});

test("rejects a new BucketOwnerEnforced bucket with a public ACL", () => {
  const create = (canned: string | undefined) =>
    newBucketAcl({ ...aclRequest(canned), owner: ALICE.id, ownership: "BucketOwnerEnforced" });
  expect(create(undefined)).toEqual(privateAcl(ALICE.id));
  expect(codeOf(() => create("public-read"))).toBe("InvalidBucketAclWithObjectOwnership");
});

const OWNERS = { owner: "alice-id", bucketOwner: "alice-id" };

function read(headers: Readonly<Record<string, string>>) {
  return aclFromHeaders(headers, OWNERS, accounts);
}

test("parses grant headers, sorts groups first and adds no grant for the owner", () => {
  const acl = read({
    "x-amz-grant-full-control": "id=bob-id",
    "x-amz-grant-read": `emailAddress="CAROL@example.com" , uri="${GROUP_URIS.AllUsers}",id="bob-id"`,
  });
  expect(acl?.grants).toEqual([
    { grantee: { type: "group", group: "AllUsers" }, permission: "READ" },
    { grantee: { type: "user", id: "acme$carol" }, permission: "READ" },
    { grantee: { type: "user", id: "bob-id" }, permission: "READ" },
    { grantee: { type: "user", id: "bob-id" }, permission: "FULL_CONTROL" },
  ]);
});

test("returns undefined without ACL headers", () => {
  expect(read({ "x-amz-meta-acl": "private" })).toBeUndefined();
});

test.each([
  ["InvalidArgument", { "x-amz-acl": "public-ready" }],
  ["InvalidArgument", { "x-amz-grant-read": "id=mallory" }],
  ["InvalidArgument", { "x-amz-grant-read": 'uri="http://example.com/"' }],
  ["InvalidArgument", { "x-amz-grant-read": "" }],
  ["InvalidArgument", { "x-amz-grant-read": "bob-id" }],
  ["InvalidArgument", { "x-amz-grant-read": "id=bob-id id=bob-id" }],
  ["InvalidArgument", { "x-amz-grant-read": Array(101).fill("id=bob-id").join() }],
  ["UnresolvableGrantByEmailAddress", { "x-amz-grant-read": "emailAddress=x@example.com" }],
  ["InvalidRequest", { "x-amz-grant-read": "id=bob-id", "x-amz-acl": "private" }],
] as const)("rejects ACL headers with %s: %j", (code, headers) => {
  expect(codeOf(() => read(headers))).toBe(code);
});
