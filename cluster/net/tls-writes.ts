/**
 * Bounds the memory of a TLS socket. Node copies the chunks of a write into one buffer, encrypts that
 * into another, and keeps the second after sending it. In slices, a large chunk needs no first copy,
 * and the second buffer stays in the CPU cache.
 */
import type { Writable } from "node:stream";

export const MAX_TLS_WRITE_SIZE = 256 << 10;
/** For processes with hundreds of connections. */
export const SMALL_TLS_WRITE_SIZE = 64 << 10;

type Chunks = { chunk: Uint8Array | string; encoding: BufferEncoding }[];
type Callback = (error?: Error | null) => void;

/** Makes the socket encrypt and send its data one slice at a time. A later call replaces the limit. */
export function limitTlsWrites(socket: Writable, maxSize = MAX_TLS_WRITE_SIZE): void {
  const { _write: write, _writev: writev }: Required<Writable> = Object.getPrototypeOf(socket);
  const writeSlices = (chunks: Chunks, done: Callback): void => {
    const slices = sliceChunks(chunks, maxSize);
    const writeNext: Callback = (error) => {
      const slice = error || socket.destroyed ? undefined : slices.next().value;
      if (slice === undefined) done(error);
      else writev.call(socket, slice, writeNext);
    };
    writeNext();
  };
  socket._writev = (chunks, done) => {
    const size = chunks.reduce((sum, { chunk }) => sum + chunk.length, 0);
    if (size <= maxSize) writev.call(socket, chunks, done);
    else writeSlices(chunks, done);
  };
  socket._write = (chunk, encoding, done) => {
    if (chunk.length <= maxSize) write.call(socket, chunk, encoding, done);
    else writeSlices([{ chunk, encoding }], done);
  };
}

function* sliceChunks(chunks: Chunks, maxSize: number): Generator<Chunks, undefined> {
  let slice: Chunks = [];
  let size = 0;
  for (const { chunk, encoding } of chunks) {
    const bytes = typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk;
    for (let offset = 0; offset < bytes.byteLength; offset += maxSize) {
      const piece = bytes.subarray(offset, offset + maxSize);
      if (size + piece.byteLength > maxSize) {
        yield slice;
        slice = [];
        size = 0;
      }
      slice.push({ chunk: piece, encoding });
      size += piece.byteLength;
    }
  }
  if (size > 0) yield slice;
}
