/**
 * Writes log lines in batches, off the event loop. If the destination is slow or fails, lines are
 * dropped and counted, so that it can neither delay requests nor exhaust memory (invariant G11).
 */
import { constants, write } from "node:fs";
import { lstat, open, rename } from "node:fs/promises";
import { promisify } from "node:util";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";

/** Maximum size of the lines that are queued or being written. */
export const MAX_BUFFERED_BYTES = 4 << 20;
const BATCH_INTERVAL_MS = 100;
/** Delay before writing again to a full pipe. */
const RETRY_INTERVAL_MS = 10;
const CLOSE_TIMEOUT_MS = 1_000;
const WARNING_INTERVAL_MS = 60_000;
const NEWLINE = 0x0a;
const FILE_MODE = 0o640;
const { O_APPEND, O_CREAT, O_NONBLOCK, O_WRONLY } = constants;

/** Writes a prefix of `bytes` and resolves with its length. */
export type Destination = (bytes: Uint8Array) => Promise<number>;

/**
 * Opens the file for every batch, so that it can be rotated without a signal. A file that has
 * reached `maxBytes` is renamed, with a suffix that logrotate does not use (invariant R15).
 */
export function fileDestination(path: string, maxBytes: () => number): Destination {
  const isFull = async () => ((await lstat(path).catch(() => undefined))?.size ?? 0) >= maxBytes();
  return async (bytes) => {
    if (await isFull()) await rename(path, `${path}.old`);
    // Without O_NONBLOCK, opening a FIFO that has no reader would block a thread forever.
    const file = await open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, FILE_MODE);
    try {
      return (await file.write(bytes)).bytesWritten;
    } finally {
      await file.close();
    }
  };
}

/** Bypasses `process.stdout`, which writes to files and terminals synchronously. */
export const standardOutput: Destination = async (bytes) =>
  (await promisify(write)(process.stdout.fd, bytes)).bytesWritten;

export interface LogWriterOptions {
  readonly destination: Destination;
  readonly clock: Clock;
  readonly log: Log;
  readonly onDropped: (lineCount: number) => void;
}

export class LogWriter {
  readonly #options: LogWriterOptions;
  #lines: string[] = [];
  #bufferedBytes = 0;
  #draining: Promise<void> | undefined;
  /** The destination ends with an incomplete line, because a write failed. */
  #isMidLine = false;
  #isClosed = false;
  #nextWarningAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: LogWriterOptions) {
    this.#options = options;
  }

  /** `line` must not contain a newline. */
  append(line: string): void {
    const size = Buffer.byteLength(line) + 1;
    if (this.#bufferedBytes + size > MAX_BUFFERED_BYTES) {
      this.#drop(1, "the destination is too slow");
      return;
    }
    this.#bufferedBytes += size;
    this.#lines.push(line);
    this.#draining ??= this.#drain();
  }

  /** Waits for the buffered lines to be written, but no longer than CLOSE_TIMEOUT_MS. */
  async close(): Promise<void> {
    await new Promise<void>((resolve) => {
      const timer = this.#options.clock.after(CLOSE_TIMEOUT_MS, resolve);
      void Promise.resolve(this.#draining).then(() => {
        timer.cancel();
        resolve();
      });
    });
    this.#isClosed = true;
  }

  async #drain(): Promise<void> {
    do {
      await sleep(this.#options.clock, BATCH_INTERVAL_MS);
      const batch = Buffer.from(`${this.#lines.join("\n")}\n`);
      this.#lines = [];
      await this.#writeBatch(batch);
      this.#bufferedBytes -= batch.byteLength;
    } while (this.#lines.length > 0);
    this.#draining = undefined;
  }

  async #writeBatch(batch: Buffer): Promise<void> {
    let offset = 0;
    try {
      if (this.#isMidLine) await this.#write(Uint8Array.of(NEWLINE));
      this.#isMidLine = false;
      while (offset < batch.byteLength) {
        offset += await this.#write(batch.subarray(offset));
        this.#isMidLine = batch[offset - 1] !== NEWLINE;
      }
    } catch (error) {
      const unwritten = batch.toString("latin1", offset).split("\n").length - 1;
      this.#drop(unwritten, (error as Error).message);
    }
  }

  async #write(bytes: Uint8Array): Promise<number> {
    for (;;) {
      try {
        return await this.#options.destination(bytes);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EAGAIN" || this.#isClosed) throw error;
        await sleep(this.#options.clock, RETRY_INTERVAL_MS);
      }
    }
  }

  #drop(lineCount: number, reason: string): void {
    const { clock, log, onDropped } = this.#options;
    onDropped(lineCount);
    if (clock.nowMs() < this.#nextWarningAtMs) return;
    this.#nextWarningAtMs = clock.nowMs() + WARNING_INTERVAL_MS;
    log.warn(`dropping access log lines: ${reason}`);
  }
}
