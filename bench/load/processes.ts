/** CPU and memory use of processes, from /proc. Figures are NaN for a process that has exited. */
import { readdirSync, readFileSync } from "node:fs";

const TICKS_PER_SECOND = 100;
/** Field indexes in /proc/PID/stat, counted after the command name, which may contain spaces. */
const USER_TICKS = 11;
const SYSTEM_TICKS = 12;

export function cpuSeconds(pid: number): number {
  const stat = readProc(`/proc/${pid}/stat`);
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[USER_TICKS]) + Number(fields[SYSTEM_TICKS])) / TICKS_PER_SECOND;
}

export function residentMiB(pid: number): number {
  const [, kibibytes] = /VmRSS:\s+(\d+)/.exec(readProc(`/proc/${pid}/status`)) ?? [];
  return Number(kibibytes ?? Number.NaN) / 1024;
}

/** Proportional set size: shared pages are divided among the processes that map them. */
export function proportionalMiB(pid: number): number {
  const [, kibibytes] = /^Pss:\s+(\d+)/m.exec(readProc(`/proc/${pid}/smaps_rollup`)) ?? [];
  return Number(kibibytes ?? Number.NaN) / 1024;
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
