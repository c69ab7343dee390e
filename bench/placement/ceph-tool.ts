/** Runs Ceph's offline tools on a map, and measures their CPU time. */
import { spawnSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { errorWithHint } from "../../cluster/base/operation-error.ts";

/** Ends a balancer that never becomes idle. */
const MAX_CPU_SECONDS = 600;

/** Returns the tool's version. Throws OperationError if the tool cannot be executed. */
export function requireCephTool(tool: string): string {
  // Ignore the exit code: `crushtool --version` exits with 1.
  const { error, stdout } = spawnSync(tool, ["--version"], { encoding: "utf8" });
  if (error === undefined) return /version (\S+)/.exec(stdout)?.[1] ?? "(unknown version)";
  const hint = "Install it (Debian: ceph-base), or omit --peer.";
  throw errorWithHint("FAILED", `cannot run ${tool}`, hint, error);
}

/** Appends the path of the map to `args`. Throws OperationError if the tool fails. */
export function runCephTool(tool: string, args: readonly string[], map: Uint8Array) {
  // The file is unlinked before the tool starts, so that an interrupted run leaves nothing behind.
  const directory = mkdtempSync(join(tmpdir(), "kelp-bench-"));
  const file = openSync(join(directory, "map"), "w+");
  rmSync(directory, { recursive: true });
  try {
    writeSync(file, map, 0, map.length, 0);
    // Node does not report the CPU time of child processes, but the shell's `times` does.
    const script = `ulimit -S -t ${MAX_CPU_SECONDS}; "$0" "$@" /dev/stdin && times >&3`;
    const shellArgs = ["-c", script, tool, ...args];
    const { status, error, output, stdout, stderr } = spawnSync("/bin/sh", shellArgs, {
      encoding: "utf8",
      stdio: [file, "pipe", "pipe", "pipe"],
      maxBuffer: 2 ** 28,
    });
    if (status === 0) return { stdout, userSeconds: parseTimes(output[3] ?? "") };
    const reason = error?.message ?? (stderr.trim().split("\n").at(-1) || `exit status ${status}`);
    throw errorWithHint("FAILED", `${tool} failed: ${reason}`, "Omit --peer to run without it.");
  } finally {
    closeSync(file);
  }
}

/** Returns the children's user time in seconds: the first field on the second line of `times`. */
export function parseTimes(text: string): number {
  const [, minutes, seconds] = /\n(\d+)m([\d.]+)s/.exec(text) ?? [];
  if (minutes === undefined || seconds === undefined) {
    throw new Error(`cannot parse the output of times: ${JSON.stringify(text)}`);
  }
  return Number(minutes) * 60 + Number(seconds);
}
