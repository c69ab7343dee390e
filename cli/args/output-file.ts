/** Writes the output file of a command durably, and removes a partial file on Ctrl-C. */
import { rmSync } from "node:fs";
import { stat } from "node:fs/promises";
import { isSystemError, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { temporaryPathOf, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import type { VfsFile } from "../../cluster/kv/vfs.ts";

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
  const temporaryPath = temporaryPathOf(path);
  // A process that handles a signal itself shuts down gracefully, and can finish the file.
  const fatalSignals = SIGNALS.filter((signal) => process.listenerCount(signal) === 0);
  const removeAndExit = (signal: NodeJS.Signals): void => {
    rmSync(temporaryPath, { force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of fatalSignals) process.once(signal, removeAndExit);
  try {
    let result: T | undefined;
    const shouldCommit = async (): Promise<boolean> => {
      result = await verify?.(temporaryPath);
      return true;
    };
    const write = async (file: VfsFile): Promise<void> => {
      for await (const chunk of chunks) await file.writeFile(chunk);
    };
    await writeDurableFile(path, write, { temporaryPath, shouldCommit });
    return result as T;
  } catch (cause) {
    throw isSystemError(cause) ? writeError(path, cause) : cause;
  } finally {
    for (const signal of fatalSignals) process.off(signal, removeAndExit);
  }
}

function writeError(path: string, cause: Error): OperationError {
  return new OperationError("FAILED", `cannot write ${path}: ${cause.message}`, { cause });
}
