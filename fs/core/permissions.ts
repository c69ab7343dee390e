/** POSIX permission checks, with the exceptions that a stateless NFS server needs. */
import { FileError } from "../store/errors.ts";
import type { Inode } from "../store/schema.ts";
import type { AttributeChanges, Caller } from "./types.ts";

export const READ = 4;
export const WRITE = 2;
export const EXECUTE = 1;
export const SETGID = 0o2000;
const SETUID = 0o4000;
const STICKY = 0o1000;
const GROUP_EXECUTE = 0o010;
const ANY_EXECUTE = 0o111;
const MODE_MASK = 0o7777;
/** The whole seconds that fit in 64 bits of nanoseconds, which span the years 1677 to 2262. */
const MAX_TIME_NS = 9_223_372_036_000_000_000n;

/** Returns the READ, WRITE and EXECUTE bits that apply to the caller. */
export function permissionsOf(caller: Caller, { type, mode, uid, gid }: Inode): number {
  if (caller.uid === 0)
    return READ | WRITE | (type === "directory" || mode & ANY_EXECUTE ? EXECUTE : 0);
  if (caller.uid === uid) return (mode >> 6) & 7;
  return (isMember(caller, gid) ? mode >> 3 : mode) & 7;
}

export function checkPermission(caller: Caller, inode: Inode, wanted: number): void {
  if ((permissionsOf(caller, inode) & wanted) !== wanted) throw new FileError("ACCES");
}

/**
 * Checks access to a file's data, as in RFC 1813, section 4.4. The owner always has access, because
 * the file may have been opened before its mode changed. Executing a file requires reading it.
 */
export function checkDataAccess(caller: Caller, inode: Inode, access: "read" | "write"): void {
  if (inode.type !== "file") throw new FileError(inode.type === "directory" ? "ISDIR" : "INVAL");
  if (caller.hasOpenAccess) return;
  const sufficient = access === "read" ? READ | EXECUTE : WRITE;
  if (caller.uid !== inode.uid && !(permissionsOf(caller, inode) & sufficient))
    throw new FileError("ACCES");
}

/** Checks that the caller may remove or replace the entry of `inode` in `directory`. */
export function checkRemoval(caller: Caller, directory: Inode, inode: Inode): void {
  checkPermission(caller, directory, WRITE);
  if (directory.mode & STICKY && !isOwner(caller, directory) && !isOwner(caller, inode))
    throw new FileError("PERM");
}

export function checkXattrChange(caller: Caller, inode: Inode): void {
  const isProtected = inode.mode & STICKY && !isOwner(caller, inode);
  if (inode.type === "directory" ? isProtected : inode.type !== "file") throw new FileError("PERM");
  checkPermission(caller, inode, WRITE);
}

/** Returns the mode after the caller has changed the file's data. */
export function modeAfterWrite(caller: Caller, { mode }: Inode): number {
  return caller.uid === 0 ? mode : dropPrivileges(mode);
}

/** Checks changes of the owner, mode and times, and returns the new values. */
export function resolveAttributes(
  caller: Caller,
  inode: Inode,
  changes: AttributeChanges,
  nowNs: bigint,
) {
  checkAttributeChanges(caller, inode, changes);
  const { uid = inode.uid, gid = inode.gid } = changes;
  const { atimeNs = inode.atimeNs, mtimeNs = inode.mtimeNs } = changes;
  let { mode } = inode;
  if (changes.mode !== undefined && inode.type !== "symlink") {
    const maySetGid = caller.uid === 0 || isMember(caller, gid);
    mode = changes.mode & (maySetGid ? MODE_MASK : MODE_MASK & ~SETGID);
  } else if (inode.type === "directory") {
    // POSIX allows either result. NFS-Ganesha clears the bits, and Linux's file systems keep them.
    if (caller.uid !== 0 && gid !== inode.gid) mode = dropPrivileges(mode);
  } else if ((changes.uid ?? changes.gid) !== undefined) {
    mode = dropPrivileges(mode);
  }
  return {
    uid,
    gid,
    mode,
    atimeNs: atimeNs === "now" ? nowNs : clampTime(atimeNs),
    mtimeNs: mtimeNs === "now" ? nowNs : clampTime(mtimeNs),
  };
}

/** Like Linux's file systems, stores the nearest supported time instead of failing. */
function clampTime(timeNs: bigint): bigint {
  if (timeNs > MAX_TIME_NS) return MAX_TIME_NS;
  return timeNs < -MAX_TIME_NS ? -MAX_TIME_NS : timeNs;
}

function checkAttributeChanges(caller: Caller, inode: Inode, changes: AttributeChanges): void {
  if (caller.uid === 0) return;
  const { mode, uid, gid, atimeNs, mtimeNs } = changes;
  if (caller.uid === inode.uid) {
    const isForeignGroup = gid !== undefined && gid !== inode.gid && !isMember(caller, gid);
    if (isForeignGroup || (uid !== undefined && uid !== inode.uid)) throw new FileError("PERM");
    return;
  }
  const setsTime = typeof atimeNs === "bigint" || typeof mtimeNs === "bigint";
  if (setsTime || (mode ?? uid ?? gid) !== undefined) throw new FileError("PERM");
  if ((atimeNs ?? mtimeNs) !== undefined && !caller.hasOpenAccess)
    checkPermission(caller, inode, WRITE);
}

/** The setgid bit grants no privilege without group execute permission, so Linux then keeps it. */
function dropPrivileges(mode: number): number {
  return mode & ~(mode & GROUP_EXECUTE ? SETUID | SETGID : SETUID);
}

function isOwner({ uid }: Caller, inode: Inode): boolean {
  return uid === 0 || uid === inode.uid;
}

function isMember(caller: Caller, gid: number): boolean {
  return caller.gid === gid || caller.groups.includes(gid);
}
