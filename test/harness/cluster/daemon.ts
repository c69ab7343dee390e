/** A child process with captured output. It is killed when this process exits. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { KELP_SCRIPT, UNBUNDLED_SCRIPT } from "../kelp-script.ts";
import { type WaitOptions, waitFor } from "./wait.ts";

/** Older stderr output is discarded, to bound memory use in long benchmarks. */
const MAX_STDERR_LENGTH = 1 << 18;
const OUTPUT_TAIL_LENGTH = 6_000;

const running = new Set<ChildProcess>();
process.once("exit", () => {
  for (const child of running) child.kill("SIGKILL");
});

export interface DaemonOptions {
  /** Added to this process's environment. */
  readonly env?: NodeJS.ProcessEnv;
  /** The network namespace to run in. */
  readonly namespace?: string | undefined;
}

export interface ProcessExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the compiled `kelp` command, or the `script` of another build. */
export function spawnKelp(
  args: readonly string[],
  options?: DaemonOptions & { readonly script?: string | undefined },
): Daemon {
  // A preloaded script cannot reach the modules inside a bundle.
  const { NODE_OPTIONS = "" } = { ...process.env, ...options?.env };
  const script = NODE_OPTIONS.includes("--import") ? UNBUNDLED_SCRIPT : KELP_SCRIPT;
  return new Daemon([process.execPath, options?.script ?? script, ...args], options);
}

export class Daemon {
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  #stdout = "";
  #stderr = "";
  /** True once the process has exited and all of its output has been read. */
  #isClosed = false;

  constructor(command: readonly string[], { env, namespace }: DaemonOptions = {}) {
    // `ip netns exec` does not fork, so signals reach the command itself.
    const prefix = namespace === undefined ? [] : ["ip", "netns", "exec", namespace];
    const [file = "", ...args] = [...prefix, ...command];
    const child = spawn(file, args, {
      env: { ...process.env, ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    child.stdout.setEncoding("utf8").on("data", (text) => {
      this.#stdout += text;
    });
    child.stderr.setEncoding("utf8").on("data", (text) => {
      this.#stderr = (this.#stderr + text).slice(-MAX_STDERR_LENGTH);
    });
    child.once("close", () => {
      this.#isClosed = true;
    });
    running.add(child);
    this.#child = child;
    this.#exited = once(child, "exit").then(() => running.delete(child));
  }

  /** Stops reading standard output, so that the pipe fills up. */
  pauseStdout(): void {
    this.#child.stdout?.pause();
  }

  get pid(): number {
    return assertDefined(this.#child.pid, "the process id");
  }

  /** Null while the process is running, or if a signal killed it. */
  get exitCode(): number | null {
    return this.#child.exitCode;
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  get stdout(): string {
    return this.#stdout;
  }

  /** The CLI's line wrapping is undone, so that tests can match whole messages. */
  get stderr(): string {
    return this.#stderr.replaceAll(/\n {2}(?=\S)/g, " ");
  }

  /** The end of stdout and stderr, for error messages. */
  get outputTail(): string {
    return this.#stdout.slice(-OUTPUT_TAIL_LENGTH) + this.#stderr.slice(-OUTPUT_TAIL_LENGTH);
  }

  /** Like `waitFor`, but fails as soon as the process has exited. */
  until<T>(
    description: string,
    probe: Parameters<typeof waitFor<T>>[1],
    options: WaitOptions = {},
  ): Promise<T> {
    const probeWhileRunning = async () => {
      const wasClosed = this.#isClosed;
      const result = await probe();
      if (!wasClosed || (result !== undefined && result !== false)) return result;
      throw new Error(`process exited while waiting until ${description}: ${this.outputTail}`);
    };
    return waitFor(description, probeWhileRunning, { ...options, details: () => this.outputTail });
  }

  /** Returns the first matching line of stdout, ignoring the first `skipCount` lines. */
  waitForLine(pattern: RegExp, skipCount = 0): Promise<string> {
    return this.until(`stdout matches ${pattern}`, () =>
      this.#stdout
        .split("\n")
        .slice(skipCount, -1)
        .find((line) => pattern.test(line)),
    );
  }

  async waitForExit(): Promise<ProcessExit> {
    await this.until("the process exits", () => this.#isClosed);
    const { exitCode: code, signalCode: signal } = this.#child;
    return { code, signal, stdout: this.stdout, stderr: this.stderr };
  }

  /** Signals the process, if it is still running, and waits for it to exit. */
  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.#child.kill(signal);
    await this.#exited;
  }
}
