/** Drives an interactive program through its standard input and output, like expect(1). */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished } from "vitest";

const TIMEOUT_MS = 20_000;

export class InteractiveProcess {
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;
  #output = "";
  #hasEnded = false;
  #wake: () => void = () => {};

  constructor(file: string, args: readonly string[]) {
    const child = spawn(file, args, { stdio: ["pipe", "pipe", "pipe"] });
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

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Consumes and returns output up to the end of the next match. */
  async expectOutput(pattern: RegExp, timeoutMs = TIMEOUT_MS): Promise<string> {
    const deadlineMs = performance.now() + timeoutMs;
    for (;;) {
      const found = pattern.exec(this.#output);
      if (found !== null) {
        const end = found.index + found[0].length;
        const output = this.#output.slice(0, end);
        this.#output = this.#output.slice(end);
        return output;
      }
      const remainingMs = deadlineMs - performance.now();
      if (this.#hasEnded || remainingMs <= 0) {
        throw new Error(`expected output matching ${pattern}, got: ${this.#output}`);
      }
      await this.#waitForOutput(remainingMs);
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

/** Starts a program that is killed when the current test ends. */
export function startProgram(file: string, args: readonly string[]): InteractiveProcess {
  const program = new InteractiveProcess(file, args);
  onTestFinished(() => program.stop());
  return program;
}

/** Waits for a scenario script to print "done" and exit successfully. */
export async function expectDone(program: InteractiveProcess): Promise<void> {
  await program.expectOutput(/^done$/m);
  expect(await program.waitForExit()).toBe(0);
}
