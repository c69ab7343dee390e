/**
 * The file that backs the journal. It is created at its full size and overwritten in place, which
 * avoids the file system metadata updates that dominate the cost of syncing a growing log.
 *
 *   | block 0: u64 id, u32 size of the remaining blocks, commit mark | journal blocks ... |
 *
 * The commit mark is the sequence number of an entry that was durable when the mark was written. It
 * tells a damaged newest entry from a torn one. It is written lazily and never synced, because an
 * older mark is still true.
 *
 * Entries use direct I/O where possible. It is cheaper, and never reads an evicted block from disk.
 */

import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError, messageOf } from "../../cluster/base/error.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { isDiskFull } from "../../cluster/kv/disk-full.ts";
import { ignoreMissing, needsDriveCacheFlush } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { readDamagedFile } from "../../cluster/kv/level-check.ts";
import { O_DSYNC, O_RDWR, type Vfs, type VfsFile } from "../../cluster/kv/vfs.ts";
import { allocateAligned, openDirect, writeDirect } from "../blob/direct-io.ts";
import { BLOCK_BYTES, roundUpToBlock } from "./journal-block.ts";

/** Larger entries are rare, and go through the page cache. */
const MAX_DIRECT_BYTES = 1 << 20;
const SYNC_FLAGS = O_RDWR | O_DSYNC;
const SIZE_OFFSET = 8;
/** The mark has its own sector. Its second half is the complement of the first. */
const MARK_OFFSET = 512;
const MARK_SIZE = 16;
const MARK_DELAY_MS = 20;
const SIZE_MISMATCH = "the file size does not match its header; the file may be truncated";

