/** Runs the command under test, with an environment that points at the test cluster. */
import { type ChildProcess, spawn } from "node:child_process";
import { addAbortListener, once } from "node:events";
import { constants, devNull } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { isatty } from "node:tty";
import type { Cluster } from "./cluster-types.ts";

/** The end of a command's output that is kept for the report. */
const MAX_OUTPUT_LENGTH = 8 << 10;
/** How long to wait for the output of a command that has exited. A daemon can hold its pipes. */
const DRAIN_MS = 200;
/** The statuses with which a shell reports a command that it cannot start. */
const NOT_EXECUTABLE = 126;
const NOT_FOUND = 127;

export const STOP_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export type Environment = Readonly<Record<string, string | undefined>>;

export interface Exit {
  /** As in a shell, a signal gives 128 plus its number. */
  readonly status: number;
  readonly isTimedOut: boolean;
  /** Empty if the output went to the terminal. */
  readonly output: string;
}

export interface ChildOptions {
  readonly env: Environment;
  /** Aborted by the first of the STOP_SIGNALS. */
  readonly signal: AbortSignal;
}

type Connection = Pick<Cluster, "endpoint" | "region" | "accessKey" | "secretKey">;

export function listAwsVariables({ endpoint, region, accessKey, secretKey }: Connection) {
  return {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: accessKey,
    AWS_SECRET_ACCESS_KEY: secretKey,
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
    // Rust's object_store, and so delta-rs and Polars, refuse plain HTTP without this.
    AWS_ALLOW_HTTP: "true",
  };
}

/** Removes every source of credentials and endpoints that the AWS SDKs consult by default. */
export function buildEnvironment(inherited: Environment, connection: Connection): Environment {
  const kept = Object.entries(inherited).filter(([name]) => !/^(?:AWS|AMAZON)_/i.test(name));
  const { hostname } = new URL(connection.endpoint);
  const host = hostname.replace(/^\[|\]$/g, "");
  const { NO_PROXY: upper, no_proxy: lower } = inherited;
  const unproxied = new Set([upper, lower, host].filter(Boolean));
  const noProxy = unproxied.has("*") ? "*" : [...unproxied].join();
  return {
    ...Object.fromEntries(kept),
    ...listAwsVariables(connection),
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
    BOTO_CONFIG: devNull,
    AWS_EC2_METADATA_DISABLED: "true",
    NO_PROXY: noProxy,
    no_proxy: noProxy,
  };
}

/** Runs a command on this process's terminal, as if the shell had started it. */
export async function runAttached(
  [program = "", ...args]: readonly string[],
  { env, signal }: ChildOptions,
): Promise<Exit> {
  signal.throwIfAborted();
  const child = spawn(program, args, { env, stdio: "inherit" });
  const forward = (name: NodeJS.Signals): void => {
    // A terminal sends Ctrl-C to the child too, and a second one would skip its cleanup.
    if (name !== "SIGINT" || !isatty(0)) child.kill(name);
  };
  for (const name of STOP_SIGNALS) process.on(name, forward);
  const status = await waitForExit(child, (text) => process.stderr.write(text));
  for (const name of STOP_SIGNALS) process.off(name, forward);
  return { status, isTimedOut: false, output: "" };
}

/** Runs a command without input, and kills every process that it leaves in its process group. */
export async function runCaptured(
  [program = "", ...args]: readonly string[],
  { env, signal }: ChildOptions,
  timeoutMs: number,
): Promise<Exit> {
  signal.throwIfAborted();
  const child = spawn(program, args, { env, stdio: ["ignore", "pipe", "pipe"], detached: true });
  const closed = new Promise((resolve) => child.once("close", resolve));
  let output = "";
  const append = (text: string): void => {
    output = (output + text).slice(-MAX_OUTPUT_LENGTH);
  };
  const pipes = [child.stdout, child.stderr];
  for (const pipe of pipes)
    pipe
      .setEncoding("utf8")
      .on("data", append)
      .on("error", () => {});
  let isTimedOut = false;
  const timer = setTimeout(() => {
    isTimedOut = true;
    killGroup(child);
  }, timeoutMs);
  using _ = addAbortListener(signal, () => killGroup(child));
  const status = await waitForExit(child, append);
  clearTimeout(timer);
  killGroup(child);
  await Promise.race([closed, delay(DRAIN_MS, undefined, { ref: false })]);
  for (const pipe of pipes) pipe.destroy();
  signal.throwIfAborted();
  return { status, isTimedOut, output };
}

export function statusOfSignal(name: NodeJS.Signals): number {
  return 128 + constants.signals[name];
}

async function waitForExit(child: ChildProcess, report: (text: string) => void): Promise<number> {
  try {
    const [code, signalName] = await once(child, "exit");
    return code ?? statusOfSignal(signalName);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    const reason = code === "ENOENT" ? "command not found" : code;
    report(`kelp: cannot run ${child.spawnfile}: ${reason}\n`);
    return code === "ENOENT" ? NOT_FOUND : NOT_EXECUTABLE;
  }
}

function killGroup({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) process.kill(-pid, "SIGKILL");
  } catch {
    // The group is already empty.
  }
}
