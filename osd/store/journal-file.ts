/**
 * The file of a store's journal. It is made once and written in place: to make such a write durable changes neither the length of
 * a file nor where its blocks are, which is most of what it costs to sync a log that grows.
 *
 *   | block 0: u64 id, u32 size of the others | blocks of the journal ... |
 */
import { randomBytes } from "node:crypto";
import { constants, type PathLike } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { needsDriveCacheFlush, syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { isDiskFull } from "../../cluster/kv/reserve-file.ts";

/** Of a disk or a multiple of it: a write that begins with a block touches nothing of what was written before. */
export const BLOCK_BYTES = 4096;
/** What the stores have not got yet is a small part of it. */
const JOURNAL_BYTES = 16 << 20;
const SIZE_AT = 8;
const OTHER_SIZE = "it does not have the size that it was made with";

export interface JournalFile {
  /** Nobody can guess it, so nobody can store bytes that look like a part of this journal. */
  readonly id: bigint;
  /** A multiple of BLOCK_BYTES. */
  readonly size: number;
  read(): Promise<Uint8Array>;
  /** At the beginning of a block. Durable when it resolves; a crash before may leave any of its blocks. One at a time. */
  write(at: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** Made if it is missing. */
export async function openJournalFile(path: string): Promise<JournalFile> {
  try {
    const handle = (await opened(path)) ?? (await made(path));
    try {
      const head = new DataView(new ArrayBuffer(BLOCK_BYTES));
      await readFully(handle, new Uint8Array(head.buffer), 0);
      const size = head.getUint32(SIZE_AT);
      // Entries that stood behind the end would be taken for such as never were.
      if ((await handle.stat()).size !== BLOCK_BYTES + size) throw new Error(OTHER_SIZE);
      return new DiskFile(path, handle, { id: head.getBigUint64(0), size });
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

  constructor(path: string, handle: FileHandle, facts: Pick<JournalFile, "id" | "size">) {
    this.#path = path;
    this.#handle = handle;
    this.id = facts.id;
    this.size = facts.size;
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

  async write(at: number, bytes: Uint8Array): Promise<void> {
    try {
      for (let done = 0; done < bytes.byteLength; ) {
        const left = bytes.byteLength - done;
        const { bytesWritten } = await this.#handle.write(
          bytes,
          done,
          left,
          BLOCK_BYTES + at + done,
        );
        done += bytesWritten;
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

/** Each write returns when the disk has it. */
async function opened(path: PathLike): Promise<FileHandle | undefined> {
  try {
    return await open(path, constants.O_RDWR | constants.O_DSYNC);
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}

/** Under another name first, so that a crash leaves a whole file or none. */
async function made(path: string): Promise<FileHandle> {
  const partial = `${path}.new`;
  await rm(partial, { force: true });
  const handle = await open(partial, "wx+");
  try {
    const head = randomBytes(SIZE_AT + 4);
    head.writeUInt32BE(JOURNAL_BYTES, SIZE_AT);
    await handle.write(head, 0, head.byteLength, 0);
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
    const left = into.byteLength - done;
    const { bytesRead } = await handle.read(into, done, left, from + done);
    if (bytesRead === 0) throw new Error(OTHER_SIZE);
    done += bytesRead;
  }
}

function fileError(error: unknown, action: string, path: string): ClusterError {
  const text = error instanceof Error ? error.message : String(error);
  const code = isDiskFull(error) ? "STORE_FULL" : "STORE_FAILED";
  return new ClusterError(code, `cannot ${action} the journal ${path}: ${text}`, { cause: error });
}
