/** Writes the process log to standard error without waiting for its reader (invariant R15). */
import { writeSync } from "node:fs";

/** Maximum bytes buffered while writes fail. Further lines are dropped. */
const MAX_BUFFERED_BYTES = 1 << 20;
const RETRY_INTERVAL_MS = 50;
const MAX_FLUSH_RETRIES = 20;
const STANDARD_ERROR = 2;

export class StderrDestination {
  readonly #lines: Buffer[] = [];
  #bufferedBytes = 0;
  readonly #retry = setTimeout(() => this.#drain(), RETRY_INTERVAL_MS).unref();

  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#bufferedBytes + bytes.byteLength > MAX_BUFFERED_BYTES) return;
    this.#bufferedBytes += bytes.byteLength;
    this.#lines.push(bytes);
    this.#drain();
  }

  flushSync(): void {
    for (let retries = 0; this.#drain() === "EAGAIN" && retries < MAX_FLUSH_RETRIES; retries++)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_INTERVAL_MS);
  }

  /** Returns the error code if a write fails. */
  #drain(): string | undefined {
    // A child that inherits a pipe makes it blocking for all processes, so undo that each time.
    const stream: { isTTY: boolean; _handle?: { setBlocking?(on: boolean): void } } =
      process.stderr;
    if (!stream.isTTY) stream._handle?.setBlocking?.(false);
    try {
      for (let line = this.#lines[0]; line !== undefined; line = this.#lines[0]) {
        const written = writeSync(STANDARD_ERROR, line);
        this.#bufferedBytes -= written;
        if (written < line.byteLength) this.#lines[0] = line.subarray(written);
        else this.#lines.shift();
      }
      return undefined;
    } catch (error) {
      this.#retry.refresh();
      return (error as NodeJS.ErrnoException).code;
    }
  }
}
