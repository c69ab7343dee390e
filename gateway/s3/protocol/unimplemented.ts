/**
 * Responses for S3 features that are not implemented.
 *
 * Tools such as Terraform read every bucket configuration, so reads return what AWS returns for a
 * feature that is not configured. Writes that would enable such a feature are rejected.
 */

import { S3Error, type S3ErrorCode } from "../../../client/s3/protocol/s3-error.ts";
import type { XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import type { Query } from "./request.ts";
import type { Operation } from "./route.ts";

type FixedError = readonly [code: S3ErrorCode, message?: string];

const NOT_IMPLEMENTED: FixedError = ["NotImplemented", "This operation is not implemented."];

const ERRORS: Partial<Record<Operation, FixedError>> = {
  AppendObject: NOT_IMPLEMENTED,
  CreateBucketMetadataConfiguration: NOT_IMPLEMENTED,
  CreateBucketMetadataTableConfiguration: NOT_IMPLEMENTED,
  DeleteBucketMetadataConfiguration: NOT_IMPLEMENTED,
  DeleteBucketMetadataTableConfiguration: NOT_IMPLEMENTED,
  GetBucketMetadataConfiguration: NOT_IMPLEMENTED,
  GetBucketMetadataTableConfiguration: NOT_IMPLEMENTED,
  GetObjectTorrent: ["NoSuchKey", "The specified key does not have a torrent."],
  PostBucketLogging: NOT_IMPLEMENTED,
  PutBucketAbac: NOT_IMPLEMENTED,
  PutBucketAccelerateConfiguration: NOT_IMPLEMENTED,
  PutBucketAnalyticsConfiguration: NOT_IMPLEMENTED,
  PutBucketIntelligentTieringConfiguration: NOT_IMPLEMENTED,
  PutBucketInventoryConfiguration: NOT_IMPLEMENTED,
  PutBucketLogging: NOT_IMPLEMENTED,
  PutBucketMetricsConfiguration: NOT_IMPLEMENTED,
  PutBucketRequestPayment: NOT_IMPLEMENTED,
  RenameObject: NOT_IMPLEMENTED,
  RestoreObject: [
    "InvalidObjectState",
    "Restore is not allowed for the object's current storage class",
  ],
  SelectObjectContent: NOT_IMPLEMENTED,
  UpdateObjectEncryption: NOT_IMPLEMENTED,
};

const DOCUMENTS: Partial<Record<Operation, XmlNode>> = {
  GetBucketAbac: ["AbacStatus", [["Status", "Disabled"]]],
  GetBucketAccelerateConfiguration: ["AccelerateConfiguration", []],
  GetBucketLogging: ["BucketLoggingStatus", []],
  GetBucketRequestPayment: ["RequestPaymentConfiguration", [["Payer", "BucketOwner"]]],
};

/** These operations get one configuration if the query has an `id`, and list them all otherwise. */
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

/**
 * Returns undefined if the operation is implemented. The caller must already have checked that the
 * bucket exists and that the request is authorized.
 */
export function stubResponse(operation: Operation, query: Query): XmlNode | undefined {
  const error = ERRORS[operation];
  if (error !== undefined) throw new S3Error(...error);
  const list = LISTS[operation];
  if (DELETIONS_BY_ID.includes(operation) || (list !== undefined && query.get("id"))) {
    throw new S3Error("NoSuchConfiguration");
  }
  return list === undefined ? DOCUMENTS[operation] : emptyList(list);
}

function emptyList(root: string): XmlNode {
  return [root, [["IsTruncated", "false"]]];
}
