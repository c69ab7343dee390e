/**
 * How handles and attributes identify live files and those in snapshots (invariant F20).
 *
 * Snapshots share the fsid of their file system and differ by fileid. Linux would make a submount
 * for each fsid, in every mount namespace and for every directory from which a snapshot is entered.
 */
import type { Inode, InodeId } from "../store/schema.ts";

/** The hidden directories that list snapshots. Handles contain a position in this list. */
export const INDEX_NAMES: readonly string[] = [".snapshot", ".snapshot-by-time"];
/** No snapshot has this ID. */
export const NO_SNAPSHOT = 0;

/** Live inode numbers stay below 2^49, even after the most repairs (invariant F8). */
const FIRST_INDEX_FILEID = 2 ** 51;
const SNAPSHOT_FILEIDS = 2 ** 52;
/** An odd number near 2^52 divided by the golden ratio, whose multiples are spread most evenly. */
const FIBONACCI_MULTIPLIER = 0x9_e377_9b97_f4a7n;

/** The hidden directory through which a file was reached, and the snapshot that contains it. */
export interface SnapshotScope {
  /** NO_SNAPSHOT for the hidden directory itself. */
  readonly snapshot: number;
  /** The inode number of the hidden directory's parent. */
  readonly top: number;
  /** A position in INDEX_NAMES. */
  readonly index: number;
}

/** The contents of a handle. A live file has no scope. */
export interface FileIdentity extends InodeId {
  readonly scope?: SnapshotScope | undefined;
}

export type ScopedInode = Inode & FileIdentity;

/**
 * Returns the inode number that clients see. Each snapshot shifts the numbers by its own offset, so
 * a file never shares one with a live file, its other versions, or another file of its snapshot.
 */
export function fileidOf({ ino, scope }: FileIdentity): number {
  if (scope === undefined) return ino;
  if (scope.snapshot === NO_SNAPSHOT)
    return FIRST_INDEX_FILEID + ino * INDEX_NAMES.length + scope.index;
  const shifted = BigInt(scope.snapshot) * FIBONACCI_MULTIPLIER + BigInt(ino);
  return SNAPSHOT_FILEIDS + Number(shifted % BigInt(SNAPSHOT_FILEIDS));
}
