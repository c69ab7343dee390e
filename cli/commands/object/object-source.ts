/**
 * What is to become an object: a file, or whatever comes from standard input. Its size is known before anything is sent, so
 * one that is too large is refused as long as it has changed nothing.
 */
import { type FileHandle, open } from "node:fs/promises";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { OBJECT_SIZE_MAX, OPERATION_BYTES_MAX } from "../../../cluster/message/osd-op.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { fileFailure } from "../../args/map-file.ts";
import { formatBytes } from "../../output/amount.ts";

export interface ObjectSource {
  readonly size: number;
  /** Each as much as one operation writes; of an empty source there is none. */
  readonly pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** `-` for standard input. */
export async function withSource<T>(
  path: string,
  body: (source: ObjectSource) => Promise<T>,
  input: AsyncIterable<Uint8Array> = process.stdin,
): Promise<T> {
  if (path === "-") return await body(await gathered("standard input", input));
  const file = await read(path, () => open(path));
  try {
    const stat = await read(path, () => file.stat());
    // Nobody knows how much comes out of a pipe or a device before it has come.
    if (!stat.isFile()) {
      return await body(await gathered(path, file.createReadStream({ autoClose: false })));
    }
    checkSize(path, stat.size);
    return await body({ size: stat.size, pieces: piecesOf(path, file, stat.size) });
  } finally {
    await file.close();
  }
}

function gathered(name: string, input: AsyncIterable<Uint8Array>): Promise<ObjectSource> {
  return read(name, async () => {
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of input) {
      chunks.push(chunk);
      size += chunk.byteLength;
      checkSize(name, size);
    }
    return { size, pieces: cut(concatBytes(...chunks)) };
  });
}

function* cut(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += OPERATION_BYTES_MAX) {
    yield bytes.subarray(at, at + OPERATION_BYTES_MAX);
  }
}

async function* piecesOf(path: string, file: FileHandle, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < size; at += OPERATION_BYTES_MAX) {
    const piece = new Uint8Array(Math.min(OPERATION_BYTES_MAX, size - at));
    for (let filled = 0; filled < piece.byteLength; ) {
      const position = at + filled;
      const { bytesRead } = await read(path, () => file.read(piece, { offset: filled, position }));
      if (bytesRead === 0) {
        const text = `${path} became shorter while it was read; put it again`;
        throw new CommandError(EXIT_CODE.failure, text);
      }
      filled += bytesRead;
    }
    yield piece;
  }
}

function checkSize(name: string, size: number): void {
  if (size <= OBJECT_SIZE_MAX) return;
  const max = `${formatBytes(OBJECT_SIZE_MAX)}, ${OBJECT_SIZE_MAX} bytes`;
  const text = `${name} is larger than an object can be (${max}); nothing was sent`;
  throw new CommandError(EXIT_CODE.usage, text);
}

async function read<T>(name: string, attempt: () => Promise<T>): Promise<T> {
  try {
    return await attempt();
  } catch (error) {
    throw fileFailure(name, error);
  }
}
