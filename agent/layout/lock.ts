/**
 * Exclusive lock on a data directory, implemented as an abstract Unix socket. The kernel holds it
 * for as long as the owning process exists, even if that process is stopped or unresponsive.
 */
import { closeSync, openSync } from "node:fs";
import { stat } from "node:fs/promises";
import { connect, createServer } from "node:net";

/**
 * Holds the lock until the process exits or `signal` aborts. Returns false if another process has
 * it.
 */
export async function lockDirectory(directory: string, signal?: AbortSignal): Promise<boolean> {
  const name = await socketName(directory);
  const server = createServer((socket) => socket.destroy()).unref();
  const isAcquired = await new Promise<boolean>((resolve) => {
    // Systems without abstract sockets fail with another code; there the lock is not enforced.
    server.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code !== "EADDRINUSE"));
    server.listen(name, () => resolve(true));
  });
  if (!isAcquired) return false;
  // Keep the directory open, so that its inode number cannot be reused while the lock is held.
  const handle = openSync(directory, "r");
  signal?.addEventListener("abort", () => {
    server.close();
    closeSync(handle);
  });
  return true;
}

export async function isDirectoryLocked(directory: string): Promise<boolean> {
  const name = await socketName(directory);
  return await new Promise((resolve) => {
    const socket = connect(name);
    socket.once("error", () => resolve(false));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
  });
}

/** Derived from the device and inode, so every path to the directory gives the same name. */
async function socketName(directory: string): Promise<string> {
  const { dev, ino } = await stat(directory, { bigint: true });
  return `\0kelp-up.${dev}.${ino}`;
}
