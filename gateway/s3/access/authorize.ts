/**
 * Authorization. A request must first pass the identity policies of its credentials. Then, as on
 * AWS, the first of these that applies decides: an explicit Deny in the bucket policy, an Allow in
 * the policy, ownership, a bucket grant, an ACL. Otherwise the request is denied. A requester who
 * may not list a bucket cannot find out which keys exist.
 */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { type Acl, isGranted, isPublicAcl, privateAcl } from "./acl.ts";
import { ACTIONS, type ActionRule, type S3Action } from "./actions.ts";
import type { Ownership, PublicAccessBlock } from "./bucket-controls.ts";
import type { Requester } from "./condition-keys.ts";
import { hasGrant, type SharedBucket } from "./grants.ts";
import {
  accessDenied,
  type IdentityRequest,
  isAllowedByIdentity,
  readsAllBuckets,
  resourceOf,
} from "./identity-policy.ts";
import { type BucketPolicy, evaluatePolicy } from "./policy.ts";

export interface BucketAccessSettings extends SharedBucket {
  /** The ACL also records the bucket's owner. */
  readonly acl: Acl;
  readonly policy?: BucketPolicy | undefined;
  readonly publicAccessBlock?: PublicAccessBlock | undefined;
  readonly ownership?: Ownership | undefined;
}

/** Not used for ListBuckets and CreateBucket, which need only `authorizeIdentity`. */
export interface AccessRequest extends IdentityRequest {
  readonly action: S3Action;
  readonly bucket: BucketAccessSettings;
  /** Set for operations on an object or a multipart upload. */
  readonly key?: string | undefined;
  /** The ACL of the existing object. Not needed for writing or overwriting an object. */
  readonly objectAcl?: Acl | undefined;
  /** The initiator of the multipart upload, who may list its parts and abort it. */
  readonly uploaderId?: string | undefined;
}

export type Verdict =
  /** A Deny in the bucket policy, or an identity policy that does not allow the request. */
  | "denied by policy"
  | "allowed by policy"
  | "allowed as owner"
  | "allowed by grant"
  | "allowed by ACL"
  | "denied by default";

export function authorize(access: AccessRequest): void {
  if (!isAllowed(access)) throw accessDenied(access);
}

/**
 * Needs no grant from the bucket, but the identity policies must still allow the action. Use it for
 * an action that an authorized action implies, such as PutObjectTagging for a PutObject with tags.
 */
export function checkNotDenied(access: AccessRequest): void {
  if (decide(access) === "denied by policy") throw accessDenied(access);
}

/** Unlike `checkNotDenied`, needs no Allow in the identity policies. */
export function checkNoExplicitDeny(access: AccessRequest): void {
  const { bucket, identityPolicies } = access;
  const request = { ...access, resource: resourceOf(access) };
  const inTenant = { ...request, tenant: bucket.tenant };
  const effects = [
    bucket.policy && evaluatePolicy(bucket.policy, request),
    ...identityPolicies.map((policy) => evaluatePolicy(policy, inTenant)),
  ];
  if (effects.includes("Deny")) throw accessDenied(access);
}

export function isAllowed(access: AccessRequest): boolean {
  return decide(access).startsWith("allowed");
}

/**
 * Returns the decision and its reason. The reason must not be sent to clients, because it could
 * reveal objects that they cannot access.
 */
export function decide(access: AccessRequest): Verdict {
  const { action, bucket, requester } = access;
  const { policy, publicAccessBlock } = bucket;
  if (!isAllowedByIdentity(access)) return "denied by policy";
  const isOwner = isResourceOwner(access);
  // Check this before evaluating the policy, which throws if it exceeds its budget.
  if (isOwner && POLICY_ACTIONS.includes(action)) return "allowed as owner";
  const effect = policy && evaluatePolicy(policy, { ...access, resource: resourceOf(access) });
  if (effect === "Deny") return "denied by policy";
  const isRestricted = publicAccessBlock?.restrictPublicBuckets === true && policy?.isPublic;
  if (effect === "Allow" && !(isRestricted && !isInAccount(requester, bucket.acl.owner))) {
    return "allowed by policy";
  }
  if (isOwner) return "allowed as owner";
  if (readsAllBuckets(access) || hasGrant(access)) return "allowed by grant";
  return isAllowedByAcl(access) ? "allowed by ACL" : "denied by default";
}

