/**
 * The S3 policy actions, who may perform each in the absence of a policy, and the action that each
 * API operation requires.
 */
import type { Operation } from "../protocol/route.ts";
import type { Permission } from "./acl.ts";

export interface ActionRule {
  /** The resource whose owner may perform the action. A bucket's owner may also read any object. */
  readonly owner: "bucket" | "object";
  /** The ACL permission that allows the action. Undefined if only a policy can grant it. */
  readonly acl?: { readonly resource: "bucket" | "object"; readonly permission: Permission };
}

const BUCKET_OWNER: ActionRule = { owner: "bucket" };
const OBJECT_OWNER: ActionRule = { owner: "object" };
const LIST: ActionRule = { owner: "bucket", acl: { resource: "bucket", permission: "READ" } };
const WRITE: ActionRule = { owner: "bucket", acl: { resource: "bucket", permission: "WRITE" } };
const READ: ActionRule = { owner: "object", acl: { resource: "object", permission: "READ" } };
const READ_ACP: ActionRule = {
  owner: "object",
  acl: { resource: "object", permission: "READ_ACP" },
};
const WRITE_ACP: ActionRule = {
  owner: "object",
  acl: { resource: "object", permission: "WRITE_ACP" },
};

/** The rule for each action. Unused actions are included so that policies written for AWS load. */
export const ACTIONS = {
  "s3:AbortMultipartUpload": WRITE,
  "s3:BypassGovernanceRetention": BUCKET_OWNER,
  "s3:CreateBucket": BUCKET_OWNER,
  "s3:DeleteBucket": BUCKET_OWNER,
  "s3:DeleteBucketPolicy": BUCKET_OWNER,
  "s3:DeleteBucketWebsite": BUCKET_OWNER,
  "s3:DeleteObject": WRITE,
  "s3:DeleteObjectTagging": OBJECT_OWNER,
  // Versioning protects data from writers, so WRITE is not enough to delete a version.
  "s3:DeleteObjectVersion": BUCKET_OWNER,
  "s3:DeleteObjectVersionTagging": OBJECT_OWNER,
  "s3:GetAccelerateConfiguration": BUCKET_OWNER,
  "s3:GetAnalyticsConfiguration": BUCKET_OWNER,
  "s3:GetBucketAcl": { owner: "bucket", acl: { resource: "bucket", permission: "READ_ACP" } },
  "s3:GetBucketCORS": BUCKET_OWNER,
  // Clients call this first, and HeadBucket already shows the region to anyone who can list.
  "s3:GetBucketLocation": LIST,
  "s3:GetBucketLogging": BUCKET_OWNER,
  "s3:GetBucketNotification": BUCKET_OWNER,
  "s3:GetBucketObjectLockConfiguration": BUCKET_OWNER,
  "s3:GetBucketOwnershipControls": BUCKET_OWNER,
  "s3:GetBucketPolicy": BUCKET_OWNER,
  "s3:GetBucketPolicyStatus": BUCKET_OWNER,
  "s3:GetBucketPublicAccessBlock": BUCKET_OWNER,
  "s3:GetBucketRequestPayment": BUCKET_OWNER,
  "s3:GetBucketTagging": BUCKET_OWNER,
  "s3:GetBucketVersioning": BUCKET_OWNER,
  "s3:GetBucketWebsite": BUCKET_OWNER,
  "s3:GetEncryptionConfiguration": BUCKET_OWNER,
  "s3:GetIntelligentTieringConfiguration": BUCKET_OWNER,
  "s3:GetInventoryConfiguration": BUCKET_OWNER,
  "s3:GetLifecycleConfiguration": BUCKET_OWNER,
  "s3:GetMetricsConfiguration": BUCKET_OWNER,
  "s3:GetObject": READ,
  "s3:GetObjectAcl": READ_ACP,
  "s3:GetObjectAttributes": READ,
  "s3:GetObjectLegalHold": BUCKET_OWNER,
  "s3:GetObjectRetention": BUCKET_OWNER,
  "s3:GetObjectTagging": OBJECT_OWNER,
  "s3:GetObjectTorrent": READ,
  "s3:GetObjectVersion": READ,
  "s3:GetObjectVersionAcl": READ_ACP,
  "s3:GetObjectVersionAttributes": READ,
  "s3:GetObjectVersionForReplication": BUCKET_OWNER,
  "s3:GetObjectVersionTagging": OBJECT_OWNER,
  "s3:GetObjectVersionTorrent": READ,
  "s3:GetReplicationConfiguration": BUCKET_OWNER,
  "s3:InitiateReplication": BUCKET_OWNER,
  "s3:ListBucket": LIST,
  "s3:ListBucketMultipartUploads": LIST,
  "s3:ListBucketVersions": LIST,
  "s3:ListMultipartUploadParts": WRITE,
  "s3:ObjectOwnerOverrideToBucketOwner": BUCKET_OWNER,
  "s3:PutAccelerateConfiguration": BUCKET_OWNER,
  "s3:PutAnalyticsConfiguration": BUCKET_OWNER,
  "s3:PutBucketAcl": { owner: "bucket", acl: { resource: "bucket", permission: "WRITE_ACP" } },
  "s3:PutBucketCORS": BUCKET_OWNER,
  "s3:PutBucketLogging": BUCKET_OWNER,
  "s3:PutBucketNotification": BUCKET_OWNER,
  "s3:PutBucketObjectLockConfiguration": BUCKET_OWNER,
  "s3:PutBucketOwnershipControls": BUCKET_OWNER,
  "s3:PutBucketPolicy": BUCKET_OWNER,
  "s3:PutBucketPublicAccessBlock": BUCKET_OWNER,
  "s3:PutBucketRequestPayment": BUCKET_OWNER,
  "s3:PutBucketTagging": BUCKET_OWNER,
  "s3:PutBucketVersioning": BUCKET_OWNER,
  "s3:PutBucketWebsite": BUCKET_OWNER,
  "s3:PutEncryptionConfiguration": BUCKET_OWNER,
  "s3:PutIntelligentTieringConfiguration": BUCKET_OWNER,
  "s3:PutInventoryConfiguration": BUCKET_OWNER,
  "s3:PutLifecycleConfiguration": BUCKET_OWNER,
  "s3:PutMetricsConfiguration": BUCKET_OWNER,
  "s3:PutObject": WRITE,
  "s3:PutObjectAcl": WRITE_ACP,
  "s3:PutObjectLegalHold": BUCKET_OWNER,
  "s3:PutObjectRetention": BUCKET_OWNER,
  "s3:PutObjectTagging": OBJECT_OWNER,
  "s3:PutObjectVersionAcl": WRITE_ACP,
  "s3:PutObjectVersionTagging": OBJECT_OWNER,
  "s3:PutReplicationConfiguration": BUCKET_OWNER,
  "s3:ReplicateDelete": BUCKET_OWNER,
  "s3:ReplicateObject": BUCKET_OWNER,
  "s3:ReplicateTags": BUCKET_OWNER,
  "s3:RestoreObject": BUCKET_OWNER,
} as const satisfies Readonly<Record<string, ActionRule>>;

