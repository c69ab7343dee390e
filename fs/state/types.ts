/** The arguments, results and errors of the state table. */
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { ByteString } from "../store/schema.ts";
import type { ClientRecordStore } from "./client-records.ts";

/** The bits of a share reservation's access and deny modes. */
export const SHARE = { none: 0, read: 1, write: 2, both: 3 } as const;

/** The length of a lock that extends to the end of any file. */
export const TO_END = 2n ** 64n - 1n;

export interface StateOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly store: ClientRecordStore;
  readonly randomBytes: (size: number) => Uint8Array;
  /** The lease for clients that register from now on. */
  readonly leaseMs: () => number;
  /** Reports that a file may no longer be retained. Without `ino`, this applies to every file. */
  readonly onReleased: (fileSystem: string, ino?: number) => void;
}

/** The sender of a call. */
export interface Origin {
  readonly host: string;
  /** Whether the source port is below 1024. This separates a host's kernel from its users. */
  readonly isPrivileged: boolean;
  /** A short description of the RPC credential, such as "sys:0". */
  readonly principal: string;
}

export interface ClientIdentity extends Origin {
  readonly ownerId: Uint8Array;
  /** Changes when the client reboots. */
  readonly verifier: Uint8Array;
}

export interface FileId {
  /** The ID of the file system. */
  readonly fileSystem: string;
  readonly ino: number;
}

export interface Stateid {
  readonly seqid: number;
  readonly other: Uint8Array;
}

/** Combinations of the SHARE bits. */
export interface Share {
  readonly access: number;
  readonly deny: number;
}

export interface OpenRequest extends Share {
  readonly owner: ByteString;
  readonly isReclaim: boolean;
}

export interface OpenGrant {
  readonly stateid: Stateid;
  /** Reverts the grant, if a later step of the OPEN fails. */
  undo(): void;
}

export interface ByteRange {
  readonly offset: bigint;
  readonly length: bigint;
}

export interface LockQuery extends ByteRange {
  readonly isWrite: boolean;
  readonly owner: ByteString;
}

export interface LockRequest extends ByteRange {
  readonly isWrite: boolean;
  /** An open stateid if `newOwner` is given, and otherwise a lock stateid. */
  readonly stateid: Stateid;
  readonly newOwner?: ByteString | undefined;
  /** Queues the request if it is denied. Called at most once, when the client should retry. */
  readonly onAvailable?: ((owner: string) => void) | undefined;
  readonly isReclaim: boolean;
}

export interface LockConflict extends LockQuery {
  readonly clientId: bigint;
}

/** The names of RFC 8881, without the NFS4ERR_ prefix. */
export type StateErrorCode =
  | "BADSESSION"
  | "BAD_STATEID"
  | "CLID_INUSE"
  | "CLIENTID_BUSY"
  | "COMPLETE_ALREADY"
  | "DELAY"
  | "DENIED"
  | "GRACE"
  | "INVAL"
  | "LOCKED"
  | "LOCKS_HELD"
  | "NOENT"
  | "NOSPC"
  | "NOT_SAME"
  | "NO_GRACE"
  | "OLD_STATEID"
  | "OPENMODE"
  | "PERM"
  | "RECLAIM_CONFLICT"
  | "SHARE_DENIED"
  | "STALE_CLIENTID";

/** A refused request. It has not changed the caller's opens or locks. */
export class StateError extends Error {
  override readonly name = "StateError";
  readonly code: StateErrorCode;
  /** Set if the code is DENIED. */
  readonly conflict: LockConflict | undefined;

  constructor(code: StateErrorCode, conflict?: LockConflict) {
    super(code);
    this.code = code;
    this.conflict = conflict;
  }
}

export const CLIENT_STATUSES = ["active", "reclaiming", "unresponsive", "expiring"] as const;
export const MAX_LISTED_FILE_SYSTEMS = 8;

export interface LockSummary extends FileId, ByteRange {
  readonly isWrite: boolean;
}

export interface ClientSummary {
  /** 16 hexadecimal digits. A client that reclaims its state keeps this ID across a failover. */
  readonly id: string;
  /** The start of the owner ID, in printable ASCII. */
  readonly name: string;
  readonly host: string;
  readonly status: (typeof CLIENT_STATUSES)[number];
  /** The time since the lease was last renewed. */
  readonly idleMs: number;
  /** The IDs of the first few file systems in which the client holds state, or recently did. */
  readonly fileSystems: readonly string[];
  readonly openCount: number;
  readonly lockCount: number;
  /** May be fewer than `lockCount`. */
  readonly locks: readonly LockSummary[];
}

export interface ClientFilter {
  /** Restricts clients, counts and locks to the file system with this ID. */
  readonly fileSystem?: string | undefined;
  readonly maxClients: number;
  /** Applies to the whole listing. */
  readonly maxLocks: number;
}

export interface ClientListing {
  /** Clients that hold locks come first. */
  readonly clients: readonly ClientSummary[];
  /** The number of clients that match the filter. */
  readonly total: number;
}
