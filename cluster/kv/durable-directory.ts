/** Helpers that sync directories. A new file is durable only once its directory entry is. */
import { dirname, resolve } from "node:path";
import { nodeVfs, type Vfs } from "./vfs.ts";

export async function syncDirectory(directory: string, vfs = nodeVfs): Promise<void> {
  const handle = await vfs.open(directory, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/**
 * Creates a directory and any missing ancestors durably.
 *
 * Each new entry is synced before the next is created, so a process that dies here leaves at most
 * the deepest existing directory unsynced. That entry is therefore synced first, even if nothing
 * has to be created.
 */
export async function createDirectory(directory: string, vfs = nodeVfs): Promise<void> {
  const path = resolve(directory);
  const parent = dirname(path);
  if (await isDirectory(path, vfs)) return syncParent(parent, vfs);
  await createDirectory(parent, vfs);
  // `recursive` tolerates another process having created the directory in the meantime.
  await vfs.mkdir(path, { recursive: true, mode: 0o700 });
  await syncDirectory(parent, vfs);
}

/** Ignores an unreadable parent: its entries were created by an administrator, not by Kelp. */
async function syncParent(parent: string, vfs: Vfs): Promise<void> {
  try {
    await syncDirectory(parent, vfs);
  } catch (error) {
    if (!hasCode(error, "EACCES")) throw error;
  }
}

export async function exists(path: string, vfs = nodeVfs): Promise<boolean> {
  return (await ignoreMissing(vfs.stat(path))) !== undefined;
}

async function isDirectory(path: string, vfs: Vfs): Promise<boolean> {
  return (await ignoreMissing(vfs.stat(path)))?.isDirectory() ?? false;
}

/** Returns undefined if a file operation fails with ENOENT. */
export async function ignoreMissing<T>(operation: Promise<T>): Promise<T | undefined> {
  try {
    return await operation;
  } catch (error) {
    if (hasCode(error, "ENOENT")) return undefined;
    throw error;
  }
}

export function hasCode(error: unknown, code: string): boolean {
  return error instanceof Error && "code" in error && error.code === code;
}

/**
 * Whether O_DSYNC and fsync(2) leave data in the drive's volatile cache, as they do on macOS.
 * Node's `FileHandle.sync` uses F_FULLFSYNC there, which flushes the cache of the whole drive.
 */
export function needsDriveCacheFlush(): boolean {
  return process.platform === "darwin";
}
