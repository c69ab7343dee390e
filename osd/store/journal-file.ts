/**
 * The file that backs the journal. It is created at its full size and overwritten in place, which
 * avoids the file system metadata updates that dominate the cost of syncing a growing log.
 *
 *   | block 0: u64 id, u32 size of the remaining blocks | journal blocks ... |
 */
import { randomBytes } from "node:crypto";
import { constants, type PathLike } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { needsDriveCacheFlush, syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { isDiskFull } from "../../cluster/kv/level-store.ts";

/** Journal alignment. A multiple of the sector size, so a write cannot tear earlier entries. */
export const BLOCK_BYTES = 4096;
/** Journal size, much larger than the data that is normally waiting to be applied. */
const JOURNAL_BYTES = 16 << 20;
const SIZE_OFFSET = 8;
const SIZE_MISMATCH = "the file size does not match its header; the file may be truncated";

export interface JournalFile {
  /** The journal's ID. Random, so that a client cannot store data that looks like an entry. */
  readonly id: bigint;
  /** Size in bytes, a multiple of BLOCK_BYTES. */
  readonly size: number;
  read(): Promise<Uint8Array>;
  /**
   * Writes at a block-aligned offset and resolves when the data is durable. A crash during the
   * write may persist any subset of the blocks. Calls must not overlap.
   */
  write(offset: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** Opens the journal file, creating it if necessary. */
export async function openJournalFile(path: string): Promise<JournalFile> {
  try {
    const handle = (await openExisting(path)) ?? (await createFile(path));
    try {
      const header = new DataView(new ArrayBuffer(BLOCK_BYTES));
      await readFully(handle, new Uint8Array(header.buffer), 0);
      const size = header.getUint32(SIZE_OFFSET);
      // Truncation would silently drop committed entries.
      if ((await handle.stat()).size !== BLOCK_BYTES + size) throw new Error(SIZE_MISMATCH);
      return new DiskFile(path, handle, { id: header.getBigUint64(0), size });
    } catch (error) {
      await handle.close();
      throw error;
    }
  } catch (error) {
    throw fileError(error, "open", path);
  }
}

class DiskFile implements JournalFile {
  readonly id: bigint;
  readonly size: number;
  readonly #path: string;
  readonly #handle: FileHandle;

  constructor(path: string, handle: FileHandle, header: Pick<JournalFile, "id" | "size">) {
    this.#path = path;
    this.#handle = handle;
    this.id = header.id;
    this.size = header.size;
  }

  async read(): Promise<Uint8Array> {
    const bytes = new Uint8Array(this.size);
    try {
      await readFully(this.#handle, bytes, BLOCK_BYTES);
      return bytes;
    } catch (error) {
      throw fileError(error, "read", this.#path);
    }
  }

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    try {
      for (let done = 0; done < bytes.byteLength; ) {
        const position = BLOCK_BYTES + offset + done;
        const result = await this.#handle.write(bytes, done, bytes.byteLength - done, position);
        done += result.bytesWritten;
      }
      if (needsDriveCacheFlush()) await this.#handle.sync();
    } catch (error) {
      throw fileError(error, "write to", this.#path);
    }
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

/** Opens the file with O_DSYNC. Returns undefined if it does not exist. */
async function openExisting(path: PathLike): Promise<FileHandle | undefined> {
  try {
    return await open(path, constants.O_RDWR | constants.O_DSYNC);
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}

/** Creates the file under a temporary name first, so that a crash cannot leave a partial one. */
async function createFile(path: string): Promise<FileHandle> {
  const partial = `${path}.new`;
  await rm(partial, { force: true });
  const handle = await open(partial, "wx+");
  try {
    const header = randomBytes(SIZE_OFFSET + 4);
    header.writeUInt32BE(JOURNAL_BYTES, SIZE_OFFSET);
    await handle.write(header, 0, header.byteLength, 0);
    await handle.truncate(BLOCK_BYTES + JOURNAL_BYTES);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(partial, path);
  await syncDirectory(dirname(path));
  return open(path, constants.O_RDWR | constants.O_DSYNC);
}

async function readFully(handle: FileHandle, into: Uint8Array, from: number): Promise<void> {
  for (let done = 0; done < into.byteLength; ) {
    const remainingBytes = into.byteLength - done;
    const { bytesRead } = await handle.read(into, done, remainingBytes, from + done);
    if (bytesRead === 0) throw new Error(SIZE_MISMATCH);
    done += bytesRead;
  }
}

function fileError(error: unknown, action: string, path: string): ClusterError {
  const text = error instanceof Error ? error.message : String(error);
  const code = isDiskFull(error) ? "STORE_FULL" : "STORE_FAILED";
  return new ClusterError(code, `cannot ${action} the journal ${path}: ${text}`, { cause: error });
}
