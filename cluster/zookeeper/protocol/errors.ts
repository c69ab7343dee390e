/** ZooKeeper's error codes, and the exception that carries them. */
import type { MultiResult } from "./multi-records.ts";

export const ERRORS = {
  OK: 0,
  SYSTEMERROR: -1,
  RUNTIMEINCONSISTENCY: -2,
  DATAINCONSISTENCY: -3,
  CONNECTIONLOSS: -4,
  MARSHALLINGERROR: -5,
  UNIMPLEMENTED: -6,
  OPERATIONTIMEOUT: -7,
  BADARGUMENTS: -8,
  UNKNOWNSESSION: -12,
  NEWCONFIGNOQUORUM: -13,
  RECONFIGINPROGRESS: -14,
  APIERROR: -100,
  NONODE: -101,
  NOAUTH: -102,
  BADVERSION: -103,
  NOCHILDRENFOREPHEMERALS: -108,
  NODEEXISTS: -110,
  NOTEMPTY: -111,
  SESSIONEXPIRED: -112,
  INVALIDCALLBACK: -113,
  INVALIDACL: -114,
  AUTHFAILED: -115,
  SESSIONMOVED: -118,
  NOTREADONLY: -119,
  EPHEMERALONLOCALSESSION: -120,
  NOWATCHER: -121,
  REQUESTTIMEOUT: -122,
  RECONFIGDISABLED: -123,
  SESSIONCLOSEDREQUIRESASLAUTH: -124,
  QUOTAEXCEEDED: -125,
  THROTTLEDOP: -127,
} as const;

export type ErrorName = keyof typeof ERRORS;
export type ErrorCode = (typeof ERRORS)[ErrorName];

/** User-facing description of each error. */
export const ERROR_DESCRIPTIONS: Readonly<Record<ErrorName, string>> = {
  OK: "no error",
  SYSTEMERROR: "internal server error; see the server's log",
  RUNTIMEINCONSISTENCY: "not executed because an earlier operation in the multi failed",
  DATAINCONSISTENCY: "the server's data is inconsistent; check its log before using it further",
  CONNECTIONLOSS: "the connection was lost; the request may or may not have taken effect",
  MARSHALLINGERROR:
    "the server could not decode the request; client and server may be incompatible",
  UNIMPLEMENTED: "the server does not support this operation",
  OPERATIONTIMEOUT: "the operation timed out; it may or may not have taken effect",
  BADARGUMENTS: "invalid arguments, such as a malformed path",
  UNKNOWNSESSION: "unknown session",
  NEWCONFIGNOQUORUM: "the new configuration has no quorum of up-to-date servers; start them first",
  RECONFIGINPROGRESS: "another reconfiguration is in progress; retry when it has finished",
  APIERROR: "unspecified API error",
  NONODE: "the node or its parent does not exist",
  NOAUTH: "the node's ACL denies this operation; authenticate as a permitted user",
  BADVERSION: "version mismatch; read the node again and retry",
  NOCHILDRENFOREPHEMERALS: "ephemeral nodes cannot have children",
  NODEEXISTS: "the node already exists",
  NOTEMPTY: "the node has children; delete them first",
  SESSIONEXPIRED: "the session expired and its ephemeral nodes were deleted; open a new session",
  INVALIDCALLBACK: "invalid callback",
  INVALIDACL: "the ACL is empty or has an unknown scheme or an invalid id",
  AUTHFAILED: "the server did not accept the credentials",
  SESSIONMOVED: "the session has moved to another server",
  NOTREADONLY: "the server has no quorum and is read-only; retry later",
  EPHEMERALONLOCALSESSION: "a local session cannot create ephemeral nodes",
  NOWATCHER: "there is no such watch",
  REQUESTTIMEOUT: "the request timed out; it may or may not have taken effect",
  RECONFIGDISABLED: "reconfiguration is disabled on the server",
  SESSIONCLOSEDREQUIRESASLAUTH:
    "the server requires authentication; Kelp's daemons and commands need the key in the monitors' kelp.clusterKeyFile, and kelp znode needs --auth",
  QUOTAEXCEEDED:
    "the tree or this path is over its quota; delete znodes or raise the quota (kelp.maxTreeMiB on Kelp monitors)",
  THROTTLEDOP: "the server is overloaded and did not execute the request; retry later",
};

const NAMES: ReadonlyMap<number, ErrorName> = new Map(
  (Object.keys(ERRORS) as ErrorName[]).map((name) => [ERRORS[name], name]),
);

/** Returns undefined for an unknown code, which a newer server may send. */
export function errorName(code: number): ErrorName | undefined {
  return NAMES.get(code);
}

interface ErrorDetails {
  /** Name of the operation, such as "setData". */
  readonly operation: string;
  /** The path as the caller gave it, if the operation has one. */
  readonly path?: string | undefined;
  /** Replaces the generic description of the code. */
  readonly hint?: string | undefined;
  /** For a multi: the index of the failed operation, and all results. */
  readonly failed?: { readonly index: number; readonly results: readonly MultiResult[] };
}

/** An error returned by a server. Connection failures are ClusterErrors instead. */
export class ZooKeeperError extends Error {
  override readonly name = "ZooKeeperError";
  readonly code: ErrorName;
  readonly operation: string;
  readonly path: string | undefined;
  readonly failed: ErrorDetails["failed"];

  constructor(code: ErrorName, { operation, path, hint, failed }: ErrorDetails) {
    const part = failed === undefined ? "" : ` (op ${failed.index})`;
    const subject = path === undefined ? operation : `${operation} ${path}`;
    super(`${subject}${part}: ${code}: ${hint ?? ERROR_DESCRIPTIONS[code]}`);
    this.code = code;
    this.operation = operation;
    this.path = path;
    this.failed = failed;
  }
}

export function isZooKeeperError(error: unknown, code?: ErrorName): error is ZooKeeperError {
  return error instanceof ZooKeeperError && (code === undefined || error.code === code);
}

/** Creates an error from a numeric code. Unknown codes become SYSTEMERROR. */
export function errorFromCode(code: number, details: ErrorDetails): ZooKeeperError {
  const name = errorName(code);
  if (name !== undefined) return new ZooKeeperError(name, details);
  const hint = `unknown error code ${code}`;
  return new ZooKeeperError("SYSTEMERROR", { ...details, hint });
}