export interface JournalFile {
  /** The journal's ID. Random, so that a client cannot store data that looks like an entry. */
  readonly id: bigint;
  /** Size in bytes, a multiple of BLOCK_BYTES. */
  readonly size: number;
  /** The commit mark when the file was opened, or 0. A journal in memory has none. */
  readonly commitMark?: number | undefined;
  /** Sets the commit mark in the background. */
  markCommitted?(sequence: number): void;
  read(): Promise<Uint8Array>;
  /**
   * Writes at a block-aligned offset and resolves when the data is durable. A crash during the
   * write may persist any subset of the blocks. The rest of the last block may be zeroed.
   * Calls must not overlap.
   */
  write(offset: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

export interface JournalOptions {
  readonly vfs: Vfs;
  readonly clock: Clock;
  readonly create: boolean;
  /** Size of a new journal. */
  readonly journalBytes: number;
}

/** Throws STORE_CORRUPT if the file is truncated, or is missing and `create` is not set. */
export async function openJournalFile(path: string, options: JournalOptions): Promise<JournalFile> {
  const { vfs, create } = options;
  try {
    if (create && (await ignoreMissing(vfs.stat(path))) === undefined)
      await createFile(path, options);
    const handle = await ignoreMissing(vfs.open(path, SYNC_FLAGS));
    if (handle === undefined) throw new ClusterError("STORE_CORRUPT", "the file is missing");
    try {
      const header = new DataView(new ArrayBuffer(BLOCK_BYTES));
      await readFully(handle, new Uint8Array(header.buffer), 0);
      const size = header.getUint32(SIZE_OFFSET);
      // Truncation would silently drop committed entries.
      if ((await handle.stat()).size !== BLOCK_BYTES + size)
        throw new ClusterError("STORE_CORRUPT", SIZE_MISMATCH);
      const markHandle = await vfs.open(path, "r+");
      const directHandle = await openDirect(path, SYNC_FLAGS, vfs);
      return new DiskFile(path, { handle, markHandle, directHandle }, header, options);
    } catch (error) {
      await handle.close();
      throw error;
    }
  } catch (error) {
    throw fileError(error, "open", path);
  }
}

interface JournalHandles {
  readonly handle: VfsFile;
  /** Opened without O_DSYNC. */
  readonly markHandle: VfsFile;
  readonly directHandle: VfsFile | undefined;
}

class DiskFile implements JournalFile {
  readonly id: bigint;
  readonly size: number;
  readonly commitMark: number = 0;
  readonly #path: string;
  readonly #options: JournalOptions;
  readonly #handle: VfsFile;
  readonly #markHandle: VfsFile;
  readonly #directHandle: VfsFile | undefined;
  #directBuffer: Uint8Array | undefined;
  #committed = 0;
  #markTimer: Timer | undefined;
  /**
   * Runs one write at a time. The mark can share a cached page with entries, so writing it during a
   * direct write could restore their old contents.
   */
  readonly #writes = new SerialQueue();

  constructor(
    path: string,
    { handle, markHandle, directHandle }: JournalHandles,
    header: DataView,
    options: JournalOptions,
  ) {
    this.#path = path;
    this.#options = options;
    this.#handle = handle;
    this.#markHandle = markHandle;
    this.#directHandle = directHandle;
    this.id = header.getBigUint64(0);
    this.size = header.getUint32(SIZE_OFFSET);
    const mark = header.getBigInt64(MARK_OFFSET);
    if (header.getBigInt64(MARK_OFFSET + MARK_SIZE / 2) === ~mark) this.commitMark = Number(mark);
  }

  async read(): Promise<Uint8Array> {
    const bytes = new Uint8Array(this.size);
    try {
      await readFully(this.#handle, bytes, BLOCK_BYTES);
      return bytes;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EIO")
        throw fileError(error, "read", this.#path);
      // A bad sector matters only if it holds an unapplied entry, which replay then reports.
      const file = await readDamagedFile(this.#path, BLOCK_BYTES + this.size, this.#options.vfs);
      return file.subarray(BLOCK_BYTES);
    }
  }

  write(offset: number, bytes: Uint8Array): Promise<void> {
    return this.#writes.run(() => this.#writeDurably(BLOCK_BYTES + offset, bytes));
  }

  markCommitted(sequence: number): void {
    this.#committed = sequence;
    this.#markTimer ??= this.#options.clock.after(MARK_DELAY_MS, () => this.#writeMark());
  }

  async close(): Promise<void> {
    if (this.#markTimer !== undefined) this.#writeMark();
    await this.#writes.drained;
    await Promise.all([
      this.#handle.close(),
      this.#markHandle.close(),
      this.#directHandle?.close(),
    ]);
  }

  async #writeDurably(position: number, bytes: Uint8Array): Promise<void> {
    const size = bytes.byteLength;
    try {
      let done = 0;
      if (this.#directHandle !== undefined && size <= MAX_DIRECT_BYTES) {
        this.#directBuffer ??= allocateAligned(MAX_DIRECT_BYTES);
        const blocks = this.#directBuffer.subarray(0, roundUpToBlock(size));
        blocks.fill(0, size).set(bytes);
        done = await writeDirect(this.#directHandle, blocks, position);
      }
      while (done < size)
        done += (await this.#handle.write(bytes, done, size - done, position + done)).bytesWritten;
      if (needsDriveCacheFlush()) await this.#handle.sync();
    } catch (error) {
      throw fileError(error, "write to", this.#path);
    }
  }

  #writeMark(): void {
    this.#markTimer?.cancel();
    this.#markTimer = undefined;
    const mark = Buffer.alloc(MARK_SIZE);
    mark.writeBigInt64BE(BigInt(this.#committed));
    mark.writeBigInt64BE(~BigInt(this.#committed), MARK_SIZE / 2);
    void this.#writes.run(() => this.#markHandle.write(mark, 0, MARK_SIZE, MARK_OFFSET));
  }
}

function createFile(path: string, { vfs, journalBytes }: JournalOptions): Promise<void> {
  const initialize = async (file: VfsFile) => {
    const header = vfs.randomBytes(SIZE_OFFSET + 4);
    header.writeUInt32BE(journalBytes, SIZE_OFFSET);
    await file.writeFile(header);
    await file.truncate(BLOCK_BYTES + journalBytes);
  };
  return writeDurableFile(path, initialize, { vfs });
}

async function readFully(handle: VfsFile, into: Uint8Array, from: number): Promise<void> {
  for (let done = 0; done < into.byteLength;) {
    const remainingBytes = into.byteLength - done;
    const { bytesRead } = await handle.read(into, done, remainingBytes, from + done);
    if (bytesRead === 0) throw new ClusterError("STORE_CORRUPT", SIZE_MISMATCH);
    done += bytesRead;
  }
}

function fileError(error: unknown, action: string, path: string): ClusterError {
  const text = messageOf(error);
  const ioCode = isDiskFull(error) ? "STORE_FULL" : "STORE_FAILED";
  const code = error instanceof ClusterError ? error.code : ioCode;
  return new ClusterError(code, `cannot ${action} the journal ${path}: ${text}`, { cause: error });
}
