/** Expected failures of management operations. The CLI and the admin API translate the codes. */
import { isClusterError } from "./error.ts";

export type OperationErrorCode =
  /** The input is invalid. Nothing was changed. */
  | "INVALID"
  /** The input is valid, but the cluster's state does not allow it. Nothing was changed. */
  | "REJECTED"
  /** The operation may or may not have taken effect. */
  | "TIMEOUT"
  | "INTERRUPTED"
  | "FAILED";

/** The message is written for the user. */
export class OperationError extends Error {
  override readonly name = "OperationError";
  readonly code: OperationErrorCode;

  constructor(code: OperationErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

export function isOperationError(
  error: unknown,
  code?: OperationErrorCode,
): error is OperationError {
  return error instanceof OperationError && (code === undefined || error.code === code);
}

/** Creates an error whose message is followed by an indented line of advice. */
export function errorWithHint(
  code: OperationErrorCode,
  problem: string,
  hint: string,
  cause?: Error,
) {
  return new OperationError(code, `${problem}\n  ${hint}`, cause && { cause });
}

export function usageError(message: string): OperationError {
  return new OperationError("INVALID", message);
}

/** Converts CONFIG_INVALID into a usage error. Other errors are returned unchanged. */
export function toUsageError(error: unknown): unknown {
  if (!isClusterError(error, "CONFIG_INVALID")) return error;
  return new OperationError("INVALID", error.message, { cause: error });
}

export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && "syscall" in error;
}
