/** The file system side of `kelp s3 cp`. Object keys are untrusted input here. */
import { randomBytes } from "node:crypto";
import { chmod, lstat, mkdir, open, readdir, rename, rm, stat, utimes } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { UploadSource } from "../../../client/s3/upload.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";

const MIN_IO_BYTES = 16 << 10;
const MAX_IO_BYTES = 1 << 20;

/** `name` is relative to the root of the walk. */
export type WalkEntry =
  | { readonly type: "file"; readonly name: string; readonly size: number }
  | { readonly type: "skipped"; readonly name: string; readonly reason: string }
  | { readonly type: "failed"; readonly name: string; readonly error: unknown };

/** Follows symbolic links to files, but not to directories, which could form a cycle. */
export async function* walkFiles(root: string, directory = ""): AsyncGenerator<WalkEntry> {
  for (const entry of await readdir(join(root, directory), { withFileTypes: true })) {
    const name = join(directory, entry.name);
    try {
      if (entry.isDirectory()) {
        yield* walkFiles(root, name);
        continue;
      }
      const found = await stat(join(root, name));
      const reason = found.isDirectory() ? "symbolic link to a directory" : "not a regular file";
      yield found.isFile()
        ? { type: "file", name, size: found.size }
        : { type: "skipped", name, reason };
    } catch (error) {
      yield { type: "failed", name, error };
    }
  }
}

/** Opens a file for upload. Reading throws if a regular file is modified during the upload. */
export async function withFileSource(
  path: string,
  body: (source: UploadSource) => Promise<void>,
): Promise<void> {
  const file = await open(path);
  try {
    const before = await file.stat();
    const size = before.isFile() ? before.size : undefined;
    const readBytes = Math.min(Math.max(size ?? 0, MIN_IO_BYTES), MAX_IO_BYTES);
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (;;) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(readBytes));
        if (bytesRead === 0) break;
        // A short read from a pipe must not keep the whole buffer alive.
        const chunk = buffer.subarray(0, bytesRead);
        yield size === undefined ? Buffer.from(chunk) : chunk;
      }
      const after = await file.stat();
      if (size === undefined || (after.size === size && after.mtimeMs === before.mtimeMs)) return;
      const message = `${sanitize(path)} was modified during the upload; try again`;
      throw new OperationError("FAILED", message);
    }
    await body({ chunks: chunks(), size });
  } finally {
    await file.close();
  }
}

/** Whether a key, relative to the copied prefix, can be used as a path below a directory. */
export function isSafePath(name: string): boolean {
  const isPlain = (segment: string) => segment !== "" && segment !== "." && segment !== "..";
  return name === sanitize(name) && name.split("/").every(isPlain);
}

/** Creates `root` and the directories below it. Refuses to follow a symbolic link out of `root`. */
export async function createDirectories(root: string, segments: readonly string[]): Promise<void> {
  await mkdir(root, { recursive: true });
  let path = root;
  for (const segment of segments) {
    path = join(path, segment);
    await mkdir(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "EEXIST") throw error;
    });
    const found = await lstat(path);
    if (found.isDirectory()) continue;
    const problem = found.isSymbolicLink() ? "is a symbolic link" : "is not a directory";
    throw new OperationError("FAILED", `cannot write below ${sanitize(path)}: it ${problem}`);
  }
}

/**
 * Writes to a temporary file and renames it, so that `path` never holds partial or corrupt data. A
 * replaced file keeps its permissions, and a symbolic link is replaced instead of followed.
 */
export async function replaceFile(
  path: string,
  chunks: AsyncIterable<Uint8Array>,
  modifiedAt: () => Date,
): Promise<void> {
  const existing = await lstat(path).catch(() => undefined);
  const mode = existing?.isFile() ? existing.mode & 0o777 : undefined;
  const temporary = join(dirname(path), `.kelp-${randomBytes(6).toString("hex")}.part`);
  const file = await open(temporary, "wx", mode);
  try {
    await pipeline(chunks, file.createWriteStream({ highWaterMark: MAX_IO_BYTES }));
    // The umask applies when a file is created.
    if (mode !== undefined) await chmod(temporary, mode);
    await utimes(temporary, new Date(), modifiedAt());
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}
