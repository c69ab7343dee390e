/**
 * Bounds the memory of a TLS socket. Node encrypts each write into one buffer, and keeps that buffer
 * after sending it, so an idle socket can hold as much memory as its largest write.
 */
import type { Writable } from "node:stream";
import { assert } from "../base/assert.ts";

export const MAX_TLS_WRITE_SIZE = 64 << 10;

type Chunks = { chunk: Uint8Array; encoding: BufferEncoding }[];
type Callback = (error?: Error | null) => void;

/** Makes the socket encrypt and send its data one slice at a time. Do not write strings to it. */
export function limitTlsWrites(socket: Writable): void {
  const writev = socket._writev?.bind(socket);
  assert(writev !== undefined, "a socket must support vectored writes");
  const writeSlices = (chunks: Chunks, done: Callback): void => {
    const slices = sliceChunks(chunks);
    const writeNext: Callback = (error) => {
      const slice = error || socket.destroyed ? undefined : slices.next().value;
      if (slice === undefined) done(error);
      else writev(slice, writeNext);
    };
    writeNext();
  };
  socket._writev = writeSlices;
  socket._write = (chunk, encoding, done) => writeSlices([{ chunk, encoding }], done);
}

function* sliceChunks(chunks: Chunks): Generator<Chunks, undefined> {
  let slice: Chunks = [];
  let size = 0;
  for (const { chunk, encoding } of chunks) {
    for (let offset = 0; offset < chunk.byteLength; ) {
      const piece = chunk.subarray(offset, offset + MAX_TLS_WRITE_SIZE - size);
      slice.push({ chunk: piece, encoding });
      offset += piece.byteLength;
      size += piece.byteLength;
      if (size < MAX_TLS_WRITE_SIZE) continue;
      yield slice;
      slice = [];
      size = 0;
    }
  }
  if (size > 0) yield slice;
}
