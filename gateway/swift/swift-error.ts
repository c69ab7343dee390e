/** Swift's errors, which are an HTTP status and a line of text. */

import { RequestError } from "../../cluster/base/error.ts";
import { toS3Error, unexpectedError } from "../s3/error-mapping.ts";
import { toServiceError } from "../store/operation.ts";
import { AllowanceError } from "../store/quotas.ts";

interface SwiftErrorOptions extends ErrorOptions {
  readonly headers?: Readonly<Record<string, string>>;
}

export class SwiftError extends RequestError {
  override readonly name = "SwiftError";
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;

  constructor(status: number, message: string, options: SwiftErrorOptions = {}) {
    super(message, options);
    this.status = status;
    this.headers = options.headers ?? {};
  }

  get isClientError(): boolean {
    return this.status < 500;
  }
}

/** The status is 400 and not 501, because Swift clients retry every 5xx response. */
export function unsupported(subject: string): SwiftError {
  return new SwiftError(400, `${subject} is not supported.`);
}

export function unauthorized(message = "The request needs a valid X-Auth-Token."): SwiftError {
  return new SwiftError(401, message, { headers: { "www-authenticate": 'Swift realm="Kelp"' } });
}

/** The S3 error codes for which Swift has another status or message. */
const TRANSLATIONS: Readonly<Record<string, readonly [status: number, message?: string]>> = {
  BucketAlreadyExists: [409, "Another account has a container with this name."],
  BucketNotEmpty: [
    409,
    "There was a conflict when trying to complete your request. The container is not empty.",
  ],
  EntityTooLarge: [413],
  MaxMessageLengthExceeded: [413],
  NoSuchBucket: [404, "The container does not exist."],
  NoSuchKey: [404, "The object does not exist."],
  QuotaExceeded: [413, "Upload exceeds quota."],
  RequestTimeout: [408],
  TooManyBuckets: [403, "The account has reached its maximum number of containers."],
};

/** Converts any error, including those of the code that Swift shares with S3. */
export function toSwiftError(cause: unknown): SwiftError {
  if (cause instanceof SwiftError) return cause;
  if (cause instanceof AllowanceError) return new SwiftError(413, cause.message, { cause });
  const error = toS3Error(toServiceError(cause, "")) ?? unexpectedError(cause);
  const [status, message = error.message] = TRANSLATIONS[error.code] ?? [error.status];
  return new SwiftError(status, message, { cause, headers: error.headers });
}

/** For `Promise.catch`: turns a missing container or object into undefined. */
export function ignoreMissing(error: unknown): undefined {
  if (toSwiftError(error).status !== 404) throw error;
  return undefined;
}
