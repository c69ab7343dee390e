/** Writes a command's output file so that it is either complete and durable, or absent. */
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { open, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { CommandError, EXIT_CODE, isSystemError, usageError } from "./errors.ts";

const OWNER_ONLY = 0o600;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** `verify` may inspect the temporary file. If it throws, an existing file stays as it was. */
export async function writeOutputFile<T = undefined>(
  path: string,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  verify?: (temporaryPath: string) => Promise<T>,
): Promise<T> {
  // The final rename would replace a device or a pipe, instead of writing to it.
  const existing = await stat(path).catch(() => undefined);
  if (existing?.isFile() === false || path.startsWith("/dev/std")) {
    throw usageError(`cannot write ${path}: it is not a regular file`);
  }
  const temporary = `${path}.${randomBytes(6).toString("hex")}`;
  // A process that handles a signal itself shuts down gracefully, and can finish the file.
  const fatalSignals = SIGNALS.filter((signal) => process.listenerCount(signal) === 0);
  const removeAndExit = (signal: NodeJS.Signals): void => {
    rmSync(temporary, { force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of fatalSignals) process.once(signal, removeAndExit);
  try {
    const file = await open(temporary, "wx", OWNER_ONLY);
    await writeFile(file, chunks)
      .then(() => file.sync())
      .finally(() => file.close());
    const result = await verify?.(temporary);
    await rename(temporary, path);
    await syncDirectory(dirname(path));
    return result as T;
  } catch (cause) {
    await rm(temporary, { force: true }).catch(() => {});
    throw isSystemError(cause) ? writeError(path, cause) : cause;
  } finally {
    for (const signal of fatalSignals) process.off(signal, removeAndExit);
  }
}

function writeError(path: string, cause: Error): CommandError {
  return new CommandError(EXIT_CODE.failure, `cannot write ${path}: ${cause.message}`, { cause });
}
