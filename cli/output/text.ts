/** Colors, wrapping and truncation of terminal text. */
import { isatty } from "node:tty";
import { styleText } from "node:util";
import { sanitize } from "../../cluster/base/format.ts";

const STYLES = {
  good: "green",
  warning: "yellow",
  bad: "red",
  moving: "cyan",
  faint: "dim",
  strong: "bold",
} as const;
export type Style = keyof typeof STYLES;

export type Paint = (style: Style, text: string) => string;

export const plain: Paint = (_, text) => text;

// `paintFor` has already checked the stream, which need not be stdout.
const withColor: Paint = (style, text) => styleText(STYLES[style], text, { validateStream: false });

export interface Screen {
  readonly isTTY?: boolean;
}

/** Returns whether a question on standard error can be seen and answered. */
export const isInteractive = (): boolean => isatty(0) && isatty(2);

/** Disables color if NO_COLOR is set and not empty (https://no-color.org). */
export function paintFor(screen: Screen, env: Readonly<Record<string, string | undefined>>): Paint {
  const { NO_COLOR: noColor = "", TERM: terminal } = env;
  const supportsColor = screen.isTTY === true && noColor === "" && terminal !== "dumb";
  return supportsColor ? withColor : plain;
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: it matches ANSI escape sequences.
const ESCAPE_OR_TEXT = /\x1b\[[\d;]*m|[^\x1b]+/g;

/** Wraps at spaces, and splits words that are longer than `width`. */
export function wrapText(text: string, width: number): string[] {
  const lines: string[] = [];
  let rest = text;
  while (rest.length > width) {
    const space = rest.lastIndexOf(" ", width);
    const end = space > 0 ? space : width;
    lines.push(rest.slice(0, end).trimEnd());
    rest = rest.slice(end).trimStart();
  }
  return [...lines, rest];
}

/** Wraps with a hanging indent. Long words such as paths are not split, so they can be copied. */
export function wrapHanging(line: string, columns: number): string {
  const indent = " ".repeat(2 + line.search(/\S|$/));
  const lines: string[] = [];
  let current = "";
  for (const word of line.split(/(?<=\S) /)) {
    const longer = current === "" ? word : `${current} ${word}`;
    if (current === "" || longer.length <= columns) {
      current = longer;
      continue;
    }
    lines.push(current);
    current = `${indent}${word}`;
  }
  return [...lines, current].join("\n");
}

/** Sanitizes a line, wraps it to the terminal's width, and ends it with a newline. */
export function wrapLine(line: string): string {
  return `${wrapHanging(sanitize(line), process.stdout.columns || 80)}\n`;
}

/** Truncates to `width` visible columns, keeping all escape sequences so that colors are reset. */
export function truncateStyled(line: string, width: number): string {
  let columnsLeft = width;
  return line.replaceAll(ESCAPE_OR_TEXT, (token) => {
    if (token.startsWith("\x1b")) return token;
    const visibleText = token.slice(0, Math.max(0, columnsLeft));
    columnsLeft -= token.length;
    return visibleText;
  });
}
