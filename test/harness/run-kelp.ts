/**
 * Runs the compiled CLI synchronously. It has its own timeout because a test timeout cannot
 * interrupt a blocking call.
 */
import { spawnSync } from "node:child_process";
import { KELP_SCRIPT } from "./kelp-script.ts";

const TIMEOUT_MS = 120_000;

export interface RunResult {
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
  /** Raw standard output. */
  readonly bytes: Buffer;
}

export interface RunOptions {
  /** Added to this process's environment. */
  readonly env?: NodeJS.ProcessEnv;
  readonly input?: Uint8Array | undefined;
  /** The `kelp` script of another build. */
  readonly script?: string;
}

export function runKelp(args: readonly string[], options: RunOptions = {}): RunResult {
  const { env, input, script = KELP_SCRIPT } = options;
  const { status, stdout, stderr, error } = spawnSync(process.execPath, [script, ...args], {
    env: { ...process.env, ...env },
    input,
    timeout: TIMEOUT_MS,
    killSignal: "SIGKILL",
  });
  if (error) throw new Error(`kelp ${args.join(" ")}: ${error.message}`, { cause: error });
  return { status, out: stdout.toString(), err: stderr.toString(), bytes: stdout };
}
