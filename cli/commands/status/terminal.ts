/**
 * Full-screen terminal for `kelp watch`. It draws on the alternate screen, so the previous content
 * is restored on exit, and reads input in raw mode, so Ctrl-C arrives as a key.
 */
import type { ReadStream, WriteStream } from "node:tty";
import { truncateStyled } from "../../output/text.ts";

/** Switches to the alternate screen and hides the cursor. */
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

/** Dumb terminals, such as those in editors, do not support cursor movement. */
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
    input.on("data", this.#onData);
    input.resume();
  }

  /**
   * Redraws the screen in one write, to avoid flicker. The lines must fit the terminal's height.
   */
  draw(lines: readonly string[]): void {
    if (!this.#isOpen) return;
    const { columns } = this.#options.output;
    const rows = lines.map((line) => `${CLEAR_LINE}${truncateStyled(line.trimEnd(), columns)}`);
    // Clear before writing the last line: clearing after a full-width line erases its last
    // character.
    const last = rows.pop() ?? "";
    this.#options.output.write(`${HOME}${[...rows, `${CLEAR_BELOW}${last}`].join("\r\n")}`);
  }

  /** Idempotent. */
  readonly close = (): void => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const { input, output, onResize } = this.#options;
    output.off("resize", onResize);
    output.write(LEAVE);
    if (!input.isTTY) return;
    input.off("data", this.#onData);
    input.setRawMode(false);
    input.pause();
  };

  readonly #onData = (bytes: Buffer): void => {
    for (const key of bytes.toString()) this.#options.onKey(key);
  };
}
