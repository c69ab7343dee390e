/**
 * The terminal while a picture has all of it: on the alternate screen, so that what was there before is there again afterwards,
 * however it ends. Keys come one by one, Ctrl-C among them.
 */
import type { ReadStream, WriteStream } from "node:tty";
import { cutPainted } from "../../output/wrap.ts";

/** Another screen, without a cursor. */
const ENTER = "\x1b[?1049h\x1b[?25l";
const LEAVE = "\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
const CLEAR_LINE = "\x1b[2K";
const CLEAR_BELOW = "\x1b[J";

export type TerminalInput = Pick<
  ReadStream,
  "isTTY" | "setRawMode" | "on" | "off" | "resume" | "pause"
>;
export type TerminalOutput = Pick<WriteStream, "columns" | "write" | "on" | "off">;

export interface TerminalOptions {
  readonly input: TerminalInput;
  readonly output: TerminalOutput;
  readonly onKey: (key: string) => void;
  readonly onResize: () => void;
}

/** A dumb one, as editors have them, shows what moves the cursor as letters. */
export function canDraw(
  { isTTY }: { readonly isTTY?: boolean },
  { TERM }: Readonly<Record<string, string | undefined>>,
): boolean {
  return isTTY === true && TERM !== "dumb";
}

export class Terminal {
  readonly #options: TerminalOptions;
  #isOpen = true;

  constructor(options: TerminalOptions) {
    this.#options = options;
    const { input, output, onResize } = options;
    output.write(ENTER);
    output.on("resize", onResize);
    if (!input.isTTY) return;
    input.setRawMode(true);
    input.on("data", this.#keysCame);
    input.resume();
  }

  /** Whole lines, at most as many as it has. All at once, so that nothing flickers. */
  draw(lines: readonly string[]): void {
    if (!this.#isOpen) return;
    const { columns } = this.#options.output;
    const rows = lines.map((line) => `${CLEAR_LINE}${cutPainted(line.trimEnd(), columns)}`);
    // Before the last line: behind one that fills its row it would take the last letter away.
    const last = rows.pop() ?? "";
    this.#options.output.write(`${HOME}${[...rows, `${CLEAR_BELOW}${last}`].join("\r\n")}`);
  }

  /** May be called again. */
  readonly close = (): void => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const { input, output, onResize } = this.#options;
    output.off("resize", onResize);
    output.write(LEAVE);
    if (!input.isTTY) return;
    input.off("data", this.#keysCame);
    input.setRawMode(false);
    input.pause();
  };

  readonly #keysCame = (bytes: Buffer): void => {
    for (const key of bytes.toString()) this.#options.onKey(key);
  };
}
