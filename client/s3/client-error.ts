/** Failed S3 requests: their messages and whether to retry them. */

import { sanitize, truncate } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";

const MAX_MESSAGE_LENGTH = 300;
const TRANSIENT_STATUSES = [429, 500, 502, 503, 504];
/** Client errors that mean that the request was delayed or corrupted in transit. */
const TRANSIENT_CODES = ["RequestTimeout", "BadDigest", "XAmzContentSHA256Mismatch"];

/** Advice to append to messages, by S3 or Node error code, "ObjectLocked" or "TooManyParts". */
export type Hints = ReadonlyMap<string, string>;

export function formatHint(hints: Hints, code: string): string {
  return hints.has(code) ? `\n  ${hints.get(code)}` : "";
}

/** S3 has no error code for a locked version, but Kelp, Amazon and MinIO name the cause. */
export function isLockError(code: string, message: string): boolean {
  if (code === "InvalidRequest") return message.includes("WORM protected");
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
  /** The message without its subject. */
  readonly problem: string;
  readonly s3Code: string;
  readonly status: number | undefined;
  readonly isTransient: boolean;
  readonly isLocked: boolean;

  constructor({ subject, message, code, status, cause }: Failure, hints: Hints) {
    const detail = message.includes(code) ? message : `${message.replace(/\.$/, "")} (${code})`;
    const isLocked = isLockError(code, message);
    const hint = formatHint(hints, isLocked ? "ObjectLocked" : code);
    const isUnavailable = status === undefined || TRANSIENT_STATUSES.includes(status);
    const problem = sanitize(truncate(detail, MAX_MESSAGE_LENGTH)) + hint;
    super(isUnavailable ? "TIMEOUT" : "REJECTED", `${subject}: ${problem}`, { cause });
    this.problem = problem;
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
