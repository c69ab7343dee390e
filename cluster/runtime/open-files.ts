/** The process's limit of file descriptors. */
import { readFile } from "node:fs/promises";

/** Returns the soft limit, or undefined if it is unlimited or /proc is unavailable. */
export async function readMaxOpenFiles(path = "/proc/self/limits"): Promise<number | undefined> {
  const limits = await readFile(path, "utf8").catch(() => "");
  const soft = /^Max open files +(\d+) /m.exec(limits)?.[1];
  return soft === undefined ? undefined : Number(soft);
}
