/**
 * Appends to BENCH_STALLS_FILE the CPU time of each long turn of a monitor's event loop. Unlike a
 * timer's delay, it does not include waiting for a core.
 */
import { appendFileSync, readFileSync } from "node:fs";
import { isMainThread } from "node:worker_threads";

const { BENCH_STALLS_FILE } = process.env;
const MIN_STALL_MS = 4;
const readCpuMs = () =>
  Number.parseInt(readFileSync("/proc/thread-self/schedstat", "utf8"), 10) / 1e6;

if (BENCH_STALLS_FILE && isMainThread && process.argv[2] === "monitor") {
  let lastMs = readCpuMs();
  setInterval(() => {
    const turnMs = readCpuMs() - lastMs;
    lastMs += turnMs;
    if (turnMs >= MIN_STALL_MS) appendFileSync(BENCH_STALLS_FILE, `${turnMs}\n`);
  }, 1).unref();
}
