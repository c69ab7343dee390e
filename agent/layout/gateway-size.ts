/** Chooses how many processes a gateway runs, from the CPU and memory that other daemons leave. */
import { readFileSync } from "node:fs";
import { availableParallelism, totalmem } from "node:os";
import { daemonsOf, type Layout } from "./layout.ts";

/** Limits the load on the cluster: each process has a monitor session and connects to every OSD. */
const MAX_PROCESSES = 8;
/** The memory to allow for each daemon or gateway process. It is enough for a busy OSD. */
const PROCESS_BYTES = 512 << 20;
/** The part of a host that a gateway takes if it has neither a layout nor a cgroup limit. */
const DEFAULT_SHARE = 0.25;

/** `layout` lists the host's daemons, if they are known. A limit is Infinity if there is none. */
export function countGatewayProcesses(
  layout: Layout | undefined,
  limits: { cores: number; bytes: number },
  host = { cores: availableParallelism(), bytes: totalmem() },
): number {
  const share = (limit: number) => (layout || limit < Infinity ? 1 : DEFAULT_SHARE);
  let cores = Math.min(host.cores * share(limits.cores), limits.cores);
  let bytes = Math.min(host.bytes * share(limits.bytes), limits.bytes);
  if (layout !== undefined) {
    // Reserve half a core for each OSD, and one core for all other daemons. Half of the memory that
    // the daemons leave is for the page cache.
    cores -= 1 + daemonsOf(layout, "osd").length / 2;
    bytes = (bytes - layout.daemons.length * PROCESS_BYTES) / 2;
  }
  return Math.max(1, Math.floor(Math.min(cores, bytes / PROCESS_BYTES, MAX_PROCESSES)));
}

/**
 * Returns the lowest limits of this cgroup and its ancestors, or of a cgroup v1 container. A limit
 * is Infinity if there is none.
 */
export function readCgroupLimits(read = readIfPresent): { cores: number; bytes: number } {
  const segments = (/^0::(.*)/m.exec(read("/proc/self/cgroup"))?.[1] ?? "").split("/");
  const groups = segments.map(
    (_, depth) => `/sys/fs/cgroup${segments.slice(0, depth + 1).join("/")}`,
  );
  const quotas = groups.map((group) => read(`${group}/cpu.max`).split(" "));
  quotas.push(["quota", "period"].map((name) => read(`/sys/fs/cgroup/cpu/cpu.cfs_${name}_us`)));
  const sizes = groups.map((group) => read(`${group}/memory.max`));
  sizes.push(read("/sys/fs/cgroup/memory/memory.limit_in_bytes"));
  // The kernel writes "max", -1 or almost 2^63 if there is no limit.
  const lowest = (all: number[]) => Math.min(...all.filter((each) => each > 0 && each < 2 ** 62));
  const cores = lowest(quotas.map(([quota, period]) => Number(quota) / Number(period)));
  return { cores, bytes: lowest(sizes.map(Number)) };
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
