import { describe, expect, test } from "vitest";
import {
  type Acl,
  cannedAcl,
  createAcl,
  grantTo,
  privateAcl,
} from "../../../../gateway/s3/access/acl.ts";
import { actionOf, type S3Action } from "../../../../gateway/s3/access/actions.ts";
import {
  type AccessRequest,
  authorize,
  authorizeMissing,
  type BucketAccessSettings,
  checkExpectedOwner,
  decide,
  isAllowed,
  isPublicBucket,
} from "../../../../gateway/s3/access/authorize.ts";
import { parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { ALICE, ANONYMOUS, BOB, CAROL, codeOf, policyJson, requestContext } from "./fixture.ts";

/** Alice owns the bucket. */
function canned(name: string, owner = ALICE.id): Acl {
  return cannedAcl(name, { owner, bucketOwner: ALICE.id }) ?? privateAcl("unknown");
}

function policyOf(statement: object) {
  const Resource = ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"];
  return parseBucketPolicy(policyJson({ Resource, ...statement }), { name: "photos", tenant: "" });
}

const PRIVATE: BucketAccessSettings = { name: "photos", tenant: "", acl: canned("private") };
const NOTHING_BLOCKED = {
  blockPublicAcls: false,
  ignorePublicAcls: false,
  blockPublicPolicy: false,
  restrictPublicBuckets: false,
};

function accessRequest(action: S3Action, overrides: Partial<AccessRequest> = {}): AccessRequest {
  return {
    requester: BOB,
    identityPolicies: [],
    request: requestContext(),
    action,
    bucket: PRIVATE,
    key: "a",
    ...overrides,
  };
}

function allows(action: S3Action, overrides: Partial<AccessRequest>): boolean {
  return isAllowed(accessRequest(action, overrides));
}

/** From ceph/s3-tests: another user's access to Alice's object, by bucket ACL and object ACL. */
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
    allows(action, { bucket, objectAcl: canned(objectAcl) }),
  );
  expect(allowed.map(([name]) => name).join(" ")).toBe(expected);
});

const GRANTABLE = ["s3:ListBucket", "s3:PutObject", "s3:GetBucketAcl", "s3:PutBucketAcl"] as const;

test.each([
  ["READ", ["s3:ListBucket"]],
  ["WRITE", ["s3:PutObject"]],
  ["READ_ACP", ["s3:GetBucketAcl"]],
  ["WRITE_ACP", ["s3:PutBucketAcl"]],
  ["FULL_CONTROL", GRANTABLE],
] as const)("%s on a bucket allows %j", (permission, expected) => {
  const bucket = { ...PRIVATE, acl: createAcl(ALICE.id, [grantTo(BOB.id, permission)]) };
  const ownerOnly = ["s3:DeleteObjectVersion", "s3:PutBucketPolicy"] as const;
  const actions = [...GRANTABLE, ...ownerOnly];
  expect(actions.filter((action) => allows(action, { bucket }))).toEqual(expected);
});

describe("object ownership", () => {
  const bobsObject = { objectAcl: privateAcl(BOB.id) };

  test("the object owner can read the object; the bucket owner can only read and delete it", () => {
    const decideForAlice = (action: S3Action) =>
      decide(accessRequest(action, { ...bobsObject, requester: ALICE }));
    expect(decide(accessRequest("s3:GetObjectAcl", bobsObject))).toBe("allowed as owner");
    expect(decide(accessRequest("s3:DeleteObject", bobsObject))).toBe("denied by default");
    expect(decideForAlice("s3:GetObject")).toBe("allowed as owner");
    expect(decideForAlice("s3:PutObjectAcl")).toBe("denied by default");
    expect(decideForAlice("s3:DeleteObject")).toBe("allowed as owner");
  });

  test("BucketOwnerEnforced overrides object owners and ACLs", () => {
    const bucket: BucketAccessSettings = { ...PRIVATE, ownership: "BucketOwnerEnforced" };
    expect(allows("s3:GetObject", { ...bobsObject, bucket })).toBe(false);
    expect(allows("s3:GetObject", { ...bobsObject, bucket, requester: ALICE })).toBe(true);
    const open = { bucket: { ...bucket, acl: canned("public-read") } };
    expect(allows("s3:ListBucket", open)).toBe(false);
  });

  test("the initiator of an upload can abort it, unless anonymous", () => {
    const upload = { uploaderId: BOB.id };
    expect(allows("s3:AbortMultipartUpload", upload)).toBe(true);
    expect(allows("s3:PutObject", upload)).toBe(false);
    const anonymous = { requester: ANONYMOUS, uploaderId: undefined };
    expect(allows("s3:AbortMultipartUpload", anonymous)).toBe(false);
  });
});

