/**
 * Rotates a host's logs while their writers run (invariant R15). A process cannot reopen its
 * standard error, so a log is copied and truncated. On a joined host this is the agent's job,
 * because the supervisor keeps its build until a reboot.
 */
import { constants, ftruncateSync, readSync } from "node:fs";
import { lstat, open, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { DETACHED_LOG } from "../layout/data-directory.ts";
import { LOG_MODE, MAX_LOG_BYTES } from "./supervisor.ts";

const INTERVAL_MS = 2_000;

/** Checks the logs now and every INTERVAL_MS, for as long as the process runs. */
export function startLogRotation(directory: string): void {
  const scheduleNext = () => setTimeout(startLogRotation, INTERVAL_MS, directory).unref();
  void rotateLogs(directory).then(scheduleNext);
}

/** Rotates each log that is too large. Skips access logs, which gateways rotate. Never rejects. */
export async function rotateLogs(directory: string): Promise<void> {
  const names = await readdir(join(directory, "log")).catch(() => []);
  const logs = names.filter((name) => name.endsWith(".log") && !name.endsWith(".access.log"));
  for (const path of [DETACHED_LOG, ...logs.map((name) => join("log", name))])
    await rotateLog(join(directory, path)).catch(() => {});
}

/** If the log is too large, copies its end to PATH.1 and truncates it. Older lines are lost. */
async function rotateLog(path: string): Promise<void> {
  const { size } = await lstat(path);
  if (size <= MAX_LOG_BYTES) return;
  const file = await open(path, constants.O_RDWR | constants.O_NOFOLLOW);
  try {
    // The buffer is larger than the part to keep, so that it also takes the lines that were written
    // since the `lstat`.
    const tail = Buffer.allocUnsafe(2 * MAX_LOG_BYTES);
    const position = Math.max(0, size - 1.5 * MAX_LOG_BYTES);
    // A line that is written between these two calls is lost. They are synchronous to keep that
    // window short.
    const length = readSync(file.fd, tail, { position });
    ftruncateSync(file.fd);
    await rm(`${path}.1`, { force: true });
    await writeFile(`${path}.1`, tail.subarray(0, length), { flag: "wx", mode: LOG_MODE });
  } finally {
    await file.close();
  }
}
