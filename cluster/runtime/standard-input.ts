/**
 * Synchronous reads that also work on standard input. Importing `node:process`, as Commander does,
 * makes a pipe or terminal non-blocking, so `readFileSync(0)` fails if the writer is slow.
 */
import { readSync } from "node:fs";

export const STANDARD_INPUT = 0;
const CHUNK_BYTES = 64 << 10;
const RETRY_INTERVAL_MS = 10;

/** Waits for data, and returns an empty buffer at the end of the input. */
export function readChunk(descriptor: number): Buffer {
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  for (;;) {
    try {
      // Copy the data, so that a short read does not retain the whole buffer.
      return Buffer.from(buffer.subarray(0, readSync(descriptor, buffer)));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_INTERVAL_MS);
    }
  }
}

/** Stops early once it has more than `maxBytes`, which the caller can tell from the length. */
export function readToEnd(descriptor: number, maxBytes = Infinity): Buffer {
  const chunks: Buffer[] = [];
  let length = 0;
  while (length <= maxBytes) {
    const chunk = readChunk(descriptor);
    if (chunk.length === 0) break;
    chunks.push(chunk);
    length += chunk.length;
  }
  return Buffer.concat(chunks);
}