export type S3Action = keyof typeof ACTIONS;

/** An identity policy can also name the one action that involves no bucket. */
export type IdentityAction = S3Action | "s3:ListAllMyBuckets";

/**
 * The action of each operation, followed by the action to use if the request has a version ID.
 * Copies also need GetObject on their source, and DeleteObjects needs DeleteObject on each key.
 */
const OPERATION_ACTIONS = {
  AbortMultipartUpload: ["s3:AbortMultipartUpload"],
  AppendObject: ["s3:PutObject"],
  CompleteMultipartUpload: ["s3:PutObject"],
  CopyObject: ["s3:PutObject"],
  CreateMultipartUpload: ["s3:PutObject"],
  DeleteBucketAnalyticsConfiguration: ["s3:PutAnalyticsConfiguration"],
  DeleteBucket: ["s3:DeleteBucket"],
  DeleteBucketCors: ["s3:PutBucketCORS"],
  DeleteBucketEncryption: ["s3:PutEncryptionConfiguration"],
  DeleteBucketIntelligentTieringConfiguration: ["s3:PutIntelligentTieringConfiguration"],
  DeleteBucketInventoryConfiguration: ["s3:PutInventoryConfiguration"],
  DeleteBucketLifecycle: ["s3:PutLifecycleConfiguration"],
  DeleteBucketMetricsConfiguration: ["s3:PutMetricsConfiguration"],
  DeleteBucketOwnershipControls: ["s3:PutBucketOwnershipControls"],
  DeleteBucketPolicy: ["s3:DeleteBucketPolicy"],
  DeleteBucketReplication: ["s3:PutReplicationConfiguration"],
  DeleteBucketTagging: ["s3:PutBucketTagging"],
  DeleteBucketWebsite: ["s3:DeleteBucketWebsite"],
  DeleteObject: ["s3:DeleteObject", "s3:DeleteObjectVersion"],
  DeleteObjectTagging: ["s3:DeleteObjectTagging", "s3:DeleteObjectVersionTagging"],
  DeletePublicAccessBlock: ["s3:PutBucketPublicAccessBlock"],
  GetBucketAccelerateConfiguration: ["s3:GetAccelerateConfiguration"],
  GetBucketAcl: ["s3:GetBucketAcl"],
  GetBucketAnalyticsConfiguration: ["s3:GetAnalyticsConfiguration"],
  GetBucketCors: ["s3:GetBucketCORS"],
  GetBucketEncryption: ["s3:GetEncryptionConfiguration"],
  GetBucketIntelligentTieringConfiguration: ["s3:GetIntelligentTieringConfiguration"],
  GetBucketInventoryConfiguration: ["s3:GetInventoryConfiguration"],
  GetBucketLifecycleConfiguration: ["s3:GetLifecycleConfiguration"],
  GetBucketLocation: ["s3:GetBucketLocation"],
  GetBucketLogging: ["s3:GetBucketLogging"],
  GetBucketMetricsConfiguration: ["s3:GetMetricsConfiguration"],
  GetBucketNotificationConfiguration: ["s3:GetBucketNotification"],
  GetBucketOwnershipControls: ["s3:GetBucketOwnershipControls"],
  GetBucketPolicy: ["s3:GetBucketPolicy"],
  GetBucketPolicyStatus: ["s3:GetBucketPolicyStatus"],
  GetBucketReplication: ["s3:GetReplicationConfiguration"],
  GetBucketRequestPayment: ["s3:GetBucketRequestPayment"],
  GetBucketTagging: ["s3:GetBucketTagging"],
  GetBucketVersioning: ["s3:GetBucketVersioning"],
  GetBucketWebsite: ["s3:GetBucketWebsite"],
  GetObject: ["s3:GetObject", "s3:GetObjectVersion"],
  GetObjectAcl: ["s3:GetObjectAcl", "s3:GetObjectVersionAcl"],
  GetObjectAttributes: ["s3:GetObjectAttributes", "s3:GetObjectVersionAttributes"],
  GetObjectLegalHold: ["s3:GetObjectLegalHold"],
  GetObjectLockConfiguration: ["s3:GetBucketObjectLockConfiguration"],
  GetObjectRetention: ["s3:GetObjectRetention"],
  GetObjectTagging: ["s3:GetObjectTagging", "s3:GetObjectVersionTagging"],
  GetObjectTorrent: ["s3:GetObjectTorrent", "s3:GetObjectVersionTorrent"],
  GetPublicAccessBlock: ["s3:GetBucketPublicAccessBlock"],
  HeadBucket: ["s3:ListBucket"],
  HeadObject: ["s3:GetObject", "s3:GetObjectVersion"],
  ListMultipartUploads: ["s3:ListBucketMultipartUploads"],
  ListObjectVersions: ["s3:ListBucketVersions"],
  ListObjects: ["s3:ListBucket"],
  ListObjectsV2: ["s3:ListBucket"],
  ListParts: ["s3:ListMultipartUploadParts"],
  OpenReplica: ["s3:ReplicateObject"],
  PostObject: ["s3:PutObject"],
  PutBucketAccelerateConfiguration: ["s3:PutAccelerateConfiguration"],
  PutBucketAcl: ["s3:PutBucketAcl"],
  PutBucketAnalyticsConfiguration: ["s3:PutAnalyticsConfiguration"],
  PutBucketCors: ["s3:PutBucketCORS"],
  PutBucketEncryption: ["s3:PutEncryptionConfiguration"],
  PutBucketIntelligentTieringConfiguration: ["s3:PutIntelligentTieringConfiguration"],
  PutBucketInventoryConfiguration: ["s3:PutInventoryConfiguration"],
  PutBucketLifecycleConfiguration: ["s3:PutLifecycleConfiguration"],
  PutBucketLogging: ["s3:PutBucketLogging"],
  PutBucketMetricsConfiguration: ["s3:PutMetricsConfiguration"],
  PutBucketNotificationConfiguration: ["s3:PutBucketNotification"],
  PutBucketOwnershipControls: ["s3:PutBucketOwnershipControls"],
  PutBucketPolicy: ["s3:PutBucketPolicy"],
  PutBucketReplication: ["s3:PutReplicationConfiguration"],
  PutBucketRequestPayment: ["s3:PutBucketRequestPayment"],
  PutBucketTagging: ["s3:PutBucketTagging"],
  PutBucketVersioning: ["s3:PutBucketVersioning"],
  PutBucketWebsite: ["s3:PutBucketWebsite"],
  PutObject: ["s3:PutObject"],
  PutObjectAcl: ["s3:PutObjectAcl", "s3:PutObjectVersionAcl"],
  PutObjectLegalHold: ["s3:PutObjectLegalHold"],
  PutObjectLockConfiguration: ["s3:PutBucketObjectLockConfiguration"],
  PutObjectRetention: ["s3:PutObjectRetention"],
  PutObjectTagging: ["s3:PutObjectTagging", "s3:PutObjectVersionTagging"],
  PutPublicAccessBlock: ["s3:PutBucketPublicAccessBlock"],
  PutReplica: ["s3:ReplicateObject"],
  RestoreObject: ["s3:RestoreObject"],
  SelectObjectContent: ["s3:GetObject"],
  UploadPart: ["s3:PutObject"],
  UploadPartCopy: ["s3:PutObject"],
} as const satisfies Readonly<
  Partial<Record<Operation, readonly [action: S3Action, versionAction?: S3Action]>>
>;

export type AuthorizedOperation = keyof typeof OPERATION_ACTIONS;

/** False for operations that have no single action, such as DeleteObjects and CreateBucket. */
export function hasAction(operation: Operation): operation is AuthorizedOperation {
  return Object.hasOwn(OPERATION_ACTIONS, operation);
}

export function actionOf(operation: AuthorizedOperation, versionId?: string): S3Action {
  const [action, versionAction = action]: readonly [S3Action, S3Action?] =
    OPERATION_ACTIONS[operation];
  return versionId === undefined ? action : versionAction;
}
