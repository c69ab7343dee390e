/** Writes state files atomically. After a crash, a file has its old or its new content. */
import { dirname } from "node:path";
import { syncDirectory } from "./durable-directory.ts";
import { nodeVfs, type Vfs, type VfsFile } from "./vfs.ts";

const OWNER_ONLY = 0o600;
export const WORLD_READABLE = 0o644;

export interface DurableFileOptions {
  /** By default, only the owner may read the file. */
  readonly mode?: number;
  /** Fail with EEXIST instead of replacing an existing file. */
  readonly exclusive?: boolean;
  /** An unused name in the same directory. The default is `temporaryPathOf(path)`. */
  readonly temporaryPath?: string;
  /** Runs once the temporary file is synced. If it returns false or throws, `path` is unchanged. */
  readonly shouldCommit?: () => Promise<boolean>;
  readonly vfs?: Vfs;
}

export function temporaryPathOf(path: string, vfs = nodeVfs): string {
  return `${path}.${vfs.randomBytes(6).toString("hex")}`;
}

/**
 * Writes and syncs a temporary file, moves it into place, and syncs the directory.
 *
 * The directory must exist, so that nothing is written in place of a disk that is not mounted.
 * `createDirectory` creates one durably.
 */
export async function writeDurableFile(
  path: string,
  content: string | Uint8Array | ((file: VfsFile) => Promise<void>),
  options: DurableFileOptions = {},
): Promise<void> {
  const { mode = OWNER_ONLY, vfs = nodeVfs, temporaryPath = temporaryPathOf(path, vfs) } = options;
  const file = await vfs.open(temporaryPath, "wx", mode);
  try {
    try {
      await (typeof content === "function" ? content(file) : file.writeFile(content));
      await file.sync();
    } finally {
      await file.close();
    }
    if ((await options.shouldCommit?.()) === false) return;
    // Unlike rename, link fails if the target exists.
    await (options.exclusive ? vfs.link(temporaryPath, path) : vfs.rename(temporaryPath, path));
  } finally {
    await vfs.rm(temporaryPath, { force: true }).catch(() => {});
  }
  await syncDirectory(dirname(path), vfs);
}

/** Renames a file or directory within its parent directory. Its content must already be synced. */
export async function renameDurably(from: string, to: string, vfs = nodeVfs): Promise<void> {
  await vfs.rename(from, to);
  await syncDirectory(dirname(to), vfs);
}
