/** Maps the errors of all layers to the admin API's error response. */
import { isVolumeError, type VolumeErrorCode } from "../../block/volume/errors.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { FileSystemError } from "../../fs/catalog/environment.ts";
import { toS3Error } from "../../gateway/s3/s3-error.ts";
import { KeyStoreError } from "../../gateway/store/key-store.ts";
import { toServiceError } from "../../gateway/store/operation.ts";
import { UserError, type UserErrorCode } from "../../gateway/users/user.ts";
import type { Failure } from "../view/schemas.ts";

export class ApiError extends Error {
  override readonly name = "ApiError";
  readonly statusCode: number;
  readonly code: string;

  constructor(statusCode: number, code: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.statusCode = statusCode;
    this.code = code;
  }
}

export function invalidRequest(message: string, cause?: unknown): ApiError {
  return new ApiError(400, "INVALID", message, { cause });
}

const USER_STATUS: Readonly<Record<UserErrorCode, number>> = {
  INVALID: 400,
  NOT_FOUND: 404,
  TAKEN: 409,
  ID_RETIRED: 409,
  UNREADABLE: 500,
};

const KEY_STATUS = { INVALID: 400, NOT_FOUND: 404, EXISTS: 409 } as const;

const SERVICE_STATUS: Readonly<Record<VolumeErrorCode, number>> = {
  INVALID: 400,
  NOT_FOUND: 404,
  EXISTS: 409,
  BUSY: 409,
  READ_ONLY: 409,
  FULL: 409,
  IO: 503,
  DETACHED: 503,
};

export function toErrorResponse(
  error: Error & { readonly statusCode?: number | undefined },
): Failure & { readonly status: number } {
  const { message, statusCode: status = 500 } = error;
  if (error instanceof ApiError) return { status, code: error.code, message };
  if (error instanceof UserError) {
    return { status: USER_STATUS[error.code], code: error.code, message };
  }
  if (error instanceof KeyStoreError) {
    return { status: KEY_STATUS[error.code], code: error.code, message };
  }
  if (isVolumeError(error) || error instanceof FileSystemError)
    return { status: SERVICE_STATUS[error.code], code: error.code, message };
  if (isClusterError(error, "CONFIG_INVALID")) return { status: 400, code: "INVALID", message };
  if (isClusterError(error)) return { status: 503, code: error.code, message: error.explain() };
  if (isZooKeeperError(error)) return { status: 503, code: error.code, message };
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
