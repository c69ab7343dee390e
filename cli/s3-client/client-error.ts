/** Failed S3 requests: their messages, exit codes and whether to retry them. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import { sanitize } from "../output/table.ts";
import { truncate } from "../output/text.ts";

const MAX_MESSAGE_LENGTH = 300;
const TRANSIENT_STATUSES = [429, 500, 502, 503, 504];
/** Client errors that mean that the request was delayed or corrupted in transit. */
const TRANSIENT_CODES = ["RequestTimeout", "BadDigest", "XAmzContentSHA256Mismatch"];

const CHECK_KEYS =
  'Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a local cluster, run eval "$(kelp env)" ' +
  "again, or use --dir.";
const HINTS = new Map([
  ["NoSuchBucket", "List your buckets with kelp s3 ls, or create one with kelp s3 mb."],
  ["BucketNotEmpty", "Use --force to delete it with all objects and versions."],
  ["InvalidBucketName", "Use 3 to 63 lowercase letters, digits, hyphens and dots."],
  ["InvalidLocationConstraint", "Pass the server's region with --region."],
  ["InvalidAccessKeyId", CHECK_KEYS],
  ["SignatureDoesNotMatch", CHECK_KEYS],
  ["RequestTimeTooSkewed", "Check the clocks of this machine and the server."],
  ["PreconditionFailed", "The object was replaced during the transfer. Try again."],
  [
    "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
    "Pass the CA's certificate with --ca-bundle; see kelp auth ca.",
  ],
  ["ECONNREFUSED", "Check that the gateway is running. For a local cluster, run kelp up."],
]);

export const LOCK_HINT =
  "--bypass-governance overrides governance mode, and kelp s3 hold --off releases a legal hold. " +
  "Compliance mode cannot be overridden.";

/** S3 has no error code for a locked version, but Kelp and Amazon both name the cause. */
export function isLockError(code: string, message: string): boolean {
  return code === "AccessDenied" && message.includes("object lock");
}

interface Failure {
  /** The object, bucket or server that the message names. */
  readonly subject: string;
  readonly message: string;
  /** An S3 error code or a Node error code. May be empty. */
  readonly code: string;
  /** Undefined if no response arrived. */
  readonly status?: number;
  readonly cause?: unknown;
}

export class S3ClientError extends OperationError {
  readonly s3Code: string;
  readonly status: number | undefined;
  readonly isTransient: boolean;
  readonly isLocked: boolean;

  constructor({ subject, message, code, status, cause }: Failure) {
    const detail = message.includes(code) ? message : `${message.replace(/\.$/, "")} (${code})`;
    const isLocked = isLockError(code, message);
    const advice = isLocked ? LOCK_HINT : HINTS.get(code);
    const hint = advice === undefined ? "" : `\n  ${advice}`;
    const isUnavailable = status === undefined || TRANSIENT_STATUSES.includes(status);
    super(
      isUnavailable ? "TIMEOUT" : "REJECTED",
      `${subject}: ${sanitize(truncate(detail, MAX_MESSAGE_LENGTH))}${hint}`,
      { cause },
    );
    this.s3Code = code;
    this.status = status;
    this.isLocked = isLocked;
    this.isTransient = isUnavailable || TRANSIENT_CODES.includes(code);
  }
}

/** Resolves with undefined if the request fails with one of the statuses. */
export async function ignoreStatus<T>(
  request: Promise<T>,
  ...statuses: readonly number[]
): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof S3ClientError && statuses.includes(error.status ?? 0)) return undefined;
    throw error;
  }
}
