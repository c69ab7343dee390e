/** The directory of segment files, behind an interface that a simulated disk can implement too. */
import { constants } from "node:fs";
import { type FileHandle, open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import {
  createDirectory,
  ignoreMissing,
  needsDriveCacheFlush,
  syncDirectory,
} from "../../cluster/kv/durable-directory.ts";
import { allocateAligned, openDirect, writeDirect } from "./direct-io.ts";
import { FileReader, fileError } from "./file-reader.ts";

/** Direct I/O needs offsets, lengths and memory that are aligned to this size. */
export const BLOCK_BYTES = 4 << 10;
/** Smaller appends go through the page cache, where reads then find them. */
export const MIN_DIRECT_BYTES = 512 << 10;
const DIRECT_BUFFER_BYTES = 8 << 20;
const NAME_DIGITS = 10;
const NAME_PATTERN = /^\d+\.seg$/;
const APPEND_FLAGS = constants.O_WRONLY | constants.O_APPEND | constants.O_DSYNC;
const CREATE_FLAGS = APPEND_FLAGS | constants.O_CREAT | constants.O_EXCL;

export interface SegmentWriter {
  /**
   * Resolves when the bytes are durable. A crash during the call may persist any part of them.
   * Calls must not overlap.
   */
  append(parts: readonly Uint8Array[]): Promise<void>;
  close(): Promise<void>;
}

export type KnownSize = (segment: number) => number | undefined;

/** Errors are ClusterErrors. */
export interface SegmentFiles {
  /** Returns the size of each segment, by segment number. A known size saves a system call. */
  list(knownSize?: KnownSize): Promise<Map<number, number>>;
  /** Creates an empty segment. Resolves when its directory entry is durable. */
  create(segment: number): Promise<SegmentWriter>;
  /** Rejects with STORE_CORRUPT if the segment ends before the range does. */
  read(segment: number, offset: number, length: number): Promise<Uint8Array>;
  /** A crash may undo the removal. */
  remove(segment: number): Promise<void>;
  close(): Promise<void>;
}

export class SegmentDirectory implements SegmentFiles {
  readonly #directory: string;
  readonly #reader = new FileReader();
  /** Shared by all writers, because the log appends to one segment at a time. */
  #directBuffer: Uint8Array | undefined;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Throws STORE_CORRUPT if the directory is missing and `create` is not set. */
  static async open(directory: string, { create = false } = {}): Promise<SegmentDirectory> {
    if (create) await createDirectory(directory).catch(rethrow("create", directory));
    const found = await ignoreMissing(stat(directory)).catch(rethrow("open", directory));
    if (found === undefined) throw new ClusterError("STORE_CORRUPT", `${directory} is missing`);
    return new SegmentDirectory(directory);
  }

  async list(knownSize?: KnownSize): Promise<Map<number, number>> {
    const fail = rethrow("list", this.#directory);
    const sizes = new Map<number, number>();
    for (const name of await readdir(this.#directory).catch(fail)) {
      if (!NAME_PATTERN.test(name)) continue;
      const segment = Number.parseInt(name, 10);
      const size =
        knownSize?.(segment) ?? (await stat(join(this.#directory, name)).catch(fail)).size;
      sizes.set(segment, size);
    }
    return sizes;
  }

  async create(segment: number): Promise<SegmentWriter> {
    const path = this.#pathOf(segment);
    const handle = await open(path, CREATE_FLAGS).catch(rethrow("create", path));
    try {
      await syncDirectory(this.#directory);
    } catch (error) {
      await handle.close();
      throw fileError(error, "create", path);
    }
    // Allocating page cache would take a quarter of the CPU time of a large append.
    const direct = await openDirect(path, APPEND_FLAGS);
    let size = 0;
    const append = async (parts: readonly Uint8Array[]): Promise<void> => {
      const start = size;
      for (const part of parts) size += part.byteLength;
      const isAligned = start % BLOCK_BYTES === 0 && size % BLOCK_BYTES === 0;
      if (direct === undefined || !isAligned || size - start < MIN_DIRECT_BYTES)
        return await writeFully(handle, parts);
      this.#directBuffer ??= allocateAligned(DIRECT_BUFFER_BYTES);
      for (const bytes of copyInto(this.#directBuffer, parts)) {
        const written = await writeDirect(direct, bytes);
        if (written < bytes.byteLength) await writeFully(handle, [bytes.subarray(written)]);
      }
    };
    return {
      append: (parts) => append(parts).catch(rethrow("write to", path)),
      async close() {
        await Promise.all([handle.close(), direct?.close()]).catch(rethrow("close", path));
      },
    };
  }

  read(segment: number, offset: number, length: number): Promise<Uint8Array> {
    return this.#reader.read(this.#pathOf(segment), offset, length);
  }

  async remove(segment: number): Promise<void> {
    const path = this.#pathOf(segment);
    await this.#reader.close(path);
    await rm(path, { force: true }).catch(rethrow("remove", path));
  }

  close(): Promise<void> {
    return this.#reader.close();
  }

  #pathOf(segment: number): string {
    return join(this.#directory, `${String(segment).padStart(NAME_DIGITS, "0")}.seg`);
  }
}

/** Copies the parts into `buffer`. Yields its contents whenever it is full, and at the end. */
function* copyInto(buffer: Uint8Array, parts: readonly Uint8Array[]): Generator<Uint8Array> {
  let filled = 0;
  for (let part of parts) {
    while (filled + part.byteLength > buffer.byteLength) {
      buffer.set(part.subarray(0, buffer.byteLength - filled), filled);
      part = part.subarray(buffer.byteLength - filled);
      filled = 0;
      yield buffer;
    }
    buffer.set(part, filled);
    filled += part.byteLength;
  }
  yield buffer.subarray(0, filled);
}

async function writeFully(handle: FileHandle, parts: readonly Uint8Array[]): Promise<void> {
  let { bytesWritten } = await handle.writev(parts);
  // A full disk first causes a short write. Writing the remainder reports the error.
  for (const part of parts) {
    if (bytesWritten < part.byteLength) await handle.writeFile(part.subarray(bytesWritten));
    bytesWritten = Math.max(0, bytesWritten - part.byteLength);
  }
  if (needsDriveCacheFlush()) await handle.sync();
}

function rethrow(action: string, path: string): (error: unknown) => never {
  return (error) => {
    throw fileError(error, action, path);
  };
}
