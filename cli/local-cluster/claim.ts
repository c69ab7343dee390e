/**
 * Whether a process runs the cluster of a directory. The kernel knows that as long as the process is there: also while it ends, is
 * stopped by Ctrl-Z, or has no time to answer. Two on the same data would each start daemons, and only one of them could be found.
 */
import { closeSync, openSync } from "node:fs";
import { stat } from "node:fs/promises";
import { connect, createServer } from "node:net";

/** For as long as this process lives, or until the signal. False if another one has it. */
export async function claim(directory: string, signal?: AbortSignal): Promise<boolean> {
  const name = await nameOf(directory);
  const server = createServer((socket) => socket.destroy()).unref();
  const isOurs = await new Promise<boolean>((resolve) => {
    // Systems without such names give another error, and there nobody is kept away.
    server.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code !== "EADDRINUSE"));
    server.listen(name, () => resolve(true));
  });
  if (!isOurs) return false;
  // Else a directory made after this one is deleted may get its number, and would seem to be taken.
  const handle = openSync(directory, "r");
  signal?.addEventListener("abort", () => {
    server.close();
    closeSync(handle);
  });
  return true;
}

export async function isClaimed(directory: string): Promise<boolean> {
  const name = await nameOf(directory);
  return await new Promise((resolve) => {
    const socket = connect(name);
    socket.once("error", () => resolve(false));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
  });
}

/** An abstract one, as Linux has them: no file, and gone with its process. Whatever the directory is called, it is the same. */
async function nameOf(directory: string): Promise<string> {
  const { dev, ino } = await stat(directory, { bigint: true });
  return `\0kelp-up.${dev}.${ino}`;
}
