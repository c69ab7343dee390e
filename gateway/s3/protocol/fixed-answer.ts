/**
 * What is not built, and what a bucket never has because of that. Tools such as Terraform and file browsers ask for all of it and
 * expect to hear "not configured" in the words of AWS. Setting any of it is refused: nobody shall believe that it works.
 */

import type { XmlNode } from "../xml/xml-writer.ts";
import type { Operation } from "./operation.ts";
import { S3Error, type S3ErrorCode } from "./s3-error.ts";
import type { Query } from "./uri.ts";

type Refusal = readonly [code: S3ErrorCode, message?: string];

const WITHOUT_LOCK: Refusal = ["InvalidRequest", "Bucket is missing Object Lock Configuration"];
const NOT_BUILT: Refusal = ["NotImplemented", "This gateway does not have the operation."];

const REFUSALS: Partial<Record<Operation, Refusal>> = {
  AppendObject: NOT_BUILT,
  CreateBucketMetadataConfiguration: NOT_BUILT,
  CreateBucketMetadataTableConfiguration: NOT_BUILT,
  DeleteBucketMetadataConfiguration: NOT_BUILT,
  DeleteBucketMetadataTableConfiguration: NOT_BUILT,
  GetBucketEncryption: ["ServerSideEncryptionConfigurationNotFoundError"],
  GetBucketMetadataConfiguration: NOT_BUILT,
  GetBucketMetadataTableConfiguration: NOT_BUILT,
  GetBucketReplication: ["ReplicationConfigurationNotFoundError"],
  GetBucketWebsite: ["NoSuchWebsiteConfiguration"],
  GetObjectLegalHold: WITHOUT_LOCK,
  GetObjectLockConfiguration: ["ObjectLockConfigurationNotFoundError"],
  GetObjectRetention: WITHOUT_LOCK,
  GetObjectTorrent: ["NoSuchKey", "The object has no torrent."],
  PostBucketLogging: NOT_BUILT,
  PutBucketAbac: NOT_BUILT,
  PutBucketAccelerateConfiguration: NOT_BUILT,
  PutBucketAnalyticsConfiguration: NOT_BUILT,
  PutBucketEncryption: NOT_BUILT,
  PutBucketIntelligentTieringConfiguration: NOT_BUILT,
  PutBucketInventoryConfiguration: NOT_BUILT,
  PutBucketLogging: NOT_BUILT,
  PutBucketMetricsConfiguration: NOT_BUILT,
  PutBucketNotificationConfiguration: NOT_BUILT,
  PutBucketReplication: NOT_BUILT,
  PutBucketRequestPayment: NOT_BUILT,
  PutBucketWebsite: NOT_BUILT,
  PutObjectLegalHold: WITHOUT_LOCK,
  PutObjectLockConfiguration: [
    "InvalidBucketState",
    "Object Lock configuration cannot be enabled on existing buckets",
  ],
  PutObjectRetention: WITHOUT_LOCK,
  RenameObject: NOT_BUILT,
  RestoreObject: [
    "InvalidObjectState",
    "Restore is not allowed for the object's current storage class",
  ],
  SelectObjectContent: NOT_BUILT,
  UpdateObjectEncryption: NOT_BUILT,
};

const DOCUMENTS: Partial<Record<Operation, XmlNode>> = {
  GetBucketAbac: ["AbacStatus", [["Status", "Disabled"]]],
  GetBucketAccelerateConfiguration: ["AccelerateConfiguration", []],
  GetBucketLogging: ["BucketLoggingStatus", []],
  GetBucketNotificationConfiguration: ["NotificationConfiguration", []],
  GetBucketRequestPayment: ["RequestPaymentConfiguration", [["Payer", "BucketOwner"]]],
};

/** One operation answers for a configuration if the query has its id, and for the list of them if not. */
const LISTS: Partial<Record<Operation, string>> = {
  GetBucketAnalyticsConfiguration: "ListBucketAnalyticsConfigurationsResult",
  GetBucketIntelligentTieringConfiguration: "ListIntelligentTieringConfigurationsResult",
  GetBucketInventoryConfiguration: "ListInventoryConfigurationsResult",
  GetBucketMetricsConfiguration: "ListMetricsConfigurationsResult",
};

const DELETIONS_BY_ID: readonly Operation[] = [
  "DeleteBucketAnalyticsConfiguration",
  "DeleteBucketIntelligentTieringConfiguration",
  "DeleteBucketInventoryConfiguration",
  "DeleteBucketMetricsConfiguration",
];

/** S3 says that it is gone, not that it never was there. */
const DELETIONS: readonly Operation[] = [
  "DeleteBucketEncryption",
  "DeleteBucketReplication",
  "DeleteBucketWebsite",
];

export type FixedAnswer =
  | { readonly status: 200; readonly document: XmlNode }
  | { readonly status: 204 };

/**
 * Undefined for operations that are built. Whoever asks has found the bucket and checked the permission before: also this answer is
 * not for everybody.
 */
export function fixedAnswer(operation: Operation, query: Query): FixedAnswer | undefined {
  const refusal = REFUSALS[operation];
  if (refusal !== undefined) throw new S3Error(...refusal);
  if (DELETIONS.includes(operation)) return { status: 204 };
  const list = LISTS[operation];
  if (DELETIONS_BY_ID.includes(operation) || (list !== undefined && query.get("id"))) {
    throw new S3Error("NoSuchConfiguration");
  }
  const document = list === undefined ? DOCUMENTS[operation] : emptyList(list);
  return document === undefined ? undefined : { status: 200, document };
}

function emptyList(root: string): XmlNode {
  return [root, [["IsTruncated", "false"]]];
}
