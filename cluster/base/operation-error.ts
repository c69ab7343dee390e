/** Expected failures of management operations. The CLI and the admin API translate the codes. */
import { isClusterError } from "./error.ts";

export type OperationErrorCode =
  /** The input is invalid. Nothing was changed. */
  | "INVALID"
  /** The input is valid, but the cluster's state does not allow it. Nothing was changed. */
  | "REJECTED"
  /** The operation is irreversible, and the message says what would be lost. Nothing was changed. */
  | "UNCONFIRMED"
  | "NOT_FOUND"
  | "EXISTS"
  /** The ID belonged to a removed user. */
  | "ID_RETIRED"
  /** The volume is attached, locked or incomplete, or the snapshot has clones. */
  | "BUSY"
  | "DENIED"
  /** Too many requests are in progress. Nothing was changed. */
  | "OVERLOADED"
  | "NO_GATEWAY"
  | "READ_ONLY"
  | "FULL"
  /** Stored data is missing or unreadable. */
  | "IO"
  /** A volume's attachment has ended. The request may or may not have taken effect. */
  | "DETACHED"
  /** The operation may or may not have taken effect. */
  | "TIMEOUT"
  | "INTERRUPTED"
  | "FAILED";

/** The message is written for the user. */
export class OperationError extends Error {
  override readonly name = "OperationError";
  readonly code: OperationErrorCode;
  /** A more specific code for API clients, such as that of the controller's rejection. */
  readonly reason: string | undefined;

  constructor(
    code: OperationErrorCode,
    message: string,
    options?: ErrorOptions & { reason?: string },
  ) {
    super(message, options);
    this.code = code;
    this.reason = options?.reason;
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

/** Puts an error's message and its hint on one line. */
export function flattenMessage(message: string): string {
  return message.replaceAll("\n  ", ". ");
}

/** Creates a REJECTED error that also tells the user that nothing was changed. */
export function refusalError(problem: string, hint: string): OperationError {
  return errorWithHint("REJECTED", `${problem}; nothing was changed`, hint);
}

export function usageError(message: string, cause?: unknown): OperationError {
  return new OperationError("INVALID", message, { cause });
}

/** Converts CONFIG_INVALID into a usage error. Other errors are returned unchanged. */
export function toUsageError(error: unknown): unknown {
  if (!isClusterError(error, "CONFIG_INVALID")) return error;
  return new OperationError("INVALID", error.message, { cause: error });
}

export function withUsageErrors<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw toUsageError(error);
  }
}

export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && "syscall" in error;
}
