/** The totals of `kelp s3 cp`, and its progress bar. The bar is shown only on a terminal. */
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { Progress } from "../../output/progress.ts";
import type { CopyStep } from "./copy-plan.ts";

const REDRAW_INTERVAL_MS = 100;

export class CopyProgress {
  files = 0;
  bytes = 0;
  readonly #startMs = performance.now();
  readonly #bar = new Progress("cp", process.stderr);
  readonly #total = { files: 0, bytes: 0, isFinal: false };
  #timer: NodeJS.Timeout | undefined;

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  get rate(): string {
    return `${formatBytes((1_000 * this.bytes) / this.elapsedMs)}/s`;
  }

  /**
   * Shows the bar until `stop`. The total is counted from `steps` in the background, so that the
   * copy neither waits for a complete listing nor holds one in memory.
   */
  async show(steps: AsyncIterable<CopyStep>): Promise<void> {
    this.#timer = setInterval(() => this.#draw(), REDRAW_INTERVAL_MS);
    let hasStream = false;
    for await (const step of steps) {
      if (this.#timer === undefined) return;
      if (step.type !== "transfer") continue;
      this.#total.files += 1;
      this.#total.bytes += step.size ?? 0;
      hasStream ||= step.size === undefined;
    }
    this.#total.isFinal = !hasStream;
  }

  /** Prints a line above the bar. */
  print(line: string): void {
    this.#bar.clear();
    process.stdout.write(`${line}\n`);
    if (this.#timer !== undefined) this.#draw();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#bar.clear();
  }

  #draw(): void {
    const { files, bytes, isFinal } = this.#total;
    if (!isFinal) {
      process.stderr.write(`\r\x1b[2Kcp ${formatBytes(this.bytes)}, ${this.rate}`);
      return;
    }
    const count = files > 1 ? `, ${formatCount(this.files)}/${formatCount(files)}` : "";
    const label = `${formatBytes(this.bytes)} of ${formatBytes(bytes)}, ${this.rate}${count}`;
    this.#bar.show({ done: Math.min(this.bytes, bytes), total: bytes, label });
  }
}
