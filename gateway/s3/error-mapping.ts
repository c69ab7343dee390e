/** Translates protocol-neutral errors into S3 errors. http/respond.ts writes the response. */
import { S3Error, type S3ErrorCode } from "../../client/s3/protocol/s3-error.ts";
import { type ClusterErrorCode, isClusterError } from "../../cluster/base/error.ts";
import { ServiceError, type ServiceErrorCode } from "../service-error.ts";

/** `keepsMessage` is set where the service's message is more useful than the default. */
const SERVICE_ERRORS: Record<ServiceErrorCode, { code: S3ErrorCode; keepsMessage?: true }> = {
  BUCKET_NOT_FOUND: { code: "NoSuchBucket" },
  BUCKET_EXISTS: { code: "BucketAlreadyExists" },
  BUCKET_ALREADY_OWNED: { code: "BucketAlreadyOwnedByYou" },
  BUCKET_NOT_EMPTY: { code: "BucketNotEmpty" },
  BUCKET_BUSY: { code: "OperationAborted" },
  TOO_MANY_BUCKETS: { code: "TooManyBuckets" },
  SETTING_TOO_LARGE: { code: "MaxMessageLengthExceeded", keepsMessage: true },
  KEY_NOT_FOUND: { code: "NoSuchKey" },
  UPLOAD_NOT_FOUND: { code: "NoSuchUpload" },
  PART_NOT_FOUND: { code: "InvalidPart" },
  INTENT_EXPIRED: { code: "RequestTimeout" },
  PRECONDITION_FAILED: { code: "PreconditionFailed" },
  DUPLICATE_WRITE: { code: "PreconditionFailed" },
  CONFLICT: { code: "OperationAborted", keepsMessage: true },
  QUOTA_EXCEEDED: { code: "QuotaExceeded", keepsMessage: true },
  OBJECT_LOCKED: { code: "AccessDenied", keepsMessage: true },
  LOCK_NEEDS_VERSIONING: { code: "InvalidBucketState", keepsMessage: true },
  COPY_REJECTED: { code: "InvalidRequest", keepsMessage: true },
  RETENTION_TOO_LONG: { code: "InvalidRetentionPeriod", keepsMessage: true },
  MANIFEST_NOT_LOCKABLE: { code: "InvalidBucketState", keepsMessage: true },
  REPLICA_READ_ONLY: { code: "AccessDenied", keepsMessage: true },
  INVALID_REPLICATION_STATE: { code: "InvalidBucketState", keepsMessage: true },
  REPLICATION_REFUSED: { code: "ReplicationRefused", keepsMessage: true },
  STALE_REPLICA_STREAM: { code: "StaleReplicaStream", keepsMessage: true },
  UNKNOWN_STORAGE_CLASS: { code: "InvalidStorageClass", keepsMessage: true },
  MASTER_KEY_NOT_FOUND: { code: "KMS.NotFoundException", keepsMessage: true },
  MASTER_KEY_DISABLED: { code: "KMS.DisabledException", keepsMessage: true },
  CUSTOMER_KEY_INVALID: { code: "InvalidRequest", keepsMessage: true },
  ENCRYPTION_BLOCKED: { code: "AccessDenied", keepsMessage: true },
  UPLOAD_NOT_ENCRYPTED: { code: "InvalidRequest", keepsMessage: true },
  WRITE_NOT_ENCRYPTED: { code: "ServiceUnavailable", keepsMessage: true },
  DECRYPTION_FAILED: { code: "InternalError", keepsMessage: true },
  CLOCK_SKEW: { code: "ServiceUnavailable", keepsMessage: true },
  CLUSTER_FULL: { code: "ServiceUnavailable", keepsMessage: true },
  INDEX_BUSY: { code: "SlowDown" },
  BACKLOG_FULL: { code: "SlowDown", keepsMessage: true },
  THROTTLED: { code: "SlowDown", keepsMessage: true },
  DATA_DAMAGED: { code: "InternalError", keepsMessage: true },
  USER_CACHE_STALE: { code: "ServiceUnavailable", keepsMessage: true },
};

/** Returns the S3 form of an S3Error or ServiceError, and undefined for any other error. */
export function toS3Error(error: unknown): S3Error | undefined {
  if (error instanceof S3Error) return error;
  if (!(error instanceof ServiceError)) return undefined;
  const { code, keepsMessage } = SERVICE_ERRORS[error.code];
  const { message, bucket, key } = error;
  const details = {
    ...(bucket !== undefined && { BucketName: bucket }),
    ...(key !== undefined && { Key: key }),
  };
  return new S3Error(code, keepsMessage ? message : undefined, { cause: error, details });
}

const OUTAGE_MESSAGES: Partial<Record<ClusterErrorCode, string>> = {
  PG_READ_ONLY: "Too many OSDs are down to store data safely. An operator can run kelp health.",
  UNAVAILABLE: "Too many OSDs are down to read this object. An operator can run kelp health.",
};

/** Returns the error to report for a cause that `toS3Error` does not know. */
export function unexpectedError(cause: unknown): S3Error {
  const outage = isClusterError(cause) && OUTAGE_MESSAGES[cause.code];
  if (outage) return new S3Error("ServiceUnavailable", outage, { cause });
  const isBusy =
    isClusterError(cause) && ["TIMEOUT", "OVERLOADED", "INTERRUPTED"].includes(cause.code);
  return new S3Error(isBusy ? "SlowDown" : "InternalError", undefined, { cause });
}
