/** Maps the errors of all layers to the admin API's error response. */

import { isClusterError } from "../../cluster/base/error.ts";
import { isOperationError, type OperationErrorCode } from "../../cluster/base/operation-error.ts";
import { FORCE_ADVICE } from "../../cluster/message/command.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { toS3Error } from "../../gateway/s3/error-mapping.ts";
import { toServiceError } from "../../gateway/store/operation.ts";
import type { Failure } from "../view/schemas.ts";

/** The HTTP status of each error, and its code in the response if that differs. */
const RESPONSES: Readonly<Record<OperationErrorCode, readonly [status: number, code?: string]>> = {
  INVALID: [400],
  DENIED: [403, "AccessDenied"],
  NOT_FOUND: [404],
  REJECTED: [409, "Rejected"],
  UNCONFIRMED: [409],
  EXISTS: [409],
  ID_RETIRED: [409],
  BUSY: [409],
  READ_ONLY: [409],
  FULL: [409],
  OVERLOADED: [429, "SlowDown"],
  NO_GATEWAY: [503, "NoGateway"],
  IO: [503],
  DETACHED: [503],
  TIMEOUT: [503],
  INTERRUPTED: [503],
  FAILED: [503],
};

/**
 * An error's `reason`, if it has one, becomes the code in the response. An unexpected error becomes
 * a 500 that hides its message, so the caller should log it.
 */
export function toErrorResponse(
  error: Error & { readonly statusCode?: number | undefined },
): Failure & { readonly status: number } {
  const { message, statusCode: status = 500 } = error;
  if (isOperationError(error)) {
    const [status, code = error.code] = RESPONSES[error.code];
    return { status, code: error.reason ?? code, message: message.replace(FORCE_ADVICE, "") };
  }
  if (isClusterError(error, "CONFIG_INVALID")) return { status: 400, code: "INVALID", message };
  if (isClusterError(error)) return { status: 503, code: error.code, message: error.explain() };
  if (isZooKeeperError(error)) return { status: 503, code: error.code, message };
  // The empty string stands for the object key, which is unknown here.
  const s3Error = toS3Error(toServiceError(error, ""));
  if (s3Error !== undefined) {
    const { code, details } = s3Error;
    return { status: s3Error.status, code, message: s3Error.message, details };
  }
  // Fastify and its plugins set these statuses.
  if (status < 500)
    return { status, code: status === 403 ? "AccessDenied" : "BadRequest", message };
  if (status === 503) {
    const timeout = "The cluster did not respond in time. The request may still take effect.";
    return { status, code: "TIMEOUT", message: timeout };
  }
  return { status, code: "InternalError", message: "Internal error. See the daemon's log." };
}
