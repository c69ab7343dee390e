import { describe, expect, test } from "vitest";
import { cannedAcl, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import type { BucketFacts } from "../../../../gateway/s3/access/authorize.ts";
import type { Ownership } from "../../../../gateway/s3/access/ownership.ts";
import { parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import {
  changedAcl,
  checkPolicyNotBlocked,
  newBucketAcl,
  newObjectAcl,
} from "../../../../gateway/s3/access/requested-acl.ts";
import { ALICE, accounts, BOB, codeOf } from "./fixture.ts";

const BUCKET: BucketFacts = { name: "photos", acl: privateAcl(ALICE.id) };
const HANDED_OVER = "bucket-owner-full-control";

function asked(canned: string | undefined) {
  return { headers: canned === undefined ? {} : { "x-amz-acl": canned }, accounts };
}

function newObject(canned: string | undefined, bucket: BucketFacts, writerId?: string) {
  return newObjectAcl({ ...asked(canned), bucket, writerId });
}

describe("Bob writes into Alice's bucket", () => {
  test.each<readonly [Ownership | undefined, string | undefined, string]>([
    [undefined, undefined, BOB.id],
    [undefined, HANDED_OVER, BOB.id],
    ["ObjectWriter", HANDED_OVER, BOB.id],
    ["BucketOwnerPreferred", undefined, BOB.id],
    ["BucketOwnerPreferred", "private", BOB.id],
    ["BucketOwnerPreferred", HANDED_OVER, ALICE.id],
    ["BucketOwnerEnforced", undefined, ALICE.id],
    ["BucketOwnerEnforced", HANDED_OVER, ALICE.id],
    ["BucketOwnerEnforced", "private", "AccessControlListNotSupported"],
  ])("with %s and the ACL %s: the object is %s's", (ownership, canned, expected) => {
    const write = () => newObject(canned, { ...BUCKET, ownership }, BOB.id);
    const code = codeOf(write);
    expect(code === "none" ? write().owner : code).toBe(expected);
  });
});

test("what nobody wrote is the bucket owner's", () => {
  expect(newObject(undefined, BUCKET)).toEqual(privateAcl(ALICE.id));
  const open = cannedAcl("public-read", { owner: ALICE.id, bucketOwner: ALICE.id });
  expect(newObject("public-read", BUCKET)).toEqual(open);
});

describe("where public access is blocked", () => {
  const publicAccessBlock = {
    blockPublicAcls: true,
    ignorePublicAcls: false,
    blockPublicPolicy: true,
    restrictPublicBuckets: false,
  };
  const bucket = { ...BUCKET, publicAccessBlock };

  test.each(["public-read", "public-read-write", "authenticated-read"])(
    "%s is refused",
    (canned) => {
      const change = { ...asked(canned), bucket, current: bucket.acl, body: "" };
      expect(codeOf(() => newObject(canned, bucket, ALICE.id))).toBe("AccessDenied");
      expect(codeOf(() => changedAcl(change))).toBe("AccessDenied");
    },
  );

  test("a policy is refused that lets everybody in", () => {
    const allowing = (principal: object) => {
      const Resource = "arn:aws:s3:::photos/*";
      const Statement = { Effect: "Allow", Principal: principal, Action: "s3:GetObject", Resource };
      return parseBucketPolicy(JSON.stringify({ Statement }), { name: "photos", tenant: "" });
    };
    checkPolicyNotBlocked(allowing({ AWS: "arn:aws:iam::s3tenant1:root" }), bucket);
    checkPolicyNotBlocked(allowing({ AWS: "*" }), BUCKET);
    expect(codeOf(() => checkPolicyNotBlocked(allowing({ AWS: "*" }), bucket))).toBe(
      "AccessDenied",
    );
  });
});

describe("an ACL changes", () => {
  const change = (canned: string | undefined, body = "", given: Partial<BucketFacts> = {}) =>
    changedAcl({
      ...asked(canned),
      bucket: { ...BUCKET, ...given },
      current: privateAcl(BOB.id),
      body,
    });
  const EMPTY = "<AccessControlPolicy><AccessControlList/></AccessControlPolicy>";

  test("by its headers or its body, and the owner stays", () => {
    expect(change("bucket-owner-read")).toEqual(
      cannedAcl("bucket-owner-read", { owner: BOB.id, bucketOwner: ALICE.id }),
    );
    expect(change(undefined, EMPTY)).toEqual({ owner: BOB.id, grants: [] });
  });

  test("not by both, by none or where there are no ACLs", () => {
    expect(codeOf(() => change("private", EMPTY))).toBe("UnexpectedContent");
    expect(codeOf(() => change(undefined))).toBe("MissingSecurityHeader");
    expect(codeOf(() => change("private", "", { ownership: "BucketOwnerEnforced" }))).toBe(
      "AccessControlListNotSupported",
    );
  });
});

test("a new bucket without ACLs cannot have one that grants something", () => {
  const create = (canned: string | undefined) =>
    newBucketAcl({ ...asked(canned), owner: ALICE.id, ownership: "BucketOwnerEnforced" });
  expect(create(undefined)).toEqual(privateAcl(ALICE.id));
  expect(codeOf(() => create("public-read"))).toBe("InvalidBucketAclWithObjectOwnership");
});
