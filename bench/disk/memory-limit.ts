/** A cgroup that limits the memory of its processes, including their page cache and inodes. */
import { mkdtempSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const ROOT = "/sys/fs/cgroup";

export class MemoryLimit {
  readonly #directory: string;

  constructor(bytes: number) {
    const v1Group = /^\d+:memory:(.*)/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1];
    // In cgroup v2, only the root can have both processes and children with limits.
    this.#directory = mkdtempSync(join(v1Group ? join(ROOT, "memory", v1Group) : ROOT, "kelp-"));
    const file = join(this.#directory, v1Group ? "memory.limit_in_bytes" : "memory.max");
    try {
      writeFileSync(file, `${bytes}`, { flag: "r+" });
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  add(pid: number): void {
    writeFileSync(join(this.#directory, "cgroup.procs"), `${pid}`);
  }

  /** The processes must have exited. */
  remove(): void {
    rmdirSync(this.#directory);
  }
}
