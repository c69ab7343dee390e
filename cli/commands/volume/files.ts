/** The files, devices and pipes that volumes are imported from and exported to. */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs";
import { type FileHandle, lstat, open, readdir, rename, rm, stat } from "node:fs/promises";
import { Socket } from "node:net";
import { basename, dirname } from "node:path";
import type { Readable } from "node:stream";
import { promisify } from "node:util";
import type { ExportSource } from "../../../block/transfer/export.ts";
import type { Input } from "../../../block/transfer/transfer.ts";
import { MAX_VOLUME_SIZE, SECTOR_SIZE } from "../../../block/volume/record.ts";
import {
  isSystemError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { renameDurably } from "../../../cluster/kv/durable-file.ts";
import { ByteReader } from "../../../monitor/backup/byte-source.ts";

export const STANDARD_STREAM = "-";
const OWNER_ONLY = 0o600;
const CHECKPOINT_MS = 5_000;
const ZEROS = new Uint8Array(1 << 20);

type Image = Pick<ExportSource, "size" | "contentId" | "readImage">;

export async function withInput<T>(
  path: string,
  signal: AbortSignal,
  body: (input: Input) => Promise<T>,
): Promise<T> {
  if (path === STANDARD_STREAM) {
    if (process.stdin.isTTY) throw usageError("standard input is a terminal; use a pipe or a file");
    return await withPipe(process.stdin, signal, body).catch(explain("read", "standard input"));
  }
  const file = await open(path).catch(explain("read", path));
  try {
    const stats = await file.stat();
    if (!stats.isFile() && !stats.isBlockDevice())
      return await withPipe(file.createReadStream({ autoClose: false }), signal, body);
    return await body({
      size: stats.isFile() ? stats.size : await measureDevice(file),
      read: (offset, length) => readAt(file, offset, length),
      // Writing to a device does not reliably change its timestamps.
      fingerprint: async () => (stats.isFile() ? await fingerprintOf(file) : undefined),
    });
  } catch (error) {
    return explain("read", path)(error);
  } finally {
    await file.close();
  }
}

async function withPipe<T>(
  stream: Readable,
  signal: AbortSignal,
  body: (input: Input) => Promise<T>,
): Promise<T> {
  const reader = new ByteReader(stream);
  const abort = () => stream.destroy(signal.reason);
  stream.on("error", () => {}); // The reader rethrows it.
  signal.addEventListener("abort", abort);
  try {
    return await body({
      size: undefined,
      read: (_, length) => reader.read(length),
      fingerprint: async () => undefined,
    });
  } finally {
    signal.removeEventListener("abort", abort);
    stream.destroy();
  }
}

async function readAt(file: FileHandle, offset: number, length: number): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafe(length);
  let filled = 0;
  while (filled < length) {
    const { bytesRead } = await file.read(bytes, filled, length - filled, offset + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return bytes.subarray(0, filled);
}

async function fingerprintOf(file: FileHandle): Promise<string> {
  const { ino, size, mtimeNs, ctimeNs } = await file.stat({ bigint: true });
  return [ino, size, mtimeNs, ctimeNs].join("-");
}

/** Node has neither lseek nor ioctl, so this finds the device's end by binary search. */
async function measureDevice(file: FileHandle): Promise<number> {
  let size = 0;
  for (let step = MAX_VOLUME_SIZE; step >= SECTOR_SIZE; step /= 2)
    if ((await readAt(file, size + step - 1, 1)).byteLength > 0) size += step;
  return size;
}

/** Throws unless the path is free, or is a regular file that may be replaced. */
export async function checkOutputPath(path: string, force: boolean | undefined): Promise<void> {
  if (path === "") throw usageError("the name of the output file is empty");
  const existing = await stat(path).catch(() => undefined);
  if (existing?.isFile() === false || path.startsWith("/dev/std"))
    throw usageError(`cannot write ${path}: it is not a regular file; use - and a redirection`);
  if (existing !== undefined && !force)
    throw usageError(`${path} already exists; add --force to replace it`);
}

/**
 * Bypasses `process.stdout`, whose errors end the process before it releases the volume, and which
 * cannot cancel a write to a stalled pipe. A reader that closes the pipe early is not an error.
 */
export async function writeStandardOutput(
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<void> {
  const { fd } = process.stdout;
  const pipe =
    process.stdout instanceof Socket ? new Socket({ fd, readable: false, signal }) : undefined;
  pipe?.on("error", () => {}); // The write's callback reports it.
  const write = promisify((chunk: Uint8Array, done: (error?: Error | null) => void) =>
    pipe === undefined ? writeFile(fd, chunk, done) : pipe.write(chunk, done),
  );
  try {
    for await (const chunk of chunks) await write(chunk);
  } catch (error) {
    const isClosed = isSystemError(error) && error.code === "EPIPE";
    if (!isClosed && !signal.aborted) explain("write", "standard output")(error);
  }
  // Ctrl-C also ends the reader of a pipeline, which would otherwise look like success.
  signal.throwIfAborted();
}

/** Yields every byte of the image, for an output that cannot have holes. */
export async function* fillHoles(image: Image, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  let end = 0;
  function* zerosUntil(offset: number): Generator<Uint8Array> {
    for (; end < offset; end += ZEROS.byteLength) {
      signal.throwIfAborted();
      yield ZEROS.subarray(0, offset - end);
    }
  }
  for await (const { offset, length, data = ZEROS } of image.readImage()) {
    yield* zerosUntil(offset);
    yield data;
    end = offset + length;
  }
  yield* zerosUntil(image.size);
}

/**
 * Writes a sparse file under the temporary name PATH.CONTENT_ID.partial-OFFSET, in which the data
 * before OFFSET is durable. The file of a snapshot is kept after a failure, and continued later.
 */
export async function writeImageFile(
  path: string,
  image: Image,
  force: boolean | undefined,
): Promise<void> {
  const prefix = `${path}.${image.contentId ?? randomBytes(6).toString("hex")}.partial-`;
  const resumeAt = await findCheckpoint(prefix).catch(explain("write", path));
  let temporary = `${prefix}${resumeAt ?? 0}`;
  const flags = resumeAt === undefined ? "wx" : "r+";
  const file = await open(temporary, flags, OWNER_ONLY).catch(explain("write", path));
  let end = resumeAt ?? 0;
  const moveTo = async (name: string): Promise<void> => {
    await file.sync();
    await rename(temporary, name);
    temporary = name;
  };
  try {
    await file.truncate(image.size);
    let savedAtMs = performance.now();
    for await (const { offset, length, data = ZEROS } of image.readImage(end)) {
      for (let done = 0; done < length;)
        done += (await file.write(data, done, length - done, offset + done)).bytesWritten;
      end = offset + length;
      if (performance.now() - savedAtMs < CHECKPOINT_MS) continue;
      await moveTo(`${prefix}${end}`);
      savedAtMs = performance.now();
    }
    await moveTo(`${prefix}${image.size}`);
    await checkOutputPath(path, force);
    await renameDurably(temporary, path);
  } catch (error) {
    if (image.contentId === undefined) await rm(temporary, { force: true });
    // After a failed sync, data since the last checkpoint may be lost even if a retry succeeds.
    else if (!isSystemError(error)) await moveTo(`${prefix}${end}`).catch(() => {});
    explain("write", path)(error);
  } finally {
    await file.close();
  }
}

async function findCheckpoint(prefix: string): Promise<number | undefined> {
  const start = basename(prefix);
  for (const name of await readdir(dirname(prefix))) {
    const digits = name.slice(start.length);
    if (!name.startsWith(start) || !/^\d{1,15}$/.test(digits)) continue;
    // In a shared directory, another user could have planted a file or a link.
    const stats = await lstat(`${prefix}${digits}`);
    if (stats.isFile() && stats.uid === (process.getuid?.() ?? stats.uid)) return Number(digits);
  }
  return undefined;
}

/** Returns a handler that rethrows a system error as a message for the user. */
function explain(verb: "read" | "write", path: string): (cause: unknown) => never {
  return (cause) => {
    if (!isSystemError(cause)) throw cause;
    throw new OperationError("FAILED", `cannot ${verb} ${path}: ${cause.message}`, {
      cause,
    });
  };
}
