/** Drives an interactive program through its standard input and output, like expect(1). */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";

export interface ProgramOptions {
  readonly file: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
}

const TIMEOUT_MS = 20_000;

export class InteractiveProcess {
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;
  #output = "";
  #hasEnded = false;
  #wake: () => void = () => {};

  constructor({ file, args, env, cwd }: ProgramOptions) {
    const child = spawn(file, args, {
      stdio: ["pipe", "pipe", "pipe"],
      env: { ...process.env, ...env },
      ...(cwd !== undefined && { cwd }),
    });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk: Buffer) => this.#append(chunk.toString()));
    }
    // Ignore EPIPE: the program's last output explains why it exited.
    child.stdin.on("error", () => {});
    const killOnExit = (): void => void child.kill("SIGKILL");
    process.once("exit", killOnExit);
    this.#ended = once(child, "close").then(() => {
      process.off("exit", killOnExit);
      this.#hasEnded = true;
      this.#wake();
    });
  }

  send(line: string): void {
    this.#child.stdin?.write(`${line}\n`);
  }

  /** Consumes and returns output up to the end of the next match. */
  async expectOutput(pattern: RegExp): Promise<string> {
    const endMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const found = pattern.exec(this.#output);
      if (found !== null) {
        const end = found.index + found[0].length;
        const output = this.#output.slice(0, end);
        this.#output = this.#output.slice(end);
        return output;
      }
      const leftMs = endMs - performance.now();
      if (this.#hasEnded || leftMs <= 0) {
        throw new Error(`expected output matching ${pattern}, got: ${this.#output}`);
      }
      await this.#waitForOutput(leftMs);
    }
  }

  async run(line: string, pattern: RegExp): Promise<string> {
    this.send(line);
    return this.expectOutput(pattern);
  }

  /** Waits for the exit code, which is null if the program was killed. */
  async waitForExit(): Promise<number | null> {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), TIMEOUT_MS);
    await this.#ended;
    clearTimeout(timer);
    return this.#child.exitCode;
  }

  async stop(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }

  #append(text: string): void {
    this.#output += text;
    this.#wake();
  }

  #waitForOutput(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}
