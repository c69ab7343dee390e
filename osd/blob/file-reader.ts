/** Reads ranges of tables through a bounded cache of file descriptors. */
import { sizeOf } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError, messageOf } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { isDiskFull } from "../../cluster/kv/disk-full.ts";
import type { Vfs } from "../../cluster/kv/vfs.ts";
import { allocatePayload } from "../../cluster/wire/payload-pool.ts";
import type { BlobSlice } from "./blob-store.ts";

/**
 * An open descriptor would hide from scrubs that its file has been removed or replaced. Reopening
 * takes no seek, because that descriptor has kept the inode and the directory entry cached.
 */
export const REOPEN_MS = 10_000;
/** Maximum bytes that one batch reads for several callers. An encrypted stripe fits. */
const MAX_BATCH_BYTES = 5 << 20;
const MAX_UNSPLIT_BYTES = 3 << 20;
export const MAX_GAP_BYTES = 8 << 10;
/** Receives the bytes between two ranges of a batch, such as a table's keys and padding. */
const GAP_BUFFER = new Uint8Array(MAX_GAP_BYTES);

/** Reads of consecutive ranges, such as the extents of one object. */
interface ReadBatch {
  readonly start: number;
  end: number;
  readonly buffers: Uint8Array[];
  readonly bytesRead: Promise<number>;
}

interface OpenFile {
  readonly vfs: Vfs;
  readonly descriptor: Promise<number>;
  readonly openedAtMs: number;
  /** The reads in flight, plus one while the file is in the cache. */
  references: number;
  /** The batch that has yet to start. */
  batch?: ReadBatch | undefined;
}

export class FileReader {
  /** Maximum number of files that stay open between reads. */
  maxOpenFiles = 256;
  /** Least recently used first. */
  readonly #files = new Map<string, OpenFile>();
  readonly #slots: Semaphore;
  readonly #vfs: Vfs;
  readonly #clock: Clock;

  /** `maxReads` limits the concurrent system calls. */
  constructor(vfs: Vfs, clock: Clock, maxReads = Infinity) {
    this.#vfs = vfs;
    this.#clock = clock;
    this.#slots = new Semaphore(maxReads);
  }

  /** Rejects with STORE_CORRUPT if the file ends before the range does. */
  async read(path: string, offset: number, length: number): Promise<Uint8Array> {
    const bytes = allocatePayload(length);
    const file = this.#acquire(path);
    try {
      const batch = joinBatch(file, bytes, offset, this.#slots);
      if (batch.start + (await batch.bytesRead) >= offset + length) return bytes;
      // A bad sector must fail only the range that contains it.
      const descriptor = await file.descriptor;
      const { bytesRead } = await this.#slots.run(() =>
        file.vfs.readv(descriptor, [bytes], offset),
      );
      if (bytesRead === length) return bytes;
    } catch (error) {
      await this.#evict(path);
      throw fileError(error, "read", path);
    } finally {
      void release(file);
    }
    const problem = `is truncated: cannot read ${length} bytes at offset ${offset}`;
    throw new ClusterError("STORE_CORRUPT", `${path} ${problem}`);
  }

  /** Reads the blob at this position of the file, or a slice of it. */
  readBlob(path: string, blob: { offset: number; length: number }, slice?: BlobSlice) {
    const end = Math.min(slice?.end ?? blob.length, blob.length);
    const start = Math.min(slice?.start ?? 0, end);
    return this.read(path, blob.offset + start, end - start);
  }

  /** Closes the files whose paths start with `prefix`. Reads in flight are not affected. */
  async close(prefix = ""): Promise<void> {
    const paths = [...this.#files.keys()].filter((path) => path.startsWith(prefix));
    await Promise.all(paths.map((path) => this.#evict(path)));
  }

  #acquire(path: string): OpenFile {
    const nowMs = this.#clock.nowMs();
    const cached = this.#files.get(path);
    if (cached && nowMs - cached.openedAtMs >= REOPEN_MS) void this.#evict(path);
    const file = this.#files.get(path) ?? {
      vfs: this.#vfs,
      descriptor: this.#vfs.openDescriptor(path, "r"),
      openedAtMs: nowMs,
      references: 1,
    };
    file.references += 1;
    // The open can fail while its reader waits for a slot, which must not be an unhandled rejection.
    if (!this.#files.delete(path)) file.descriptor.catch(() => undefined);
    this.#files.set(path, file);
    if (this.#files.size > this.maxOpenFiles) {
      const [oldest = path] = this.#files.keys();
      void this.#evict(oldest);
    }
    return file;
  }

  #evict(path: string): Promise<void> | undefined {
    const file = this.#files.get(path);
    this.#files.delete(path);
    return file && release(file);
  }
}

function joinBatch(file: OpenFile, bytes: Uint8Array, offset: number, slots: Semaphore): ReadBatch {
  let { batch } = file;
  const gap = offset - (batch?.end ?? 0);
  if (!batch || gap < 0 || gap > GAP_BUFFER.length || batch.end - batch.start >= MAX_BATCH_BYTES) {
    const buffers: Uint8Array[] = [];
    const bytesRead = slots.run(async () => {
      const descriptor = await file.descriptor;
      if (file.batch?.buffers === buffers) file.batch = undefined;
      const reading = readTailFirst(file.vfs, descriptor, buffers, offset);
      // After a shared read has failed, each caller reads its own range again.
      return await (buffers.length > 1 ? reading.catch(() => 0) : reading);
    });
    batch = { start: offset, end: offset, buffers, bytesRead };
    file.batch = batch;
  } else if (gap > 0) batch.buffers.push(GAP_BUFFER.subarray(0, gap));
  batch.buffers.push(bytes);
  batch.end = offset + bytes.byteLength;
  return batch;
}

/**
 * Reads a stripe in two halves, backwards. Linux would take a single read for the start of a scan, and
 * fetch up to three times as much. Node cannot disable readahead, because it has no fadvise.
 */
async function readTailFirst(vfs: Vfs, descriptor: number, buffers: Uint8Array[], offset: number) {
  if (buffers.length === 1 || sizeOf(buffers) <= MAX_UNSPLIT_BYTES)
    return (await vfs.readv(descriptor, buffers, offset)).bytesRead;
  const head = buffers.slice(0, Math.ceil(buffers.length / 2));
  const tail = await vfs.readv(descriptor, buffers.slice(head.length), offset + sizeOf(head));
  const { bytesRead } = await vfs.readv(descriptor, head, offset);
  return bytesRead === sizeOf(head) ? bytesRead + tail.bytesRead : bytesRead;
}

function release(file: OpenFile): Promise<void> | undefined {
  file.references -= 1;
  if (file.references > 0) return undefined;
  // A failed open has been reported to its readers, and closing a read-only file loses no data.
  return file.descriptor.then((each) => file.vfs.closeDescriptor(each)).catch(() => undefined);
}

export function fileError(error: unknown, action: string, path: string): ClusterError {
  if (error instanceof ClusterError) return error;
  const code = isDiskFull(error) ? "STORE_FULL" : "STORE_FAILED";
  return new ClusterError(code, `cannot ${action} ${path}: ${messageOf(error)}`, { cause: error });
}

/** Returns an I/O or corruption error, and throws any other. */
export function asReadError(error: unknown): ClusterError {
  if (isClusterError(error, "STORE_CORRUPT") || isClusterError(error, "STORE_FAILED")) return error;
  throw error;
}

export function ignoreReadError(error: unknown): undefined {
  asReadError(error);
}
