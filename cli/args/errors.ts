/** Exit codes, and the messages that failed commands print. Only bugs get a stack trace. */
import { constants } from "node:os";
import { CommanderError, InvalidArgumentError } from "@commander-js/extra-typings";
import {
  ClusterError,
  EXIT_BUG,
  EXIT_FAILED,
  isClusterError,
  messageOf,
} from "../../cluster/base/error.ts";
import {
  isOperationError,
  isSystemError,
  type OperationErrorCode,
} from "../../cluster/base/operation-error.ts";
import { mapStackTrace } from "../../cluster/runtime/installation.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { ServiceError } from "../../gateway/service-error.ts";
import { wrapHanging } from "../output/text.ts";

/** Exit codes of `kelp`. Scripts depend on them, so never change the meaning of a code. */
export const EXIT_CODE = {
  ok: 0,
  failure: EXIT_FAILED,
  usage: 2,
  /** The cluster understood the request and rejected it. */
  rejected: 3,
  /** EX_UNAVAILABLE in sysexits.h. */
  unavailable: 69,
  bug: EXIT_BUG,
  /** EX_TEMPFAIL in sysexits.h. */
  noResponse: 75,
  /** 128 + SIGINT, as a shell reports for a command killed by Ctrl-C. */
  interrupted: 130,
} as const;

export type ExitCode = (typeof EXIT_CODE)[keyof typeof EXIT_CODE];

export const EXIT_CODE_HELP = `Exit codes:
  ${EXIT_CODE.ok}    success
  ${EXIT_CODE.failure}    failure
  ${EXIT_CODE.usage}    invalid usage; nothing was changed
  ${EXIT_CODE.rejected}    the cluster rejected the request, or its next step
  ${EXIT_CODE.unavailable}   not available in this version
  ${EXIT_CODE.bug}   internal error; please report it
  ${EXIT_CODE.noResponse}   no response from the cluster; try again later
  ${EXIT_CODE.interrupted}  interrupted`;

const OPERATION_EXIT_CODES: Readonly<Record<OperationErrorCode, ExitCode>> = {
  INVALID: EXIT_CODE.usage,
  REJECTED: EXIT_CODE.rejected,
  UNCONFIRMED: EXIT_CODE.rejected,
  TIMEOUT: EXIT_CODE.noResponse,
  INTERRUPTED: EXIT_CODE.interrupted,
  FAILED: EXIT_CODE.failure,
  NOT_FOUND: EXIT_CODE.rejected,
  EXISTS: EXIT_CODE.rejected,
  ID_RETIRED: EXIT_CODE.rejected,
  BUSY: EXIT_CODE.rejected,
  DENIED: EXIT_CODE.rejected,
  OVERLOADED: EXIT_CODE.rejected,
  NO_GATEWAY: EXIT_CODE.rejected,
  READ_ONLY: EXIT_CODE.failure,
  FULL: EXIT_CODE.failure,
  IO: EXIT_CODE.failure,
  DETACHED: EXIT_CODE.failure,
};

/** Returns the error code for the exit code of another `kelp` process. */
export function errorCodeOfExit(exitCode: number | null): OperationErrorCode {
  const codes = Object.keys(OPERATION_EXIT_CODES) as OperationErrorCode[];
  return codes.find((code) => OPERATION_EXIT_CODES[code] === exitCode) ?? "FAILED";
}

export interface Failure {
  /** Newline-terminated, or empty. */
  readonly text: string;
  readonly exitCode: ExitCode;
}

/** Line width when stderr is not a terminal, or reports a width of 0 as a serial console does. */
const DEFAULT_COLUMNS = 80;

/** Linux reports file system corruption with this code, which Node has no name for. */
const EUCLEAN = 117;
const { EIO, EROFS, ENXIO, ENODEV, EBADMSG } = constants.errno;
const DISK_ERRORS = [EIO, EROFS, ENXIO, ENODEV, EBADMSG, EUCLEAN].map((errno) => -errno);

export function describeFailure(error: unknown, columns?: number): Failure {
  const format = (lines: readonly string[]): string =>
    lines.map((line) => `${wrapHanging(line, columns || DEFAULT_COLUMNS)}\n`).join("");
  // Thrown by an action, so commander has not printed it.
  if (error instanceof InvalidArgumentError) {
    return { text: format(prefixedLines(error.message)), exitCode: EXIT_CODE.usage };
  }
  // Commander has already printed the help, the version or the usage error.
  if (error instanceof CommanderError) {
    return { text: "", exitCode: error.exitCode === 0 ? EXIT_CODE.ok : EXIT_CODE.usage };
  }
  if (isOperationError(error)) {
    const hint = error.code === "UNCONFIRMED" ? ["  Add --yes to proceed."] : [];
    return {
      text: format([...prefixedLines(error.message), ...hint]),
      exitCode: OPERATION_EXIT_CODES[error.code],
    };
  }
  // The generic explanation of CONFIG_INVALID is about settings and would mislead here.
  if (isClusterError(error, "CONFIG_INVALID") && isZooKeeperError(error.cause, "NOAUTH")) {
    const text = format(prefixedLines(`wrong cluster key: ${error.message}`));
    return { text, exitCode: EXIT_CODE.failure };
  }
  if (isClusterError(error)) {
    return {
      text: format([...prefixedLines(error.explain()), ...formatCauses(error)]),
      exitCode: isClusterError(error, "INTERRUPTED") ? EXIT_CODE.interrupted : EXIT_CODE.failure,
    };
  }
  if (isSystemError(error) && DISK_ERRORS.includes(error.errno ?? 0)) {
    return describeFailure(new ClusterError("STORE_FAILED", error.message), columns);
  }
  if (isZooKeeperError(error) || error instanceof ServiceError) {
    return { text: format(prefixedLines(error.message)), exitCode: EXIT_CODE.failure };
  }
  return { text: formatBugReport(error), exitCode: EXIT_CODE.bug };
}

function prefixedLines(message: string): string[] {
  return `kelp: ${message}`.split("\n");
}

/** Maximum causes printed, which bounds the output for long or circular chains. */
const MAX_CAUSES = 5;

/** Formats the cause chain, skipping causes already quoted in an earlier message. */
function formatCauses(error: Error): string[] {
  const lines: string[] = [];
  let printed = error.message;
  let { cause } = error;
  for (let count = 0; cause !== undefined && count < MAX_CAUSES; count++) {
    const message = messageOf(cause);
    if (!printed.includes(message)) lines.push(`  because: ${message}`);
    printed = `${printed}\n${message}`;
    cause = cause instanceof Error ? cause.cause : undefined;
  }
  return lines;
}

function formatBugReport(error: unknown): string {
  const stack =
    error instanceof Error
      ? mapStackTrace(error.stack ?? error.message)
      : `thrown: ${String(error)}`;
  return [
    stack,
    ...(error instanceof Error ? formatCauses(error) : []),
    "",
    "kelp: this is a bug in Kelp. Please open an issue with the output above, the command",
    `you ran, and this line: Node ${process.version}, ${process.platform} ${process.arch}.`,
    "",
  ].join("\n");
}
