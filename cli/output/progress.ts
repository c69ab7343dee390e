/**
 * Progress indicator on stderr. On a terminal it redraws one line; otherwise it prints a line for
 * every 10%, to keep logs short.
 */
import { formatBar } from "../../cluster/base/format.ts";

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
      this.#output.write(`\r\x1b[2K${line.slice(0, (this.#output.columns ?? 80) - 1)}`);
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
