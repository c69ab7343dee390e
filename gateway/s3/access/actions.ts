/**
 * What policies call the things that one can do to a bucket and its objects, which of them each operation of the API needs, and
 * who may do them where no policy says anything: the owner, and whoever an ACL grants the permission that stands here.
 */
import type { Operation } from "../protocol/operation.ts";
import type { Permission } from "./acl.ts";

export interface ActionRule {
  /** A bucket's owner may fill and empty it, but what others wrote into it is theirs. */
  readonly owner: "bucket" | "object";
  /** None where only a policy can let others do it. */
  readonly acl?: { readonly of: "bucket" | "object"; readonly permission: Permission };
}

const OF_BUCKET: ActionRule = { owner: "bucket" };
const OF_OBJECT: ActionRule = { owner: "object" };
const LIST: ActionRule = { owner: "bucket", acl: { of: "bucket", permission: "READ" } };
const FILL: ActionRule = { owner: "bucket", acl: { of: "bucket", permission: "WRITE" } };
const READ: ActionRule = { owner: "object", acl: { of: "object", permission: "READ" } };
const READ_ACP: ActionRule = { owner: "object", acl: { of: "object", permission: "READ_ACP" } };
const WRITE_ACP: ActionRule = { owner: "object", acl: { of: "object", permission: "WRITE_ACP" } };

