/**
 * Progress indicator on stderr. On a terminal it redraws one line; otherwise it prints a line for
 * every 10%, to keep logs short.
 */
import { formatBar, formatBytes, sanitize } from "../../cluster/base/format.ts";
import { wrapHanging } from "./text.ts";

export interface ProgressOutput {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

const BAR_WIDTH = 24;
const TENTHS = 10;

export class Progress {
  readonly #output: ProgressOutput;
  readonly #title: string;
  #tenth = -1;

  constructor(title: string, output: ProgressOutput) {
    this.#title = title;
    this.#output = output;
  }

  show({ done, total, label }: { done: number; total: number; label: string }): void {
    const fraction = total === 0 ? 1 : done / total;
    const percent = `${Math.floor(fraction * 100)} %`.padStart(5);
    if (this.#output.isTTY) {
      const bar = formatBar(Math.floor(fraction * BAR_WIDTH), BAR_WIDTH);
      const line = `${this.#title} ${bar} ${percent}  ${label}`;
      // Stay short of the last column: a wrapped line could not be overwritten.
      this.#output.write(`\r\x1b[2K${line.slice(0, (this.#output.columns || 80) - 1)}`);
      return;
    }
    const tenth = Math.floor(fraction * TENTHS);
    if (tenth === this.#tenth) return;
    this.#tenth = tenth;
    this.#output.write(`${`${this.#title} ${percent}  ${label}`.trimEnd()}\n`);
  }

  /** Erases the progress line. */
  clear(): void {
    if (this.#output.isTTY) this.#output.write("\r\x1b[2K");
  }
}

const DELAY_MS = 500;
const REDRAW_MS = 100;
/** The interval between lines if the total is unknown and stderr is not a terminal. */
const LOG_INTERVAL_MS = 10_000;

/** Progress that appears only once a command has run for a while. It uses no timers. */
export class DelayedProgress {
  #nextDrawMs = performance.now() + DELAY_MS;
  #bar: { readonly title: string; readonly progress: Progress } | undefined;

  showFraction(title: string, fraction: number, label = ""): void {
    if (this.#isDue(REDRAW_MS)) this.#barFor(title).show({ done: fraction, total: 1, label });
  }

  /** Returns the `onProgress` callback for a transfer. Its rate excludes a resumed part. */
  trackBytes(title: string): (done: number, total: number | undefined) => void {
    let first: { readonly done: number; readonly atMs: number } | undefined;
    return (done, total) => {
      const nowMs = performance.now();
      if (first === undefined && done > 0) this.printLine(`Resuming at ${formatBytes(done)}.`);
      first ??= { done, atMs: nowMs };
      if (nowMs < this.#nextDrawMs) return;
      const rate = `${formatBytes((1_000 * (done - first.done)) / Math.max(nowMs - first.atMs, 1))}/s`;
      if (total !== undefined) {
        const label = `${formatBytes(done)} of ${formatBytes(total)}, ${rate}`;
        this.showFraction(title, done / total, label);
        return;
      }
      this.showAmount(title, `${formatBytes(done)}, ${rate}`);
    };
  }

  /** Shows progress towards an unknown total. A function is called only if a line is due. */
  showAmount(title: string, amount: string | (() => string)): void {
    const { isTTY } = process.stderr;
    if (!this.#isDue(isTTY ? REDRAW_MS : LOG_INTERVAL_MS)) return;
    this.#barFor(title).clear();
    const text = typeof amount === "string" ? amount : amount();
    process.stderr.write(`${title} ${text}${isTTY ? "" : "\n"}`);
  }

  printLine(text: string): void {
    this.clear();
    process.stderr.write(`${wrapHanging(sanitize(text), process.stderr.columns || 80)}\n`);
  }

  clear(): void {
    this.#bar?.progress.clear();
  }

  #isDue(intervalMs: number): boolean {
    const nowMs = performance.now();
    if (nowMs < this.#nextDrawMs) return false;
    this.#nextDrawMs = nowMs + intervalMs;
    return true;
  }

  #barFor(title: string): Progress {
    if (this.#bar?.title !== title)
      this.#bar = { title, progress: new Progress(title, process.stderr) };
    return this.#bar.progress;
  }
}
