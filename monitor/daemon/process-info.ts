/** Describes this process and the monitor's store, for the four-letter commands. */
import { readdir, stat } from "node:fs/promises";
import { hostname, release } from "node:os";
import { join } from "node:path";
import type { ProcessInfo } from "./server-info.ts";

export function describeProcess(storeDirectory: string): ProcessInfo {
  return {
    runtime: `Node ${process.version}`,
    hostName: hostname(),
    listEnvironment: () => [
      ["node.version", process.version],
      ["os.name", process.platform],
      ["os.arch", process.arch],
      ["os.version", release()],
      ["user.dir", process.cwd()],
      ["os.memory.used", `${process.memoryUsage().rss >> 20}MB`],
    ],
    async sample() {
      const [dataBytes, openFiles] = await Promise.all([
        directorySize(storeDirectory),
        readdir("/proc/self/fd").catch(() => []),
      ]);
      return { dataBytes, openFileCount: openFiles.length };
    },
  };
}

async function directorySize(directory: string): Promise<number> {
  const names = await readdir(directory).catch(() => []);
  const files = await Promise.all(
    names.map((name) => stat(join(directory, name)).catch(() => undefined)),
  );
  return files.reduce((sum, file) => sum + (file?.size ?? 0), 0);
}
