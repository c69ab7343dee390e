/**
 * Who may do what. In this order, as on AWS: what the bucket's policy denies, nobody may; what it allows, those may; the owner may
 * everything else; an ACL lets others in. Whoever may not list a bucket does not learn either which keys it has.
 */
import { S3Error } from "../protocol/s3-error.ts";
import { type Acl, isGranted, isPublicAcl, privateAcl } from "./acl.ts";
import { ACTIONS, type ActionRule, type S3Action } from "./actions.ts";
import type { ConditionFacts, Requester } from "./condition-keys.ts";
import type { Ownership } from "./ownership.ts";
import { type BucketPolicy, evaluatePolicy } from "./policy.ts";
import type { PublicAccessBlock } from "./public-access-block.ts";

export interface BucketFacts {
  /** Without a tenant. */
  readonly name: string;
  /** Its owner is that of the bucket. */
  readonly acl: Acl;
  readonly policy?: BucketPolicy | undefined;
  readonly publicAccessBlock?: PublicAccessBlock | undefined;
  readonly ownership?: Ownership | undefined;
}

/** Nobody is asked about ListBuckets and CreateBucket, which are about no bucket yet: every user may, anonymous requests may not. */
export interface AccessQuestion extends ConditionFacts {
  readonly action: S3Action;
  readonly bucket: BucketFacts;
  /** Where it is about an object or an upload. */
  readonly key?: string | undefined;
  /** Of the object at hand. Writing a new one needs none, also where it takes an old one's place. */
  readonly objectAcl?: Acl | undefined;
  /** Who began the upload that it is about: they may list its parts and abort it. */
  readonly uploaderId?: string | undefined;
}

export type Verdict =
  | "denied by policy"
  | "allowed by policy"
  | "allowed as owner"
  | "allowed by ACL"
  | "not allowed by anything";

export function authorize(question: AccessQuestion): void {
  if (!isAllowed(question)) throw accessDenied(question);
}

/** For an action that another, authorized action implies: only an explicit Deny forbids it. */
export function checkNotDenied(question: AccessQuestion): void {
  if (decide(question) === "denied by policy") throw accessDenied(question);
}

export function isAllowed(question: AccessQuestion): boolean {
  return decide(question).startsWith("allowed");
}

/** Why, for operators; what clients are told must not differ by it, or it tells them about objects that they may not see. */
export function decide(question: AccessQuestion): Verdict {
  const { action, bucket, requester } = question;
  const { policy, publicAccessBlock } = bucket;
  const isOwner = ownsIt(question);
  // Checked first, because the evaluation throws if it exceeds its budget.
  if (isOwner && POLICY_ACTIONS.includes(action)) return "allowed as owner";
  const effect = policy && evaluatePolicy(policy, { ...question, resource: resourceOf(question) });
  if (effect === "Deny") return "denied by policy";
  const isRestricted = publicAccessBlock?.restrictPublicBuckets === true && policy?.isPublic;
  if (effect === "Allow" && !(isRestricted && !isOfAccount(requester, bucket.acl.owner))) {
    return "allowed by policy";
  }
  if (isOwner) return "allowed as owner";
  return isAllowedByAcl(question) ? "allowed by ACL" : "not allowed by anything";
}

/** No policy keeps an owner from them: with them they get out of one that denies everything. */
const POLICY_ACTIONS: readonly S3Action[] = [
  "s3:GetBucketPolicy",
  "s3:PutBucketPolicy",
  "s3:DeleteBucketPolicy",
];
const UPLOAD_ACTIONS: readonly S3Action[] = [
  "s3:AbortMultipartUpload",
  "s3:ListMultipartUploadParts",
];

function ownsIt({ action, requester, bucket, objectAcl, uploaderId }: AccessQuestion): boolean {
  if (requester === undefined) return false;
  if (UPLOAD_ACTIONS.includes(action) && requester.id === uploaderId) return true;
  const rule: ActionRule = ACTIONS[action];
  const acl = rule.owner === "bucket" ? bucket.acl : objectAcl && effectiveAcl(objectAcl, bucket);
  return requester.id === acl?.owner;
}

function isAllowedByAcl({ action, requester, bucket, objectAcl }: AccessQuestion): boolean {
  const { acl: rule }: ActionRule = ACTIONS[action];
  const acl = rule?.of === "bucket" ? bucket.acl : objectAcl;
  if (rule === undefined || acl === undefined) return false;
  return isGranted(effectiveAcl(acl, bucket), {
    permission: rule.permission,
    requesterId: requester?.id,
    ignoresPublic: bucket.publicAccessBlock?.ignorePublicAcls === true,
  });
}

/** What an ACL means in this bucket, which is also what GetBucketAcl and GetObjectAcl answer. */
export function effectiveAcl(acl: Acl, bucket: BucketFacts): Acl {
  return bucket.ownership === "BucketOwnerEnforced" ? privateAcl(bucket.acl.owner) : acl;
}

function isOfAccount(requester: Requester | undefined, owner: string): boolean {
  if (requester === undefined) return false;
  const { id, tenant } = requester;
  return id === owner || (tenant !== "" && owner.startsWith(`${tenant}$`));
}

function resourceOf({ bucket, key }: AccessQuestion): string {
  return key === undefined ? bucket.name : `${bucket.name}/${key}`;
}

function accessDenied(question: AccessQuestion): S3Error {
  return new S3Error(
    "AccessDenied",
    `Access Denied: ${question.action} on ${resourceOf(question)}`,
  );
}

/**
 * Instead of `authorize` where the object or its version is not there, before the client is told so. Only who may list the bucket
 * as far as this key is told. The others get what they would get for an object that they may not see.
 */
export function authorizeMissing(question: AccessQuestion): void {
  const { key = "", request } = question;
  const listing: AccessQuestion = {
    ...question,
    action: "s3:ListBucket",
    key: undefined,
    request: { ...request, query: new Map([["prefix", key]]) },
  };
  if (decide(question) === "denied by policy" || !isAllowed(listing)) throw accessDenied(question);
}

/** Of GetBucketPolicyStatus. That a policy is not there is no error: the ACL can make a bucket public as well. */
export function isPublicBucket(bucket: BucketFacts): boolean {
  const { acl, policy, publicAccessBlock } = bucket;
  const countsAcl = publicAccessBlock?.ignorePublicAcls !== true;
  const countsPolicy = publicAccessBlock?.restrictPublicBuckets !== true;
  return (
    (countsAcl && isPublicAcl(effectiveAcl(acl, bucket))) ||
    (countsPolicy && policy?.isPublic === true)
  );
}

/** Who names the owner they expect, in x-amz-expected-bucket-owner, does not want another's bucket of that name. */
export function checkExpectedOwner(bucket: BucketFacts, expected: string | undefined): void {
  if (expected === undefined || expected === bucket.acl.owner) return;
  throw new S3Error("AccessDenied", "The bucket has another owner than the request expects.");
}
