/**
 * Errors caused by the environment: network, disks, other processes and configuration. Callers
 * compare codes, never messages. Each description is shown to users after the specific message.
 */
export const CLUSTER_ERRORS = {
  CANCELLED: "the operation was cancelled; it may or may not have taken effect",
  CANNOT_LISTEN: "the port is in use or the address is not local; choose another address",
  CONFIG_INVALID: "a setting is unknown or has an invalid value",
  CONNECTION_LOST: "the connection was lost; the request may or may not have taken effect",
  DATA_OUTDATED:
    "this build cannot open the data; back it up with Kelp 0.3.0, and restore it into a new cluster",
  FENCED: "the client was blocklisted; its requests may or may not have taken effect",
  FORBIDDEN: "the credential is invalid or lacks the permission; see kelp auth --help",
  HANDSHAKE_REFUSED: "the peer has a different cluster key or an incompatible protocol version",
  INTERRUPTED: "the process is shutting down; retry later or connect to another daemon",
  MAP_CORRUPT: "the cluster map stored in the coordinator is corrupt; OSD disks are not at fault",
  MAP_ROLLED_BACK:
    "the coordinator lost recent changes, for example by a restore from backup; do not wipe or replace OSD disks",
  OVERLOADED: "too many requests are queued; retry later with lower concurrency",
  PG_READ_ONLY:
    "too few OSDs are up to write safely, and the write may or may not have taken effect; see kelp health",
  POOL_MISSING: "a required pool no longer exists",
  PROGRAM_OUTDATED: "the data was written by a newer version of Kelp; upgrade this program",
  REMOTE_FAILED: "the request failed on the remote side",
  SNAPSHOT_INVALID: "the snapshot is damaged or belongs to another cluster; use another one",
  STORE_CLOSED: "the store is closed",
  STORE_CORRUPT: "the store is corrupt; do not write to it, restore it from a peer",
  STORE_FAILED: "a disk read or write failed; check the disk's health, free space and permissions",
  STORE_FULL: "the disk is full; free space or add capacity",
  STORE_LOCKED:
    "the data directory is in use by another process; stop it or choose another directory",
  TIMEOUT: "the request timed out; it may or may not have taken effect",
  UNAVAILABLE: "the data cannot be read at present; see kelp health",
  UNREACHABLE:
    "cannot connect to the peer; check that it is running and that its address is correct",
  UPGRADE_UNFINISHED:
    "finish the upgrade with Kelp 0.3.0 first; run it until every OSD is up and kelp versions shows every feature as enabled",
} as const;

export type ClusterErrorCode = keyof typeof CLUSTER_ERRORS;

export class ClusterError extends Error {
  override readonly name = "ClusterError";
  readonly code: ClusterErrorCode;

  constructor(code: ClusterErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }

  /** The message followed by the code and its description, as printed by the CLI. */
  explain(): string {
    return `${this.message} (${this.code}: ${CLUSTER_ERRORS[this.code]})`;
  }
}

export function isClusterError(error: unknown, code?: ClusterErrorCode): error is ClusterError {
  return error instanceof ClusterError && (code === undefined || error.code === code);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Returns the only error, or an AggregateError if there are several. */
export function combineErrors(errors: readonly unknown[], message: string): unknown {
  return errors.length <= 1 ? errors[0] : new AggregateError(errors, message);
}

/** Base class of the errors that end a request in an expected way, in any layer. */
export abstract class RequestError extends Error {
  /** True if the request was rejected. After any other error, a write may still have committed. */
  abstract get isClientError(): boolean;
}

/**
 * An operation was not executed and never will be, because its PG is unavailable. The caller can
 * release its locks and memory, wait, and start again. Unlike a ClusterError, this is no reason to
 * give up a volume or file system.
 */
export class PgUnavailableError extends Error {
  override readonly name = "PgUnavailableError";
  /** Resolves when another attempt may have a different result, or when `signal` aborts. */
  readonly untilAvailable: (signal?: AbortSignal) => Promise<void>;

  constructor(message: string, untilAvailable: PgUnavailableError["untilAvailable"]) {
    super(message);
    this.untilAvailable = untilAvailable;
  }
}

export function configError(message: string, cause?: unknown): ClusterError {
  return new ClusterError("CONFIG_INVALID", message, { cause });
}

export const EXIT_FAILED = 1;
/** EX_SOFTWARE from sysexits.h. Lets a supervisor distinguish a bug from a failure to start. */
export const EXIT_BUG = 70;
