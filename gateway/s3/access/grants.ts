/**
 * Read or write access to a bucket or a prefix, expressed as a policy (invariant G22). A bucket's
 * grants allow what this policy allows, and a key that is scoped to a bucket is restricted to it.
 */
import { type BucketGrant, selectGrants } from "../../store/bucket-grants.ts";
import type { S3Action } from "./actions.ts";
import { type IdentityRequest, resourceOf } from "./identity-policy.ts";
import { evaluatePolicy, type Policy, type PolicyBucket, parseIdentityPolicy } from "./policy.ts";

/** Clients read these settings before they transfer objects. */
const BUCKET_ACTIONS: readonly S3Action[] = ["s3:GetBucketLocation", "s3:GetBucketVersioning"];
const LIST_ACTIONS: readonly S3Action[] = [
  "s3:ListBucket",
  "s3:ListBucketVersions",
  "s3:ListBucketMultipartUploads",
];
const READ_ACTIONS: readonly S3Action[] = [
  "s3:GetObject",
  "s3:GetObjectAttributes",
  "s3:GetObjectTagging",
  "s3:GetObjectVersion",
  "s3:GetObjectVersionAttributes",
  "s3:GetObjectVersionTagging",
];
/** Omits changes to tags, which could make a lifecycle rule delete an existing version. */
const WRITE_ACTIONS: readonly S3Action[] = [
  ...READ_ACTIONS,
  "s3:PutObject",
  "s3:DeleteObject",
  "s3:AbortMultipartUpload",
  "s3:ListMultipartUploadParts",
];
/** Includes reads, for `kelp bucket replicate --verify`. */
const REPLICATE_ACTIONS: readonly S3Action[] = [
  ...READ_ACTIONS,
  "s3:GetObjectRetention",
  "s3:GetObjectLegalHold",
  "s3:ReplicateObject",
  "s3:ReplicateDelete",
  "s3:ReplicateTags",
  "s3:AbortMultipartUpload",
  "s3:ListMultipartUploadParts",
];
const OBJECT_ACTIONS = { read: READ_ACTIONS, write: WRITE_ACTIONS, replicate: REPLICATE_ACTIONS };
/** Only uploads and copies have this condition key, and they also need s3:PutObject. */
const UPLOAD_TAGGING = {
  Effect: "Allow",
  Action: "s3:PutObjectTagging",
  Condition: { Null: { "s3:ObjectCreationOperation": "false" } },
};

/** Returns the text of an identity policy. */
export function formatAccessPolicy(
  { tenant, name }: PolicyBucket,
  { access, prefix }: Pick<BucketGrant, "access" | "prefix">,
): string {
  const arn = `arn:aws:s3::${tenant}:${escapePattern(name)}`;
  const keys = `${escapePattern(prefix)}*`;
  const inPrefix = prefix === "" ? undefined : { StringLike: { "s3:prefix": keys } };
  const extra =
    access === "replicate"
      ? ["s3:GetBucketObjectLockConfiguration", "s3:GetLifecycleConfiguration"]
      : [];
  return JSON.stringify({
    Version: "2012-10-17",
    Statement: [
      { Effect: "Allow", Action: [...BUCKET_ACTIONS, ...extra], Resource: arn },
      { Effect: "Allow", Action: LIST_ACTIONS, Resource: arn, Condition: inPrefix },
      { Effect: "Allow", Action: OBJECT_ACTIONS[access], Resource: `${arn}/${keys}` },
      ...(access === "write" ? [{ ...UPLOAD_TAGGING, Resource: `${arn}/*` }] : []),
    ],
  });
}

function escapePattern(text: string): string {
  return text.replaceAll(/[*?$]/g, (character) => `\${${character}}`);
}

export interface SharedBucket extends PolicyBucket {
  readonly grants?: readonly BucketGrant[];
}

/** Each grant is parsed on first use, and again when its bucket has been reloaded. */
const parsedPolicies = new WeakMap<BucketGrant, Policy>();

/** Whether a grant covers the request. A policy can still deny it. */
export function hasGrant(access: IdentityRequest & { readonly bucket: SharedBucket }): boolean {
  const { requester, bucket } = access;
  if (requester === undefined || !bucket.grants?.length) return false;
  const request = { resource: resourceOf(access), ...access };
  return selectGrants(bucket.grants, requester).some((grant) => {
    const policy =
      parsedPolicies.get(grant) ??
      parseIdentityPolicy(formatAccessPolicy({ tenant: "*", name: bucket.name }, grant));
    parsedPolicies.set(grant, policy);
    return evaluatePolicy(policy, request) === "Allow";
  });
}
