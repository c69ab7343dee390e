/** The ACL that a new bucket or object gets, or an old one instead of its own: what the client asks for, if the bucket lets it. */
import { S3Error } from "../protocol/s3-error.ts";
import { type Acl, isPublicAcl, type Owners, privateAcl } from "./acl.ts";
import { aclFromHeaders } from "./acl-headers.ts";
import { readAcl } from "./acl-xml.ts";
import type { BucketFacts } from "./authorize.ts";
import type { Accounts } from "./grantee.ts";
import { checkOwnershipFits, type Ownership } from "./ownership.ts";
import type { BucketPolicy } from "./policy.ts";

interface AclRequest {
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly accounts: Accounts;
}

export interface NewBucket extends AclRequest {
  readonly owner: string;
  readonly ownership: Ownership | undefined;
}

export function newBucketAcl({ headers, accounts, owner, ownership }: NewBucket): Acl {
  const acl = aclFromHeaders(headers, { owner, bucketOwner: owner }, accounts) ?? privateAcl(owner);
  checkOwnershipFits(ownership, acl);
  return acl;
}

export interface NewObject extends AclRequest {
  readonly bucket: BucketFacts;
  /** Undefined for anonymous requests: what they write is the bucket owner's, or anybody could take it back. */
  readonly writerId: string | undefined;
}

/** Also of a copy and of an upload. It says whose the object is. */
export function newObjectAcl({ headers, accounts, bucket, writerId }: NewObject): Acl {
  const { ownership, acl: bucketAcl } = bucket;
  const bucketOwner = bucketAcl.owner;
  const owners: Owners = { owner: writerId ?? bucketOwner, bucketOwner };
  const acl = aclFromHeaders(headers, owners, accounts);
  const isHandedOver = headers["x-amz-acl"] === "bucket-owner-full-control";
  if (ownership === "BucketOwnerEnforced") {
    if (acl === undefined || isHandedOver || isAllBucketOwners(acl, bucketOwner)) {
      return privateAcl(bucketOwner);
    }
    throw new S3Error("AccessControlListNotSupported");
  }
  if (ownership === "BucketOwnerPreferred" && isHandedOver) return privateAcl(bucketOwner);
  return checkNotBlocked(acl ?? privateAcl(owners.owner), bucket);
}

/** The same as bucket-owner-full-control, in grants. */
function isAllBucketOwners({ grants }: Acl, bucketOwner: string): boolean {
  return grants.every(
    ({ grantee, permission }) =>
      permission === "FULL_CONTROL" && grantee.type === "user" && grantee.id === bucketOwner,
  );
}

export interface ChangedAcl extends AclRequest {
  readonly bucket: BucketFacts;
  /** That of the bucket or of an object in it. Its owner stays. */
  readonly current: Acl;
  readonly body: string | Uint8Array;
}

export function changedAcl({ headers, accounts, bucket, current, body }: ChangedAcl): Acl {
  if (bucket.ownership === "BucketOwnerEnforced")
    throw new S3Error("AccessControlListNotSupported");
  const { owner } = current;
  const fromHeaders = aclFromHeaders(headers, { owner, bucketOwner: bucket.acl.owner }, accounts);
  if (fromHeaders !== undefined && body.length > 0) {
    throw new S3Error("UnexpectedContent", "An ACL is either in headers or in the body.");
  }
  if (fromHeaders === undefined && body.length === 0) {
    throw new S3Error("MissingSecurityHeader", "The request has no ACL, in x-amz-acl or its body.");
  }
  return checkNotBlocked(fromHeaders ?? readAcl(body, owner, accounts), bucket);
}

export function checkNotBlocked(acl: Acl, { publicAccessBlock }: BucketFacts): Acl {
  if (publicAccessBlock?.blockPublicAcls !== true || !isPublicAcl(acl)) return acl;
  throw new S3Error("AccessDenied", "The public access block of the bucket forbids public ACLs.");
}

/** For PutBucketPolicy. */
export function checkPolicyNotBlocked(policy: BucketPolicy, bucket: BucketFacts): void {
  if (bucket.publicAccessBlock?.blockPublicPolicy !== true || !policy.isPublic) return;
  throw new S3Error(
    "AccessDenied",
    "The public access block of the bucket forbids public policies.",
  );
}
