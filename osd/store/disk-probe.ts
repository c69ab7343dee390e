/**
 * Measures a disk's service time: the duration of one small synced write, without the time that
 * it spends in queues. Every correction errs towards a faster disk (invariant C27).
 */
import { randomBytes } from "node:crypto";
import { constants } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { BLOCK_BYTES } from "./journal-block.ts";

/** The transfer rate of a healthy hard disk that also has to seek. */
const TRANSFER_BYTES_PER_MS = 100_000;
const SECTOR_BYTES = 512;

export interface ProbeTarget {
  write(): Promise<unknown>;
  /** Passes through the same FIFO queue as `write`, but does not use the disk. */
  passQueue(): Promise<unknown>;
  /** The total bytes that the process has transferred to and from disks. */
  transferredBytes(): number;
}

export async function measureServiceMs(target: ProbeTarget, clock: Clock): Promise<number> {
  const mark = () => ({ atMs: clock.nowMs(), bytes: target.transferredBytes() });
  const [start, end] = await Promise.all([
    target.passQueue().then(mark),
    target.write().then(mark),
  ]);
  const transferMs = Math.max(0, end.bytes - start.bytes) / TRANSFER_BYTES_PER_MS;
  // The I/O thread and the event loop each wait for a CPU about as long as a timer does.
  await sleep(clock, 0);
  const cpuWaitMs = 2 * (clock.nowMs() - end.atMs);
  return Math.max(0, end.atMs - start.atMs - transferMs - cpuWaitMs);
}

/** Overwrites the file `probe` in the directory, and returns the service time in milliseconds. */
export async function probeDirectory(directory: string): Promise<number> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_DSYNC;
  const file = await open(join(directory, "probe"), flags);
  const target: ProbeTarget = {
    write: () => file.write(randomBytes(BLOCK_BYTES), 0, BLOCK_BYTES, 0),
    // Asynchronous crypto calls share Node's thread pool with file I/O.
    passQueue: () => promisify(randomBytes)(1),
    transferredBytes() {
      const { fsRead, fsWrite } = process.resourceUsage();
      return (fsRead + fsWrite) * SECTOR_BYTES;
    },
  };
  return await measureServiceMs(target, realClock).finally(() => file.close());
}