/** Actions that a bucket policy cannot deny to the owner, who needs them to undo a lockout. */
const POLICY_ACTIONS: readonly S3Action[] = [
  "s3:GetBucketPolicy",
  "s3:PutBucketPolicy",
  "s3:DeleteBucketPolicy",
];
const UPLOAD_ACTIONS: readonly S3Action[] = [
  "s3:AbortMultipartUpload",
  "s3:ListMultipartUploadParts",
];

function isResourceOwner({
  action,
  requester,
  bucket,
  objectAcl,
  uploaderId,
}: AccessRequest): boolean {
  if (requester === undefined) return false;
  if (UPLOAD_ACTIONS.includes(action) && requester.id === uploaderId) return true;
  // Unlike on AWS, another user's upload cannot break the backup of a bucket's owner.
  const readsContent = action.startsWith("s3:GetObject") && !action.endsWith("Acl");
  if (requester.id === bucket.acl.owner && readsContent) return true;
  const rule: ActionRule = ACTIONS[action];
  const acl = rule.owner === "bucket" ? bucket.acl : objectAcl && effectiveAcl(objectAcl, bucket);
  return requester.id === acl?.owner;
}

function isAllowedByAcl({ action, requester, bucket, objectAcl }: AccessRequest): boolean {
  const { acl: rule }: ActionRule = ACTIONS[action];
  const acl = rule?.resource === "bucket" ? bucket.acl : objectAcl;
  if (rule === undefined || acl === undefined) return false;
  return isGranted(effectiveAcl(acl, bucket), {
    permission: rule.permission,
    requesterId: requester?.id,
    ignoresPublic: bucket.publicAccessBlock?.ignorePublicAcls === true,
  });
}

/**
 * Returns the ACL in effect: a private one if BucketOwnerEnforced has disabled ACLs. GetBucketAcl
 * and GetObjectAcl also report this ACL.
 */
export function effectiveAcl(acl: Acl, bucket: BucketAccessSettings): Acl {
  return bucket.ownership === "BucketOwnerEnforced" ? privateAcl(bucket.acl.owner) : acl;
}

function isInAccount(requester: Requester | undefined, owner: string): boolean {
  if (requester === undefined) return false;
  const { id, tenant } = requester;
  return id === owner || (tenant !== "" && owner.startsWith(`${tenant}$`));
}

/**
 * Replaces `authorize` when the object or version does not exist. Only a requester who may list the
 * key gets a 404; all others get the same AccessDenied as for an existing object.
 */
export function authorizeMissing(access: AccessRequest): void {
  const { key = "", request } = access;
  const listing: AccessRequest = {
    ...access,
    action: "s3:ListBucket",
    key: undefined,
    request: { ...request, parameters: { listing: { prefix: key } } },
  };
  if (decide(access) === "denied by policy" || !isAllowed(listing)) throw accessDenied(access);
}

/** Computes GetBucketPolicyStatus. An ACL can make a bucket public even without a policy. */
export function isPublicBucket(bucket: BucketAccessSettings): boolean {
  const { acl, policy, publicAccessBlock } = bucket;
  const countsAcl = publicAccessBlock?.ignorePublicAcls !== true;
  const countsPolicy = publicAccessBlock?.restrictPublicBuckets !== true;
  return (
    (countsAcl && isPublicAcl(effectiveAcl(acl, bucket))) ||
    (countsPolicy && policy?.isPublic === true)
  );
}

/** Enforces x-amz-expected-bucket-owner. */
export function checkExpectedOwner(
  bucket: BucketAccessSettings,
  expected: string | undefined,
): void {
  if (expected === undefined || expected === bucket.acl.owner) return;
  throw new S3Error("AccessDenied", "The bucket is not owned by the expected bucket owner.");
}
