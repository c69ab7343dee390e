/** CPU and memory use of processes, from /proc. Figures are NaN for a process that has exited. */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

const SAMPLE_MS = 100;
export const IDLE_CORES = 0.25;
const TICKS_PER_SECOND = 100;
/** Field indexes in /proc/PID/stat, counted after the command name, which may contain spaces. */
const USER_TICKS = 11;
const CHILD_USER_TICKS = 13;

export const cpuSeconds = (pid: number) => readSeconds(pid, USER_TICKS);

/** The CPU time of this process's children that have exited. */
export const childCpuSeconds = () => readSeconds(process.pid, CHILD_USER_TICKS);

/** Adds the user time at `index` and the system time that follows it. */
function readSeconds(pid: number, index: number): number {
  const stat = readProc(`/proc/${pid}/stat`);
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[index]) + Number(fields[index + 1])) / TICKS_PER_SECOND;
}

/** A process that has exited counts towards its parent, so short-lived children may be listed. */
export function totalCpuSeconds(pids: readonly number[]): number {
  const secondsOf = (pid: number) => cpuSeconds(pid) + readSeconds(pid, CHILD_USER_TICKS);
  return pids.reduce((sum, pid) => sum + (secondsOf(pid) || 0), 0);
}

/** Waits for background work, such as compaction, that would slow down the next measurement. */
export async function waitUntilIdle(
  pids: readonly number[],
  maxWaitMs: number,
  quietMs = SAMPLE_MS,
): Promise<void> {
  for (let waitedMs = 0; waitedMs < maxWaitMs; waitedMs += quietMs) {
    const before = totalCpuSeconds(pids);
    await delay(quietMs);
    if (totalCpuSeconds(pids) - before < (IDLE_CORES * quietMs) / 1_000) return;
  }
}

/** Bytes that the process has dirtied in files, including those deleted before writeback. */
export function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readProc(`/proc/${pid}/io`))?.[1]);
}

export const residentMiB = (pid: number) => readMiB(pid, "status", /^VmRSS:\s+(\d+)/m);

export const peakResidentMiB = (pid: number) => readMiB(pid, "status", /^VmHWM:\s+(\d+)/m);

/** Anonymous resident memory: heap, buffers and LevelDB's allocations. */
export const anonymousMiB = (pid: number) => readMiB(pid, "status", /^RssAnon:\s+(\d+)/m);

/** Proportional set size: shared pages are divided among the processes that map them. */
export const proportionalMiB = (pid: number) => readMiB(pid, "smaps_rollup", /^Pss:\s+(\d+)/m);

function readMiB(pid: number, file: string, kibibytes: RegExp): number {
  return Number(kibibytes.exec(readProc(`/proc/${pid}/${file}`))?.[1]) / 1024;
}

/** Calls `sample` before, periodically during and after `work`. */
export async function sampleDuring(
  sample: () => number,
  work: () => Promise<unknown>,
): Promise<number[]> {
  const samples = [sample()];
  const timer = setInterval(() => samples.push(sample()), SAMPLE_MS);
  await work().finally(() => clearInterval(timer));
  return [...samples, sample()];
}

/** Returns the other processes whose command line contains the text. */
export function processesWith(text: string): readonly number[] {
  const pids = readdirSync("/proc").map(Number).filter(Number.isInteger);
  return pids.filter(
    (pid) => pid !== process.pid && readProc(`/proc/${pid}/cmdline`).includes(text),
  );
}

function readProc(file: string): string {
  try {
    return readFileSync(file, "latin1");
  } catch {
    return "";
  }
}
