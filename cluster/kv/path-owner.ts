/**
 * Keeps root from following another user's paths (invariant N18).
 *
 * A directory's owner can replace anything in it with a symbolic link at any time, so checking a
 * path before using it proves nothing. Root instead takes on the owner's identity, or checks the
 * descriptor that it has opened. None of this affects a process that is not root.
 */
import { closeSync, fstatSync, lstatSync, openSync, readFileSync, readlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { configError } from "../base/error.ts";

/** Linux: resolves a path without opening the file, which could be a device or a FIFO. */
export const O_PATH = 0o10000000;
const MAX_LINKS = 40;
const NO_GROUP = 65_534;

export interface PathOwner {
  readonly uid: number;
  readonly gid: number;
  /** True for the user kelp. */
  readonly isService: boolean;
  /** The absolute path, with only root's own links resolved. */
  readonly path: string;
}

export const isRoot = (): boolean => process.platform === "linux" && process.geteuid?.() === 0;

/**
 * Returns the user who controls the path, or undefined if this process can use it as it is.
 * The user kelp controls everything below its directories. Other users control their own files and
 * links, so that root can keep its data in an operator's home or on another account's volume.
 */
export function findOwner(target: string, linksLeft = MAX_LINKS): PathOwner | undefined {
  if (!isRoot()) return undefined;
  if (linksLeft < 0) throw configError(`${target} has too many levels of symbolic links`);
  const path = resolve(target);
  const names = path.split("/").slice(1);
  for (let prefix = "/"; names.length > 0;) {
    prefix = join(prefix, names.shift() ?? "");
    const stats = lstatSync(prefix, { throwIfNoEntry: false });
    if (stats === undefined) break;
    const { uid, gid } = stats;
    const isService = isServiceAccount(uid);
    if (uid !== 0 && (isService || stats.isSymbolicLink() || names.length === 0))
      return { uid, gid: gid || NO_GROUP, isService, path };
    if (stats.isSymbolicLink())
      return findOwner(resolve(dirname(prefix), readlinkSync(prefix), ...names), linksLeft - 1);
    if (!stats.isDirectory()) break;
  }
  return undefined;
}

function isServiceAccount(uid: number): boolean {
  return uid !== 0 && readFileSync("/etc/passwd", "utf8").includes(`\nkelp:x:${uid}:`);
}

/** Gives up root for good. Signals and child processes need this, because they use the real UID. */
export function becomeUser(owner: PathOwner | undefined): void {
  if (owner === undefined) return;
  process.setgroups?.([]);
  process.setgid?.(owner.gid);
  process.setuid?.(owner.uid);
}

/** Runs `work` with the owner's file access. This affects all threads, so no other I/O may run. */
export async function asUser<T>(owner: PathOwner | undefined, work: () => Promise<T>): Promise<T> {
  if (owner === undefined) return await work();
  const [groups = [], gid = 0] = [process.getgroups?.(), process.getegid?.()];
  try {
    process.setgroups?.([]);
    process.setegid?.(owner.gid);
    process.seteuid?.(owner.uid);
    return await work();
  } finally {
    process.seteuid?.(0);
    process.setegid?.(gid);
    process.setgroups?.(groups);
  }
}

/** Makes a child process that was started within `asUser` unable to become root again. */
export function keepEffectiveUser(): void {
  const [uid = 0, gid = 0] = [process.geteuid?.(), process.getegid?.()];
  if (process.getuid?.() !== 0 || uid === 0) return;
  process.seteuid?.(0);
  process.setgid?.(gid);
  process.setuid?.(uid);
}

/** Reads a small file. Another user's links may lead only to that user's own regular files. */
export function readConfinedFile(path: string): Buffer {
  const owner = findOwner(path);
  if (owner === undefined) return readFileSync(path);
  const fd = openSync(path, O_PATH);
  try {
    const [stats, pinned] = [fstatSync(fd), `/proc/self/fd/${fd}`];
    if (stats.isFile() && (stats.uid === owner.uid || readlinkSync(pinned) === owner.path))
      return readFileSync(pinned);
    throw configError(`user ${owner.uid} controls ${path}, and it is not that user's regular file`);
  } finally {
    closeSync(fd);
  }
}
