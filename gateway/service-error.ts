/**
 * Protocol-neutral errors of the object service, the store and the user cache. Each front end maps
 * them to its own status codes; for S3, see s3/error-mapping.ts.
 */
import { RequestError } from "../cluster/base/error.ts";

/** Each code's class of error: "client" corresponds to HTTP 4xx and "server" to 5xx. */
const SERVICE_ERRORS = {
  BUCKET_NOT_FOUND: "client",
  /** Another user owns a bucket with this name. */
  BUCKET_EXISTS: "client",
  BUCKET_ALREADY_OWNED: "client",
  BUCKET_NOT_EMPTY: "client",
  /** The bucket is being deleted, or a shard split prevents its deletion. */
  BUCKET_BUSY: "client",
  TOO_MANY_BUCKETS: "client",
  SETTING_TOO_LARGE: "client",
  KEY_NOT_FOUND: "client",
  UPLOAD_NOT_FOUND: "client",
  PART_NOT_FOUND: "client",
  /** The upload stalled for so long that garbage collection reclaimed its uncommitted data. */
  INTENT_EXPIRED: "client",
  PRECONDITION_FAILED: "client",
  /** Another attempt of the same conditional request wrote the current version. */
  DUPLICATE_WRITE: "client",
  /** A mutation was not applied because the state it was checked against has changed. */
  CONFLICT: "client",
  QUOTA_EXCEEDED: "client",
  OBJECT_LOCKED: "client",
  LOCK_NEEDS_VERSIONING: "client",
  RETENTION_TOO_LONG: "client",
  MANIFEST_NOT_LOCKABLE: "client",
  /** A version from another server is invalid, or conflicts with one that the bucket has. */
  COPY_REJECTED: "client",
  REPLICA_READ_ONLY: "client",
  /** The bucket's versioning or role does not allow this change to its replication, or vice versa. */
  INVALID_REPLICATION_STATE: "client",
  REPLICATION_REFUSED: "client",
  STALE_REPLICA_STREAM: "client",
  UNKNOWN_STORAGE_CLASS: "client",
  MASTER_KEY_NOT_FOUND: "client",
  MASTER_KEY_DISABLED: "client",
  /** The SSE-C key is wrong or missing, or the object has none. */
  CUSTOMER_KEY_INVALID: "client",
  /** The bucket blocks SSE-C. */
  ENCRYPTION_BLOCKED: "client",
  /** The multipart upload began before the bucket had default encryption. */
  UPLOAD_NOT_ENCRYPTED: "client",
  /** Default encryption was enabled while the body was being stored. A retry succeeds. */
  WRITE_NOT_ENCRYPTED: "server",
  DECRYPTION_FAILED: "server",
  /** The write would get a retention or expiry date from a clock that may be wrong. */
  CLOCK_SKEW: "server",
  CLUSTER_FULL: "server",
  /** The index shard of a key stayed busy for too long. */
  INDEX_BUSY: "server",
  /** The write would notify a webhook that has too many undelivered events. */
  BACKLOG_FULL: "server",
  /** The requester has exceeded its rate limit, or its share of the gateway. */
  THROTTLED: "client",
  /** An object that must exist is missing or truncated. */
  DATA_DAMAGED: "server",
  USER_CACHE_STALE: "server",
} as const;
export type ServiceErrorCode = keyof typeof SERVICE_ERRORS;

export interface ServiceErrorOptions extends ErrorOptions {
  /** The name of the missing bucket. */
  readonly bucket?: string;
  /** The missing key. */
  readonly key?: string;
}

export class ServiceError extends RequestError {
  override readonly name = "ServiceError";
  readonly code: ServiceErrorCode;
  readonly bucket: string | undefined;
  readonly key: string | undefined;

  constructor(code: ServiceErrorCode, message: string, options: ServiceErrorOptions = {}) {
    super(message, options);
    this.code = code;
    this.bucket = options.bucket;
    this.key = options.key;
  }

  get isClientError(): boolean {
    return SERVICE_ERRORS[this.code] === "client";
  }
}

export function isServiceError(error: unknown, code: ServiceErrorCode): error is ServiceError {
  return error instanceof ServiceError && error.code === code;
}

export const MAX_COMMIT_ATTEMPTS = 16;

/** Optimistic concurrency: `attempt` must read and check its preconditions again on each call. */
export async function retryOnConflict<T>(attempt: () => Promise<T>): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      return await attempt();
    } catch (error) {
      if (!isServiceError(error, "CONFLICT") || count === MAX_COMMIT_ATTEMPTS) throw error;
    }
  }
}
