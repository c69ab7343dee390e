import { execFileSync } from "node:child_process";
import { readFileSync, renameSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import type { Clock } from "../../../cluster/base/clock.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import {
  type Destination,
  fileDestination,
  LogWriter,
  MAX_BUFFERED_BYTES,
} from "../../../gateway/daemon/log-writer.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const FAST_CLOCK: Clock = {
  ...realClock,
  after: (delayMs, callback) => realClock.after(delayMs / 20, callback),
};
const POLL = { interval: 2, timeout: 10_000 };

function createWriter(destination: Destination) {
  const warn = vi.fn();
  const counts = { dropped: 0 };
  const onDropped = (lineCount: number): void => {
    counts.dropped += lineCount;
  };
  const log = { ...SILENT_LOG, warn };
  return {
    writer: new LogWriter({ destination, clock: FAST_CLOCK, log, onDropped }),
    counts,
    warn,
  };
}

const errorWithCode = (code: string) => Object.assign(new Error(code), { code });

test("follows a file that is renamed or truncated", async () => {
  const path = join(temporaryDirectory(), "access.log");
  const { writer } = createWriter(fileDestination(path, () => Infinity));
  const rotations = [() => {}, () => renameSync(path, `${path}.1`), () => truncateSync(path)];
  for (const [index, rotate] of rotations.entries()) {
    rotate();
    writer.append(`line ${index}`);
    await expect.poll(() => readFileSync(path, "utf8"), POLL).toBe(`line ${index}\n`);
  }
});

test("drops lines beyond the buffer while the destination is blocked, then resumes", async () => {
  let isBlocked = true;
  let writtenBytes = 0;
  let attempts = 0;
  const { writer, counts, warn } = createWriter(async ({ byteLength }) => {
    attempts += 1;
    if (isBlocked) throw errorWithCode("EAGAIN");
    writtenBytes += byteLength;
    return byteLength;
  });
  const line = "x".repeat(1_023);
  const capacity = MAX_BUFFERED_BYTES / 1_024;
  for (let count = 0; count < capacity; count++) writer.append(line);
  await expect.poll(() => attempts, POLL).toBeGreaterThan(1);
  for (let count = 0; count < 10; count++) writer.append(line);
  expect([counts.dropped, warn.mock.calls.length]).toEqual([10, 1]);
  isBlocked = false;
  await expect.poll(() => writtenBytes, POLL).toBe(MAX_BUFFERED_BYTES);
  writer.append(line);
  await expect.poll(() => writtenBytes, POLL).toBe(MAX_BUFFERED_BYTES + 1_024);
});

test("counts the lines that a full disk loses, and ends the incomplete one", async () => {
  let text = "";
  let freeBytes = 6;
  const { writer, counts } = createWriter(async (bytes) => {
    if (freeBytes === 0) throw errorWithCode("ENOSPC");
    const written = bytes.subarray(0, freeBytes);
    freeBytes -= written.byteLength;
    text += Buffer.from(written);
    return written.byteLength;
  });
  for (const line of ["one", "two", "three"]) writer.append(line);
  await expect.poll(() => counts.dropped, POLL).toBe(2);
  freeBytes = 100;
  writer.append("four");
  await writer.close();
  expect(text).toBe("one\ntw\nfour\n");
});

test("closes although a write hangs", async () => {
  const { writer } = createWriter(() => new Promise(() => {}));
  writer.append("line");
  await expect(writer.close()).resolves.toBeUndefined();
});

test.runIf(process.platform === "linux")("survives /dev/full and an unread FIFO", async () => {
  const fifo = join(temporaryDirectory(), "fifo");
  execFileSync("mkfifo", [fifo]);
  for (const path of ["/dev/full", fifo]) {
    const { writer, counts } = createWriter(fileDestination(path, () => Infinity));
    writer.append("line");
    await expect.poll(() => counts.dropped, POLL).toBe(1);
  }
});

test("rotates a full file", async () => {
  const path = join(temporaryDirectory(), "access.log");
  const write = (text: string) => fileDestination(path, () => 100)(Buffer.from(text));
  await write("x".repeat(100));
  await write("y");
  await write("z");
  expect(readFileSync(`${path}.old`, "utf8")).toBe("x".repeat(100));
  expect(readFileSync(path, "utf8")).toBe("yz");
});
