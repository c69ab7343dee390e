/** Runs the host's storage tools. */
import { execFile } from "node:child_process";
import { OperationError } from "../../cluster/base/operation-error.ts";

const TIMEOUT_MS = 60_000;
/** The exit status of a shell, nsenter or chroot that cannot find the program. */
export const NOT_INSTALLED = 127;

export interface ProgramResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Resolves for any exit status. */
export type Run = (
  file: string,
  args: readonly string[],
  timeoutMs?: number,
) => Promise<ProgramResult>;

export const runProgram: Run = (file, args, timeoutMs = TIMEOUT_MS) =>
  new Promise((resolve, reject) => {
    const { PATH = "/usr/bin:/bin" } = process.env;
    const env = { ...process.env, PATH: `${PATH}:/usr/sbin:/sbin` };
    const child = execFile(file, args, { env }, (error, stdout, stderr) => {
      clearTimeout(timer);
      const status = error === null ? 0 : error.code === "ENOENT" ? NOT_INSTALLED : error.code;
      if (typeof status === "number") resolve({ status, stdout, stderr });
      else reject(new OperationError("FAILED", `${file} failed: ${status ?? error?.signal}`));
    });
    // The timeout of execFile waits for the exit, which queued I/O can delay indefinitely.
    const timer = setTimeout(() => {
      child.kill("SIGKILL");
      reject(new OperationError("TIMEOUT", `${file} did not finish in ${timeoutMs / 1_000} s`));
    }, timeoutMs);
  });

export function describeFailure({ status, stdout, stderr }: ProgramResult): string {
  return (stderr.trim() || stdout.trim() || `exit status ${status}`).replaceAll("\n", " ");
}