/** Those that no operation here needs are there because policies from elsewhere name them. */
export const ACTIONS = {
  "s3:AbortMultipartUpload": FILL,
  "s3:BypassGovernanceRetention": OF_BUCKET,
  "s3:CreateBucket": OF_BUCKET,
  "s3:DeleteBucket": OF_BUCKET,
  "s3:DeleteBucketPolicy": OF_BUCKET,
  "s3:DeleteBucketWebsite": OF_BUCKET,
  "s3:DeleteObject": FILL,
  "s3:DeleteObjectTagging": OF_OBJECT,
  // Versions are kept against those who may write, so writing is not enough to remove them.
  "s3:DeleteObjectVersion": OF_BUCKET,
  "s3:DeleteObjectVersionTagging": OF_OBJECT,
  "s3:GetAccelerateConfiguration": OF_BUCKET,
  "s3:GetAnalyticsConfiguration": OF_BUCKET,
  "s3:GetBucketAcl": { owner: "bucket", acl: { of: "bucket", permission: "READ_ACP" } },
  "s3:GetBucketCORS": OF_BUCKET,
  // Clients ask for it first, and who may list a bucket gets the region with every answer anyway.
  "s3:GetBucketLocation": LIST,
  "s3:GetBucketLogging": OF_BUCKET,
  "s3:GetBucketNotification": OF_BUCKET,
  "s3:GetBucketObjectLockConfiguration": OF_BUCKET,
  "s3:GetBucketOwnershipControls": OF_BUCKET,
  "s3:GetBucketPolicy": OF_BUCKET,
  "s3:GetBucketPolicyStatus": OF_BUCKET,
  "s3:GetBucketPublicAccessBlock": OF_BUCKET,
  "s3:GetBucketRequestPayment": OF_BUCKET,
  "s3:GetBucketTagging": OF_BUCKET,
  "s3:GetBucketVersioning": OF_BUCKET,
  "s3:GetBucketWebsite": OF_BUCKET,
  "s3:GetEncryptionConfiguration": OF_BUCKET,
  "s3:GetIntelligentTieringConfiguration": OF_BUCKET,
  "s3:GetInventoryConfiguration": OF_BUCKET,
  "s3:GetLifecycleConfiguration": OF_BUCKET,
  "s3:GetMetricsConfiguration": OF_BUCKET,
  "s3:GetObject": READ,
  "s3:GetObjectAcl": READ_ACP,
  "s3:GetObjectAttributes": READ,
  "s3:GetObjectLegalHold": OF_BUCKET,
  "s3:GetObjectRetention": OF_BUCKET,
  "s3:GetObjectTagging": OF_OBJECT,
  "s3:GetObjectTorrent": READ,
  "s3:GetObjectVersion": READ,
  "s3:GetObjectVersionAcl": READ_ACP,
  "s3:GetObjectVersionAttributes": READ,
  "s3:GetObjectVersionForReplication": OF_BUCKET,
  "s3:GetObjectVersionTagging": OF_OBJECT,
  "s3:GetObjectVersionTorrent": READ,
  "s3:GetReplicationConfiguration": OF_BUCKET,
  "s3:InitiateReplication": OF_BUCKET,
  "s3:ListBucket": LIST,
  "s3:ListBucketMultipartUploads": LIST,
  "s3:ListBucketVersions": LIST,
  "s3:ListMultipartUploadParts": FILL,
  "s3:ObjectOwnerOverrideToBucketOwner": OF_BUCKET,
  "s3:PutAccelerateConfiguration": OF_BUCKET,
  "s3:PutAnalyticsConfiguration": OF_BUCKET,
  "s3:PutBucketAcl": { owner: "bucket", acl: { of: "bucket", permission: "WRITE_ACP" } },
  "s3:PutBucketCORS": OF_BUCKET,
  "s3:PutBucketLogging": OF_BUCKET,
  "s3:PutBucketNotification": OF_BUCKET,
  "s3:PutBucketObjectLockConfiguration": OF_BUCKET,
  "s3:PutBucketOwnershipControls": OF_BUCKET,
  "s3:PutBucketPolicy": OF_BUCKET,
  "s3:PutBucketPublicAccessBlock": OF_BUCKET,
  "s3:PutBucketRequestPayment": OF_BUCKET,
  "s3:PutBucketTagging": OF_BUCKET,
  "s3:PutBucketVersioning": OF_BUCKET,
  "s3:PutBucketWebsite": OF_BUCKET,
  "s3:PutEncryptionConfiguration": OF_BUCKET,
  "s3:PutIntelligentTieringConfiguration": OF_BUCKET,
  "s3:PutInventoryConfiguration": OF_BUCKET,
  "s3:PutLifecycleConfiguration": OF_BUCKET,
  "s3:PutMetricsConfiguration": OF_BUCKET,
  "s3:PutObject": FILL,
  "s3:PutObjectAcl": WRITE_ACP,
  "s3:PutObjectLegalHold": OF_BUCKET,
  "s3:PutObjectRetention": OF_BUCKET,
  "s3:PutObjectTagging": OF_OBJECT,
  "s3:PutObjectVersionAcl": WRITE_ACP,
  "s3:PutObjectVersionTagging": OF_OBJECT,
  "s3:PutReplicationConfiguration": OF_BUCKET,
  "s3:ReplicateDelete": OF_BUCKET,
  "s3:ReplicateObject": OF_BUCKET,
  "s3:ReplicateTags": OF_BUCKET,
  "s3:RestoreObject": OF_BUCKET,
} as const satisfies Readonly<Record<string, ActionRule>>;

export type S3Action = keyof typeof ACTIONS;

/**
 * Of each operation its action and, where another one counts for a version that the request names, that one. Copies also need
 * GetObject on what they read. DeleteObjects needs DeleteObject for each of its keys.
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
  RestoreObject: ["s3:RestoreObject"],
  SelectObjectContent: ["s3:GetObject"],
  UploadPart: ["s3:PutObject"],
  UploadPartCopy: ["s3:PutObject"],
} as const satisfies Readonly<
  Partial<Record<Operation, readonly [action: S3Action, ofNamedVersion?: S3Action]>>
>;

export type AuthorizedOperation = keyof typeof OPERATION_ACTIONS;

/** Those that are not built, and that no policy speaks of, have none. */
export function hasAction(operation: Operation): operation is AuthorizedOperation {
  return Object.hasOwn(OPERATION_ACTIONS, operation);
}

export function actionOf(operation: AuthorizedOperation, versionId?: string): S3Action {
  const [action, ofNamedVersion = action]: readonly [S3Action, S3Action?] =
    OPERATION_ACTIONS[operation];
  return versionId === undefined ? action : ofNamedVersion;
}