describe("bucket policy", () => {
  test("a Deny overrides ACLs and ownership", () => {
    const policy = policyOf({ Effect: "Deny", Action: "s3:ListBucket" });
    const bucket = { ...PRIVATE, acl: canned("authenticated-read"), policy };
    expect(decide(accessRequest("s3:ListBucket", { bucket, key: undefined }))).toBe(
      "denied by policy",
    );
    expect(allows("s3:ListBucket", { bucket, key: undefined, requester: ALICE })).toBe(false);
  });

  test("the owner can always delete the policy", () => {
    const bucket = { ...PRIVATE, policy: policyOf({ Effect: "Deny", Action: "*" }) };
    const access = { bucket, key: undefined, requester: ALICE };
    expect(allows("s3:DeleteBucketPolicy", access)).toBe(true);
    expect(allows("s3:GetBucketAcl", access)).toBe(false);
  });

  test("RestrictPublicBuckets limits a public policy to the owner's account", () => {
    const publicAccessBlock = { ...NOTHING_BLOCKED, restrictPublicBuckets: true };
    const policy = policyOf({ Action: "s3:GetObject" });
    const carolsBucket = { ...PRIVATE, acl: privateAcl(CAROL.id), policy };
    const bucket = { ...carolsBucket, publicAccessBlock };
    const colleague = { id: "acme$dave", name: "dave", tenant: "acme" };
    expect(allows("s3:GetObject", { bucket: carolsBucket, requester: ANONYMOUS })).toBe(true);
    expect(allows("s3:GetObject", { bucket, requester: ANONYMOUS })).toBe(false);
    expect(allows("s3:GetObject", { bucket })).toBe(false);
    expect(allows("s3:GetObject", { bucket, requester: colleague })).toBe(true);
  });

  test("object tags are read only if a condition refers to them", () => {
    const Condition = { StringEquals: { "s3:ExistingObjectTag/security": "public" } };
    const bucket = { ...PRIVATE, policy: policyOf({ Action: "s3:GetObject", Condition }) };
    const tagged = (value: string) => () => new Map([["security", value]]);
    expect(allows("s3:GetObject", { bucket, objectTags: tagged("public") })).toBe(true);
    expect(allows("s3:GetObject", { bucket, objectTags: tagged("private") })).toBe(false);
    const objectTags = () => {
      throw new Error("tags must not be read");
    };
    expect(allows("s3:PutObject", { bucket, objectTags })).toBe(false);
  });
});

test("IgnorePublicAcls disables public grants", () => {
  const acl = canned("public-read");
  const publicAccessBlock = { ...NOTHING_BLOCKED, ignorePublicAcls: true };
  const bucket = { ...PRIVATE, acl, publicAccessBlock };
  expect(allows("s3:ListBucket", { bucket })).toBe(false);
  expect(allows("s3:GetObject", { bucket, objectAcl: acl })).toBe(false);
  expect([isPublicBucket({ ...PRIVATE, acl }), isPublicBucket(bucket)]).toEqual([true, false]);
});

describe("a missing key", () => {
  const missing = (overrides: Partial<AccessRequest>) =>
    codeOf(() => authorizeMissing(accessRequest("s3:GetObject", overrides)));

  test("is disclosed only to requesters who can list the bucket", () => {
    expect(missing({ requester: ALICE })).toBe("none");
    expect(missing({ requester: ANONYMOUS })).toBe("AccessDenied");
    const bucket = { ...PRIVATE, acl: canned("public-read") };
    expect(missing({ requester: ANONYMOUS, bucket })).toBe("none");
  });

  test("is disclosed only under a prefix that the requester can list", () => {
    const Condition = { StringLike: { "s3:prefix": "public/*" } };
    const bucket = { ...PRIVATE, policy: policyOf({ Action: "s3:ListBucket", Condition }) };
    expect(missing({ bucket, key: "public/object" })).toBe("none");
    expect(missing({ bucket, key: "private/object" })).toBe("AccessDenied");
  });

  test("is not disclosed if the policy denies the action", () => {
    const policy = policyOf({ Effect: "Deny", Action: "s3:GetObject" });
    expect(missing({ bucket: { ...PRIVATE, acl: canned("public-read"), policy } })).toBe(
      "AccessDenied",
    );
  });

  test("gets the same AccessDenied message as an existing key", () => {
    const Condition = { StringEquals: { "s3:ExistingObjectTag/secret": "yes" } };
    const policy = policyOf({ Effect: "Deny", Action: "s3:GetObject", Condition });
    const access = accessRequest("s3:GetObject", { bucket: { ...PRIVATE, policy } });
    const objectTags = () => new Map([["secret", "yes"]]);
    const authorizeExisting = () =>
      authorize({ ...access, objectAcl: canned("private"), objectTags });
    const message = "Access Denied: s3:GetObject on photos/a";
    expect(authorizeExisting).toThrow(message);
    expect(() => authorizeMissing(access)).toThrow(message);
  });
});

test("rejects a mismatched expected bucket owner", () => {
  checkExpectedOwner(PRIVATE, undefined);
  checkExpectedOwner(PRIVATE, ALICE.id);
  expect(codeOf(() => checkExpectedOwner(PRIVATE, `${ALICE.id}foo`))).toBe("AccessDenied");
});

test("a version ID selects the versioned action, if there is one", () => {
  expect(actionOf("HeadObject")).toBe("s3:GetObject");
  expect(actionOf("HeadObject", "v1")).toBe("s3:GetObjectVersion");
  expect(actionOf("UploadPart", "v1")).toBe("s3:PutObject");
});
