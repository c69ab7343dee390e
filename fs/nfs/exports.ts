/**
 * The interface between the NFS protocol and the process that owns the file systems.
 *
 * If a promise rejects with anything but a FileError, the server closes the connection without a
 * reply, and the client retransmits its call. After a PgUnavailableError, the server retries the call.
 */
import type { FileSystem } from "../core/file-system.ts";
import type { StateTable } from "../state/state-table.ts";

export interface ExportOptions {
  /** IP addresses and CIDR ranges. The parsed form is cached for as long as the array is reused. */
  readonly clients: readonly string[];
  readonly isReadOnly: boolean;
  /** Treats user and group 0 as 65534. */
  readonly squashesRoot: boolean;
  readonly requiresPrivilegedPort?: boolean | undefined;
  /** Exempts connections over loopback from `squashesRoot` and `requiresPrivilegedPort`. */
  readonly trustsLoopback?: boolean | undefined;
}

/** The figures that `df` shows. */
export interface Capacity {
  readonly totalBytes: number;
  readonly freeBytes: number;
  readonly totalFiles: number;
  readonly freeFiles: number;
}

/** A file system that clients mount as `/NAME`. Use one object for as long as it is served. */
export interface Export {
  readonly name: string;
  /** The layout's ID, of at most 22 ASCII characters. It is part of every file handle. */
  readonly id: string;
  /** The key that authenticates file handles. It never changes. */
  readonly secret: Uint8Array;
  /** Read for every call, so that changes apply to open connections (invariant F5). */
  readonly options: ExportOptions;
  /** When the file system last opened after a failover or a failure, which can lose buffered writes. */
  readonly recoveredAtMs: number;
  /** Waits while the file system is being taken over. Rejects with STALE if it is removed. */
  fileSystem(access?: "read" | "modify"): FileSystem | Promise<FileSystem>;
  capacity(): Capacity | Promise<Capacity>;
}

/**
 * Undefined means that the file system does not exist, which clients treat as final. Any peer can
 * ask for unknown names and IDs, so concurrent lookups should share their reads of the catalog.
 */
export interface ExportTable {
  findByName(name: string): Export | undefined | Promise<Export | undefined>;
  findById(id: string): Export | undefined | Promise<Export | undefined>;
  /** Returns the known exports. Reuse the array only until they or their options change. */
  list(): readonly Export[];
  /** Waits until this server may answer. A new table ends the sessions of the previous one. */
  state(): StateTable | Promise<StateTable>;
}
