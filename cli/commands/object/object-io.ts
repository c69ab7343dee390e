/**
 * Input and output streams of `kelp object put` and `get`. The size of the input is determined
 * before anything is sent, so an oversized object is rejected without a partial write.
 */

import { type FileHandle, open } from "node:fs/promises";
import type { Writable } from "node:stream";
import type { ObjectChunk } from "../../../client/whole-object.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { MAX_OBJECT_SIZE, MAX_OPERATION_BYTES } from "../../../cluster/message/osd-op.ts";
import { toFileError } from "../../args/map-file.ts";
import { writeChunk, writeOut } from "../../output/output.ts";
import { formatBytesForTerminal } from "../../output/printable.ts";

export interface ObjectSource {
  readonly size: number;
  /** Chunks of at most one operation's size. An empty source yields none. */
  readonly chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** A path of `-` reads standard input. */
export async function withSource<T>(
  path: string,
  body: (source: ObjectSource) => Promise<T>,
  input: AsyncIterable<Uint8Array> = process.stdin,
): Promise<T> {
  if (path === "-") return await body(await bufferInput("standard input", input));
  const file = await withFileErrors(path, () => open(path));
  try {
    const stat = await withFileErrors(path, () => file.stat());
    // The size of a pipe or device is unknown until EOF, so buffer it.
    if (!stat.isFile()) {
      return await body(await bufferInput(path, file.createReadStream({ autoClose: false })));
    }
    checkSize(path, stat.size);
    return await body({ size: stat.size, chunks: readChunks(path, file, stat.size) });
  } finally {
    await file.close();
  }
}

function bufferInput(name: string, input: AsyncIterable<Uint8Array>): Promise<ObjectSource> {
  return withFileErrors(name, async () => {
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of input) {
      chunks.push(chunk);
      size += chunk.byteLength;
      checkSize(name, size);
    }
    return { size, chunks: splitChunks(concatBytes(...chunks)) };
  });
}

function* splitChunks(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += MAX_OPERATION_BYTES) {
    yield bytes.subarray(at, at + MAX_OPERATION_BYTES);
  }
}

async function* readChunks(
  path: string,
  file: FileHandle,
  size: number,
): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < size; at += MAX_OPERATION_BYTES) {
    const chunk = new Uint8Array(Math.min(MAX_OPERATION_BYTES, size - at));
    for (let filled = 0; filled < chunk.byteLength;) {
      const position = at + filled;
      const { bytesRead } = await withFileErrors(path, () =>
        file.read(chunk, { offset: filled, position }),
      );
      if (bytesRead === 0) {
        const text = `${path} was truncated while it was being read; retry the upload`;
        throw new OperationError("FAILED", text);
      }
      filled += bytesRead;
    }
    yield chunk;
  }
}

function checkSize(name: string, size: number): void {
  if (size <= MAX_OBJECT_SIZE) return;
  const max = `${formatBytes(MAX_OBJECT_SIZE)}, ${MAX_OBJECT_SIZE} bytes`;
  throw usageError(`${name} exceeds the maximum object size (${max}); nothing was sent`);
}

async function withFileErrors<T>(name: string, attempt: () => Promise<T>): Promise<T> {
  try {
    return await attempt();
  } catch (error) {
    throw toFileError(name, error);
  }
}

/** Largest object that is printed to a terminal. */
const MAX_TERMINAL_BYTES = 1 << 20;

export interface ObjectTarget {
  write(chunk: ObjectChunk): Promise<void>;
  close(): Promise<void>;
}

/** Opens the file on the first chunk, so a missing object does not truncate an existing file. */
export function fileTarget(path: string): ObjectTarget {
  let file: FileHandle | undefined;
  return {
    write: ({ data }) =>
      withFileErrors(path, async () => {
        file ??= await open(path, "w");
        await file.writeFile(data);
      }),
    close: async () => {
      await file?.close();
    },
  };
}

/** Writes raw bytes with backpressure. If the reader closes the pipe, the rest is discarded. */
export function streamTarget(output: Writable): ObjectTarget {
  return {
    async write({ data }) {
      await writeChunk(output, data);
    },
    close: async () => {},
  };
}

/** Prints text or a hex dump, so that object data cannot inject terminal escape sequences. */
export function terminalTarget(output: Writable): ObjectTarget {
  return {
    async write({ data, size }) {
      if (size > MAX_TERMINAL_BYTES) {
        const text =
          `the object is too large to print (${formatBytes(size)}); specify a file, or - ` +
          "to print it anyway";
        throw usageError(text);
      }
      await writeOut(output, [formatBytesForTerminal(data)]);
    },
    close: async () => {},
  };
}
