/**
 * Determines the ACL that a request sets on a bucket or object, from its headers or body, subject
 * to the bucket's ownership controls and public access block.
 */
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type Accounts,
  type Acl,
  cannedAcl,
  createCheckedAcl,
  emailGrantee,
  type Grant,
  type Grantee,
  groupGrantee,
  isPublicAcl,
  type Owners,
  privateAcl,
  readAcl,
  userGrantee,
} from "./acl.ts";
import { GRANT_HEADERS } from "./acl-headers.ts";
import type { BucketAccessSettings } from "./authorize.ts";
import { checkAclAllowsOwnership, type Ownership } from "./bucket-controls.ts";
import type { BucketPolicy } from "./policy.ts";

type Headers = Readonly<Record<string, string | undefined>>;

interface AclRequest {
  readonly headers: Headers;
  readonly accounts: Accounts;
}

export interface NewBucket extends AclRequest {
  readonly owner: string;
  readonly ownership: Ownership | undefined;
}

export function newBucketAcl({ headers, accounts, owner, ownership }: NewBucket): Acl {
  const acl = aclFromHeaders(headers, { owner, bucketOwner: owner }, accounts) ?? privateAcl(owner);
  checkAclAllowsOwnership(ownership, acl);
  return acl;
}

export interface NewObject extends AclRequest {
  readonly bucket: BucketAccessSettings;
  /** The requester's user ID. Undefined if anonymous; the bucket owner then owns the object. */
  readonly writerId: string | undefined;
}

/** Returns the ACL, and so the owner, of a new object, copy or multipart upload. */
export function newObjectAcl({ headers, accounts, bucket, writerId }: NewObject): Acl {
  const { ownership, acl: bucketAcl } = bucket;
  const bucketOwner = bucketAcl.owner;
  const owners: Owners = { owner: writerId ?? bucketOwner, bucketOwner };
  const acl = aclFromHeaders(headers, owners, accounts);
  const isBucketOwnerFullControl = headers["x-amz-acl"] === "bucket-owner-full-control";
  if (ownership === "BucketOwnerEnforced") {
    if (acl === undefined || isBucketOwnerFullControl || grantsOnlyBucketOwner(acl, bucketOwner)) {
      return privateAcl(bucketOwner);
    }
    throw new S3Error("AccessControlListNotSupported");
  }
  if (ownership === "BucketOwnerPreferred" && isBucketOwnerFullControl)
    return privateAcl(bucketOwner);
  return checkNotBlocked(acl ?? privateAcl(owners.owner), bucket);
}

/** Whether explicit grants are equivalent to bucket-owner-full-control. */
function grantsOnlyBucketOwner({ grants }: Acl, bucketOwner: string): boolean {
  return grants.every(
    ({ grantee, permission }) =>
      permission === "FULL_CONTROL" && grantee.type === "user" && grantee.id === bucketOwner,
  );
}

export interface AclUpdate extends AclRequest {
  readonly bucket: BucketAccessSettings;
  /** The current ACL of the bucket or object. Its owner does not change. */
  readonly current: Acl;
  readonly body: string | Uint8Array;
}

export function resolveAclUpdate({ headers, accounts, bucket, current, body }: AclUpdate): Acl {
  if (bucket.ownership === "BucketOwnerEnforced")
    throw new S3Error("AccessControlListNotSupported");
  const { owner } = current;
  const fromHeaders = aclFromHeaders(headers, { owner, bucketOwner: bucket.acl.owner }, accounts);
  if (fromHeaders !== undefined && body.length > 0) {
    throw new S3Error(
      "UnexpectedContent",
      "The ACL cannot be specified in both the headers and the request body.",
    );
  }
  if (fromHeaders === undefined && body.length === 0) {
    throw new S3Error(
      "MissingSecurityHeader",
      "Your request must specify an ACL in its headers or its body.",
    );
  }
  return checkNotBlocked(fromHeaders ?? readAcl(body, owner, accounts), bucket);
}

export function checkNotBlocked(acl: Acl, { publicAccessBlock }: BucketAccessSettings): Acl {
  if (publicAccessBlock?.blockPublicAcls !== true || !isPublicAcl(acl)) return acl;
  throw new S3Error(
    "AccessDenied",
    "Public ACLs are blocked by the BlockPublicAcls block public access setting.",
  );
}

/** Rejects a public policy in PutBucketPolicy if BlockPublicPolicy is set. */
export function checkPolicyNotBlocked(policy: BucketPolicy, bucket: BucketAccessSettings): void {
  if (bucket.publicAccessBlock?.blockPublicPolicy !== true || !policy.isPublic) return;
  throw new S3Error(
    "AccessDenied",
    "Public policies are blocked by the BlockPublicPolicy block public access setting.",
  );
}

/** Parses x-amz-acl or x-amz-grant-*. Explicit grants do not implicitly include the owner. */
export function aclFromHeaders(
  headers: Headers,
  owners: Owners,
  accounts: Accounts,
): Acl | undefined {
  const canned = headers["x-amz-acl"];
  const present = GRANT_HEADERS.filter(([name]) => headers[name] !== undefined);
  if (present.length === 0) return canned === undefined ? undefined : parseCanned(canned, owners);
  if (canned !== undefined) {
    throw new S3Error(
      "InvalidRequest",
      "Specifying both Canned ACLs and Header Grants is not allowed",
    );
  }
  const grants = present.flatMap(([name, permission]) =>
    parseGrantees(name, headers[name] ?? "", accounts).map(
      (grantee): Grant => ({ grantee, permission }),
    ),
  );
  return createCheckedAcl(owners.owner, grants);
}

function parseCanned(name: string, owners: Owners): Acl {
  const acl = cannedAcl(name, owners);
  if (acl !== undefined) return acl;
  throw invalidArgument("x-amz-acl", name, "x-amz-acl is not a valid canned ACL.");
}

/** One grantee in a list such as `id="a1b2", uri="http://..."`. The quotes are optional. */
const GRANTEE = /\s*(id|uri|emailAddress)\s*=\s*(?:"([^"]*)"|([^\s",]+))\s*(?:,|$)/iy;

function parseGrantees(name: string, value: string, accounts: Accounts): Grantee[] {
  const grantees: Grantee[] = [];
  GRANTEE.lastIndex = 0;
  do {
    const [, kind = "", quoted, bare = ""] = GRANTEE.exec(value) ?? [];
    const identifier = quoted ?? bare;
    if (kind === "") {
      throw new S3Error("InvalidArgument", `${name} must be a list of id=, uri= or emailAddress=.`);
    }
    if (kind.toLowerCase() === "id") grantees.push(userGrantee(identifier, accounts));
    else if (kind.toLowerCase() === "uri") grantees.push(groupGrantee(identifier));
    else grantees.push(emailGrantee(identifier, accounts));
  } while (GRANTEE.lastIndex < value.length);
  return grantees;
}
