/**
 * The interface through which an OSD's store and the durable-file functions reach local files, like
 * Pebble's `vfs`. It is a subset of Node's API with the same error codes, so `nodeVfs` needs no
 * adapters. The simulator has the other implementation.
 *
 * Callers may rely only on these guarantees:
 *
 * - Syncing a file makes its data and size durable, but not its directory entry. O_DSYNC does the
 *   same for the range of each write.
 * - Syncing a directory makes its own entries durable. A rename within one directory is atomic.
 * - A power loss keeps any subset of the other changes, sector by sector.
 * - What a new process reads may still be unsynced. After a failed sync, data can stay readable
 *   although no later sync writes it (invariant R5).
 */
import { randomBytes } from "node:crypto";
import { close, constants, open, promises, readv, type Stats, type StatsFs } from "node:fs";
import { promisify } from "node:util";

/** O_DIRECT is undefined on platforms without direct I/O. */
export const { O_DIRECT, O_DSYNC, O_RDWR, O_WRONLY } = constants;

export type FileStats = Pick<Stats, "size" | "isDirectory" | "isSymbolicLink">;
type Transfer = [buffer: Uint8Array, offset: number, length: number, position: number];

export interface VfsFile {
  read(...transfer: Transfer): Promise<{ bytesRead: number }>;
  write(...transfer: Transfer): Promise<{ bytesWritten: number }>;
  /** Writes all of `data`, after the data of earlier calls. */
  writeFile(data: string | Uint8Array): Promise<void>;
  truncate(size: number): Promise<void>;
  chown(uid: number, gid: number): Promise<void>;
  stat(): Promise<FileStats>;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface WriteOptions {
  readonly flag?: "w" | "wx" | "a";
  /** Syncs the file before closing it. */
  readonly flush?: boolean;
}

export interface Vfs {
  open(path: string, flags: "r" | "r+" | "wx" | number, mode?: number): Promise<VfsFile>;
  readFile(path: string): Promise<Buffer>;
  writeFile(path: string, data: string | Uint8Array, options?: WriteOptions): Promise<void>;
  truncate(path: string, size: number): Promise<void>;
  stat(path: string): Promise<FileStats>;
  lstat(path: string): Promise<FileStats>;
  statfs(path: string): Promise<Pick<StatsFs, "bsize" | "blocks" | "bfree" | "bavail">>;
  readdir(path: string): Promise<string[]>;
  mkdir(path: string, options: { mode: number; recursive?: boolean }): Promise<unknown>;
  rename(from: string, to: string): Promise<void>;
  link(from: string, to: string): Promise<void>;
  copyFile(from: string, to: string): Promise<void>;
  rm(path: string, options?: { force?: boolean; recursive?: boolean }): Promise<void>;
  /** Most reads of a large store open a file, and plain descriptors are cheaper than handles. */
  openDescriptor(path: string, flags: "r"): Promise<number>;
  readv(descriptor: number, into: Uint8Array[], position: number): Promise<{ bytesRead: number }>;
  closeDescriptor(descriptor: number): Promise<void>;
  /** For unique file names and salts, like `xRandomness` in SQLite's VFS. */
  randomBytes(size: number): Buffer;
}

/** Code that handles the files of native LevelDB uses this directly. */
export const nodeVfs: Vfs = {
  ...promises,
  openDescriptor: promisify(open),
  readv: promisify(readv),
  closeDescriptor: promisify(close),
  randomBytes,
};
