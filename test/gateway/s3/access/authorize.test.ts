import { describe, expect, test } from "vitest";
import {
  type Acl,
  aclOf,
  cannedAcl,
  grantTo,
  privateAcl,
} from "../../../../gateway/s3/access/acl.ts";
import type { S3Action } from "../../../../gateway/s3/access/actions.ts";
import {
  type AccessQuestion,
  authorize,
  authorizeMissing,
  type BucketFacts,
  checkExpectedOwner,
  decide,
  isAllowed,
  isPublicBucket,
} from "../../../../gateway/s3/access/authorize.ts";
import { parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { ALICE, ANONYMOUS, BOB, CAROL, codeOf, requestOf } from "./fixture.ts";

/** Alice has the bucket. */
function canned(name: string, owner = ALICE.id): Acl {
  return cannedAcl(name, { owner, bucketOwner: ALICE.id }) ?? privateAcl("nobody");
}

function policyOf(...statements: readonly object[]) {
  const whole = statements.map((statement) => ({
    Effect: "Allow",
    Principal: "*",
    Resource: ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"],
    ...statement,
  }));
  const text = JSON.stringify({ Version: "2012-10-17", Statement: whole });
  return parseBucketPolicy(text, { name: "photos", tenant: "" });
}

const PRIVATE: BucketFacts = { name: "photos", acl: canned("private") };
const OPEN_BLOCK = {
  blockPublicAcls: false,
  ignorePublicAcls: false,
  blockPublicPolicy: false,
  restrictPublicBuckets: false,
};

function ask(action: S3Action, given: Partial<AccessQuestion> = {}): AccessQuestion {
  return { requester: BOB, request: requestOf(), action, bucket: PRIVATE, key: "a", ...given };
}

/** As s3-tests has it: what another user may do to an object of Alice, by both ACLs. */
test.each([
  ["private", "private", ""],
  ["private", "public-read", "get"],
  ["private", "public-read-write", "get"],
  ["public-read", "private", "list"],
  ["public-read", "public-read", "get list"],
  ["public-read-write", "private", "put list"],
  ["public-read-write", "public-read-write", "get put list"],
])("a %s bucket with a %s object lets others %s", (bucketAcl, objectAcl, expected) => {
  const bucket = { ...PRIVATE, acl: canned(bucketAcl) };
  const actions = { get: "s3:GetObject", put: "s3:PutObject", list: "s3:ListBucket" } as const;
  const allowed = Object.entries(actions).filter(([, action]) =>
    isAllowed(ask(action, { bucket, objectAcl: canned(objectAcl) })),
  );
  expect(allowed.map(([name]) => name).join(" ")).toBe(expected);
});

test.each([
  ["READ", ["s3:ListBucket"]],
  ["WRITE", ["s3:PutObject"]],
  ["READ_ACP", ["s3:GetBucketAcl"]],
  ["WRITE_ACP", ["s3:PutBucketAcl"]],
  ["FULL_CONTROL", ["s3:ListBucket", "s3:PutObject", "s3:GetBucketAcl", "s3:PutBucketAcl"]],
] as const)("%s on a bucket allows %j", (permission, expected) => {
  const bucket = { ...PRIVATE, acl: aclOf(ALICE.id, [grantTo(BOB.id, permission)]) };
  const actions: S3Action[] = [
    "s3:ListBucket",
    "s3:PutObject",
    "s3:GetBucketAcl",
    "s3:PutBucketAcl",
    "s3:DeleteObjectVersion",
    "s3:PutBucketPolicy",
  ];
  expect(actions.filter((action) => isAllowed(ask(action, { bucket })))).toEqual(expected);
});

describe("whose an object is", () => {
  const bobs = { objectAcl: privateAcl(BOB.id) };

  test("may read it; the bucket's owner may only remove it", () => {
    const ofAlice = (action: S3Action) => decide(ask(action, { ...bobs, requester: ALICE }));
    expect(decide(ask("s3:GetObjectAcl", bobs))).toBe("allowed as owner");
    expect(decide(ask("s3:DeleteObject", bobs))).toBe("not allowed by anything");
    expect(ofAlice("s3:GetObjectAcl")).toBe("not allowed by anything");
    expect(ofAlice("s3:DeleteObject")).toBe("allowed as owner");
  });

  test("does not matter where the bucket's owner owns all", () => {
    const bucket: BucketFacts = { ...PRIVATE, ownership: "BucketOwnerEnforced" };
    expect(isAllowed(ask("s3:GetObject", { ...bobs, bucket }))).toBe(false);
    expect(isAllowed(ask("s3:GetObject", { ...bobs, bucket, requester: ALICE }))).toBe(true);
    const open = { bucket: { ...bucket, acl: canned("public-read") } };
    expect(isAllowed(ask("s3:ListBucket", open))).toBe(false);
  });

  test("who began an upload may list and abort it, but not who sent it without a name", () => {
    const upload = { uploaderId: BOB.id };
    expect(isAllowed(ask("s3:AbortMultipartUpload", upload))).toBe(true);
    expect(isAllowed(ask("s3:PutObject", upload))).toBe(false);
    const anonymous = { requester: ANONYMOUS, uploaderId: undefined };
    expect(isAllowed(ask("s3:AbortMultipartUpload", anonymous))).toBe(false);
  });
});

describe("a policy", () => {
  test("that denies outweighs ACL and ownership", () => {
    const policy = policyOf({ Effect: "Deny", Action: "s3:ListBucket" });
    const bucket = { ...PRIVATE, acl: canned("authenticated-read"), policy };
    expect(decide(ask("s3:ListBucket", { bucket, key: undefined }))).toBe("denied by policy");
    expect(isAllowed(ask("s3:ListBucket", { bucket, key: undefined, requester: ALICE }))).toBe(
      false,
    );
  });

  test("never keeps its owner from removing it", () => {
    const bucket = { ...PRIVATE, policy: policyOf({ Effect: "Deny", Action: "*" }) };
    const question = { bucket, key: undefined, requester: ALICE };
    expect(isAllowed(ask("s3:DeleteBucketPolicy", question))).toBe(true);
    expect(isAllowed(ask("s3:GetBucketAcl", question))).toBe(false);
  });

  test("for all is for the owner's own account where public buckets are restricted", () => {
    const publicAccessBlock = { ...OPEN_BLOCK, restrictPublicBuckets: true };
    const policy = policyOf({ Action: "s3:GetObject" });
    const carols = { ...PRIVATE, acl: privateAcl(CAROL.id), policy };
    const bucket = { ...carols, publicAccessBlock };
    const colleague = { id: "acme$dave", name: "dave", tenant: "acme" };
    expect(isAllowed(ask("s3:GetObject", { bucket: carols, requester: ANONYMOUS }))).toBe(true);
    expect(isAllowed(ask("s3:GetObject", { bucket, requester: ANONYMOUS }))).toBe(false);
    expect(isAllowed(ask("s3:GetObject", { bucket }))).toBe(false);
    expect(isAllowed(ask("s3:GetObject", { bucket, requester: colleague }))).toBe(true);
  });

  test("asks for the tags of an object only where it speaks of them", () => {
    const Condition = { StringEquals: { "s3:ExistingObjectTag/security": "public" } };
    const bucket = { ...PRIVATE, policy: policyOf({ Action: "s3:GetObject", Condition }) };
    const tagged = (value: string) => () => new Map([["security", value]]);
    expect(isAllowed(ask("s3:GetObject", { bucket, objectTags: tagged("public") }))).toBe(true);
    expect(isAllowed(ask("s3:GetObject", { bucket, objectTags: tagged("private") }))).toBe(false);
    const objectTags = () => {
      throw new Error("nobody needs them");
    };
    expect(isAllowed(ask("s3:PutObject", { bucket, objectTags }))).toBe(false);
  });
});

test("public ACLs can be ignored", () => {
  const acl = canned("public-read");
  const publicAccessBlock = { ...OPEN_BLOCK, ignorePublicAcls: true };
  const bucket = { ...PRIVATE, acl, publicAccessBlock };
  expect(isAllowed(ask("s3:ListBucket", { bucket }))).toBe(false);
  expect(isAllowed(ask("s3:GetObject", { bucket, objectAcl: acl }))).toBe(false);
  expect([isPublicBucket({ ...PRIVATE, acl }), isPublicBucket(bucket)]).toEqual([true, false]);
});

describe("that a key does not exist", () => {
  const missing = (given: Partial<AccessQuestion>) =>
    codeOf(() => authorizeMissing(ask("s3:GetObject", given)));

  test("is told to who may list", () => {
    expect(missing({ requester: ALICE })).toBe("none");
    expect(missing({ requester: ANONYMOUS })).toBe("AccessDenied");
    const bucket = { ...PRIVATE, acl: canned("public-read") };
    expect(missing({ requester: ANONYMOUS, bucket })).toBe("none");
  });

  test("is told as far as who may list some keys", () => {
    const Condition = { StringLike: { "s3:prefix": "public/*" } };
    const bucket = { ...PRIVATE, policy: policyOf({ Action: "s3:ListBucket", Condition }) };
    expect(missing({ bucket, key: "public/object" })).toBe("none");
    expect(missing({ bucket, key: "private/object" })).toBe("AccessDenied");
  });

  test("is not told to who may not even ask", () => {
    const policy = policyOf({ Effect: "Deny", Action: "s3:GetObject" });
    expect(missing({ bucket: { ...PRIVATE, acl: canned("public-read"), policy } })).toBe(
      "AccessDenied",
    );
  });

  test("cannot be told from the answer", () => {
    const Condition = { StringEquals: { "s3:ExistingObjectTag/secret": "yes" } };
    const policy = policyOf({ Effect: "Deny", Action: "s3:GetObject", Condition });
    const question = ask("s3:GetObject", { bucket: { ...PRIVATE, policy } });
    const objectTags = () => new Map([["secret", "yes"]]);
    const refusal = () => authorize({ ...question, objectAcl: canned("private"), objectTags });
    const message = "Access Denied: s3:GetObject on photos/a";
    expect(refusal).toThrow(message);
    expect(() => authorizeMissing(question)).toThrow(message);
  });
});

test("a bucket of somebody else than expected is refused", () => {
  checkExpectedOwner(PRIVATE, undefined);
  checkExpectedOwner(PRIVATE, ALICE.id);
  expect(codeOf(() => checkExpectedOwner(PRIVATE, `${ALICE.id}foo`))).toBe("AccessDenied");
});
