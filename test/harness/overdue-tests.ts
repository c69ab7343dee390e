/**
 * Vitest reporter that names the files that have been running for a long time, so that the log of a
 * killed run shows where it hung.
 */
import type { Reporter, TestCase, TestModule } from "vitest/node";

const OVERDUE_MS = 300_000;
const REPORT_INTERVAL_MS = 60_000;

interface RunningFile {
  readonly startedAtMs: number;
  lastTest: string | undefined;
}

export class OverdueTests implements Reporter {
  readonly #running = new Map<string, RunningFile>();
  readonly #print: (line: string) => void;
  readonly #nowMs: () => number;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    print = (line: string): void => void process.stderr.write(`${line}\n`),
    nowMs = (): number => performance.now(),
  ) {
    this.#print = print;
    this.#nowMs = nowMs;
  }

  onTestRunStart(): void {
    this.#timer = setInterval(() => this.report(), REPORT_INTERVAL_MS).unref();
  }

  onTestRunEnd(): void {
    clearInterval(this.#timer);
  }

  onTestModuleQueued({ relativeModuleId }: Pick<TestModule, "relativeModuleId">): void {
    this.#running.set(relativeModuleId, { startedAtMs: this.#nowMs(), lastTest: undefined });
  }

  onTestCaseResult({ module, fullName }: Pick<TestCase, "fullName" | "module">): void {
    const running = this.#running.get(module.relativeModuleId);
    if (running !== undefined) running.lastTest = fullName;
  }

  onTestModuleEnd({ relativeModuleId }: Pick<TestModule, "relativeModuleId">): void {
    this.#running.delete(relativeModuleId);
  }

  report(): void {
    const nowMs = this.#nowMs();
    for (const [path, { startedAtMs, lastTest }] of this.#running) {
      if (nowMs - startedAtMs < OVERDUE_MS) continue;
      const minutes = Math.floor((nowMs - startedAtMs) / 60_000);
      const after = lastTest === undefined ? "no test has ended" : `after "${lastTest}"`;
      this.#print(`${path} has been running for ${minutes} min; ${after}`);
    }
  }
}
